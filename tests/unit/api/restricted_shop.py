"""A user whom a policy restricts, in the signed world."""

import json
from urllib.parse import urlencode

import msgspec
import pytest

from cqs.api import operations
from cqs.model.identity import Mode, Role
from tests.protocol.world import FORM
from tests.unit.api.auth.identity_calls import CALLS as ON_USERS
from tests.unit.api.signed_world import DEAD_ARN, URL, make_signed_world, members, said
from tests.unit.api.sns_wire import build_form, parse_reply
from tests.unit.auth.auth_node import OURS, THEIRS

ARN, TOPIC = DEAD_ARN.replace("dead", "orders"), f"arn:aws:sns:us-east-1:{OURS}:events"
RECEIVE, SEND, DELETE = "sqs:ReceiveMessage", "sqs:SendMessage", "sqs:DeleteMessage"
both_modes = pytest.mark.parametrize("mode", [Mode.SIGNED, Mode.ENFORCED])


def allow(action, resource="*", **more):
    return {"Effect": "Allow", "Action": action, "Resource": resource, **more}


def deny(action, resource="*", **more):
    return allow(action, resource, **more) | {"Effect": "Deny"}


def write(*statements):
    return json.dumps({"Statement": statements})


class Shop:
    """The signed world, with a topic that `orders` has subscribed to, and the user `shop` in Alice's account."""

    @classmethod
    async def make(cls, mode=Mode.ENFORCED):
        self = cls()
        self.world = world = await make_signed_world(mode, default_account=OURS)
        world.auth.accounts.home = OURS
        for name, role in (("shop", Role.OPERATOR), ("root", Role.ADMINISTRATOR)):
            await world.auth.accounts.add_user(name, OURS, role)
            await world.auth.accounts.add_key(name, f"AKIA{name.upper()}", f"secret of {name}")
        await self.call_sns("alice", "CreateTopic", Name="events")
        made = await self.call_sns("alice", "Subscribe", TopicArn=TOPIC, Protocol="sqs", Endpoint=ARN)
        self.subscription = made["SubscriptionArn"]
        return self

    async def restrict(self, *statements, user="shop"):
        await self.world.auth.accounts.set_policy(user, write(*statements))

    async def set_queue_policy(self, *statements):
        policy = {"Policy": write(*statements)}
        members(await self.world.call("alice", "SetQueueAttributes", QueueUrl=URL, Attributes=policy))

    async def call_sns(self, user, action, **given):
        body = urlencode(build_form(action, **given)).encode()
        raw = self.world.sign(user, headers={"Content-Type": FORM.decode()}, body=body, service="sns")
        return parse_reply(action, await self.world.send(raw))

    async def refusal(self, action, service="sqs", user="shop", **given):
        """Its text; "" if the call succeeds or fails for another reason."""
        if service == "sns":
            error = (await self.call_sns(user, action, **given)).get("Error", {})
            return error["Message"] if error.get("Code") == "AuthorizationError" else ""
        _, kind, text = said(await self.world.call(user, action, **given))
        return text if kind.startswith("AccessDenied") else ""

    async def build_call(self, service, action):
        """Members that reach the action's code. A new action fails here until it gets what its shape requires."""
        entry = {"Id": "a", "MessageBody": "x", "ReceiptHandle": "x", "VisibilityTimeout": 1, "Change": "complete"}
        known = {
            **{"QueueUrl": URL, "QueueName": "orders", "SourceArn": DEAD_ARN, "Name": "new", "Label": "l"},
            **{"TopicArn": TOPIC, "ResourceArn": TOPIC, "SubscriptionArn": self.subscription},
            **{"MessageBody": "x", "Message": "x", "ReceiptHandle": "x", "VisibilityTimeout": 1, "MessageId": "x"},
            **{"Entries": [entry], "PublishBatchRequestEntries": [{"Id": "a", "Message": "x"}], "TagKeys": ["a"]},
            **{"MessageIds": ["x"], "Change": "delete", "Tenant": "t", "ImportId": "i", "Protocol": "sqs"},
            **{
                "AWSAccountIds": [THEIRS],
                "AWSAccountId": [THEIRS],
                "AttributeName": "x",
                "Since": 0,
                "Address": "redis://127.0.0.1:1",
            },
            **{"Actions": [], "ActionName": ["Receive"], "Attributes": {"DelaySeconds": "1"}},
            "Tags": [{"Key": "a", "Value": "b"}] if service == "sns" else {"a": "b"},
        }
        if action in ON_USERS:
            return ON_USERS[action]
        if action == "CancelMessageMoveTask":
            return members(await self.world.call("alice", "StartMessageMoveTask", SourceArn=DEAD_ARN))
        if action == "ChangeLeases":
            members(await self.world.call("alice", "SendMessage", QueueUrl=URL, MessageBody="x"))
            (message,) = members(await self.world.call("alice", "ReceiveMessage", QueueUrl=URL))["Messages"]
            entry["ReceiptHandle"] = message["ReceiptHandle"]
        shape = (
            operations.SNS_BY_NAME[action] if service == "sns" else operations.EXTENDED[f"AmazonSQS.{action}".encode()]
        ).input
        names = [
            one.encode_name
            for one in msgspec.structs.fields(shape)
            if one.required or one.name == ("topic_arn" if service == "sns" else "queue_url")
        ]
        given = {name: known[name] for name in names}
        return given | {
            "Subscribe": {"Endpoint": ARN},
            "Publish": {"Message": "x"},
            "CreateQueue": {"QueueName": "orders"},
            "SetSubscriptionAttributes": {"AttributeName": "RawMessageDelivery", "AttributeValue": "true"},
        }.get(action, {})
