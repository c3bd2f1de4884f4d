"""Rules for queue names, and for how settings must fit each other and the queues they refer to. The API checks the
range of each single value when it parses it."""

from collections.abc import Mapping

from cqs.coherence.registry import Registry
from cqs.errors import InvalidAttributeName, InvalidAttributeValue, InvalidParameterValue, UnfitDeadLetterQueue
from cqs.model import limits
from cqs.model.options.redrive import write_redrive
from cqs.model.options.table import ATTRIBUTES, FIFO_SWITCHES
from cqs.model.queue import DedupScope, QueueName, Redrive, Settings, ThroughputLimit, name_of_arn

FIFO_SUFFIX = ".fifo"


def check_name(name: str, *, is_fifo: bool) -> None:
    """Checks a queue's name, which must end with `.fifo` exactly if the queue is FIFO. Raises InvalidParameterValue."""
    if not name:
        raise InvalidParameterValue("Queue name cannot be empty")
    if is_fifo and not (limits.QUEUE_NAME.fullmatch(name) and name.endswith(FIFO_SUFFIX)):
        raise InvalidParameterValue(
            "The name of a FIFO queue can only include alphanumeric characters, hyphens, or underscores, must end with "
            ".fifo suffix and be 1 to 80 in length."
        )
    if not is_fifo and (not limits.QUEUE_NAME.fullmatch(name) or name.endswith(FIFO_SUFFIX)):
        raise InvalidParameterValue(
            "Can only include alphanumeric characters, hyphens, or underscores. 1 to 80 in length"
        )


def check_type(changes: Mapping[str, object], *, is_fifo: bool) -> None:
    """Checks that the attributes suit the type of the queue. Raises InvalidAttributeName for a FIFO-only attribute on a
    standard queue, InvalidAttributeValue for a change of type."""
    for name, option in ATTRIBUTES.items():
        if option.field in changes and not option.suits(is_fifo=is_fifo):
            if name in FIFO_SWITCHES:
                raise InvalidAttributeName.unknown(name)
            raise InvalidAttributeName(f"You can specify the {name} only when FifoQueue is set to true.")
    if changes.get("is_fifo", True) is not True:
        raise InvalidAttributeValue.with_reason("FifoQueue", "Modifying queue type is not supported.")


def check_throughput(settings: Settings) -> None:
    """Raises InvalidAttributeValue if the throughput limit is per group but deduplication is not."""
    if settings.throughput_limit is ThroughputLimit.GROUP and settings.dedup_scope is not DedupScope.GROUP:
        raise InvalidAttributeValue.with_reason(
            "FifoThroughputLimit",
            "To set FifoThroughputLimit to perMessageGroupId, the DeduplicationScope must be messageGroup.",
        )


def check_redrive(registry: Registry, source: QueueName, region: str | None, settings: Settings) -> None:
    """Checks a queue's redrive policy. Raises InvalidParameterValue unless the dead-letter queue, which may be the
    queue itself, exists, is of the same account, region and type, and admits this queue. If `region` is None, any
    region passes."""
    redrive = settings.redrive
    if redrive is None:
        return
    key = name_of_arn(redrive.target_arn)
    if key is None:
        raise _bad_redrive(redrive, "Invalid value for deadLetterTargetArn.")
    if key.account != source.account:
        raise _bad_redrive(redrive, "Dead-letter target owner should be same as the source.")
    if region is not None and redrive.target_arn.split(":")[3] != region:
        raise _bad_redrive(redrive, "Dead-letter target must be in same region as the source.")
    allow = settings.redrive_allow
    if key != source:
        target = registry.get(key)
        if target is None:
            raise _bad_redrive(redrive, "Dead letter target does not exist.")
        if region is not None and target.arn != redrive.target_arn:
            raise _bad_redrive(redrive, "Invalid value for deadLetterTargetArn.")
        if target.settings.is_fifo != settings.is_fifo:
            raise _bad_redrive(redrive, "Dead-letter queue must be same type of queue as the source..")
        allow = target.settings.redrive_allow
    if allow is not None and not allow.admits(source):
        raise InvalidParameterValue.of(
            f"RedrivePolicy(maxReceiveCount={redrive.receive_count_max}, deadLetterTargetArn={redrive.target_arn})",
            "RedrivePolicy",
            "The value for the dead-letter queue's RedriveAllowPolicy attribute prevents you from completing this "
            "request.",
        )


def _bad_redrive(redrive: Redrive, reason: str) -> UnfitDeadLetterQueue:
    return UnfitDeadLetterQueue(write_redrive(redrive), reason)
