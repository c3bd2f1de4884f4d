"""The errors of HTTP and of the wire protocols, and the table that maps every error to its form on the wire.

    error class        JSON __type                           query code (header, XML)               status
    QueueDoesNotExist  com.amazonaws.sqs#QueueDoesNotExist   AWS.SimpleQueueService.NonExistentQueue   400

Any exception other than an SqsError (the store is unavailable, a bug) becomes ServiceUnavailable: the client can
conclude nothing about the outcome and should retry. As on AWS, the status is the same in both protocols.
"""

import random
from typing import NamedTuple

from cqs import errors
from cqs.auth.credentials import KeysOutdated
from cqs.errors import AccessDenied, SqsError


class SerializationError(SqsError):
    """Raised when the body does not conform to its protocol, or a member has the wrong type."""


class UnknownOperation(SqsError):
    """Raised when X-Amz-Target names an unknown action, or the request names none."""

    def __init__(self, text: str = "The requested operation is unknown.") -> None:
        super().__init__(text)


class InvalidAction(SqsError):
    """Raised when a request names an action that is not served at its path."""

    def __init__(self, action: str, hint: str = "") -> None:
        super().__init__(f"The action {action} is not valid for this endpoint.")
        self.hint = hint


class NoSuchVersion(SqsError):
    """Raised when a form asks for an unknown version of the API."""

    def __init__(self, version: str) -> None:
        super().__init__(f"The requested version ( {version} ) is not valid.")


class MalformedInput(SqsError):
    """Raised for a form that contradicts itself: a parameter given twice with different values, a list index that is
    not a number."""


class MalformedQueryString(SqsError):
    """Raised for a form that can't be parsed: bad encoding, or more parameters than any request needs."""


class ValidationError(SqsError):
    """Raised when a request to SNS or STS lacks a required member, or one to STS has an invalid one."""

    @classmethod
    def of(cls, member: str, rule: str) -> ValidationError:
        """Builds the error in STS's words, but without the value, which may be a secret."""
        name = member[:1].lower() + member[1:]
        return cls(f"1 validation error detected: Value at '{name}' failed to satisfy constraint: Member must {rule}")


class HttpError(SqsError):
    """Raised when a request is refused by the rules of HTTP: the status is the same in every protocol."""


class BadRequest(HttpError):
    """Raised for a request that is not well-formed HTTP/1, or that two servers could interpret differently."""


class MethodNotAllowed(HttpError):
    """Raised for a method other than GET, POST and OPTIONS."""

    def __init__(self) -> None:
        super().__init__("Only GET, POST and OPTIONS are served here.")


class RequestTimeout(HttpError):
    """Raised when a request arrives too slowly."""

    def __init__(self) -> None:
        super().__init__("The request took too long to arrive.")


class RequestShed(HttpError):
    """Raised when there was no memory left for the rest of the request, given all the other incoming requests."""

    def __init__(self) -> None:
        super().__init__("The server has too many unfinished requests. Send the request again.")


class RequestEntityTooLarge(HttpError):
    """Raised when a body is too large. AWS names no code for that, and its SDKs report the status instead."""

    def __init__(self, size_max: int) -> None:
        super().__init__(f"The request is larger than {size_max} bytes.")


class RequestHeaderFieldsTooLarge(HttpError):
    """Raised when a request has too many or too long header fields."""

    def __init__(self) -> None:
        super().__init__("The request has too many or too long header fields.")


class UnsupportedContentEncoding(HttpError):
    """Raised when a body is compressed or otherwise encoded."""

    def __init__(self) -> None:
        super().__init__("Content-Encoding is not supported. Send the body as it is.")


class OriginRefused(HttpError, AccessDenied):
    """Raised when a web page that is not listed tried to call the API."""

    def __init__(self, origin: str) -> None:
        page = origin or "another site"
        super().__init__(f"Requests from web pages of {page} are not allowed by this server: see its setting origins.")


class HostRefused(OriginRefused):
    """Raised for an unsigned GET to a host name that a web page could have pointed to this server."""

    def __init__(self, host: str) -> None:
        AccessDenied.__init__(
            self,
            f"A web page could have sent this GET for {host}. If that name is yours, add http://{host} to the server's "
            "setting origins. Or call the server by its IP address, or use POST.",
        )


_SQS = "com.amazonaws.sqs#"
_CORAL = "com.amazon.coral.service#"
_PREFIX = "AWS.SimpleQueueService."


class WireError(NamedTuple):
    """Describes how an error class appears to clients."""

    json_type: str
    query_code: str
    status: int
    is_sender: bool = True
    """Whether the caller is at fault, or the server."""
    text_member: str = "message"
    """The JSON member that holds the text."""

    @property
    def fault(self) -> str:
        return "Sender" if self.is_sender else "Receiver"


def _modelled(name: str, code: str = "", status: int = 400) -> WireError:
    return WireError(_SQS + name, code or name, status)


def _common(name: str, code: str, status: int = 400) -> WireError:
    return WireError(_CORAL + name, code, status)


def _http(code: str, status: int) -> WireError:
    return WireError(_CORAL + code + "Exception", code, status)


UNAVAILABLE = WireError(_CORAL + "ServiceUnavailableException", "ServiceUnavailable", 503, False)
_DENIED = WireError(_CORAL + "AccessDeniedException", "AccessDenied", 403, text_member="Message")
_THROTTLED = WireError(_SQS + "RequestThrottled", "RequestThrottled", 429)
"""The error for throttling, in SNS too. botocore's legacy mode retries by the status. Its standard mode and the SDK for
Go go by the code, and do not know SNS's own `Throttled`."""

TABLE: dict[type[errors.SqsError], WireError] = {
    errors.QueueDoesNotExist: _modelled("QueueDoesNotExist", _PREFIX + "NonExistentQueue"),
    errors.QueueNameExists: _modelled("QueueNameExists", "QueueAlreadyExists"),
    errors.QueueDeletedRecently: _modelled("QueueDeletedRecently", _PREFIX + "QueueDeletedRecently"),
    errors.PurgeQueueInProgress: _modelled("PurgeQueueInProgress", _PREFIX + "PurgeQueueInProgress", 403),
    errors.OverLimit: _modelled("OverLimit", status=403),
    errors.QueueFull: _modelled("OverLimit", status=403),
    errors.MessageNotInflight: _modelled("MessageNotInflight", _PREFIX + "MessageNotInflight"),
    errors.ReceiptHandleIsInvalid: _modelled("ReceiptHandleIsInvalid", status=404),
    errors.InvalidAddress: _modelled("InvalidAddress", status=404),
    errors.InvalidMessageContents: _modelled("InvalidMessageContents"),
    errors.InvalidAttributeName: _modelled("InvalidAttributeName"),
    errors.InvalidAttributeValue: _modelled("InvalidAttributeValue"),
    errors.EmptyBatchRequest: _modelled("EmptyBatchRequest", _PREFIX + "EmptyBatchRequest"),
    errors.TooManyEntriesInBatchRequest: _modelled(
        "TooManyEntriesInBatchRequest", _PREFIX + "TooManyEntriesInBatchRequest"
    ),
    errors.BatchEntryIdsNotDistinct: _modelled("BatchEntryIdsNotDistinct", _PREFIX + "BatchEntryIdsNotDistinct"),
    errors.InvalidBatchEntryId: _modelled("InvalidBatchEntryId", _PREFIX + "InvalidBatchEntryId"),
    errors.BatchRequestTooLong: _modelled("BatchRequestTooLong", _PREFIX + "BatchRequestTooLong"),
    errors.UnsupportedOperation: _modelled("UnsupportedOperation", _PREFIX + "UnsupportedOperation"),
    errors.ResourceNotFound: _modelled("ResourceNotFoundException", status=404),
    errors.RequestThrottled: _THROTTLED,
    errors.Overloaded: _THROTTLED,
    errors.InvalidParameterValue: _common("InvalidParameterValueException", "InvalidParameterValue"),
    errors.ReceiptHandleExpired: _common("InvalidParameterValueException", "InvalidParameterValue"),
    errors.UnfitDeadLetterQueue: _common("InvalidParameterValueException", "InvalidParameterValue"),
    errors.MissingParameter: _common("MissingRequiredParameterException", "MissingParameter"),
    errors.AccessDenied: _DENIED,
    errors.InvalidClientTokenId: _common("InvalidClientTokenId", "InvalidClientTokenId", 403),
    errors.ExpiredToken: _common("ExpiredTokenException", "ExpiredToken", 403),
    errors.WebIdentityRefused: _DENIED,
    errors.RoleRefused: _DENIED,
    errors.InvalidIdentityToken: _common("InvalidIdentityTokenException", "InvalidIdentityToken"),
    errors.ExpiredIdentityToken: _common("ExpiredTokenException", "ExpiredTokenException"),
    errors.IssuerKeysMissing: _common("IDPCommunicationErrorException", "IDPCommunicationError"),
    errors.SignatureDoesNotMatch: _common("SignatureDoesNotMatch", "SignatureDoesNotMatch", 403),
    errors.RequestExpired: _common("RequestExpired", "RequestExpired", 403),
    errors.IncompleteSignature: _common("IncompleteSignature", "IncompleteSignature"),
    errors.MissingAuthenticationToken: _common("MissingAuthenticationToken", "MissingAuthenticationToken", 403),
    errors.InvalidParameter: _modelled("InvalidParameter"),
    errors.InvalidSnsAttributeName: _modelled("InvalidParameter"),
    errors.InvalidTopicName: _modelled("InvalidParameter"),
    errors.NotFound: _modelled("NotFound", status=404),
    errors.InvalidState: _modelled("InvalidState"),
    errors.SubscriptionLimitExceeded: _modelled("SubscriptionLimitExceeded", status=403),
    errors.TagLimitExceeded: _modelled("TagLimitExceeded"),
    errors.ServiceUnavailable: UNAVAILABLE,
    errors.Deposed: UNAVAILABLE,
    errors.NotServing: UNAVAILABLE,
    KeysOutdated: UNAVAILABLE,
    SerializationError: WireError(_CORAL + "SerializationException", "MalformedInput", 400, text_member="Message"),
    UnknownOperation: _common("UnknownOperationException", "UnknownOperationException", 404),
    InvalidAction: _common("InvalidActionException", "InvalidAction"),
    NoSuchVersion: _common("NoSuchVersionException", "NoSuchVersion"),
    MalformedInput: _common("MalformedInputException", "MalformedInput"),
    MalformedQueryString: _common("MalformedQueryStringException", "MalformedQueryString"),
    ValidationError: _common("ValidationException", "ValidationError"),
    BadRequest: _http("BadRequest", 400),
    MethodNotAllowed: _http("MethodNotAllowed", 405),
    RequestTimeout: _http("RequestTimeout", 408),
    RequestShed: _http("ServiceUnavailable", 503)._replace(is_sender=False),
    RequestEntityTooLarge: _common("RequestEntityTooLargeException", "413", 413),
    UnsupportedContentEncoding: _http("UnsupportedContentEncoding", 415),
    RequestHeaderFieldsTooLarge: _http("RequestHeaderFieldsTooLarge", 431),
    OriginRefused: _DENIED,
    HostRefused: _DENIED,
}
SNS_TABLE = TABLE | {
    errors.AccessDenied: _modelled("AuthorizationError", status=403),
    errors.InvalidParameterValue: _modelled("ParameterValueInvalid"),
    errors.UnsupportedOperation: _modelled("InvalidState"),
    errors.ResourceNotFound: _modelled("ResourceNotFound", status=404),
    errors.EmptyBatchRequest: _modelled("EmptyBatchRequest"),
    errors.TooManyEntriesInBatchRequest: _modelled("TooManyEntriesInBatchRequest"),
    errors.BatchEntryIdsNotDistinct: _modelled("BatchEntryIdsNotDistinct"),
    errors.InvalidBatchEntryId: _modelled("InvalidBatchEntryId"),
    errors.BatchRequestTooLong: _modelled("BatchRequestTooLong"),
}
"""The table for SNS, which has codes of its own for some errors."""
_ID_LENGTH_MAX, _ID_QUOTED_MAX = 80, 1_000
_SNS_TEXTS: dict[type[SqsError], str] = {
    errors.EmptyBatchRequest: "The batch request doesn't contain any entries.",
    errors.TooManyEntriesInBatchRequest: "The batch request contains more entries than permissible.",
    errors.BatchEntryIdsNotDistinct: "Two or more batch entries in the request have the same Id.",
    errors.BatchRequestTooLong: "The length of all the messages put together is more than the limit.",
}


RETRY_AFTER_S, JITTER_MS_MAX = 1, 500
"""How long a client is asked to wait after status 503, and the most that is added to any wait."""


def build_retry_headers(wait_s: int, rng: random.Random) -> list[tuple[bytes, bytes]]:
    """Returns the headers that ask a client to wait before its next attempt.

    botocore reads only AWS's own header, which is in milliseconds. Without it, all three attempts are over within
    0.15 s. It adds no jitter to that wait, so the calls that were refused together would return together."""
    wait_ms = 1_000 * wait_s + rng.randrange(JITTER_MS_MAX)
    return [(b"Retry-After", b"%d" % wait_s), (b"x-amz-retry-after", b"%d" % wait_ms)]


def to_sns_error(error: SqsError) -> tuple[WireError, str]:
    """Returns the wire form and the text that SNS has for this error."""
    return to_wire_error(error, SNS_TABLE), _write_sns_text(error)


def _write_sns_text(error: SqsError) -> str:
    if isinstance(error, errors.InvalidBatchEntryId):
        fault = "is too long" if len(error.entry_id) > _ID_LENGTH_MAX else "contains an impermissible character"
        return f"The Id of a batch entry in the batch request {fault}: {error.entry_id[:_ID_QUOTED_MAX]}"
    return _SNS_TEXTS.get(type(error)) or error.text


def to_wire_error(error: SqsError, table: dict[type[SqsError], WireError] = TABLE) -> WireError:
    """Returns the table entry for an error, or for its nearest base class that has one."""
    for kind in type(error).__mro__:
        entry = table.get(kind)
        if entry is not None:
            return entry
    return UNAVAILABLE
