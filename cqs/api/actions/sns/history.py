"""Serves DescribeHistory, PeekHistory and ReplayHistory. These are CQS's own actions, so they use SQS's protocol and
errors. They raise ResourceNotFound, and the errors of `cqs.service.history.access`."""

from msgspec.structs import replace

from cqs.api.actions.extensions import parse_filter, parse_token
from cqs.api.actions.message_attributes import to_wire
from cqs.api.actions.move_tasks import read_rate
from cqs.api.actions.sns.kept import find_recovery, write_token
from cqs.api.actions.sns.lookup import find_topic, word_as_sqs
from cqs.api.context import Context
from cqs.service.history import access, upkeep
from cqs.service.history.rules import Span
from cqs.service.peek import COUNT_DEFAULT
from cqs.shapes import history as shapes
from cqs.shapes.extensions import MessageSelection


async def describe_history(context: Context, request: shapes.DescribeHistoryRequest) -> shapes.DescribeHistoryResult:
    with word_as_sqs():
        topic = (await find_topic(replace(context, action="GetTopicAttributes"), request.topic_arn)).topic
    size = await upkeep.read_size(context.engine, topic)
    return shapes.DescribeHistoryResult(
        retention_period=topic.history.retention_ms // 1_000 if topic.history else 0,
        approximate_number_of_messages=size.messages,
        approximate_number_of_bytes=size.bytes,
    )


async def peek_history(context: Context, request: shapes.PeekHistoryRequest) -> shapes.PeekHistoryResult:
    context = replace(context, action="Subscribe")
    with word_as_sqs():
        topic = (await find_topic(context, request.topic_arn)).topic
    filters = {name: getattr(request, name, None) for name in MessageSelection.__struct_fields__}
    page = await access.search(
        context.engine,
        context.access.mode,
        context.caller,
        topic,
        parse_filter(MessageSelection(**filters)),
        after=parse_token(request.next_token),
        count_max=COUNT_DEFAULT if request.max_results is None else request.max_results,
    )
    messages = [
        shapes.PublishedMessage(
            message_id=one.message_id,
            published_at=one.sent_ms,
            body=one.body,
            subject=subject,
            message_group_id=one.group,
            message_attributes=to_wire(one.attributes),
        )
        for one, subject in page.found
    ]
    return shapes.PeekHistoryResult(messages=messages, scanned=page.scanned, next_token=write_token(page.after))


async def replay_history(context: Context, request: shapes.ReplayHistoryRequest) -> shapes.ReplayHistoryResult:
    recovery = await find_recovery(context, request.subscription_arn)
    span = Span(request.since, request.until, read_rate(request.max_number_of_messages_per_second))
    if not request.dry_run:
        return shapes.ReplayHistoryResult(task_handle=await access.start(recovery, span))
    found, scanned, is_whole = await access.preview(recovery, span)
    return shapes.ReplayHistoryResult(matches=found, scanned=scanned, complete=is_whole)
