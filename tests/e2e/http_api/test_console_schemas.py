"""Decoded records, subjects and their versions in the console."""

import csv
import io
from urllib.parse import quote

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


def test_a_rule_for_subjects_is_added_and_its_command_removes_it(console, api):
    console.open("/access").press("Add a rule")
    console.fill(user="ada", resource="subject", name="shared.*")
    console.confirm()
    console.shows("subject shared.*", card="Rules")
    console.check_layout("subject-rule")
    console.press("Remove")
    console.confirm("command")
    assert api.get("/access-rules")["rules"] == []
