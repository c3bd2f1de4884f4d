"""CQS, a queue server that speaks the Amazon SQS API. This folder holds the core types, and each layer has its own
folder (docs/design/architecture.md).

Besides the terms of docs/reference/glossary.md, the code uses these:

    dirty         describes a message whose last change the cache did not confirm
    epoch         a number that changes with each cache fill or move of a home, to reject late writes
    generation    the number of times that a queue has been purged
    incarnation   one run of a process
    pointer       the place of a zone or tenant in its pool's order of turns
    take          the cache operation that chooses ready messages and hides them
    term          the time for which a pair's server is active, or a shard stays on one Redis server
    vesting       the time at which a message becomes ready
"""

__version__ = "0.8.0"
