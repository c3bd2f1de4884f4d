"""Keeps the cache consistent with the store. The store is the source of truth; the cache may fail at any moment.

    write_path, read_path      all that send, receive, delete and visibility use
    transfer                   moves messages between queues
    fill, fallback             load a shard from the store; serve receives from the store meanwhile
    windows, top_up            keep only the head of a deep queue in the cache; load more as it drains
    loader, sequence_order     what a fill and a top-up share
    dirty_set, dirty_marks     what the cache did not confirm: on this node; published to all nodes
    repair, handoff, sweep     correct the cache: after an outage; for a partitioned node; as a last resort
    activity                   which queues are swept, counted and kept in the cache
    idle                       on a standalone node, empty queues that are not in use have no shard
    epochs, entries, expiry    fence late puts; build cache entries and leases; apply retention to the store
    clock_guard, dead_letters  doubt a clock that jumped; move messages to their dead-letter queue
    registry, registry_sync    the queues that this node knows, and their changes on other nodes
    cross_dc, home_cache       several data centres

Each mechanism is a class that owns its state and belongs to one event loop. `build` connects them.
"""
