"""`highwater schema import` and `schema export`."""

import base64
import json
import tomllib
import uuid

import pytest
from harness import DevCluster, page, wait_for

from schemas.commands import decoded, optional, prefix, raw_line, record_schema, refusal, register
from schemas.minimal_registry import MinimalRegistry

SKIPPED_IDS = 100_000
ODD_NAME = "shop/café 100%?.proto"


@pytest.fixture
def source(tmp_path):
    with DevCluster(tmp_path / "source") as running:
        yield running


@pytest.fixture
def target(tmp_path):
    with DevCluster(tmp_path / "target") as running:
        yield running


@pytest.fixture
def minimal():
    with MinimalRegistry() as registry:
        yield registry
        registry.shutdown()


@pytest.fixture(params=["import", "export"])
def copy(request, source, target):
    """The cluster that runs the command, and the command."""
    if request.param == "import":
        return target, f"schema import --from http://{source.address('http')}"
    return source, f"schema export --to http://{target.address('http')}"


def versions(node):
    return json.loads(page(node.ports["http"][0], "schemas?deleted=true"))


def mode(node):
    return node.json("schema settings")["mode"]["value"]


def test_a_copy_has_the_same_versions_and_settings_and_accepts_new_schemas_once_it_is_finished(source, target, copy):
    runner, command = copy
    for field in "abc":
        latest = register(source, "orders", record_schema("Order", optional(field)))
    register(source, ODD_NAME, 'syntax = "proto3"; message Money { map<string, int64> cents = 1; }')
    bill = 'syntax = "proto3"; import "money.proto"; message Bill { Money sum = 1; }'
    register(source, "bills", bill, f"--reference=money.proto={ODD_NAME}")
    register(source, "gone", '{"type": "object"}')
    for change in [
        "delete orders 1", "delete orders 1 --permanent --yes", "delete orders 2", "delete gone",
        "set --compatibility FULL", "set orders --compatibility NONE --normalize false", "set gone --mode READONLY",
    ]:
        source.run(f"schema {change}")

    assert runner.json(command, "--dry-run")["changed_versions"] == 5
    assert (versions(target), mode(target)) == ([], "READWRITE")
    runner.run(command)
    assert versions(target) == versions(source)
    assert register(target, "orders", record_schema("Order", optional("c"))) == latest
    assert "--finish" in refusal(target, "schema register new -", input=record_schema("New"))

    for subject in ["bills", ODD_NAME]:
        source.run("schema delete", subject)
    source.run("schema set orders --reset --compatibility FORWARD")
    assert [runner.json(command, "--finish")["changed_versions"] for _ in range(2)] == [2, 0]
    assert versions(target) == versions(source)
    for subject in ["orders", "gone"]:
        assert target.json("schema settings", subject) == source.json("schema settings", subject)
    assert register(target, "new", record_schema("New")) > SKIPPED_IDS


def test_all_conflicts_are_reported_and_nothing_changes(source, target, copy):
    runner, command = copy
    for name in ["First", "Second", "Third", "Harmless"]:
        register(source, name, record_schema(name))
    for name in ["Third", "Other"]:
        register(target, name, record_schema(name))
    before = versions(target)
    error = refusal(runner, command, "--finish")
    assert all(name in error for name in ["First", "Second", "Third"]) and "Harmless" not in error
    assert (versions(target), mode(target)) == (before, "READWRITE")


def test_follow_outlasts_a_restart_of_the_source_and_ends_with_the_import(source, target):
    command = f"schema import --from http://{source.address('http')}"
    register(source, "orders", record_schema("Order"))
    follower = target.clients.start("follower", target.command(command, "--follow", "--interval=100ms"))
    wait_for("the first round is over", follower.printed, watching=target)
    source.kill()
    source.start()
    register(source, "orders", record_schema("Order", optional("note")))
    source.run("schema delete orders 1")
    wait_for("the changes have arrived", lambda: versions(target) == versions(source), watching=target)
    source.run("schema set --mode READONLY")
    target.run(command, "--finish")
    assert "the import is finished" in follower.finish()
    assert mode(target) == "READWRITE"


def test_what_only_another_registry_accepts_is_kept_or_named(minimal, target):
    text, guid, metadata = record_schema("Twice"), str(uuid.UUID(int=7)), {"properties": {"owner": "shop"}}
    minimal.add("twice", 3, 20, text, guid=guid)
    minimal.add("twice", 7, 21, text, guid=guid)
    reference = {"name": "Twice", "subject": "twice", "version": 7}
    minimal.add("outer", 1, 5, record_schema("Outer", {"name": "in", "type": "Twice"}), references=[reference], metadata=metadata)
    minimal.add("broken", 1, 30, '{"type": "nonsense"}')
    minimal.add("orphan", 1, 31, '"Twice"', references=[reference | {"version": 1}], deleted=True)
    minimal.pages["/config/twice"] = {"compatibilityLevel": "NONE", "alias": "other", "validateFields": False}
    minimal.before["/subjects/twice/versions/3"] = lambda: 429

    warnings = "\n".join(target.json("schema import --finish --from", minimal.url)["warnings"])
    assert all(word in warnings for word in ["broken", "orphan", "alias"]) and "validateFields" not in warnings
    assert target.json("schema describe twice 3").items() >= {"id": 20, "guid": guid, "text": text}.items()
    assert target.json("schema describe outer")["metadata"] == metadata
    target.create_topic("old", 1)
    values = [prefix(30), prefix(20) + b"\2", prefix(21) + b"\2", prefix(5) + b"\2\4"]
    target.run("produce old --format=json", input="".join(map(raw_line, values)))
    broken, *others = decoded(target, "old")
    assert "cannot be parsed" in broken["value_decode_error"]
    assert [record["value"] for record in others] == [{"id": 1}, {"id": 1}, {"id": 1, "in": {"id": 2}}]


def test_contexts_and_contradictions_in_the_source_are_all_reported(minimal, node):
    minimal.pages["/contexts"] = [".", ".staging"]
    minimal.add(":.tests:orders", 1, 1, '"int"')
    minimal.add("left", 1, 1, '"long"')
    minimal.add("right", 1, 1, '"string"')
    minimal.add("circle", 1, 2, '"C"', references=[{"name": "C", "subject": "circle", "version": 1}])
    minimal.subjects["hidden"] = {}
    error = refusal(node, "schema import --from", minimal.url)
    assert all(words in error for words in [".staging", ".tests", "two schemas with id 1", "circle", "hidden"])
    assert (versions(node), mode(node)) == ([], "READWRITE")


def test_an_import_does_not_finish_while_the_source_changes(minimal, target):
    minimal.before["/config"] = lambda: minimal.add("late", 1, 1, '"int"')
    assert "version 1 of late" in refusal(target, "schema import --finish --from", minimal.url)
    assert mode(target) == "IMPORT"


def test_a_killed_import_is_repeated_with_one_request_for_each_version(minimal, target):
    for number in range(600):
        minimal.add(f"subject-{number // 5}", number % 5 + 1, number + 1, record_schema(f"R{number}"))
    killed = target.clients.start("killed", target.command("schema import --follow --interval=1h --from", minimal.url))
    wait_for("some versions have arrived", lambda: versions(target), watching=target, poll_seconds=0.005)
    killed.kill()
    minimal.requests.clear()
    target.run("schema import --finish --from", minimal.url)
    assert sorted(version["id"] for version in versions(target)) == list(range(1, 601))
    assert sum("/versions/" in path for path in minimal.requests) == 600


def test_logins_are_sent_and_never_printed(minimal, node, tmp_path):
    command, file = "schema import --dry-run --from", tmp_path / "login"
    file.write_text("12/secret\r\n", "utf-8-sig")
    basic = base64.b64encode(b"ada:12/secret").decode()
    for header, arguments in [
        (f"Basic {basic}", [minimal.url.replace("//", "//ada:12%2Fsecret@")]),
        (f"Basic {basic}", [minimal.url, "--user=ada", "--password-file", file]),
        ("Bearer 12/secret", [minimal.url, "--token-file", file]),
    ]:
        minimal.authorization = header
        node.run(command, *arguments)
        minimal.authorization = "another"
        error = refusal(node, command, *arguments)
        assert "401" in error and "secret" not in error and basic not in error
    assert "secret" not in refusal(node, command, f"{minimal.url}/secret@127.0.0.1", code=2)


def test_a_source_with_its_own_authority_is_read_over_tls(secure, node, tmp_path):
    register(secure, "orders", record_schema("Order"))
    (tmp_path / "password").write_text(tomllib.loads(secure.json("user create mover")["login"])["password"])
    secure.run("acl add mover read --subject *")
    command = f"schema import --dry-run --from https://{secure.address('http')} --user mover --password-file"
    assert node.json(command, tmp_path / "password", "--ca", secure.folder / "secrets/ca.pem")["versions"] == 1


def test_a_wrong_address_and_a_target_that_would_choose_its_own_ids_are_refused(minimal, node):
    assert "check the address" in refusal(node, "schema import --from", f"{minimal.url}/other")
    assert "only in the mode IMPORT" in refusal(node, "schema export --to", minimal.url)
