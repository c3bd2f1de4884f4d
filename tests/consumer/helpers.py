import asyncio
from contextlib import asynccontextmanager


def count_messages(client, queue="jobs"):
    """Ready, in flight and delayed."""
    attributes = client.get_queue_attributes(client.queue_url(queue))
    return tuple(int(attributes[f"ApproximateNumberOfMessages{state}"]) for state in ("", "NotVisible", "Delayed"))


def receive(client, queue="jobs"):
    members = {"MaxNumberOfMessages": 10, "MessageAttributeNames": ["All"], "MessageSystemAttributeNames": ["All"]}
    return client.call("ReceiveMessage", QueueUrl=client.queue_url(queue), **members).get("Messages", [])


def read_reasons(client):
    return sorted(one["MessageAttributes"]["cqs.reason"]["StringValue"] for one in receive(client, "jobs-dead"))


@asynccontextmanager
async def consuming(app, **options):
    """Yields a function that counts the outcomes so far."""
    consumer = app.build_consumer(**options)
    running = asyncio.create_task(consumer.run())
    try:
        yield consumer.metrics.count_outcomes
    finally:
        consumer.stop(0)
        await running
