"""The durable store of a pair: tables in one schema of a PostgreSQL database, written by one server at a time.

A pair is an active server and its standby. A term is the time for which one server is active.

    election ── heartbeat, take ──► owner, servers
       │ term
       ▼
    store ─┬─ writer: one commit for all waiting calls ──► messages, claims       each write first checks the term
           ├─ catalog, identities ───────────────────────► records
           └─ maintenance: what purges and ended windows leave

Every call is one statement that runs a function of schema.sql or migrations/. So no transaction outlasts a round trip:
a paused server holds no lock, and a pooler in transaction mode has no session to keep.
"""
