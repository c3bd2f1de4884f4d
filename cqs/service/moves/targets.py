"""Finds the queue to which a move task sends each message, and keeps track of the messages that can go nowhere."""

from cqs.model.message import Message
from cqs.model.queue import Queue
from cqs.service.engine import Engine
from cqs.store.interface import MoveTask
from cqs.util.plural import counted

NO_QUEUE = "AWS.SimpleQueueService.NonExistentQueue"
NO_SOURCE = "CouldNotDetermineMessageSource"


class Targets:
    """Chooses the targets of messages, which it must get in their order. A message without a target stays, and so do
    the later messages of its FIFO group."""

    def __init__(self) -> None:
        self.stayed = 0
        self._first_reason = ""
        self._stuck_groups: set[str | None] = set()

    @property
    def failure(self) -> str:
        """Names the first message that stayed, the reason and the cure; "" if none has stayed."""
        if not self.stayed:
            return ""
        cure = "it" if self.stayed == 1 else "them"
        return f"{self._first_reason} {counted(self.stayed, 'message')} stayed. Name a destination to move {cure}."

    def choose(self, engine: Engine, task: MoveTask, source: Queue, message: Message) -> Queue | None:
        """Returns the message's target, or None if it must stay."""
        if message.group not in self._stuck_groups:
            arn = task.target_arn or message.source_arn or ""
            target = engine.registry.of_arn(arn)
            if not (reason := _explain_refusal(task, source, target, arn, message)):
                return target
            self._first_reason = self._first_reason or reason
            if source.settings.is_fifo:
                self._stuck_groups.add(message.group)
        self.stayed += 1
        return None


def _explain_refusal(task: MoveTask, source: Queue, target: Queue | None, arn: str, message: Message) -> str:
    """Returns why the message can't go to the queue of this ARN, or "" if it can."""
    name = arn.rpartition(":")[2]
    if not arn:
        code, why = NO_SOURCE, f"was sent directly to {source.name}, so it has no queue to return to"
    elif target is None or target.key == source.key or target.settings.is_fifo != source.settings.is_fifo:
        code, why = NO_QUEUE, f"belongs in {name}, which does not exist or can't take it"
    elif task.allowed_arns is not None and target.arn not in task.allowed_arns:
        code, why = "AccessDenied", f"came from {name}, to which this task may not send"
    else:
        return ""
    return f"{code}: Message {message.message_id} {why}."
