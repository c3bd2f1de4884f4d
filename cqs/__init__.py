"""CQS, a queue server that speaks the Amazon SQS API. This folder holds the core types, and each layer has its own
folder (docs/design/architecture.md).
"""

__version__ = "0.7.0"
