"""Decodes the records of a response as one list for each field. An object of protobuf for each record would take twice as long.

Protobuf merges the occurrences of a message field that is not repeated, and joins their lists. So the same bytes can be read
with a second schema, in which `records` is one message whose fields are all repeated:

    records {key: "a", offset: 5}  records {key: "b", offset: 6}    is read as    records {key: ["a", "b"], offset: [5, 6]}

A list tells which record each element belongs to only if all records have the field once, or none has it. Any other field, and
the headers, are taken from the usual messages.
"""

from collections.abc import Iterable, Iterator, Sequence
from functools import cached_property
from itertools import islice, repeat
from typing import Any

from google.protobuf.descriptor_pb2 import FieldDescriptorProto, FileDescriptorProto
from google.protobuf.message_factory import GetMessageClass

from . import v1
from ._records import Record, headers_of

Response = v1.PollResponse | v1.ReadResponse


def _with_columns(*kinds: type[Response]) -> dict[type, Any]:
    file = FileDescriptorProto(name="columns.proto", package="columns", syntax="proto3", dependency=[v1.DESCRIPTOR.name])
    columns = file.message_type.add(name="Columns")
    for own in v1.StoredRecord.DESCRIPTOR.fields:
        element: Any = FieldDescriptorProto.TYPE_BYTES if own.message_type else own.type
        columns.field.add(name=own.name, number=own.number, type=element, label=FieldDescriptorProto.LABEL_REPEATED)
    for kind in kinds:
        kind.DESCRIPTOR.CopyToProto(copy := file.message_type.add())
        [records] = (field for field in copy.field if field.name == "records")
        records.label, records.type_name = FieldDescriptorProto.LABEL_OPTIONAL, ".columns.Columns"
        for field in copy.field:
            # The entries of a map belong to their message.
            field.type_name = field.type_name.replace(f".{kind.DESCRIPTOR.full_name}.", f".columns.{copy.name}.")
            if not field.type_name:
                field.ClearField("type_name")
    added = v1.DESCRIPTOR.pool.AddSerializedFile(file.SerializeToString())
    return {kind: GetMessageClass(added.message_types_by_name[kind.DESCRIPTOR.name]) for kind in kinds}


_WITH_COLUMNS = _with_columns(v1.PollResponse, v1.ReadResponse)


class Decoded[R: Response]:
    """A response. Its records become objects only when they are asked for."""

    def __init__(self, kind: type[R], encoded: bytes, topics: Sequence[str] = ()) -> None:
        """`topics` are those of the request. If there is only one, its name need not be decoded for each record."""
        self._kind, self._encoded, self._topics = kind, encoded, topics
        parsed = _WITH_COLUMNS[kind].FromString(encoded)
        self._columns = parsed.records
        # Has all fields but the records.
        self.response: R = parsed
        self.count = len(self._columns.topic)

    def records(self, start: int = 0) -> Iterator[Record]:
        headers = (headers_of(row.headers) for row in self._rows) if self._columns.headers else iter(list, None)
        fields = [
            self._topic_column(), self._column("partition", 0), self._column("offset", 0),
            self._column("key", None), self._column("value", None), headers, self._column("timestamp_ms", None),
        ]
        return map(Record, *(islice(each, start, None) if start else each for each in fields))

    def places(self, start: int, end: int) -> Iterator[tuple[str, int, int]]:
        """Returns the topic, the partition and the offset of some records."""
        return islice(zip(self._topic_column(), self._column("partition", 0), self._column("offset", 0)), start, end)

    def _topic_column(self) -> Iterable[str]:
        return repeat(self._topics[0], self.count) if len(self._topics) == 1 else self._column("topic", "")

    def _column(self, name: str, absent: str | int | None) -> Iterable[Any]:
        column: list[Any] = getattr(self._columns, name)
        if len(column) == self.count:
            return column
        if not column:
            return repeat(absent)
        return (getattr(row, name) if absent is not None or row.HasField(name) else None for row in self._rows)

    @cached_property
    def _rows(self) -> list[v1.StoredRecord]:
        return list(self._kind.FromString(self._encoded).records)
