"""Finds the queue to which a move task sends each message, and keeps track of the messages that must stay."""

from collections.abc import Callable, Sequence

from cqs.errors import SqsError
from cqs.model.message import Message
from cqs.model.queue import Queue
from cqs.service.engine import Engine
from cqs.service.moves.failures import NO_QUEUE, NO_SOURCE
from cqs.service.topics.undelivered import Subscriber, find_owner
from cqs.store.interface import MoveTask
from cqs.util.plural import counted

_NAME_ONE, _FIX = "Name a destination to move", "Remove the cause, and repeat the redrive to move"


class _Refused(Exception):
    """Says why a message can't go to its queue."""

    def __init__(self, code: str, why: str, cure: str = _NAME_ONE) -> None:
        self.code, self.why, self.cure = code, why, cure


class Targets:
    """Chooses the targets of messages, which it must get in their order. If a message stays in a FIFO queue, so do the
    later ones of its group. A kept copy that is refused again holds nothing back, as at its publish: it may never
    become valid, and it can't be deleted alone."""

    def __init__(self) -> None:
        self.subscribers: Sequence[Subscriber] = ()
        """The subscriptions to which the task returns their undelivered copies."""
        self.stayed = 0
        self._first_reason = self._cure = ""
        self._stuck_groups: set[str | None] = set()

    @property
    def failure(self) -> str:
        """Names the first message that stayed, the reason and the cure; "" if none has stayed."""
        if not self.stayed:
            return ""
        which = "it" if self.stayed == 1 else "them"
        return f"{self._first_reason} {counted(self.stayed, 'message')} stayed. {self._cure} {which}."

    async def choose(
        self, engine: Engine, task: MoveTask, source: Queue, message: Message
    ) -> tuple[Queue, Message] | None:
        """Returns the message's target, and the message as that takes it. Returns None if the message must stay. Raises
        as `queues.create`."""
        owner = find_owner(self.subscribers, source, message) if self.subscribers else None
        if owner is None:
            target = engine.registry.of_arn(task.target_arn or message.source_arn or "")
        else:
            target = await owner.find_queue(engine)
        if message.group not in self._stuck_groups:
            try:
                if owner is None:
                    return _check_target(
                        source, target, task.target_arn or message.source_arn, task.allowed_arns
                    ), message
                return _restore(engine, owner, target, message)
            except _Refused as refusal:
                if not self.stayed:
                    self._first_reason = f"{refusal.code}: Message {message.message_id} {refusal.why}."
                    self._cure = refusal.cure
                if source.settings.is_fifo:
                    self._stuck_groups.add(message.group)
        self.stayed += 1
        return None


def predict_staying(
    engine: Engine, source: Queue, allowed_arns: frozenset[str] | None, subscribers: Sequence[Subscriber]
) -> Callable[[Message], bool]:
    """Returns a function that tells whether a task without a target would leave a message for lack of a queue to
    return it to. It must get the messages in their order, and takes every copy of a subscriber for one that returns."""
    stuck_groups: set[str | None] = set()

    def is_staying(message: Message) -> bool:
        try:
            if not (subscribers and find_owner(subscribers, source, message)):
                _check_target(
                    source, engine.registry.of_arn(message.source_arn or ""), message.source_arn, allowed_arns
                )
        except _Refused:
            if source.settings.is_fifo:
                stuck_groups.add(message.group)
            return True
        return message.group in stuck_groups

    return is_staying


def _check_target(source: Queue, target: Queue | None, arn: str | None, allowed_arns: frozenset[str] | None) -> Queue:
    name = (arn or "").rpartition(":")[2]
    if not arn:
        raise _Refused(NO_SOURCE, f"was sent directly to {source.name}, so it has no queue to return to")
    if target is None or target.key == source.key or target.settings.is_fifo != source.settings.is_fifo:
        raise _Refused(NO_QUEUE, f"belongs in {name}, which does not exist or can't take it")
    if allowed_arns is not None and target.arn not in allowed_arns:
        raise _Refused("AccessDenied", f"came from {name}, to which this task may not send")
    return target


def _restore(engine: Engine, owner: Subscriber, target: Queue | None, message: Message) -> tuple[Queue, Message]:
    name = owner.subscription.endpoint.rpartition(":")[2]
    if target is None:
        raise _Refused(NO_QUEUE, f"belongs in {name}, which does not exist", _FIX)
    try:
        return target, owner.restore(engine, target, message)
    except SqsError as error:
        raise _Refused("Refused", f"was refused by {name}: {str(error).removesuffix('.')}", _FIX) from error
