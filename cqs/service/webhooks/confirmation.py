"""The handshake by which a receiver agrees to its subscription.

    Subscribe ──► pending, with a secret token ──► SubscriptionConfirmation to the URL, retried like any copy
    ConfirmSubscription with that token ──► confirmed: it gets what is published from now on

Functions raise StoreUnavailable, OutcomeUnknown.
"""

from __future__ import annotations

from secrets import compare_digest

from msgspec.structs import replace

from cqs import ids
from cqs.errors import InvalidParameter
from cqs.service.engine import Engine
from cqs.service.message_rules import MessageInput
from cqs.service.topics import envelope, topics
from cqs.service.webhooks import backlog
from cqs.service.webhooks.backlog import Form, Heading
from cqs.topic import Subscription, Topic

BAD_TOKEN = "Token"


async def request(engine: Engine, topic: Topic, subscription: Subscription, base_url: str) -> None:
    """Asks the receiver of a stored subscription, unless that is no pending webhook. `base_url` is the server's. Also
    raises ServiceUnavailable."""
    if not (subscription.is_webhook and subscription.is_pending):
        return
    (address,) = engine.addresses.take(1)
    members = {
        "Type": "SubscriptionConfirmation",
        "MessageId": ids.text_of(address),
        "Token": subscription.token,
        "TopicArn": topic.arn,
        "Message": f"You have chosen to subscribe to the topic {topic.arn}.\n"
        "To confirm the subscription, visit the SubscribeURL included in this message.",
        "SubscribeURL": f"{base_url}/?Action=ConfirmSubscription&TopicArn={topic.arn}&Token={subscription.token}",
        "Timestamp": envelope.format_time(engine.clock.now_ms()),
    }
    (signature,) = await engine.signing_keys.sign(topic, [members], engine.tuning.certificate_base_url or base_url)
    body = envelope.write_members(members | signature).removesuffix(",\n") + "\n}"
    heading = Heading(Form.CONFIRMATION, members["MessageId"])
    await backlog.add(engine, topic, subscription, [heading.attach(MessageInput(body))])


async def confirm(engine: Engine, topic: Topic, token: str, *, is_authenticated: bool) -> Subscription:
    """Returns the subscription that has this token. Idempotent. Also raises InvalidParameter, NotFound."""

    def find(current: Topic) -> Subscription:
        for one in current.subscriptions:
            if one.token and compare_digest(one.token.encode(), token.encode(errors="replace")):
                return one
        raise InvalidParameter(BAD_TOKEN)

    def change(current: Topic) -> Topic:
        found = find(current)
        confirmed = replace(found, is_pending=False, is_authenticated=is_authenticated)
        return current.with_subscription(confirmed) if found.is_pending else current

    find(topic)  # Anybody may call, and a wrong token must not hold up the topic's changes.
    return find(await topics.edit(engine, topic, change))
