"""What programs write and read, and its conversion from and to the API's messages."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import TYPE_CHECKING, Any, Literal, NamedTuple

from . import v1

if TYPE_CHECKING:
    from opentelemetry.context import Context

try:
    from opentelemetry import propagate, trace

    _HAS_TRACING = True
except ImportError:
    _HAS_TRACING = False

Data = bytes | str
Headers = Mapping[str, Data | None] | Iterable[tuple[str, Data | None]]
Start = Literal["earliest", "latest"] | int | datetime
# The fields of a `v1.NewRecord`, and their size. A message is several times cheaper to build within its request.
NewRecord = tuple[dict[str, Any], int]


class Written(NamedTuple):
    """Where a record is stored."""

    partition: int
    offset: int


@dataclass(slots=True)
class Record:
    """A stored record. A value of `None` is a tombstone."""

    topic: str
    partition: int
    offset: int
    key: bytes | None
    value: bytes | None
    headers: list[tuple[str, bytes | None]]
    timestamp_ms: int | None

    @property
    def is_erasure(self) -> bool:
        """Whether this tombstone says that the older records of its key were erased."""
        return self.value is None and any(name == "highwater-erased" for name, _ in self.headers)

    def trace_context(self) -> Context:
        """Returns the writer's OpenTelemetry context, as the parent for a span."""
        return _trace_context(self.headers)


@dataclass(slots=True)
class Message:
    """A message of a queue."""

    body: bytes
    headers: list[tuple[str, bytes | None]]
    attempt: int
    """1 for the first delivery."""

    def trace_context(self) -> Context:
        """Returns the sender's OpenTelemetry context, as the parent for a span."""
        return _trace_context(self.headers)


@dataclass(slots=True)
class Page:
    """Records that were read together."""

    records: list[Record]
    cursor: str
    """Continues after these records, also in another process."""


@dataclass(slots=True, frozen=True)
class History:
    """The records of a key, oldest first. Pass it to `append` as `if_unchanged`."""

    topic: str
    key: bytes
    records: list[Record]
    next_offset: int
    """The key has no other record before this offset."""
    cursor: str = field(repr=False)
    version: str = field(default="", repr=False, compare=False)
    """Lets `append` notice that a restore has lost these records."""

    @property
    def value(self) -> bytes | None:
        """The newest value, or `None` if there is none."""
        return self.records[-1].value if self.records else None


def encoded(data: Data) -> bytes:
    return data.encode() if isinstance(data, str) else data


def new_record(
    value: Data | None, key: Data | None = None, headers: Headers | None = None,
    partition: int | None = None, timestamp_ms: int | None = None,
) -> NewRecord:
    # Each argument of a message's constructor costs time, even if it is None.
    fields: dict[str, Any] = {}
    size = 0
    if value is not None:
        fields["value"] = value = value.encode() if isinstance(value, str) else value
        size = len(value)
    if key is not None:
        fields["key"] = key = key.encode() if isinstance(key, str) else key
        size += len(key)
    if partition is not None:
        fields["partition"] = partition
    if timestamp_ms is not None:
        fields["timestamp_ms"] = timestamp_ms
    if headers or _HAS_TRACING and trace.get_current_span() is not trace.INVALID_SPAN:
        fields["headers"] = new_headers(headers)
        size += sum(header.ByteSize() + 2 for header in fields["headers"])
    return fields, size


def new_headers(headers: Headers | None) -> list[v1.Header]:
    """Adds the current span, unless the caller passes one on."""
    pairs = list(headers.items() if isinstance(headers, Mapping) else headers or ())
    if _HAS_TRACING and all(name != "traceparent" for name, _ in pairs):
        carrier: dict[str, str] = {}
        propagate.inject(carrier)
        pairs += carrier.items()
    return [v1.Header(key=name, value=None if value is None else encoded(value)) for name, value in pairs]


def headers_of(headers: Iterable[v1.Header]) -> list[tuple[str, bytes | None]]:
    return [(header.key, header.value if header.HasField("value") else None) for header in headers]


def record_of(stored: v1.StoredRecord) -> Record:
    return Record(
        stored.topic, stored.partition, stored.offset,
        stored.key or (b"" if stored.HasField("key") else None),
        stored.value or (b"" if stored.HasField("value") else None),
        headers_of(headers) if (headers := stored.headers) else [],
        stored.timestamp_ms or (0 if stored.HasField("timestamp_ms") else None),
    )


def records_of(records: Iterable[v1.StoredRecord]) -> list[Record]:
    return list(map(record_of, records))


def start_position(start: Start) -> v1.StartPosition:
    if isinstance(start, datetime):
        return v1.StartPosition(timestamp_ms=int(start.timestamp() * 1000))
    if isinstance(start, int):
        return v1.StartPosition(offset=start)
    if start not in ("earliest", "latest"):
        raise ValueError(f'start is {start!r}, but must be "earliest", "latest", an offset or a datetime')
    return v1.StartPosition(named=v1.NAMED_POSITION_LATEST if start == "latest" else v1.NAMED_POSITION_EARLIEST)


def _trace_context(headers: list[tuple[str, bytes | None]]) -> Context:
    if not _HAS_TRACING:
        raise ImportError("trace_context needs the package opentelemetry-api")
    return propagate.extract({name: value.decode(errors="replace") for name, value in headers if value})
