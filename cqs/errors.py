"""All errors, as one tree. `cqs.api.errors` holds the wire names and statuses; the texts that clients match on are
here, once each, as SQS writes them.

    CqsError
    ├── SqsError                     sent to the client: one class per SQS error
    │   ├── QueueDoesNotExist  QueueNameExists  QueueDeletedRecently  PurgeQueueInProgress  OverLimit
    │   ├── MessageNotInflight  ReceiptHandleIsInvalid  InvalidMessageContents  InvalidAddress
    │   ├── InvalidAttributeName  InvalidAttributeValue  InvalidParameterValue  MissingParameter
    │   ├── EmptyBatchRequest  TooManyEntriesInBatchRequest  BatchEntryIdsNotDistinct  InvalidBatchEntryId
    │   ├── BatchRequestTooLong  UnsupportedOperation  ResourceNotFound  AccessDenied  RequestThrottled
    │   ├── InvalidClientTokenId  SignatureDoesNotMatch  RequestExpired  IncompleteSignature  MissingAuthenticationToken
    │   ├── ExpiredToken  InvalidIdentityToken  ExpiredIdentityToken  IssuerKeysMissing  RoleRefused      of roles
    │   ├── InvalidParameter  NotFound  SubscriptionLimitExceeded  TagLimitExceeded      of SNS only
    │   ├── QueueFull                an OverLimit: the queue is at its `cqs:max-messages`
    │   ├── Overloaded               a RequestThrottled: the call was shed, and had no effect
    │   └── ServiceUnavailable       503: nothing was done, or it is not known; the client should retry
    │       ├── Deposed              this server has ceased to serve during the call
    │       └── NotServing           this server stands by, and did nothing; another may serve the call
    ├── CacheUnavailable             the cache can't be reached: serve from the store
    ├── StoreUnavailable             nothing was written
    │   ├── StoreBehind              the store has too much of this queue's work waiting
    │   └── DataInUse                another process has the data directory
    ├── OutcomeUnknown               a write may or may not have happened
    ├── CannotStart                  the machine prevents the start: a port in use, a folder that can't be written
    ├── IdentityError                a change to accounts, users or keys that is not possible
    │   └── NoSuchIdentity           there is no user or key of that name
    ├── UnreadableText               a user's file is not UTF-8, or can't be split into lines
    └── ConfigError                  a setting is wrong: one line that names it and says what would be right
"""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Self

NO_DEDUP_ID = (
    "The queue should either have ContentBasedDeduplication enabled or MessageDeduplicationId provided explicitly"
)
QUEUE_DIFFERS = "A queue already exists with the same name and a different value for"
NO_DEAD_LETTER_QUEUE = "Source queue must be configured as a Dead Letter Queue"
SUBSCRIPTION_EXISTS = "Subscription already exists with different attributes"
"""These errors share their codes with others, so the commands tell them by their texts."""
TEXT_MAX = 4_000
"""The most characters of an SqsError's text, and of its hint."""


class CqsError(Exception):
    """Serves as the base of all errors that CQS raises on purpose. `str(error)` may be shown to the user who caused it.
    An error can be pickled whatever its constructor takes, because a separate process may write to the store."""

    def __reduce__(self) -> tuple[object, ...]:
        return _again, (type(self), self.args, self.__dict__)


def _again(kind: type[CqsError], args: tuple[object, ...], members: dict[str, object]) -> CqsError:
    error = kind.__new__(kind, *args)
    error.__dict__.update(members)
    return error


class SqsError(CqsError):
    """Raised to answer the client with an error of the API. Its `text` is AWS's, which clients compare. What CQS has to
    add is the `hint`, which is sent beside it. `str(error)` has both, and is for people. Both may quote input of any
    size: they are shortened to TEXT_MAX here."""

    hint = ""

    @property
    def text(self) -> str:
        return _shorten(super().__str__())

    def hinted(self, hint: str) -> Self:
        """Sets the hint, and returns this error."""
        self.hint = hint
        return self

    def __str__(self) -> str:
        return join_hint(self.text, _shorten(self.hint))


def _shorten(text: str) -> str:
    """Returns the text without its middle if it is too long. The reason for an error often follows a quotation."""
    kept = (TEXT_MAX - 3) // 2
    return text if len(text) <= TEXT_MAX else f"{text[:kept]}...{text[-kept:]}"


def join_hint(text: str, hint: str) -> str:
    if not hint:
        return text
    return f"{text} {hint}" if text.endswith(".") else f"{text}: {hint}"


class UnreadableText(CqsError):
    """Raised when text that a user brought is not UTF-8, or can't be split into lines. `line` is the first that
    can't be read, counted from 1."""

    def __init__(self, name: str, line: int, reason: str, advice: str) -> None:
        super().__init__(f"{name}, line {line}: {reason}. {advice}.")
        self.line = line


class CacheUnavailable(CqsError):
    """Raised when the cache did not answer, or not validly. The call may or may not have had an effect."""


class CacheNotAsked(CacheUnavailable):
    """Raised when this node may not use its cache for a call. The metrics count no failure of the cache."""


class StoreUnavailable(CqsError):
    """Raised when the store refused or can't be reached; nothing was written."""


class StoreBehind(StoreUnavailable):
    """Raised when too much of the queue's work is waiting for the store or the cache. Nothing was written."""


class DataInUse(StoreUnavailable):
    """Raised when another process uses the data directory. `owner` is its pid, as text."""

    def __init__(self, path: str, owner: str) -> None:
        super().__init__(
            f"The data directory {path} is in use by another process (pid {owner}): "
            "stop it, or choose another data directory."
        )
        self.path = path
        self.owner = owner


class OutcomeUnknown(CqsError):
    """Raised when a write may or may not have happened. It is safe to retry with the same address (the message's key in
    the store)."""


class CannotStart(CqsError):
    """Raised when the machine prevents the server from starting. The text says why and what to do."""


class IdentityError(CqsError):
    """Raised for a change to accounts, users or access keys that is not possible. The text says why."""


class NoSuchIdentity(IdentityError):
    """Raised when no user or access key has this name."""


class ConfigError(CqsError):
    """Raised when a setting can't be used. The text names the setting, its origin, and what would be right."""


class QueueDoesNotExist(SqsError):
    """Raised when a queue is missing, or is hidden from the caller."""

    def __init__(self, text: str = "The specified queue does not exist.", *, is_hidden: bool = False) -> None:
        """`is_hidden` means that the queue does exist, but the caller may not know that."""
        super().__init__(text)
        self.is_hidden = is_hidden


class InvalidAddress(SqsError):
    """Raised for a QueueUrl that is an ARN, or whose account is no account id."""

    def __init__(self, address: str) -> None:
        super().__init__(f"The address {address} is not valid for this endpoint.")


class QueueNameExists(SqsError):
    """Raised when CreateQueue names an existing queue whose attribute differs, or without `attribute`, its tags."""

    def __init__(self, attribute: str = "") -> None:
        super().__init__(f"{QUEUE_DIFFERS} attribute {attribute}" if attribute else f"{QUEUE_DIFFERS} tags ")


class QueueDeletedRecently(SqsError):
    """Raised when a queue is created within 60 seconds of the deletion of one with its name."""

    def __init__(self) -> None:
        super().__init__(
            "You must wait 60 seconds after deleting a queue before you can create another with the same name."
        )


class PurgeQueueInProgress(SqsError):
    """Raised when a queue is purged again within 60 seconds."""

    hint = "The server's setting purge_wait = false allows more."

    def __init__(self, queue: str) -> None:
        super().__init__(f"Only one PurgeQueue operation on {queue} is allowed every 60 seconds.")


class OverLimit(SqsError):
    """Raised when a call would exceed a quota, such as the size of a policy."""


class QueueFull(OverLimit):
    """Raised when a queue with a length limit refuses a message."""

    def __init__(self, queue: str, messages_max: int) -> None:
        super().__init__(
            f"The queue {queue} is full: its tag cqs:max-messages is {messages_max}. "
            "Send again when consumers have deleted messages, or raise the limit."
        )


class MessageNotInflight(SqsError):
    """Stands for SQS's error about a message that no receive holds. The server never raises it."""

    def __init__(self) -> None:
        super().__init__("The specified message is not in flight.")


class ReceiptHandleIsInvalid(SqsError):
    """Raised for a receipt handle that was not issued for this queue."""

    def __init__(self, text: str, alone: SqsError | None = None) -> None:
        """`alone` is sent instead if the handle is not in a batch."""
        super().__init__(text)
        self.alone = alone


class InvalidMessageContents(SqsError):
    """Raised when a message has characters that XML 1.0 does not allow."""


class InvalidAttributeName(SqsError):
    """Raised for a queue attribute that does not exist or can't be set."""

    @classmethod
    def unknown(cls, name: str) -> InvalidAttributeName:
        return cls(f"Unknown Attribute {name}.")


class InvalidAttributeValue(SqsError):
    """Raised when a queue attribute is malformed, out of range, or does not fit the queue."""

    @classmethod
    def of(cls, name: str, reason: str) -> InvalidAttributeValue:
        return cls(f"Invalid value for the parameter {name}.").hinted(f"Reason: {reason}")

    @classmethod
    def with_reason(cls, name: str, reason: str) -> InvalidAttributeValue:
        """Builds the error with the reason in its text, for the few reasons that AWS tells."""
        return cls(f"Invalid value for the parameter {name}. Reason: {reason}")


class InvalidParameterValue(SqsError):
    """Raised for bad input that has no more specific error in SQS."""

    @classmethod
    def of(cls, value: object, parameter: str, reason: str) -> InvalidParameterValue:
        return cls(f"Value {value} for parameter {parameter} is invalid. Reason: {reason}")


class ReceiptHandleExpired(InvalidParameterValue):
    """Raised for a genuine handle whose lease is over. A batch entry reports it as ReceiptHandleIsInvalid, with only
    the `reason`."""

    def __init__(self, handle: str, reason: str = "The receipt handle has expired") -> None:
        super().__init__(f"Value {handle} for parameter ReceiptHandle is invalid. Reason: {reason}.")
        self.reason = reason


class UnfitDeadLetterQueue(InvalidParameterValue):
    """Raised when a redrive policy names a queue that can't be used. With its `reason`, the API quotes the policy as
    the caller wrote it."""

    def __init__(self, policy: str, reason: str) -> None:
        super().__init__(InvalidParameterValue.of(policy, "RedrivePolicy", reason).text)
        self.reason = reason


class MissingParameter(SqsError):
    """Raised when a request lacks a required member, which `parameter` names."""

    parameter = ""

    @classmethod
    def named(cls, parameter: str) -> MissingParameter:
        error = cls(f"The request must contain the parameter {parameter}.")
        error.parameter = parameter
        return error


class EmptyBatchRequest(SqsError):
    """Raised when a batch has no entries."""

    def __init__(self, entry: str) -> None:
        super().__init__(f"There should be at least one {entry} in the request.")


class TooManyEntriesInBatchRequest(SqsError):
    """Raised when a batch has more than ten entries."""

    def __init__(self, count: int) -> None:
        super().__init__(f"Maximum number of entries per request are 10. You have sent {count}.")


class BatchEntryIdsNotDistinct(SqsError):
    """Raised when two entries of a batch have the same id."""

    def __init__(self, entry_id: str) -> None:
        super().__init__(f"Id {entry_id} repeated.")


class InvalidBatchEntryId(SqsError):
    """Raised when the id of a batch entry is not 1 to 80 letters, digits, hyphens and underscores."""

    def __init__(self, entry_id: str = "") -> None:
        super().__init__(
            "A batch entry id can only contain alphanumeric characters, hyphens and underscores. "
            "It can be at most 80 letters long."
        )
        self.entry_id = entry_id


class BatchRequestTooLong(SqsError):
    """Raised when the messages of a batch together exceed the size limit."""

    def __init__(self, size: int, size_max: int) -> None:
        super().__init__(f"Batch requests cannot be longer than {size_max} bytes. You have sent {size} bytes.")


class UnsupportedOperation(SqsError):
    """Raised when a well-formed call can't be served here, for example while an older node is running."""


class ResourceNotFound(SqsError):
    """Raised when something that a call names, such as a move task or a user, does not exist."""


class InvalidParameter(SqsError):
    """Raised for nearly all bad input to an action of SNS."""

    def __init__(self, reason: str, hint: str = "") -> None:
        super().__init__(f"Invalid parameter: {reason}")
        self.reason, self.hint = reason, hint


class InvalidTopicName(InvalidParameter):
    """Raised when a topic's name is malformed, or its suffix does not fit its type."""

    def __init__(self) -> None:
        rule = "a name has 1 to 256 letters, digits, - and _, and ends in .fifo if, and only if, the topic is FIFO"
        super().__init__("Topic Name", rule)


class InvalidSnsAttributeName(InvalidParameter):
    """Raised when the topic or subscription has no such attribute, or it can't be set now."""

    def __init__(self, name: str, rule: str) -> None:
        super().__init__("AttributeName", rule)
        self.name = name


class NotFound(SqsError):
    """Raised when an action of SNS names a topic or subscription that does not exist."""

    def __init__(self, what: str = "Topic") -> None:
        super().__init__(f"{what} does not exist")


class InvalidState(SqsError):
    """Raised when a topic can't be deleted, because it keeps a history."""


class SubscriptionLimitExceeded(SqsError):
    """Raised when a topic has no room for another subscription."""

    def __init__(self, count_max: int) -> None:
        super().__init__(f"Subscription limit exceeded: this topic can have {count_max} subscriptions.")


class TagLimitExceeded(SqsError):
    """Raised when a topic would have more tags than SNS allows."""

    def __init__(self) -> None:
        super().__init__("Could not complete request: tag quota of per resource exceeded")


class AccessDenied(SqsError):
    """Raised when the caller's role, its account or a policy forbids the call."""


class RequestThrottled(SqsError):
    """Raised when there are too many requests. The client should retry after `retry_after_s`."""

    def __init__(self, text: str = "Rate exceeded", retry_after_s: int = 1) -> None:
        super().__init__(text)
        self.retry_after_s = retry_after_s


class Overloaded(RequestThrottled):
    """Raised when a call is shed under load, before it has had any effect."""

    def __init__(self, text: str = "The server is overloaded, and this call had no effect. Try again.") -> None:
        super().__init__(text)


class InvalidClientTokenId(SqsError):
    """Raised when the access key is unknown or disabled, or the session token was not issued by this server."""

    def __init__(self, text: str = "The security token included in the request is invalid.") -> None:
        super().__init__(text)


class ExpiredToken(SqsError):
    """Raised when temporary credentials have expired."""

    def __init__(self) -> None:
        super().__init__("The security token included in the request is expired")


class WebIdentityRefused(SqsError):
    """Raised when a token gets no temporary credentials. Anybody may ask, so `reason` is only for the server's log."""

    TEXT = ""

    def __init__(self, reason: str) -> None:
        super().__init__(self.TEXT)
        self.reason = reason


class InvalidIdentityToken(WebIdentityRefused):
    """Raised for a token that none of the server's issuers has signed, or whose claims are unusable."""

    TEXT = "The web identity token that was passed could not be validated."


class ExpiredIdentityToken(WebIdentityRefused):
    """Raised for a genuine token that has expired."""

    TEXT = "The web identity token that was passed is expired."


class IssuerKeysMissing(WebIdentityRefused):
    """Raised when the keys of a token's issuer can't be read."""

    TEXT = "Couldn't retrieve verification key from your identity provider."


class RoleRefused(WebIdentityRefused):
    """Raised when a role does not trust a valid token, or does not exist."""

    TEXT = "Not authorized to perform sts:AssumeRoleWithWebIdentity"


class SignatureDoesNotMatch(SqsError):
    """Raised when a signature is wrong, or was made for another scope or time."""

    def __init__(
        self,
        text: str = "The request signature we calculated does not match the signature you provided. Check your AWS "
        "Secret Access Key and signing method. Consult the service documentation for details.",
    ) -> None:
        super().__init__(text)


class RequestExpired(SqsError):
    """Raised when a presigned URL is older than it allows."""


class IncompleteSignature(SqsError):
    """Raised when the signature is incomplete or malformed."""


class MissingAuthenticationToken(SqsError):
    """Raised when a request that needs a signature has none."""

    def __init__(self, text: str = "Request is missing Authentication Token") -> None:
        super().__init__(text)


class ServiceUnavailable(SqsError):
    """Raised to answer with 503: the call may or may not have had its effect, and the client should retry."""

    def __init__(self, text: str = "The service can't do this now and has not confirmed it. Try again.") -> None:
        super().__init__(text)


class NotServing(ServiceUnavailable):
    """Raised when this server does not serve now, as on a standby. The call has had no effect."""


class Deposed(ServiceUnavailable):
    """Raised when this server has ceased to serve during the call. The step that raised it has done nothing."""


@contextmanager
def after_a_write(what: str) -> Iterator[None]:
    """Turns StoreUnavailable into OutcomeUnknown within the block. Use it once something has been written, since
    StoreUnavailable promises that nothing was."""
    try:
        yield
    except StoreUnavailable as error:
        raise OutcomeUnknown(f"{what} {error}") from error
