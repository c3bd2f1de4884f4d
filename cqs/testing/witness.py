"""The released name of `cqs.testing.listener`."""

from cqs.testing.listener import RecordingListener as RecordingWitness

__all__ = ["RecordingWitness"]
