"""What programs write and read, and its conversion from and to the API's messages."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from functools import lru_cache, partial
from typing import TYPE_CHECKING, Literal, NamedTuple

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
    if isinstance(data, bytes):
        return data
    if isinstance(data, str):
        return data.encode()
    raise TypeError(f"a key or a value must be bytes or str, but is {type(data).__name__}")


def new_record(
    value: Data | None, key: Data | None = None, headers: Headers | None = None,
    partition: int | None = None, timestamp_ms: int | None = None,
) -> bytes:
    """Returns an element of the field `records` of a `WriteRequest`. A message for the key and the value would take twice as long."""
    fields = b""
    if headers or partition is not None or timestamp_ms is not None or _HAS_TRACING and trace.get_current_span() is not trace.INVALID_SPAN:
        fields = v1.NewRecord(headers=new_headers(headers), partition=partition, timestamp_ms=timestamp_ms).SerializeToString()
    if key is not None:
        key = key if type(key) is bytes else encoded(key)
        fields += _field_1(len(key)) + key
    if value is None:
        return _field_2(len(fields)) + fields
    value = value if type(value) is bytes else encoded(value)
    fields += _field_2(len(value))
    # The value is field 2 of the record, which is field 2 of the request.
    return _field_2(len(fields) + len(value)) + fields + value


def _head(field: int, length: int) -> bytes:
    """Returns the tag and the length that stand before a field's bytes."""
    head = [field << 3 | 2]
    while length > 0x7F:
        head.append(length & 0x7F | 0x80)
        length >>= 7
    return bytes([*head, length])


_field_1, _field_2 = (lru_cache(4096)(partial(_head, field)) for field in (1, 2))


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
