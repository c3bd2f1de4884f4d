"""Accounts that call each other's topics, in the signed world."""

import json
from urllib.parse import urlencode

from cqs.api import operations
from cqs.model.identity import Mode
from tests.protocol.world import FORM
from tests.unit.api.signed_world import make_signed_world, members
from tests.unit.api.sns_wire import build_form, parse_reply
from tests.unit.auth.auth_node import OURS, THEIRS

TOPIC, BOBS_TOPIC = f"arn:aws:sns:us-east-1:{OURS}:events", f"arn:aws:sns:us-east-1:{THEIRS}:events"
QUEUES = {"orders": ("alice", OURS), "dead": ("alice", OURS), "bobs": ("bob", THEIRS)}
SNS = {"Service": "sns.amazonaws.com"}
DENIED = "AuthorizationError"
GUARDED = operations.SNS_BY_NAME.keys() - {"ConfirmSubscription"}
"""That one needs only its token: see tests/integration/test_webhook_access.py."""


def arn_of(queue):
    return f"arn:aws:sqs:us-east-1:{QUEUES[queue][1]}:{queue}"


class Accounts:
    """The signed world, in which Alice has a topic."""

    def __init__(self, world):
        self.world = world

    async def call(self, user, action, service="sns", **given):
        body = urlencode(build_form(action, **given)).encode()
        raw = self.world.sign(user, headers={"Content-Type": FORM.decode()}, body=body, service=service)
        return parse_reply(action, await self.world.send(raw))

    async def code(self, user, action, **given):
        return (await self.call(user, action, **given)).get("Error", {}).get("Code", "")

    async def subscribe(self, queue, topic=TOPIC, **attributes):
        given = {
            "Protocol": "sqs",
            "Endpoint": arn_of(queue),
            "Attributes": {"RawMessageDelivery": "true", **attributes},
        }
        return (await self.call(QUEUES[queue][0], "Subscribe", TopicArn=topic, **given))["SubscriptionArn"]

    async def set_topic_policy(self, *statements):
        given = {"AttributeName": "Policy", "AttributeValue": json.dumps({"Statement": statements})}
        assert await self.code("alice", "SetTopicAttributes", TopicArn=TOPIC, **given) == ""

    async def set_queue_policy(self, queue, *statements):
        policy = json.dumps({"Statement": statements}) if statements else ""
        await self._call_queue(queue, "SetQueueAttributes", Attributes={"Policy": policy})

    async def publish(self, user="alice", topic=TOPIC):
        """Returns the queues that got the message."""
        assert await self.code(user, "Publish", TopicArn=topic, Message="news") == ""
        return await self.list_reached()

    async def list_reached(self):
        return [queue for queue in QUEUES if (await self._call_queue(queue, "ReceiveMessage")).get("Messages")]

    async def list_allowed(self, user, subscription):
        """Tries every action on Alice's topic."""
        topic, resource, own = {"TopicArn": TOPIC}, {"ResourceArn": TOPIC}, {"SubscriptionArn": subscription}
        calls = {
            "CreateTopic": {"Name": "new"},
            "ListTopics": {},
            "ListSubscriptions": {},
            "GetTopicAttributes": topic,
            "SetTopicAttributes": topic | {"AttributeName": "DisplayName", "AttributeValue": "x"},
            "ListSubscriptionsByTopic": topic,
            "Publish": topic | {"Message": "x"},
            "PublishBatch": topic | {"PublishBatchRequestEntries": [{"Id": "a", "Message": "x"}]},
            "Subscribe": topic | {"Protocol": "sqs", "Endpoint": arn_of("bobs" if user == "bob" else "dead")},
            "AddPermission": topic | {"Label": "l", "AWSAccountId": [THEIRS], "ActionName": ["Publish"]},
            "RemovePermission": topic | {"Label": "l"},
            "TagResource": resource | {"Tags": [{"Key": "k", "Value": "v"}]},
            "UntagResource": resource | {"TagKeys": ["k"]},
            "ListTagsForResource": resource,
            "GetSubscriptionAttributes": own,
            "SetSubscriptionAttributes": own | {"AttributeName": "RawMessageDelivery", "AttributeValue": "false"},
            "Unsubscribe": own,
            "DeleteTopic": topic,
        }
        assert calls.keys() == GUARDED
        codes = {action: await self.code(user, action, **given) for action, given in calls.items()}
        assert set(codes.values()) <= {"", DENIED}, codes
        return {action for action, code in codes.items() if not code}

    async def read_topics(self):
        return [topic for topic in await self.world.bench.store.list_topics() if topic.account == OURS]

    async def _call_queue(self, queue, action, **given):
        user, account = QUEUES[queue]
        return members(await self.world.call(user, action, QueueUrl=f"/{account}/{queue}", **given))


def state(principal, effect="Allow", action="sqs:SendMessage", **condition):
    return {"Effect": effect, "Principal": principal, "Action": action, "Resource": "*", "Condition": condition}


async def make_accounts(mode=Mode.ENFORCED):
    accounts = Accounts(await make_signed_world(mode))
    assert (await accounts.call("alice", "CreateTopic", Name="events"))["TopicArn"] == TOPIC
    return accounts
