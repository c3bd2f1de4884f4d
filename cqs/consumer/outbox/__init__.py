"""The transactional outbox: a job is written to a table in the application's own transaction, and a background service,
the relay, sends it to its pool after the commit. `cqs.consumer.django` and `cqs.consumer.sqlalchemy` build on this.

    the sender's transaction           a relay                      the handler's transaction
    data + a row of cqs_outbox  ──►  claim, send, delete  ──► pool ──►  effects + a row of cqs_completed

A relay sends only what it reads through a connection of its own, so the database alone decides what has committed. A
relay runs in every worker, and for a moment after each commit in the process that committed.
"""
