"""Prints the API's JSON as TypeScript, so that the type checker notices if the console reads a field that is not there."""

import re
from pathlib import Path

PROTO = Path(__file__).resolve().parents[3] / "proto/highwater/v1"
SCALARS = {"bool": "boolean", "int32": "number", "uint32": "number", "float": "number"}
SCALARS |= dict.fromkeys(["string", "bytes", "int64", "uint64"], "string")
# The members of a oneof are indented further.
FIELD = re.compile(r"^  (  |optional |repeated |map<string, )?(\w+)>? (\w+) = \d+", re.MULTILINE)


def field(label: str, kind: str, name: str, is_message: bool) -> str:
    kind = SCALARS.get(kind, kind)
    if label == "repeated ":
        return f"{name}: {kind}[];"
    if label.startswith("map"):
        return f"{name}: {{[key: string]: {kind}}};"
    return f"{name}{'?' if label or is_message else ''}: {kind};"


def main() -> None:
    source = re.sub("//.*", "", "".join(file.read_text() for file in sorted(PROTO.glob("*.proto"))))
    messages = dict(re.findall(r"^message (\w+) \{(}|.*?^})", source, re.MULTILINE | re.DOTALL))
    print("declare namespace Api {")
    for name, body in re.findall(r"^enum (\w+) \{([^}]*)", source, re.MULTILINE):
        print(f"type {name} =", " | ".join(map(repr, re.findall(r"(\w+) =", body))))
    for name, body in messages.items():
        print(f"interface {name} {{", *(field(label, kind, key, kind in messages) for label, kind, key in FIELD.findall(body)), "}")
    print("}")


if __name__ == "__main__":
    main()
