"""Records in the console, and names and contents that try to become markup or formulas."""

import csv
import io
import re
import socket
import struct
from urllib.parse import quote

import pika
from playwright.sync_api import expect

MARKUP = "<img src=x onerror=alert(1)></code>\"'/?#%,&"


def test_records_are_browsed_searched_and_followed_and_a_link_shows_the_same(console, api, topic):
    api.write(topic, [f'{{"n": {number}}}' for number in range(250)], partition=0)
    api.write(topic, ["marked"], partition=1, key="the key", headers=[{"key": "trace", "value": "7f3"}])
    console.open(f"{topic}/records").shows("35 records, the newest")
    console.fill(**{"from": "100", "partitions": "0"})
    console.press("Show")
    expect(console.entries.first).to_contain_text('{"n": 100}')
    console.press("More records")
    expect(console.entries).to_have_count(150)
    for by, search, found in [("contains", "7f3", "marked"), ("field", "n=42", "42}"), ("regex", "^the k.y$", "marked")]:
        console.fill(**{"from": "-1h", "partitions": "", "by": by, "search": search})
        console.press("Show")
        expect(console.entries).to_have_text([re.compile(found)])
    console.page.context.grant_permissions(["clipboard-read", "clipboard-write"])
    console.press("Copy link")
    console.shows("Copied.")
    console.open(console.page.evaluate("navigator.clipboard.readText()").split("#")[1]).shows("1 record · 251 searched")

    console.press("Follow live")
    console.shows("New records will appear here")
    api.write(topic, ["first"], key="the key")
    console.shows("first")
    console.press("Stop")
    api.write(topic, ["without the key?"])
    api.write(topic, ["second"], key="the key")
    console.press("Continue")
    expect(console.entries).to_have_text([re.compile("second"), re.compile("first")])


def test_contents_stay_text_and_exact_on_the_page_and_in_exports(console, node, api, topic):
    formulas = ["=1+1", " @SUM(1)", "a;=1+1", "a\n-1+1", 'a;"=1+1']
    api.post(f"{topic}/records", records=[{"partition": 0, **record} for record in [
        {"value": '{"id":9007199254740993,"a":[],"a":1.10}'},
        {"value_base64": "/wBB", "key_base64": "/w==", "headers": [{"key": "raw", "value_base64": "/w=="}, {"key": "none"}]},
        {"value": MARKUP, "key": "abc\u202edef", "headers": [{"key": MARKUP, "value": MARKUP}]},
        {"value": "[" * 5000 + "]" * 5000},
        {"value": "long" * 30_000},
        {"key": "deleted"},
        *({"key": formula, "value": formula} for formula in formulas),
    ]])
    console.open(f"{topic}/records?from=0").shows("11 records", "tombstone", "abc\\u{202e}def")
    for entry in console.entries.all()[:5]:
        entry.click()
    console.shows("0000  ff 00 41", MARKUP, "of which this is the start")
    assert console.main.locator("pre").first.text_content() == '{\n  "id": 9007199254740993,\n  "a": [],\n  "a": 1.10\n}'
    expect(console.main.locator("img")).to_have_count(0)
    console.check_layout("contents")

    exported = console.download("Export CSV")
    for separator in ",;":
        cells = [cell for row in csv.reader(io.StringIO(exported), delimiter=separator) for cell in row]
        assert any("1+1" in cell for cell in cells) and not [cell for cell in cells if re.match(r"\s*[=+@-]", cell)]
    api.post("/topics", name="imported", partitions=3)
    node.run("produce", "imported", "--format=json", input=console.download("Export JSON"))
    assert api.get("/topics/imported/records")["records"] == api.get(f"{topic}/records")["records"]


def test_names_of_groups_queues_and_clients_stay_text(console, node, api, topic):
    [amqp_port], [kafka_port] = node.ports["amqp"], node.ports["kafka"]
    offsets = [{"topic": topic.split("/")[-1]}]
    api.wait_for_success("POST", f"/groups/{quote(MARKUP, safe='')}/offsets", json={"offsets": offsets})
    options = pika.ConnectionParameters("127.0.0.1", amqp_port, heartbeat=0, client_properties={"connection_name": MARKUP})
    with pika.BlockingConnection(options) as rabbit, socket.create_connection(("127.0.0.1", kafka_port)) as kafka:
        api_versions = struct.pack(">hhih", 18, 0, 1, len(MARKUP)) + MARKUP.encode()
        kafka.sendall(struct.pack(">i", len(api_versions)) + api_versions)
        channel = rabbit.channel()
        channel.queue_declare(MARKUP, durable=True)
        channel.queue_bind(MARKUP, "amq.headers", arguments={"kind": MARKUP})
        for section, text in [("groups", "Coordinator"), ("queues", f"kind={MARKUP}")]:
            console.open(f"/{section}").follow(MARKUP)
            expect(console.page.get_by_role("heading", level=1)).to_have_text(MARKUP)
            console.shows(text)
        console.open("/connections").fill(contains="<img")
        console.page.keyboard.press("Enter")
        expect(console.main.locator("tbody tr")).to_contain_text([f"{MARKUP}noneamqp", f"{MARKUP}nonekafka"])
    console.shows("No connection matches")
