"""Records in the console, and names and contents that try to become markup or formulas."""

import csv
import io
import json
import re
import socket
import struct
import time
from urllib.parse import quote

import pika
from playwright.sync_api import expect

from http_api.browser import Console

MARKUP = "<img src=x onerror=alert(1)></code>\"'/?#%,&"


def test_records_are_browsed_searched_and_followed_and_a_link_shows_the_same(console, api, topic):
    api.write(topic, [f'{{"n": {number}}}' for number in range(250)], partition=0)
    api.write(topic, ["marked"], partition=1, key="the key", headers=[{"key": "trace", "value": "7f3"}])
    console.open(f"{topic}/records").shows("100 records, the newest first", "151 older ones")
    expect(console.entries.first).to_contain_text("marked")
    console.press("Older records")
    expect(console.entries.nth(199)).to_contain_text('{"n": 51}')
    console.fill(search="$.n = 7")
    console.press("Show")
    expect(console.entries).to_have_text([re.compile('{"n": 7}')])
    console.fill(search="$.n > seven")
    console.press("Show")
    console.shows("it compares with a number", "Unknown")
    console.check_layout("not-understood")
    console.forgive("400")
    console.fill(search="")
    console.fill(**{"from": "100", "partitions": "0"})
    console.press("Show")
    expect(console.entries.first).to_contain_text('{"n": 100}')
    console.press("More records")
    expect(console.entries).to_have_count(150)
    for by, search, found in [("key", "the key", "marked"), ("contains", "7f3", "marked"), ("field", "n=42", "42}"), ("regex", "^the k.y$", "marked")]:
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


def test_text_that_is_typed_while_the_page_loads_again_stays(console, api, topic):
    api.write(topic, ["first", "second"], partition=0)
    console.open(f"{topic}/records").shows("2 records")
    held = []
    console.page.route(f"**{topic}", lambda request: held.append(request), times=1)
    with console.page.expect_request(f"**{topic}"):
        console.press("Show")
    console.fill(by="contains", search="sec")
    held.pop().continue_()
    expect(console.main).to_have_attribute("aria-busy", "false")
    console.page.keyboard.type("ond\n")
    console.shows("1 record,", "2 searched")
    assert "search=second&by=contains" in console.page.url


def test_a_uuid_as_key_is_not_cut(console, api, topic):
    api.write(topic, ["value"], key="7179bc59-6577-4195-8a46-e3fee99819af")
    console.open(f"{topic}/records").shows("e3fee99819af")
    assert console.entries.first.locator("code").first.evaluate("key => key.scrollWidth <= key.clientWidth")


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


def test_exports_have_each_partition_in_offset_order_whatever_the_page_shows(console, api):
    api.post("/topics", name="history", partitions=2, configs={"keyed": "true"})
    # Neither the times nor the offsets as text have the order of the log.
    for number in range(12):
        api.write("/topics/history", [f"{number}"], key="order", timestamp_ms=int(time.time() - 60 * number) * 1000)
    api.post("/topics/history/records", records=[{"key": f"other {number}", "value": "other"} for number in range(10)])
    stored = api.get("/topics/history/records")["records"]
    everything = sorted((record["partition"], int(record["offset"])) for record in stored)
    history = sorted((record["partition"], int(record["offset"])) for record in stored if record["key"] == "order")
    second = [place for place in everything if place[0] == 1]
    assert 1 < len(second) < len(everything)
    for query, expected in [("by=key&search=order", history), ("partitions=1", second), ("", everything)]:
        console.open(f"/topics/history/records?{query}").shows(f"{len(expected)} records, the newest first")
        shown = console.entries.all_text_contents()
        lines = map(json.loads, console.download("Export JSON").splitlines())
        rows = csv.DictReader(io.StringIO(console.download("Export CSV").removeprefix("\ufeff")))
        for records in lines, rows:
            assert [(int(record["partition"]), int(record["offset"])) for record in records] == expected, query
        assert console.entries.all_text_contents() == shown


def test_exported_json_has_no_control_character_that_steers_a_terminal(console, api, topic):
    text = "".join(map(chr, [0x1B, *range(0x7E, 0xA1)]))
    api.write(topic, [text], key=text, headers=[{"key": text, "value": text}])
    console.open(f"{topic}/records").shows("1 record")
    exported = console.download("Export JSON")
    assert not re.search("[\x1b\x7f-\x9f]", exported)
    record = json.loads(exported)
    assert (record["key"], record["value"], record["headers"]) == (text, text, [{"key": text, "value": text}])


def test_local_times_are_shown_and_typed_and_a_link_keeps_their_zone(browser, node, api, topic):
    api.call("PATCH", f"{topic}/configs", json={"set": {"retention.ms": "-1"}})
    for value, timestamp_ms in [("earlier", 1_700_000_000_000), ("later", 1_700_003_600_000)]:
        api.write(topic, [value], partition=0, timestamp_ms=timestamp_ms)
    console = Console(browser, node, timezone_id="America/St_Johns").open(f"{topic}/records")
    console.shows("Time (UTC)", "2023-11-14 22:13:20")
    console.press("Show local times")
    console.shows("Time (local)", "2023-11-14 18:43:20")
    console.fill(**{"from": "2023-11-14 19:00"})
    console.press("Show")
    expect(console.entries).to_have_text([re.compile("later")])
    assert "2023-11-14T19%3A00-03%3A30" in console.page.url
    assert "2023-11-14 23:13:20" in console.download("Export CSV")
    console.check_layout("local-times")
    console.page.context.close()


def test_a_message_shows_its_routing_key_and_all_headers(console, node):
    with pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", node.ports["amqp"][0], heartbeat=0)) as rabbit:
        channel = rabbit.channel()
        channel.confirm_delivery()
        channel.queue_declare("routed", durable=True)
        channel.queue_bind("routed", "amq.topic", "order.#")
        headers = {"text": "plain", "table": {"tries": [1, None]}}
        channel.basic_publish("amq.topic", "order.paid", b"x", pika.BasicProperties(headers=headers, priority=7))
    console.open("/queues/routed/messages").entries.click()
    console.shows("Exchangeamq.topic", "Routing keyorder.paid", "textplain", 'table{"tries":[1,null]}', "priority7")
    console.check_layout("message")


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
