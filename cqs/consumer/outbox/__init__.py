"""Jobs that commit with the application's data. `cqs.consumer.django` and `cqs.consumer.sqlalchemy` build on this.

    the sender's transaction           a relay                      the handler's transaction
    data + a row of cqs_outbox  ──►  claim, send, delete  ──► pool ──►  effects + a row of cqs_completed

A relay sends only what it reads through a connection of its own, so the database alone decides what has committed.
One runs in every worker, and for a moment after each commit in the process that committed.
"""
