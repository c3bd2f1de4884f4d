"""Keeps the cache consistent with the store. The store is the source of truth; the cache may fail at any moment.

    paths/                     all that sends, receives, deletes and moves use
    loading/                   fills a shard from the store, and tops up the window of a deep one
    recovery/                  serves from the store while the cache has failed, and corrects the cache afterwards
    datacenters/               keeps a queue in the cache of only one data centre
    registry, registry_sync    the queues that this node knows, and their changes on other nodes
    activity, idle             which queues are swept, counted and kept in the cache
    expiry                     apply retention to the store
    clock_guard, deadlines     notice that the clock was set; correct leases and delays when it went back
    private_cache              keeps a node from its own cache while another one may serve
    entries, deletion          build cache entries and leases; delete from the store
    local_waiters              this node's waiting receives

Each mechanism is a class that owns its state and belongs to one event loop. `build` connects them.
"""
