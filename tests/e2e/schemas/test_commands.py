"""`highwater schema`, `produce --schema` and `consume --decode`."""

import json
import re
import uuid

import pytest
from harness import Cluster, DevCluster, page, wait_for

from schemas.commands import decoded, optional, prefix, raw_line, record_schema, refusal, register

LARGE = 2**63 - 1
PRICE = "12345678901234567890.12"
DECIMAL = {"type": "bytes", "logicalType": "decimal", "precision": 30, "scale": 2}
ORDERS = {
    "avsc": record_schema("Order", {"name": "price", "type": DECIMAL, "doc": "in EUR"}).replace("EUR", "€").replace(", ", ",\n"),
    "proto": 'syntax = "proto3";\n// in €\nmessage Order {\n  int64 id = 1;\n  string price = 2;\n}\n',
    "json": '{"type": "object",\n"description": "in €",\n"properties": {"id": {"type": "integer"}}}\n',
}


def test_a_subject_from_its_first_version_to_its_permanent_deletion(node):
    first, second = record_schema("Life"), record_schema("Life", optional("note"))
    assert "no version to compare with" in node.attempt("schema check life -", input=first).stderr
    ids = [register(node, "life", text) for text in [first, second]]
    assert node.run("schema register life -", input=first) == f"already registered as version 1 of life, with id {ids[0]}\n"
    assert node.run("schema list life").split()[-5:] == ["life", "AVRO", "2", str(ids[1]), "BACKWARD"]
    assert json.loads(node.run("schema describe life 1 --text")) == json.loads(first)
    assert [version["id"] for version in node.json("schema describe life")["versions"]] == ids

    assert "without --permanent first" in refusal(node, "schema delete life --permanent --yes")
    assert node.json("schema delete life latest")["versions"] == [2]
    assert node.json("schema describe --id", ids[1])["is_deleted"]
    node.run("schema delete life")
    assert node.json("schema list life") == []
    assert node.json("schema list life --deleted")[0]["is_deleted"]
    assert "--yes" in refusal(node, "schema delete life --permanent", code=2)
    assert node.json("schema delete life --permanent --yes")["versions"] == [1, 2]
    assert "hint: see `highwater schema list" in refusal(node, "schema describe life --deleted")


def test_an_incompatible_schema_is_refused_with_its_field_until_the_level_allows_it(node):
    register(node, "strict", record_schema("Strict"))
    breaking = record_schema("Strict", {"name": "colour", "type": "string"})
    for command in ["check", "register"]:
        error = refusal(node, f"schema {command} strict -", input=breaking)
        assert "colour" in error and "--compatibility" in error
    assert not json.loads(node.attempt("schema check strict - --output=json", input=breaking).stdout)["is_compatible"]
    settings = node.json("schema set strict --compatibility forward --mode readonly")
    assert settings["compatibility"] == {"value": "FORWARD", "source": "subject"}
    node.run("schema check strict -", input=breaking)
    assert "shows the mode" in refusal(node, "schema register strict -", input=breaking)
    node.run("schema set strict --reset-mode")
    register(node, "strict", breaking)
    assert node.json("schema set strict --reset")["compatibility"] == {"value": "BACKWARD", "source": "registry"}
    assert "must not be empty" in refusal(node, "schema set --compatibility NONE", "", code=2)


@pytest.mark.parametrize("suffix", ORDERS)
def test_a_file_has_the_same_id_however_it_was_saved(node, tmp_path, suffix):
    file, expected = tmp_path / f"order.{suffix}", register(node, f"saved-{suffix}", ORDERS[suffix])
    for encoding, line_end in [("utf-8-sig", "\r\n"), ("utf-16", "\r\n"), ("utf-8", "\r")]:
        file.write_text(ORDERS[suffix], encoding, newline=line_end)
        assert node.json("schema register", f"saved-{suffix}", file)["id"] == expected
    file.write_text(ORDERS[suffix], "cp1252")
    assert "save it as UTF-8" in refusal(node, "schema register saved", file)


def test_a_text_that_fits_two_formats_is_not_guessed(node):
    assert "--format avro" in refusal(node, "schema register either -", input='{"type": "string"}', code=2)


@pytest.mark.parametrize("suffix", ORDERS)
def test_decoded_records_are_produced_again_with_all_their_digits(node, suffix):
    name = f"exact-{suffix}"
    price = f'"{PRICE}"' if suffix == "proto" else PRICE
    register(node, name, ORDERS[suffix])
    register(node, "long", '"long"')
    produce = f"produce --schema {name} --key-schema long"
    node.create_topic(name, 1)
    node.run(produce, name, "-K|", input=f'{LARGE}|{{"id": {LARGE}, "price": {price}}}\n\n7|\n')
    order, tombstone = decoded(node, name)
    assert (order["key"], int(order["value"]["id"]), tombstone["value"]) == (LARGE, LARGE, None)
    for copy, form in [(f"{name}-lines", "-K|"), (f"{name}-objects", "--format=json")]:
        node.create_topic(copy, 1)
        printed = node.run("consume --until-end --decode", name, form)
        assert PRICE in printed
        node.run(produce, copy, form, input=printed)
        assert stored(node, copy) == stored(node, name)
    error = refusal(node, produce, name, input=f'{{"id": 1, "price": {price}}}\n{{"id": true, "price": {price}}}\n')
    assert "stdin, line 2" in error and "$.id" in error


def stored(node, topic):
    return re.sub(r'"timestamp":\d+', "", node.run("consume --until-end --format=json", topic))


def test_produce_uses_the_chosen_version_and_message_with_their_references(node):
    register(node, "money", 'syntax = "proto3"; message Money { int32 cents = 1; }')
    text = 'syntax = "proto3"; import "money.proto"; message Sale {} message Refund { Money sum = 1; }'
    first = register(node, "till", text, "--reference=money.proto=money:1")
    register(node, "till", text + " message Tip {}", "--reference=money.proto=money")
    node.create_topic("till", 1)
    node.run("produce till --schema till --schema-version 1 --message Refund --format raw", input='{"sum":\n{"cents": 5}}')
    [record] = decoded(node, "till")
    assert (record["value"], record["value_schema_id"]) == ({"sum": {"cents": 5}}, first)
    assert "refer to it" in refusal(node, "schema delete money")


def test_every_form_of_output_continues_after_values_that_cannot_be_decoded(node):
    framed = prefix(register(node, "mixed", record_schema("Mixed")))
    guid = b"\1" + uuid.UUID(node.json("schema describe mixed")["guid"]).bytes
    bad = [b"plain", prefix(0x7070) + b"\2", framed + b"\2more"]
    lines = [raw_line(value, b"%d" % place) for place, value in enumerate([*bad, framed + b"\2"])]
    lines += [raw_line(b"\4", b"4", __value_schema_id=framed), raw_line(b"\6", b"5", __value_schema_id=guid)]
    node.create_topic("mixed", 1)
    node.run("produce mixed --format=json", input="".join(lines))

    shown = [value.decode() for value in bad] + ['{"id":1}', '{"id":2}', '{"id":3}']
    for form, line in [("", "{1}\n"), ("--group=g", "{1}\n"), ("--format=raw", "{1}"), ("--table", "{0}\t{1}\n")]:
        done = node.attempt(f"consume mixed --until-end --decode {form}")
        assert (done.returncode, done.stdout) == (0, "".join(line.format(*row) for row in enumerate(shown)))
        assert re.findall(r"offset (\d) of partition 0 is not decoded", done.stderr) == ["0", "1", "2"]
    records = decoded(node, "mixed")
    for record, reason in zip(records[:3], ["zero byte", "does not exist", "does not fit"], strict=True):
        assert reason in record["value_decode_error"]
    node.run("produce mixed --format=json --schema mixed", input="\n".join(map(json.dumps, records)))
    assert node.run("consume mixed --from 6 --until-end --decode") == "\n".join([*shown, ""])


def registry_calls(node):
    metrics = page(node.ports["http"][0], "metrics")
    return sum(map(int, re.findall(r'(?m)^\w+_count\{.*Schema.*\} (\d+)$', metrics)))


def test_integer_keys_cost_few_calls_and_do_not_hide_a_schema_that_gets_their_id_later(node):
    framed = prefix(register(node, "counted", record_schema("Counted")))
    node.create_topic("counted", 4)
    node.run("produce counted --format=json", input="".join(raw_line(framed + b"\2", (n << 24).to_bytes(8)) for n in range(2000)))
    before = registry_calls(node)
    reader = node.clients.start("reader", node.command("consume counted --from earliest -n 2001 --decode --format=json"))
    wait_for("the old records are printed", lambda: reader.printed().count("\n") == 2000, watching=node)
    # Some of the keys name schemas of the other tests.
    assert 0 < registry_calls(node) - before < 50
    register(node, "counted", record_schema("Counted", optional("note")))
    node.run("produce counted --schema counted", input='{"id": 2, "note": "new"}')
    assert json.loads(reader.finish().splitlines()[-1])["value"] == {"id": 2, "note": "new"}


def test_integer_keys_are_printed_as_numbers_and_an_ambiguous_message_only_by_choice(node):
    text = 'syntax = "proto3"; message M { map<bool, bool> m = 1; message A { int32 a = 1; } message B { int32 b = 1; } }'
    value = prefix(register(node, "nested-value", text)) + bytes([4, 0, 2, 8, 7])
    # This key would fit the schema of other values.
    large = prefix(register(node, "short-value", f"/* Avro can have comments. */ {record_schema('Short')}")) + b"\x80\x80\1"
    node.create_topic("nested", 1)
    node.run("produce nested --format=json", input="".join(raw_line(value, key) for key in [(77).to_bytes(8), large]))
    done = node.attempt("consume nested --from earliest --until-end --decode -K: --map-entries=counted")
    assert (done.stdout, done.stderr) == (f'77:{{"a":7}}\n{int.from_bytes(large)}:{{"a":7}}\n', "")
    assert all("M.B or M.A" in record["value_decode_error"] for record in decoded(node, "nested"))


def test_a_registry_without_a_leader_makes_no_record_undecodable(tmp_path):
    with Cluster(tmp_path, 3) as nodes:
        known = register(nodes, "lonely", record_schema("Lonely"))
        nodes.run("topic create lonely --partitions 1 --replication-factor 1")
        nodes.run("produce lonely --format=json", input=raw_line(prefix(known + 1) + b"\2"))
        survivor = nodes.json("partition describe lonely-0")["leader_node_id"]
        for other in set(nodes.nodes) - {survivor}:
            nodes.kill_node(other)
        wait_for("the registry is unavailable", lambda: page(nodes.ports["http"][survivor - 1], "subjects") is None)
        assert nodes.run("consume lonely --from earliest -n 1")
        done = nodes.attempt("consume lonely --from earliest -n 1 --decode --retry-for 1s")
        assert (done.returncode, done.stdout) == (1, "")
        assert "schema registry" in done.stderr


def test_a_rule_for_subjects_lets_a_user_register_only_those(secure, tmp_path):
    secure.run("user create shop --out", tmp_path / "shop.toml")
    assert secure.json("acl add shop write --subject shop.*")["resource"] == "subject"
    login = f"--profile={tmp_path}/shop.toml"
    register(secure, "shop.Order", record_schema("Order"), login)
    assert "ACCESS_DENIED" in refusal(secure, "schema register bank.Order -", login, input=record_schema("Order"))


def test_the_demo_has_a_validated_topic_with_two_versions(tmp_path):
    with DevCluster(tmp_path, 1, "--demo") as node:
        wait_for("the topic exists", lambda: node.json("topic list payments"), watching=node)
        old, new = map(json.loads, node.run("consume payments --from earliest -n 2 --decode").splitlines())
        assert new.keys() - old.keys() == {"currency"}
        assert "INVALID_RECORD" in refusal(node, "produce payments", input="plain\n")
