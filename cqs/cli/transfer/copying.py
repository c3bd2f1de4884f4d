"""Converts the messages that a server lists or delivers into entries of an import. A copy gets a new message id, so a
background job carries its first id in an attribute."""

from collections.abc import Callable

import msgspec

from cqs.cli.transfer.export_format import QueueLine
from cqs.model import digests, ids
from cqs.model.jobs.job_id import JOB_ID, needs_job_id
from cqs.model.message import Attribute
from cqs.shapes.extensions import ImportEntry, PeekedMessage
from cqs.shapes.messages import MessageAttributeValue
from cqs.shapes.transfer import EXPIRED


def to_import_entry(message: PeekedMessage, *, is_pool: bool = False, is_encrypted: bool = False) -> ImportEntry:
    """Returns what ImportMessages needs to store the message again. One in flight becomes ready: its receiver's handle
    is of no use in another queue. A job keeps its id if it comes from a pool or is a dead letter. `is_encrypted` counts
    if the message does not tell. Raises ValueError if a number in its attributes is invalid."""
    system, attributes = message.attributes, message.message_attributes
    if _gets_job_id(message, is_pool):
        attributes = attributes | {JOB_ID: MessageAttributeValue(data_type="String", string_value=message.message_id)}
    entry = {
        "MessageBody": message.body,
        "MessageAttributes": attributes,
        "MessageGroupId": system.get("MessageGroupId"),
        "MessageDeduplicationId": system.get("MessageDeduplicationId"),
        "TraceHeader": system.get("AWSTraceHeader"),
        "VisibleAt": message.visible_at if message.state == "delayed" else 0,
        "ReceiveCount": system.get("ApproximateReceiveCount", 0),
        "FirstReceiveTimestamp": system.get("ApproximateFirstReceiveTimestamp", 0),
        "DeadLetterQueueSourceArn": system.get("DeadLetterQueueSourceArn"),
        "Expired": message.state == EXPIRED,
        "ArrivedAt": read_arrival_ms(message),
        "Encrypted": is_encrypted if message.encrypted is None else message.encrypted,
    }
    return msgspec.convert(entry, ImportEntry, strict=False)


def to_queue_entry(
    message: PeekedMessage, queue: QueueLine, find_source: Callable[[str], QueueLine | None]
) -> ImportEntry:
    """Returns the entry for a message of this queue. Older exports and other servers do not tell which messages are
    encrypted. A message then counts as encrypted if its queue is, or the queue that it came from, which `find_source`
    finds by its ARN."""
    source_arn = message.attributes.get("DeadLetterQueueSourceArn")
    source = (find_source(source_arn) if source_arn and message.encrypted is None else None) or queue
    return to_import_entry(message, is_pool=queue.is_pool, is_encrypted=queue.is_encrypted or source.is_encrypted)


def read_arrival_ms(message: PeekedMessage) -> int:
    """Returns when the message arrived in its queue. Of a server without addresses, only its sent time is known."""
    address = ids.parse(message.address)
    return message.arrived_at or (ids.ms_of(address) if address else int(message.attributes.get("SentTimestamp", 0)))


def to_exported(message: PeekedMessage, *, is_pool: bool) -> PeekedMessage:
    """Returns the message as it is exported. If an earlier import has put a job's first id into an attribute, that
    attribute is removed, and becomes the message's id again. So an export has the attributes that the sender gave,
    however often the job has been imported."""
    attributes = dict(message.message_attributes)
    added = attributes.pop(JOB_ID, None)
    if added is None or added.data_type != "String" or ids.parse(job_id := added.string_value or "") is None:
        return message
    plain = msgspec.structs.replace(message, message_id=job_id, message_attributes=attributes)
    if not _gets_job_id(plain, is_pool):
        return message
    return msgspec.structs.replace(plain, md5_of_message_attributes=digest_attributes(plain) if attributes else "")


def digest_attributes(message: PeekedMessage) -> str:
    return digests.of_attributes(
        Attribute(name, one.data_type, one.binary_value or (one.string_value or "").encode())
        for name, one in message.message_attributes.items()
    )


def _gets_job_id(message: PeekedMessage, is_pool: bool) -> bool:
    may_be_job = is_pool or "DeadLetterQueueSourceArn" in message.attributes
    return may_be_job and needs_job_id(message.body, message.message_attributes)
