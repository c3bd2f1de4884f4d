"""The reasons for which a move task fails. A reason may begin with a code and a colon, for programs to compare."""

import re
from collections.abc import Sequence

from cqs.model import ids
from cqs.model.limits import MOVE_TASK_MS_MAX
from cqs.store.interface import MoveTask
from cqs.util.plural import counted

NO_QUEUE = "AWS.SimpleQueueService.NonExistentQueue"
NO_SOURCE = "CouldNotDetermineMessageSource"
TOO_LONG = "MessageMoveTaskTimedOut"
FULL = "OverLimit"
BUG = "InternalError: the server met a bug, which its log shows. The messages that were not moved are still there."
UNSUBSCRIBED = "The subscription has ended. The messages that were not moved are still there."

_TIME_MAX = counted(MOVE_TASK_MS_MAX // 3_600_000, "hour")
_BARE_CODES = {
    NO_QUEUE: "The source queue or the destination was deleted during the move.",
    TOO_LONG: f"The move did not end within {_TIME_MAX}. Start it again to move the rest.",
}
_CODE = re.compile(r"\A[\w.]+: ")


def explain_failure(task: MoveTask) -> str:
    """Returns why the task has failed, in words and without a code; "" if it has not."""
    return _BARE_CODES.get(task.failure) or _CODE.sub("", task.failure)


def explain_rest(count: int, damaged: Sequence[int]) -> str:
    """Returns the reason of a task that could not reach `count` of its messages, and has met the `damaged` ones."""
    stayed = f"{counted(count, 'message')} stayed."
    if damaged:
        return f"Message {ids.text_of(damaged[0])} is damaged, and its FIFO group may not overtake it. {stayed}"
    return (
        f"{stayed} A redrive takes no message that is in flight or delayed, and none behind such a message in a FIFO "
        "group. Repeat the redrive later."
    )
