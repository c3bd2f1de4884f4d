"""Delivers published messages to webhooks, which are subscriptions by HTTP or HTTPS. A publish only stores a copy in
each webhook's own queue, its backlog:

    publish ──► `backlog` ──► `sender` ──► POST ──┬─ 2xx ─────────────────────────► deleted
                   ▲                              ├─ 5xx, 429, no answer ─┬─ hidden until its retry (`policy`)
                   └──────────────────────────────┼───────────────────────┘  or, if none is left:
                                                  └─ another status ──────────────► dead-letter queue, or kept

So a copy survives whatever a message survives, and a dead receiver fills only its own queue. `assignment` gives each
queue to one node. `confirmation` makes sure that a receiver wants its copies.
"""
