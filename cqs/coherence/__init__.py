"""Keeps the cache consistent with the store. The store is the source of truth; the cache may fail at any moment.

    paths/                     all that sends, receives, deletes and moves use
    loading/                   fills a shard from the store, and tops up the window of a deep one
    recovery/                  serves from the store while the cache has failed, and corrects the cache afterwards
    datacenters/               keeps a queue in the cache of only one data centre
    registry, registry_sync    the queues that this node knows, and their changes on other nodes
    activity, idle             which queues are swept, counted and kept in the cache
    expiry                     applies retention to the store
    clock_guard, deadlines     notice that the clock was set; correct leases and delays when it went back
    entries, sequence_order    build cache entries and leases; sort a FIFO shard's stored messages
    intents                    surrounds writes to the store for the journal
    local_waiters              this node's waiting receives

Each mechanism is a class that owns its state and belongs to one event loop. `shared` has what they all work with.
`build` connects them, and declares what other packages may use. `loading/` and `recovery/` are private.
"""
