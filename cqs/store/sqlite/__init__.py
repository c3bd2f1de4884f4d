"""The embedded durable store: one SQLite file, one server and its writer.

    event loop        SqliteStore ── jobs ──► writer process ── own connection ──► messages.db-wal ──► messages.db
                          │  ▲                                                                            ▲
                          │  └─ results, once a commit                       checkpoint thread ───────────┘
                          └──── reads ──────► reader thread ─── own connection (never blocks, never blocked: WAL)

store.py composes the parts. Only writer.py writes. executors.py decides whether it runs in a thread or a process:
writer_process.py is that process seen from the server, and writing.py is its program.
reader.py reads messages by their addresses, and scans.py by their queues; maintenance.py checkpoints, sweeps up after
purges, and returns space to the disk. backup.py copies and restores the file, in a process of its own.

This module imports nothing: the writer process needs less than half of the package, and so starts in two thirds of the
time.
"""
