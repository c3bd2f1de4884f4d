"""Moving the messages of a dead-letter queue back."""

from collections.abc import Mapping
from typing import ClassVar

from cqs.shapes.shape import Int32, Output, Shape


class StartMessageMoveTaskRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks to move dead letters to a destination, or back to the queues that they came from."""

    source_arn: str
    destination_arn: str | None = None
    max_number_of_messages_per_second: Int32 | None = None


class StartMessageMoveTaskResult(Output, frozen=True, kw_only=True, gc=False):
    """Holds the handle by which the task can be cancelled."""

    task_handle: str


class CancelMessageMoveTaskRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks to stop a running move task."""

    task_handle: str


class CancelMessageMoveTaskResult(Output, frozen=True, kw_only=True, gc=False):
    """Tells how far the task got."""

    approximate_number_of_messages_moved: int


class ListMessageMoveTasksRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks for the latest move tasks of a dead-letter queue."""

    source_arn: str
    max_results: Int32 | None = None


class ListMessageMoveTasksResultEntry(Output, frozen=True, kw_only=True, gc=False):
    """Describes a move task and its progress. TaskHandle is present only while the task runs, DestinationArn only if
    one was given."""

    task_handle: str | None = None
    status: str
    source_arn: str
    destination_arn: str | None = None
    max_number_of_messages_per_second: int | None = None
    approximate_number_of_messages_moved: int
    approximate_number_of_messages_to_move: int | None = None
    failure_reason: str | None = None
    started_timestamp: int


class ListMessageMoveTasksResult(Output, frozen=True, kw_only=True, gc=False):
    """Lists up to ten move tasks of one queue."""

    QUERY_NAMES: ClassVar[Mapping[str, str]] = {"Results": "ListMessageMoveTasksResultEntry"}

    results: list[ListMessageMoveTasksResultEntry] = []
