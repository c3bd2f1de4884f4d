"""Writes and reads the handles of move tasks. A handle is base64 of JSON, as on AWS, and is opaque to clients."""

import binascii
import random
import uuid
from base64 import b64decode, b64encode

import msgspec

from cqs.errors import InvalidParameterValue


class _Handle(msgspec.Struct, frozen=True, rename="camel"):
    task_id: str
    source_arn: str


def draw_id(rng: random.Random) -> str:
    return str(uuid.UUID(int=rng.getrandbits(128), version=4))


def write(task_id: str, source_arn: str) -> str:
    return b64encode(msgspec.json.encode(_Handle(task_id, source_arn))).decode()


def read_source_arn(handle: str) -> str:
    """Returns the ARN of the task's source queue, or of a replay's subscription, for authorization. Raises
    InvalidParameterValue for an invalid handle."""
    try:
        return msgspec.json.decode(b64decode(handle.encode(), validate=True), type=_Handle).source_arn
    except (binascii.Error, UnicodeError, msgspec.DecodeError, RecursionError) as error:
        raise InvalidParameterValue("Value for parameter TaskHandle is invalid.") from error
