"""Apache Avro's own library gives a second opinion on generated pairs of schemas."""

import itertools
import json
import os
import random
from collections import Counter
from typing import Any

import avro.schema
from avro.compatibility import ReaderWriterCompatibilityChecker, SchemaCompatibilityType
from harness import seed

from http_api.api import Api
from http_api.registry import Registry

FAMILIES = 3 * int(os.environ.get("HIGHWATER_EXAMPLES", "10"))
VERSIONS = 4
PRIMITIVES = {"null": None, "boolean": True, "int": -7, "long": 2**40, "float": 0.5, "double": 0.1, "bytes": "b", "string": "s"}
NUMBERS = ["int", "long", "float", "double"]


class Generator:
    """Makes valid schemas, and next versions of them. No name is defined twice."""

    def __init__(self, start: int) -> None:
        self.random = random.Random(start)
        self.names = (f"n{number}" for number in itertools.count())

    def family(self) -> list[str]:
        """Returns versions of a recursive record."""
        fields = [self.field(3) for _ in range(2)]
        versions = []
        for _ in range(VERSIONS):
            link = {"name": "next", "type": ["null", "Root"]}
            versions.append(json.dumps({"type": "record", "name": "Root", "fields": [link, *fields]}))
            self.change_fields(fields)
        return versions

    def schema(self, depth: int) -> Any:
        match self.random.randrange(9 if depth else 4):
            case 0 | 1:
                return self.random.choice(list(PRIMITIVES))
            case 2:
                return {"type": "enum", "name": next(self.names), "symbols": ["A", "B"]}
            case 3:
                return {"type": "fixed", "name": next(self.names), "size": 1}
            case 4:
                return {"type": "array", "items": self.schema(depth - 1)}
            case 5:
                return {"type": "map", "values": self.schema(depth - 1)}
            case 6:
                return union([self.schema(depth - 1) for _ in range(3)])
        return {"type": "record", "name": next(self.names), "fields": [self.field(depth - 1) for _ in range(2)]}

    def field(self, depth: int) -> dict[str, Any]:
        field = {"name": next(self.names), "type": self.schema(depth)}
        return field | {"default": default_of(field["type"])} if self.random.random() < 0.6 else field

    def change(self, schema: Any) -> Any:
        chance = self.random.random()
        match schema:
            case _ if chance < 0.15:
                return union([self.schema(1), schema])
            case str():
                return self.random.choice(NUMBERS if schema in NUMBERS else ["bytes", "string", "int"])
            case [*branches]:
                self.random.shuffle(branches)
                return branches[0] if chance < 0.3 else union([self.change(branches[0]), *branches[1:]])
            case {"name": _} if chance < 0.35:
                self.rename(schema)
            case {"type": "enum"}:
                schema["symbols"] = ["A", *self.random.sample("BCD", self.random.randrange(4))]
                schema |= {"default": "A"} if chance < 0.6 else {}
            case {"type": "fixed"}:
                schema["size"] = self.random.randint(1, 2)
            case {"type": "record"}:
                self.change_fields(schema["fields"])
            case _:
                inner = "items" if "items" in schema else "values"
                schema[inner] = self.change(schema[inner])
        return schema

    def change_fields(self, fields: list[dict[str, Any]]) -> None:
        self.random.shuffle(fields)
        match self.random.randrange(9) if fields else 0:
            case 0:
                fields.append(self.field(1))
            case 1:
                fields.pop()
            case 2:
                self.rename(fields[0])
            case _:
                fields[0]["type"] = self.change(fields[0]["type"])
                if "default" in fields[0]:
                    fields[0]["default"] = default_of(fields[0]["type"])

    def rename(self, named: dict[str, Any]) -> None:
        named["aliases"] = [named["name"]] if self.random.random() < 0.7 else []
        named["name"] = next(self.names)


def union(parts: list[Any]) -> list[Any]:
    """Flattens unions, and keeps one branch of each name."""
    branches = [branch for part in parts for branch in (part if isinstance(part, list) else [part])]
    return list({each if isinstance(each, str) else each.get("name", each["type"]): each for each in branches}.values())


def default_of(schema: Any) -> Any:
    match schema:
        case str():
            return PRIMITIVES[schema]
        case [first, *_]:
            return default_of(first)
        case {"fields": fields}:
            return {field["name"]: default_of(field["type"]) for field in fields}
        case {"size": size}:
            return "f" * size
    return {"enum": "A", "array": [], "map": {}}[schema["type"]]


def apache_reads(reader: str, writer: str) -> bool:
    result = ReaderWriterCompatibilityChecker().get_compatibility(avro.schema.parse(reader), avro.schema.parse(writer))
    return result.compatibility is SchemaCompatibilityType.compatible


def test_apache_avro_agrees_on_which_versions_are_compatible(api: Api) -> None:
    registry, generator = Registry(api), Generator(start := seed())
    verdicts: Counter[bool] = Counter()
    for family in range(FAMILIES):
        versions = generator.family()
        for number, writer in enumerate(versions):
            subject = f"family-{family}-{number}"
            stored = registry.get(f"/schemas/ids/{registry.register(subject, writer)}")["schema"]
            assert avro.schema.parse(stored).canonical_form == avro.schema.parse(writer).canonical_form
            for reader in (other for other in versions if other != writer):
                answer = registry.post(f"/compatibility/subjects/{subject}/versions/1?verbose=true", schema=reader)
                assert answer["is_compatible"] == apache_reads(reader, writer), f"seed {start}: {reader}\n{writer}\n{answer}"
                verdicts[answer["is_compatible"]] += 1
    assert min(verdicts[True], verdicts[False]) > verdicts.total() / 5, verdicts
