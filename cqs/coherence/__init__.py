"""Keeps the cache consistent with the store. The store is the source of truth; the cache may fail at any moment.

A folder imports only those that stand above it here, which a contract in pyproject.toml enforces.

    registry, shared, entries   the queues in memory; what all mechanisms work with; the cache's record of a message
    sealing, sequence_order     encrypt messages for the store and Redis; sort a FIFO shard's stored messages
    queues/                     finds queues, and follows their changes; which may hold messages; waiting receives
    evidence/                   what the journal is told beyond events: intents, missing messages, faults
    state/                      what a node knows of each shard's cache: window, epoch, dirty messages, idleness
    retention/                  removes messages for their age, and sets damaged ones aside
    loading/                    writes to the cache: single changes, fills and top-ups
    retries/                    makes a send that an SDK retries take effect once
    datacenters/                keeps a queue in the cache of only one data centre
    recovery/                   serves from the store while the cache has failed, and corrects the cache afterwards
    paths/                      all that sends, receives, deletes and moves use
    build                       chooses the set-up, connects the mechanisms, and declares what other packages may use

Before a cluster's store stands the scheduler (`cqs.store.cassandra.driver.scheduler`). It lets the calls
of consumers pass those of senders, and both pass the loops here, so no mechanism limits its own requests in flight.

Each mechanism is a class that owns its state and belongs to one event loop. One server is the plain case. A cluster
adds subclasses (the files `cluster_…`), and mechanisms that are None on one server, such as the dirty marks.
"""
