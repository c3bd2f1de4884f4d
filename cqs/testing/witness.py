"""Keeps the former name of `cqs.testing.listener` importable, for programs written against an earlier release."""

from cqs.testing.listener import RecordingListener as RecordingWitness

__all__ = ["RecordingWitness"]
