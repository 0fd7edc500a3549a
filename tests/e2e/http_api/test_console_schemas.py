"""Decoded records, subjects and their versions in the console."""

import csv
import io
from urllib.parse import quote

import pytest
from playwright.sync_api import expect

from http_api.registry import Registry, avro, avro_record, framed

MARKUP = "<img src=x onerror=alert(1)>\"'/?#%,&"


def test_a_record_is_shown_and_searched_as_json_and_copied_as_bytes(console, node, api):
    console.open("/schemas").shows("No subjects")
    for name in ["orders", "again", "imported"]:
        api.post("/topics", name=name, partitions=1)
    number = Registry(api).register("orders-value", avro_record("Order", id="long", customer="string"))
    Registry(api).register("orders-eu-value", '"int"')
    values = [framed(number, avro(2**53 + 1, "Müller")), framed(7777, b"\xff"), framed(number, avro(2, "Ada"))]
    api.post("/topics/orders/records", records=[{"key": "ada", "value_base64": value} for value in values])
    console.open("/topics/orders/records?from=0").shows("3 records")
    console.entries.first.click()
    console.press("Send again")
    console.fill(topic="again")
    console.confirm()
    assert api.get("/topics/again/records")["records"][0]["value_base64"] == values[0]

    console.open("/topics/orders/records?from=0").shows("3 records")
    for entry in console.entries.all()[:2]:
        entry.click()
    console.shows('"id": 9007199254740993', "Stored value", "0000  00 00 00 00", "was not decoded", "7777")
    console.check_layout("decoded")
    rows = list(csv.DictReader(io.StringIO(console.download("Export CSV"))))
    assert [row["value_base64"] for row in rows] == values and rows[2]["value"] == '{"id":2,"customer":"Ada"}'
    node.run("produce", "imported", "--format=json", input=console.download("Export JSON"))
    assert api.get("/topics/imported/records")["records"] == api.get("/topics/orders/records")["records"]
    console.follow(f"schema {number}")
    console.shows("orders-value", '{"name": "customer", "type": "string"}')
    console.check_layout("schema")

    console.open("/topics/orders/records?search=$.id=2").shows("1 record,", "Ada")
    console.open("/topics/orders/records?search=$.id=3").shows("This search may miss records", "Nothing found in what could")
    console.check_layout("undecoded-search")
    console.main.get_by_role("link", name="Schemas").click()
    expect(console.main.locator("tbody td:first-child")).to_have_text(["orders-value"])
    console.check_layout("topic-schemas")


def test_a_subject_shows_what_changed_between_any_two_versions(console, api):
    registry = Registry(api)
    registry.register(quote(MARKUP, safe=""), avro_record("Address", city=("string", MARKUP)))
    references = [{"name": "Address", "subject": MARKUP, "version": 1}]
    for fields in [{"age": "int"}, {"age": "long"}, {"age": "long", "points": ("long", 2**53 + 1)}]:
        registry.register("eu.People-value", avro_record("Person", home="Address", **fields), references=references)
    registry.put("/config/eu.People-value", compatibility="BACKWARD_TRANSITIVE")
    registry.call("DELETE", "/subjects/eu.People-value/versions/1")
    console.open("/schemas").check_layout("subjects")
    console.fill(contains="pEOPLE")
    console.page.keyboard.press("Enter")
    expect(console.main.locator("tbody tr")).to_have_count(1)
    console.follow("eu.People-value")
    console.shows("Changes from version 2 to 3", "BACKWARD_TRANSITIVE", "READWRITEinherited", "Version 1deleted")
    added = '{"name": "points", "type": "long", "default": 9007199254740993}'
    expect(console.main.locator("ins, del")).to_have_text([added])
    console.follow("Compare with 3")
    expect(console.main.locator("del")).to_have_text(['{"name": "age", "type": "int"}'])
    expect(console.main.locator("ins")).to_have_text(['{"name": "age", "type": "long"},', added])
    console.check_layout("subject")
    console.follow(MARKUP)
    console.shows("Referenced by")
    expect(console.main.locator("img")).to_have_count(0)


@pytest.mark.quick
@pytest.mark.parametrize("by", ["button", "command"])
def test_a_record_is_written_with_the_schema_of_its_topic(console, api, by):
    api.post("/topics", name=by, partitions=1)
    number = Registry(api).register(f"{by}-value", avro_record("Order", id="long", day={"type": "int", "logicalType": "date"}))
    console.open(f"/topics/{by}/records").press("Write a record")
    expect(console.dialog).to_contain_text(f"Avro, schema {by}-value, version 1")
    console.fill(key="77", key_encoding="int64", value='{"id": "x"}')
    console.press("Write record")
    expect(console.dialog.get_by_role("alert")).to_contain_text("$.id: expected long")
    console.forgive("400")
    console.fill(value=f'{{"id": {2**53 + 1},\n "day": "2026-05-01"}}')
    console.check_layout("write-with-schema")
    console.confirm(by)
    [record] = api.get(f"/topics/{by}/records")["records"]
    assert (record["key"], record["value_base64"]) == ((77).to_bytes(8).decode(), framed(number, avro(2**53 + 1, 20574)))

    console.fill(search="$.day > 2026-04-30 and $.id > 5")
    console.press("Show")
    console.shows("1 record,", "1 searched")
    expect(console.entries.locator("code")).to_have_text(["77", '{"id":9007199254740993,"day":"2026-05-01"}'])
    console.entries.first.click()
    console.check_layout("decoders")
    console.fill(search="", keys="hex", values="int32")
    console.press("Show")
    expect(console.entries).to_contain_text(["00 00 00 00 00 00 00 4dnot decoded"])
    console.press("Write a record")
    expect(console.dialog.locator("[name=key_encoding]")).to_have_value("int64")


def test_a_subject_that_is_named_after_its_type_is_known_from_the_newest_record(console, api):
    api.post("/topics", name="events", partitions=1)
    schema = 'syntax = "proto3"; message A { bool a = 1; } message B { bool b = 1; }'
    number = Registry(api).register("shop.A", schema, schemaType="PROTOBUF")
    api.post("/topics/events/records", records=[{"value_base64": framed(number, b"\0")}])
    console.open("/topics/events/records").press("Write a record")
    expect(console.dialog).to_contain_text("Protobuf, schema shop.A, version 1")
    console.fill(value='{"b": true}', message="B")
    console.confirm()
    console.shows('{"b":true}')


@pytest.mark.parametrize("by", ["button", "command"])
def test_a_version_is_checked_and_registered_and_its_subject_is_set_and_deleted(console, api, by):
    registry = Registry(api)
    registry.register("a:city", avro_record("City", name="string"))
    console.open("/schemas").press("Register a schema")
    expect(console.dialog).to_be_visible()
    console.fill(subject="people", text=avro_record("Person", home="City"), references="City=a:city:1")
    console.press("Preview")
    expect(console.dialog).to_contain_text("The level BACKWARD allows this schema")
    console.confirm(by)

    def add_version():
        console.open("/schemas/people").press("Add a version")
        expect(console.dialog.locator("[name=references]")).to_have_value("City=a:city:1")
        console.fill(text=avro_record("Person", home="City", age="int"))
        console.press("Preview")

    def set_level(level):
        console.open("/schemas/people").press("Set the level")
        expect(console.dialog).to_be_visible()
        console.fill(level=level)
        console.check_layout("level")
        console.confirm(by)

    add_version()
    expect(console.dialog.get_by_role("alert")).to_contain_text("cannot read version 1: $.age")
    expect(console.dialog.locator(".primary")).to_have_text("Preview")
    console.check_layout("incompatible")
    registry.put("/config/people", normalize=True)
    set_level("FORWARD")
    add_version()
    expect(console.dialog).to_contain_text("The level FORWARD allows this schema")
    console.confirm(by)
    set_level("")
    assert registry.get("/config/people") == {"compatibilityLevel": "BACKWARD", "normalize": True}

    for button, left in [("Delete version 2", [1, -2]), ("Delete the subject", [-1, -2]), ("Delete version 2 permanently", [-1])]:
        console.open("/schemas/people").press(button)
        console.confirm(by)
        assert registry.get("/subjects/people/versions", deletedAsNegative=True) == left
    console.open("/schemas/people").press("Delete the subject permanently")
    console.confirm()
    assert "people" not in registry.get("/subjects", deleted=True)


def test_a_rule_for_subjects_is_added_and_its_command_removes_it(console, api):
    console.open("/access").press("Add a rule")
    console.fill(user="ada", resource="subject", name="shared.*")
    console.confirm()
    console.shows("subject shared.*", card="Rules")
    console.check_layout("subject-rule")
    console.press("Remove")
    console.confirm("command")
    assert api.get("/access-rules")["rules"] == []
