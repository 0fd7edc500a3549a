"""One exception for each cause that a program acts on, and the decision whether a failed call is repeated."""

from typing import Any

import grpc
from google.rpc import error_details_pb2, status_pb2

from . import v1


class HighwaterError(Exception):
    """The base of all errors. Its text is the node's message."""

    code: str
    """The node's name for the error, such as `UNKNOWN_QUEUE`, or else gRPC's name for the status."""

    def __init__(self, message: str, code: str = "") -> None:
        super().__init__(message)
        self.code = code


class Unavailable(HighwaterError):
    """The cluster has not answered within the timeout. The call may still have taken effect."""


class NotFound(HighwaterError):
    """The topic, queue or group does not exist."""


class AlreadyExists(HighwaterError):
    """Something with that name exists."""


class InvalidRequest(HighwaterError):
    """The node refuses the request or the record, and would refuse it again."""


class TooLarge(InvalidRequest):
    """The record exceeds the topic's `max.message.bytes`."""


class Unauthenticated(HighwaterError):
    """The login is missing, wrong or expired."""


class AccessDenied(HighwaterError):
    """The user lacks a right."""


class KeyChanged(HighwaterError):
    """The key has a newer record, so nothing was written. Read the key again, and decide again."""


class OffsetOutOfRange(HighwaterError):
    """The offset or the cursor is not in the log any more."""


class RecordsLost(HighwaterError):
    """Retention has deleted records before the group has read them."""


class Fenced(HighwaterError):
    """Another process has taken over this instance id or transactional id. This process must stop."""


class TransactionAborted(HighwaterError):
    """The transaction has timed out, or its consumer has lost its partitions. It had no effect, and can be repeated."""


class Unsupported(HighwaterError):
    """A node's version lacks the feature."""


class InvalidProfile(HighwaterError):
    """The profile cannot be used."""


class Closed(HighwaterError):
    """The client or the transaction has ended."""


class Reject(Exception):
    """A worker's handler raises this for a message that can never be processed. It becomes a dead letter at once."""


_BY_CODE: dict[str, type[HighwaterError]] = {
    "MESSAGE_TOO_LARGE": TooLarge,
    "OFFSET_MISMATCH": KeyChanged,
    "OFFSET_OUT_OF_RANGE": OffsetOutOfRange,
    "FENCED_INSTANCE": Fenced,
    "PRODUCER_FENCED": Fenced,
    "TRANSACTION_ABORTED": TransactionAborted,
    "UNKNOWN_TOPIC_OR_PARTITION": NotFound,
    "ACCESS_DENIED": AccessDenied,
}
_BY_STATUS: dict[str, type[HighwaterError]] = {
    "NOT_FOUND": NotFound,
    "ALREADY_EXISTS": AlreadyExists,
    "INVALID_ARGUMENT": InvalidRequest,
    "UNAUTHENTICATED": Unauthenticated,
    "PERMISSION_DENIED": AccessDenied,
    "UNIMPLEMENTED": Unsupported,
}
# A proxy can cause the last three if a node dies during a call.
_TRANSIENT = {"UNAVAILABLE", "DEADLINE_EXCEEDED", "INTERNAL", "CANCELLED", "UNKNOWN"}


def from_status(failure: grpc.RpcError) -> HighwaterError:
    """Returns `Unavailable` for every failure that a retry can mend."""
    status = failure.code().name
    code, is_retriable, info = status, status in _TRANSIENT, error_details_pb2.ErrorInfo()
    # Both kinds of channels yield pairs, whatever their types say.
    trailers: Any = failure.trailing_metadata() or ()
    details = next((value for name, value in trailers if name == "grpc-status-details-bin"), None)
    if isinstance(details, bytes) and any(detail.Unpack(info) for detail in status_pb2.Status.FromString(details).details):
        code, is_retriable = info.reason, info.metadata.get("retriable") == "true"
    kind = Unavailable if is_retriable else _BY_CODE.get(code) or _BY_STATUS.get(status, HighwaterError)
    return kind(failure.details() or status, code)


def from_detail(detail: v1.ErrorDetail) -> HighwaterError:
    return (Unavailable if detail.retriable else _BY_CODE.get(detail.code, HighwaterError))(detail.message, detail.code)
