"""No pair of a Protobuf serializer and a deserializer fares worse than with a released version.

The clients disagree on whether the entry type of a map counts among the nested messages. So the outcome depends on the file, on
who has registered it, on how the writer gets its id, on the message, and on the reader. This plays each combination.
"""

import itertools
import shutil
from collections import Counter
from enum import IntEnum
from typing import NamedTuple

import pytest
from harness import BINARY, Cluster, wait_for
from harness.environment import TARGET

from schemas.java_model import JavaModel, call
from schemas.orders import message
from schemas.serializers import Serializers

RELEASES = {"0.4.0": "28f6119a", "0.5.0": "76808cc4"}
SETTINGS = {"http.api": "true"}
READERS = ["java", "python", "go", "javascript"]
WRITERS = [*READERS, "normalizing_java"]
# Each has a field of its own, so that a mistaken record differs from the one that was sent.
RECORDS = {"Account": {"owner": "Ada"}, "Account.Deposit": {"payer": "Ada"}}
# With these headers, the registry does not recognize JavaScript.
ANONYMOUS = {"User-Agent": "node", "Confluent-Client-Version": "none"}


class Outcome(IntEnum):
    MISREAD = 0
    FAILS = 1
    RIGHT = 2


class Case(NamedTuple):
    layout: str
    registrar: str
    writer: str
    mode: str
    message: str


CASES = list(itertools.starmap(Case, itertools.product(
    ["map_first", "map_last"], ["proto_file", *WRITERS], WRITERS, ["register", "look_up", "latest"], RECORDS,
)))
# 0.5.0 let JavaScript write another message's position under these ids, and JavaScript made the same mistake in reading. One
# position cannot mean two messages, so the manual tells such a reader how to keep its old numbering.
MISNUMBERED = [Case("map_first", registrar, "javascript", "latest", "Account.Deposit") for registrar in ["java", "python"]]


@pytest.mark.full
def test_no_pair_in_all_languages_is_worse_than_with_a_released_version(tmp_path):
    binaries = {version: TARGET.absolute() / f"released/{commit}/highwater" for version, commit in RELEASES.items()}
    if not (shutil.which("go") and shutil.which("npm")):
        pytest.skip("go or npm is not installed")
    if not all(binary.exists() for binary in binaries.values()):
        pytest.skip("the released versions are not built: tests/released/build builds them")

    with Cluster(tmp_path / "new", 1, SETTINGS) as cluster:
        new = Clients(cluster).play("this build")
        level = feature_level(cluster)
    worse = []
    for version, binary in binaries.items():
        with Cluster(tmp_path / version, 1, SETTINGS, binary=binary) as cluster:
            clients = Clients(cluster)
            released = clients.play(version)
            cluster.stop()
            cluster.binary = BINARY
            cluster.start()
            wait_for("the upgrade is complete", lambda: feature_level(cluster) == level)
            runs = {"in a new cluster": new, "with an old record": clients.read(f"{version}, old records after the upgrade")}
            for case in MISNUMBERED if version == "0.5.0" else []:
                assert released[(*case, "java")] == Outcome.MISREAD
                runs["with an old record"][(*case, "javascript")] = clients.outcome(case, "javascript", http_headers=ANONYMOUS)
            clients.write()
            runs["after the upgrade"] = clients.read(f"{version}, new records after the upgrade")
        for (name, outcomes), pair in itertools.product(runs.items(), released):
            if outcomes[pair] < released[pair]:
                worse.append(f"{released[pair].name} with {version}, {outcomes[pair].name} {name}: {' '.join(pair)}")
    assert not worse, "\n".join(worse)
    # The manual promises this for a file that declares its nested messages before its maps.
    assert [case for case in CASES if case.layout == "map_last" and not is_as_promised(case, new)] == []


def is_as_promised(case, outcomes):
    # With the latest version, Python's serializer looks for its message only at the top level, and raises a KeyError.
    is_unwritable = (case.writer, case.mode, case.message) == ("python", "latest", "Account.Deposit")
    return {outcomes[(*case, reader)] for reader in READERS} == {Outcome.FAILS if is_unwritable else Outcome.RIGHT}


class Clients:
    """The clients of one registry, and the last record that each case has written."""

    def __init__(self, cluster):
        self._url = f"http://{cluster.address('http')}"
        self._clients = {language: Serializers(cluster, language) for language in ["python", "go", "javascript"]}
        self._clients |= {"java": JavaModel(normalizes=False), "normalizing_java": JavaModel(normalizes=True)}
        self._written = {}

    def play(self, title):
        for case in CASES:
            self._register(case)
        self.write()
        return self.read(title)

    def write(self):
        for case in CASES:
            self._written[case] = self._ask(case.writer, case, record=RECORDS[case.message], mode=case.mode).get("result")

    def read(self, title):
        """Returns the outcome of each case with each reader, and prints their sums."""
        outcomes = {(*case, reader): self.outcome(case, reader) for case in CASES for reader in READERS}
        print(f"{title}: {dict(Counter(outcome.name.lower() for outcome in outcomes.values()))}")
        return outcomes

    def outcome(self, case, reader, **options):
        answer = self._ask(reader, case, **self._written[case], **options) if self._written[case] else {}
        if "result" not in answer:
            return Outcome.FAILS
        return Outcome.RIGHT if answer["result"] == RECORDS[case.message] else Outcome.MISREAD

    def _register(self, case):
        if case.registrar == "proto_file":
            body = {"schemaType": "PROTOBUF", "schema": proto_file(case)}
            call("POST", f"{self._url}/subjects/{package(case)}-value/versions", body)
        else:
            answer = self._ask(case.registrar, case, record=RECORDS[case.message], mode="register")
            assert "result" in answer, (case, answer)

    def _ask(self, client, case, **request):
        return self._clients[client].answer(request | {
            "urls": [self._url], "topic": package(case), "format": "PROTOBUF", "place": "prefix",
            "files": [descriptor(case)], "message": f"{package(case)}.{case.message}",
        })


def package(case):
    """Equal schemas would share an id, so each case has a schema and a subject of its own."""
    return "_".join(case).replace(".", "_").lower()


def proto_file(case):
    parts = ["map<string, string> labels = 2;", "message Deposit { string payer = 1; } message Withdrawal { string payee = 1; }"]
    body = " ".join(parts if case.layout == "map_first" else reversed(parts))
    return f'syntax = "proto3"; package {package(case)}; message Account {{ string owner = 1; {body} }}'


def descriptor(case):
    """Returns what protoc makes of `proto_file`, as JSON."""
    account = message("Account", owner="string", labels=f".{package(case)}.Account.LabelsEntry")
    account["field"][1]["label"] = "LABEL_REPEATED"
    entry = message("LabelsEntry", key="string", value="string") | {"options": {"mapEntry": True}}
    nested = [message("Deposit", payer="string"), message("Withdrawal", payee="string")]
    account["nestedType"] = [entry, *nested] if case.layout == "map_first" else [*nested, entry]
    return {"name": f"{package(case)}.proto", "syntax": "proto3", "package": package(case), "messageType": [account]}


def feature_level(cluster):
    return cluster.json("cluster status")["feature_level"]
