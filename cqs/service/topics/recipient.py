"""Holds what every publish needs to know of a subscription, so that it is derived once for a version of the topic."""

from hashlib import blake2b

from cqs.model.invocation import KEY_BYTES, Invocation
from cqs.model.queue import name_of_arn
from cqs.model.topic import Subscription


class Recipient:
    """A subscription that gets copies. Recipients are compared by identity."""

    def __init__(self, subscription: Subscription) -> None:
        self.subscription = subscription
        self.is_raw, self.is_webhook = subscription.is_raw, subscription.is_webhook
        self.queue_name = name_of_arn(subscription.endpoint)
        self._mask = int.from_bytes(blake2b(subscription.id.encode(), digest_size=KEY_BYTES).digest())

    def identify_copy(self, invocation: Invocation) -> Invocation:
        """Returns the identity of its copy. Each recipient has its own key, since several may end in one queue."""
        key = int.from_bytes(invocation.key) ^ self._mask
        return Invocation(key.to_bytes(KEY_BYTES), invocation.attempt, invocation.origin)
