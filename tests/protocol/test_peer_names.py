"""ARNs, owners and URLs as other local servers write them: found in open mode, and stored as ours."""

import json
from urllib.parse import urlencode

import pytest
from msgspec.structs import replace

from cqs.config import load
from cqs.model.identity import Mode
from cqs.server.runtime import declared_queues, declared_topics
from tests.protocol.sns_calls import QUEUE, TOPIC, call_sns
from tests.protocol.world import STANDARD, form_request, make_world
from tests.unit.api.signed_world import make_signed_world, members
from tests.unit.api.topic_accounts import Accounts

DEAD = "arn:aws:sqs:us-east-1:000000000000:dead"
places = pytest.mark.parametrize("place", [":queue", ":000000000000", "us-east-1:dev", "us-east-1:1234", ":"])


@pytest.fixture
async def world():
    world = await make_world()
    await world.json("CreateQueue", QueueName="dead")
    await call_sns(world, "CreateTopic", Name="events")
    return world


async def test_topic_of_a_goaws_file_without_an_account_has_the_names_that_goaws_gives_it(tmp_path):
    topic = {"Name": "events", "Subscriptions": [{"QueueName": "parcels", "Raw": True}]}
    (tmp_path / "goaws.yaml").write_text(json.dumps({"Local": {"Topics": [topic]}}))
    loaded, world = load({}, {}, str(tmp_path / "goaws.yaml")), await make_world()
    await declared_queues.declare(world.bench.engine, loaded.queues)
    await declared_topics.declare(world.bench.engine, loaded.topics)

    await call_sns(world, "Publish", TopicArn="arn:aws:sns::queue:events", Message="news")

    received = await world.json("ReceiveMessage", QueueUrl="http://localhost:4100/queue/parcels")
    assert [one["Body"] for one in members(received)["Messages"]] == ["news"]


@places
async def test_topic_its_subscription_and_their_queues_are_found(world, place):
    topic, policy = f"arn:aws:sns:{place}:events", json.dumps({"deadLetterTargetArn": f"arn:aws:sqs:{place}:dead"})
    given = {"Protocol": "sqs", "Endpoint": f"arn:aws:sqs:{place}:orders", "Attributes": {"RedrivePolicy": policy}}

    made = (await call_sns(world, "Subscribe", TopicArn=topic, **given))["SubscriptionArn"]
    own = {"SubscriptionArn": made.replace(TOPIC, topic)}
    changed = await call_sns(
        world, "SetSubscriptionAttributes", AttributeName="RedrivePolicy", AttributeValue=policy, **own
    )
    await call_sns(world, "Publish", TargetArn=topic, Message="news")

    told = (await call_sns(world, "GetSubscriptionAttributes", **own))["Attributes"]
    assert "Error" not in changed
    assert (told["Endpoint"], json.loads(told["RedrivePolicy"])) == (QUEUE, {"deadLetterTargetArn": DEAD})
    assert (await call_sns(world, "ListTagsForResource", ResourceArn=topic))["Tags"] == []
    assert TOPIC.encode() in (await world.json("ReceiveMessage", QueueUrl=STANDARD, MaxNumberOfMessages=10)).body


@places
async def test_dead_letter_queue_is_found_by_policies_and_move_tasks(world, place):
    source, dead = f"arn:aws:sqs:{place}:orders", f"arn:aws:sqs:{place}:dead"
    allow = json.dumps({"redrivePermission": "byQueue", "sourceQueueArns": [source]})
    redrive = json.dumps({"deadLetterTargetArn": dead, "maxReceiveCount": 3})

    await world.json("SetQueueAttributes", QueueUrl="dead", Attributes={"RedriveAllowPolicy": allow})
    await world.json("SetQueueAttributes", QueueUrl=STANDARD, Attributes={"RedrivePolicy": redrive})
    await world.json("StartMessageMoveTask", SourceArn=dead, DestinationArn=source)

    (task,) = members(await world.json("ListMessageMoveTasks", SourceArn=dead))["Results"]
    assert (task["SourceArn"], task["DestinationArn"]) == (DEAD, QUEUE)


@pytest.mark.parametrize("account", ["queue", "dev", "1234"])
async def test_queue_is_found_by_its_owner_url_and_path(world, account):
    owned = await world.json("GetQueueUrl", QueueName="orders", QueueOwnerAWSAccountId=account)
    sent = await world.json("SendMessage", QueueUrl=f"http://local.goaws:4100/{account}/orders", MessageBody="x")
    request = form_request(urlencode({"Action": "SendMessage", "MessageBody": "x"}).encode())
    by_path = await world.dispatcher.dispatch(replace(request, target=f"/{account}/orders".encode()))

    assert (members(owned)["QueueUrl"], sent.status, by_path.status) == (STANDARD, 200, 200)


async def test_another_account_of_twelve_digits_is_not_the_callers(world):
    told = await call_sns(world, "Publish", TopicArn="arn:aws:sns::111122223333:events", Message="x")

    assert told["Error"]["Code"] == "NotFound"


@pytest.mark.parametrize("mode", [Mode.SIGNED, Mode.ENFORCED])
async def test_other_modes_refuse_them(mode):
    world = await make_signed_world(mode)
    accounts = Accounts(world)
    await accounts.call("alice", "CreateTopic", Name="events")
    assert (await world.call("alice", "CreateQueue", QueueName="own")).status == 200

    published = await accounts.code("alice", "Publish", TopicArn="arn:aws:sns::queue:events", Message="x")
    owned = await world.call("alice", "GetQueueUrl", QueueName="own", QueueOwnerAWSAccountId="dev")
    sent = await world.call("alice", "SendMessage", QueueUrl="/dev/own", MessageBody="x")

    assert (published, owned.status, sent.status) == ("InvalidParameter", 400, 404)
