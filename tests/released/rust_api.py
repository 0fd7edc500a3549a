#!/usr/bin/env python3
"""Checks that programs written against a released highwater-client or highwater-server still compile.

    tests/released/rust_api.py                  check this checkout against rust-api.txt
    tests/released/rust_api.py --record COMMIT  add the API of a released commit to rust-api.txt

The API is a set of facts, one on each line: an item at its public path with its signature, or a trait that a type
implements. Every released fact must still hold. The facts come from rustdoc's JSON, and follow re-exports into the other
crates of the workspace. A type in a signature has its name but no path, so that it can move between modules.
"""

import json
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

Json = Any

ROOT = Path(__file__).resolve().parents[2]
RELEASED = ROOT / "tests/released/rust-api.txt"
EXCEPTIONS = ROOT / "tests/released/rust-api-exceptions.txt"
CRATES = ("highwater_client", "highwater_server")
# The version that the toolchain in rust-toolchain.toml writes.
FORMAT_VERSION = 61
# The compiler implements these by itself, and programs on a stable toolchain cannot name them.
UNSTABLE_TRAITS = {"Freeze", "StructuralPartialEq", "UnsafeUnpin"}
# Types that released signatures call by another name. The old name is still exported, if it ever was.
RENAMED = {"GroupId": "RaftGroupId", "GroupLog": "RaftLog", "NodeParts": "NodeEnvironment", "Standing": "LogSummary"}


def joined(parts: Iterable[Json], separator: str = ", ") -> str:
    return separator.join(map(show, parts))


def show_path(path: Json) -> str:
    name: str = path["path"].rsplit("::", 1)[-1]
    arguments = path.get("args") or {}
    if call := arguments.get("parenthesized"):
        return f"{name}({joined(call['inputs'])}) -> {show(call['output'])}"
    brackets = arguments.get("angle_bracketed", {"args": [], "constraints": []})
    parts = [show(argument) for argument in brackets["args"] if "lifetime" not in argument]
    parts += [f"{bound['name']} = {show(bound['binding'])}" for bound in brackets["constraints"]]
    return f"{name}<{', '.join(parts)}>" if parts else name


def show(value: Json) -> str:
    """Returns a type, a bound or a generic argument, roughly as Rust spells it."""
    if value is None or isinstance(value, str):
        return value or "()"
    ((kind, it),) = value.items()
    match kind:
        case "generic" | "primitive" | "outlives" | "type" | "equality":
            return show(it)
        case "const" | "constant":
            return show(it["expr"])
        case "resolved_path":
            return show_path(it)
        case "trait_bound":
            return ("?" if it["modifier"] == "maybe" else "") + show_path(it["trait"])
        case "borrowed_ref":
            lifetime = "'static " if it["lifetime"] == "'static" else ""
            return f"&{lifetime}{'mut ' if it['is_mutable'] else ''}{show(it['type'])}"
        case "tuple":
            return f"({joined(it)})"
        case "slice":
            return f"[{show(it)}]"
        case "array":
            return f"[{show(it['type'])}; {it['len']}]"
        case "impl_trait" | "constraint":
            return f"impl {joined(it, ' + ')}"
        case "dyn_trait":
            return "dyn " + " + ".join(show_path(bound["trait"]) for bound in it["traits"])
        case "qualified_path":
            return f"{show(it['self_type'])}::{it['name']}"
        case "function_pointer":
            return f"fn{show_signature(it['sig'])}"
        case "use":
            return "use<..>"
    sys.exit(f"{Path(__file__).name} does not know rustdoc's {kind!r} yet: add it to show()")


def show_signature(signature: Json) -> str:
    return f"({joined(kind for _name, kind in signature['inputs'])}) -> {show(signature['output'])}"


def show_bounds(generics: Json) -> str:
    types = [(parameter["name"], parameter["kind"].get("type")) for parameter in generics["params"]]
    bounds = [(name, kind["bounds"]) for name, kind in types if kind and not kind["is_synthetic"]]
    clauses = [clause.get("bound_predicate") for clause in generics["where_predicates"]]
    bounds += [(show(clause["type"]), clause["bounds"]) for clause in clauses if clause]
    shown = sorted(f"{name}: {show(bound)}" for name, of_name in bounds for bound in of_name)
    return f" where {', '.join(shown)}" if shown else ""


class Api:
    """The public items of the crates that rustdoc has described in a directory."""

    def __init__(self, directory: Path) -> None:
        self.crates = {path.stem: json.loads(path.read_text()) for path in directory.glob("highwater_*.json")}
        versions = {crate["format_version"] for crate in self.crates.values()}
        if versions != {FORMAT_VERSION}:
            sys.exit(f"rustdoc wrote JSON of version {versions}: adapt {Path(__file__).name} and its FORMAT_VERSION")
        # A re-export names its item by the path at which the item is defined, and by its kind.
        self.definitions = {
            (tuple(place["path"]), place["kind"]): (name, item)
            for name, crate in self.crates.items()
            for item, place in crate["paths"].items()
            if place["crate_id"] == 0 and item in crate["index"]
        }

    def facts(self) -> set[str]:
        return {fact for name in CRATES for fact in self.item(name, self.crates[name]["root"], name)}

    def items(self, crate: str, ids: Iterable[Json]) -> list[Json]:
        index = self.crates[crate]["index"]
        return [index[str(item)] for item in ids if str(item) in index]

    def members(self, crate: str, ids: Iterable[Json], parent: str) -> Iterator[str]:
        for member in self.items(crate, ids):
            if use := member["inner"].get("use"):
                yield from self.reexport(crate, use, parent if use["is_glob"] else f"{parent}::{use['name']}")
            else:
                yield from self.item(crate, member["id"], f"{parent}::{member['name']}")

    def reexport(self, crate: str, use: Json, path: str) -> Iterator[str]:
        if self.items(crate, [use["id"]]):
            yield from self.item(crate, use["id"], path)
            return
        place = self.crates[crate]["paths"][str(use["id"])]
        if definition := self.definitions.get((tuple(place["path"]), place["kind"])):
            yield from self.item(*definition, path)
        else:
            yield f"{path}: {place['kind']} of {place['path'][0]}"

    def item(self, crate: str, item_id: Json, path: str) -> Iterator[str]:
        (item,) = self.items(crate, [item_id])
        ((kind, it),) = item["inner"].items()
        is_exhaustive = "non_exhaustive" not in item["attrs"]
        match kind:
            case "function":
                keyword = "async fn" if it["header"]["is_async"] else "fn"
                yield f"{path}: {keyword}{show_signature(it['sig'])}{show_bounds(it['generics'])}"
            case "struct_field":
                yield f"{path}: field {show(it)}"
            case "constant" | "assoc_const" | "static" | "type_alias":
                yield f"{path}: {kind} {show(it['type'])}"
            case _:
                yield f"{path}: {kind}"
        match kind:
            case "module":
                yield from self.members(crate, it["items"], path)
            case "struct" | "variant":
                yield from self.fields(crate, it["kind"], path, is_exhaustive)
            case "enum":
                yield from self.members(crate, it["variants"], path)
                if is_exhaustive:
                    yield self.exactly(path, "variants", self.items(crate, it["variants"]))
            case "trait":
                yield from self.members(crate, it["items"], path)
                members = self.items(crate, it["items"])
                required = [one for one in members if not one["inner"].get("function", {}).get("has_body")]
                yield self.exactly(path, "required items", required)
        if kind in ("struct", "enum"):
            yield from self.implementations(crate, it["impls"], path)

    def fields(self, crate: str, shape: Json, path: str, is_exhaustive: bool) -> Iterator[str]:
        it: Json = next(iter(shape.values())) if isinstance(shape, dict) else []
        ids, has_private = (it["fields"], it["has_stripped_fields"]) if isinstance(it, dict) else (it, None in it)
        yield from self.members(crate, ids, path)
        if is_exhaustive and not has_private:
            yield self.exactly(path, "fields", self.items(crate, ids))

    def implementations(self, crate: str, ids: Iterable[Json], path: str) -> Iterator[str]:
        for it in (item["inner"]["impl"] for item in self.items(crate, ids)):
            if it["trait"] is None:
                yield from self.members(crate, it["items"], path)
            elif not (it["blanket_impl"] or it["is_negative"] or show_path(it["trait"]) in UNSTABLE_TRAITS):
                yield f"{path}: impl {show_path(it['trait'])} for {show(it['for'])}"

    @staticmethod
    def exactly(path: str, what: str, items: list[Json]) -> str:
        """One more of these breaks a program that builds the struct, matches the enum or implements the trait."""
        return f"{path}: has only the {what} {{{', '.join(sorted(item['name'] for item in items))}}}"


def facts_of(source: Path, lint_flags: str) -> set[str]:
    target = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()
    for stale in (target / "doc").glob("highwater_*.json"):
        stale.unlink()
    # rustdoc's JSON is unstable. Only rustdoc gets this permission, because the compiler would build everything again.
    rustdoc = target / "rustdoc-json"
    target.mkdir(exist_ok=True)
    rustdoc.write_text('#!/bin/sh\nRUSTC_BOOTSTRAP=1 exec rustdoc "$@"\n')
    rustdoc.chmod(0o755)
    environment = os.environ | {
        "CARGO_TARGET_DIR": str(target),
        "RUSTDOC": str(rustdoc),
        "RUSTDOCFLAGS": f"-Z unstable-options --output-format json {lint_flags}",
    }
    # With the examples, the libraries get the features that they have in the tests, so cargo has already checked them.
    command = ["cargo", "doc", "--locked", "--workspace", "--no-deps", "--lib", "--examples"]
    # The programs named highwater-* would overwrite the output of their libraries.
    command += ["--bin=highwater", "--bin=[!h]*"]
    if subprocess.run(command, cwd=source, env=environment).returncode != 0:
        sys.exit("rustdoc failed, so the API was not checked")
    return Api(target / "doc").facts()


def read_facts(path: Path) -> set[str]:
    return {line for line in path.read_text().splitlines() if line and not line.startswith("#")}


def is_promised(fact: str) -> bool:
    """The code that is generated from the gRPC API grows with it, by the rules of Protocol Buffers."""
    return not (fact.startswith("highwater_client::v1::") and ": has only the " in fact)


def with_current_names(fact: str) -> str:
    path, statement = fact.split(": ", 1)
    return f"{path}: " + re.sub(r"\w+", lambda word: RENAMED.get(word[0], word[0]), statement)


def record(commit: str) -> None:
    with tempfile.TemporaryDirectory() as source:
        archive = subprocess.run(["git", "archive", commit], cwd=ROOT, check=True, stdout=subprocess.PIPE)
        subprocess.run(["tar", "-x", "-C", source], input=archive.stdout, check=True)
        facts = set(filter(is_promised, facts_of(Path(source), "--cap-lints allow"))) | read_facts(RELEASED)
    comments = [line for line in RELEASED.read_text().splitlines() if line.startswith("#")]
    RELEASED.write_text("".join(f"{line}\n" for line in comments + sorted(facts)))


def check() -> None:
    released = set(map(with_current_names, read_facts(RELEASED)))
    current, exceptions = facts_of(ROOT, os.environ.get("RUSTDOCFLAGS", "")), read_facts(EXCEPTIONS)
    if needless := sorted(exceptions - (released - current)):
        sys.exit(f"remove these lines from {EXCEPTIONS.name}:\n" + "\n".join(needless))
    broken = sorted(released - current - exceptions)
    for fact in broken:
        print(f"released: {fact}")
        for now in sorted(now for now in current - released if now.split(": ")[0] == fact.split(": ")[0]):
            print(f"     now: {now}")
    if broken:
        sys.exit(f"{len(broken)} facts of the released Rust API no longer hold. Keep each item, and add a new one.")
    print(f"{len(released - exceptions)} facts of the released Rust API hold; {len(exceptions)} are known exceptions")


if __name__ == "__main__":
    match sys.argv[1:]:
        case []:
            check()
        case ["--record", released_commit]:
            record(released_commit)
        case _:
            sys.exit(__doc__)
