"""CQS, a queue server that speaks the Amazon SQS API. This folder holds the core types, and each layer has its own
folder (docs/design/architecture.md).

Besides the terms of docs/reference/glossary.md, the code uses these:

    generation    the number of times that a queue has been purged
    incarnation   one run of a process
    pointer       the place of a zone or tenant in its pool's order of turns
    term          the time for which a pair's server is active, or a shard stays on one Redis server
    vesting       the time at which a message becomes ready
"""

__version__ = "0.9.0"
