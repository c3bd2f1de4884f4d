"""Carries queues, topics and messages from one server to another, through `cqs.client`.

    exporter, importer, tenant_move   what `cqs export`, `cqs import` and `cqs move-tenant` do
    migration, forecast               what `cqs migrate` does, and which definitions its target would refuse
    export_format, verification       the lines of an export, and whether they are as they were written
    import_queues, import_topics      create what an export defines, in the caller's account
    listing                           lists all messages of a queue, and tells what it may lack
    destination                       stores batches of messages, each with a checkpoint, for all three commands
    mover                             what a checkpoint says of a source that is being emptied
    copying, pool_calls, topic_calls  the calls to a server that they share

Nothing here prints. Progress goes to the caller's `show`. Omissions and differences go to its `warn`.
"""

from collections.abc import Callable

Notify = Callable[[str], None]
"""A callback that shows the user one line. The line may quote a server or a file, and is not escaped."""
