"""CQS, a queue server that speaks the APIs of Amazon SQS and SNS (docs/design/architecture.md).

A call passes through the core from top to bottom:

    api/          decodes, authenticates and answers a request
    service/      the rules of SQS and SNS
    coherence/    keeps the cache consistent with the store
    store/        every message, durably: SQLite, PostgreSQL or Cassandra
    cache/        what to deliver next: memory or Redis

Around the core:

    programs      cli/, server/, testing/
    in a server   admin/, node/, cluster/, auth/, telemetry/
    libraries     client/, consumer/, trigger/, config/, shapes/
    values        model/, events.py, errors.py, util/

Besides the terms of docs/reference/glossary.md, the code uses these:

    generation    the number of times that a queue has been purged
    incarnation   one run of a process
    pointer       the place of a zone or tenant in its pool's order of turns
    term          the time for which a pair's server is active, or a shard stays on one Redis server
    vesting       the time at which a message becomes ready
"""

__version__ = "0.10.0"
