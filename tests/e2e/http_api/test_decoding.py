"""Reading and searching records that have a schema."""

import base64
import json
import re
import struct
import uuid
from concurrent.futures import ThreadPoolExecutor

from harness import DevCluster, wait_for

from http_api.api import Api, user
from http_api.registry import Registry, avro, avro_record, framed, in_base64

ORDER = avro_record("Order", id="long", customer="string")
LARGE = 2**53 + 1


def write(api, topic, *records):
    api.post(f"{topic}/records", records=[{"partition": 0, **record} for record in records])


def read(api, topic, **query):
    return [record for page in api.pages(f"{topic}/records", decode=True, **query) for record in page["records"]]


def warnings(api, topic, **query):
    return "".join(page.get("decode_warning", "") for page in api.pages(f"{topic}/records", decode=True, **query))


def test_each_format_is_decoded_beside_the_unchanged_bytes(api, topic):
    registry = Registry(api)
    ids = [
        registry.register("avro", ORDER),
        registry.register("proto", 'syntax = "proto3"; message Order { string customer = 1; }', schemaType="PROTOBUF"),
        registry.register("json", '{"type": "object"}', schemaType="JSON"),
    ]
    payloads = [avro(LARGE, "Ada"), b"\0\x0a\x03Ada", b'{"customer": "Ada"}']
    write(api, topic, *({"value_base64": framed(*pair)} for pair in zip(ids, payloads)))
    guid = uuid.UUID(registry.get(f"/schemas/ids/{ids[0]}")["guid"])
    headers = [{"key": "__value_schema_id", "value_base64": in_base64(b"\1" + guid.bytes)}]
    write(api, topic, {"value_base64": in_base64(payloads[0]), "headers": headers}, {"value": "plain"}, {"headers": headers})
    records = read(api, topic)
    assert read(api, topic, field="customer=Ada") == records[:4]
    decoded = [record.pop("value_decoded") for record in records[:4]]
    assert [value["schema_id"] for value in decoded] == [*ids, ids[0]]
    assert json.loads(decoded[0]["json"]) == {"id": LARGE, "customer": "Ada"}
    assert records == api.get(f"{topic}/records")["records"]
    assert "not written" in api.refusal(400, "POST", f"{topic}/records", json={"records": [{"value_decoded": decoded[0]}]})


def test_all_searches_see_decoded_keys_and_values(api, topic):
    order, text = Registry(api).register("avro", ORDER), Registry(api).register("text", '"string"')
    keys = [framed(text, avro("a b")), framed(order, avro(7, "a b")), in_base64((42).to_bytes(8))]
    write(api, topic, *({"key_base64": key, "value_base64": framed(order, avro(LARGE + n, "Müller"))} for n, key in enumerate(keys)))
    for query, offsets in [
        ({"search": f"$.id = {LARGE + 2}"}, "2"), ({"search": '"customer": "MÜLLER"', "newest_first": True}, "210"),
        ({"contains": str(LARGE)}, "0"), ({"regex": '"id":7,'}, "1"), ({"key": "a b"}, "0"), ({"key": "ab"}, ""),
        ({"key": '{"id": 7, "customer": "a b"}'}, "1"),
    ]:
        assert [record["offset"] for record in read(api, topic, **query)] == list(offsets), query
        assert not warnings(api, topic, **query)
    tail = api.tail(f"{topic}/tail?from=earliest&decode=true&field=id={LARGE}")
    assert wait_for("the tail has the record", lambda: tail.next_data()["records"]) == read(api, topic)[:1]


def test_an_optional_field_is_found_under_its_own_name(api, topic):
    number = Registry(api).register("optional", avro_record("Order", note=["null", "string"]))
    write(api, topic, {"value_base64": framed(number, avro(1, "urgent"))})
    assert read(api, topic, search="$.note = urgent")


def test_dates_branches_and_integer_keys_are_found_as_people_type_them(api, topic):
    events = [json.loads(avro_record(f"shop.{name}", order="int")) for name in ["Paid", "Sent"]]
    times = {"day": {"type": "int", "logicalType": "date"}, "at": ["null", {"type": "long", "logicalType": "timestamp-millis"}]}
    number = Registry(api).register("times", avro_record("Row", **times, event=events, size=["int", "double"]))
    write(api, topic, *(
        {"key_base64": in_base64(key.to_bytes(8, signed=True)), "value_base64": framed(number, avro(20574 + n, 1, 1777636830500, n, 42, 0, 5 + n))}
        for n, key in enumerate([77, -LARGE])
    ))
    for query, offsets in [
        ({"key": "77"}, "0"), ({"search": str(-LARGE)}, "1"), ({"search": "2026-05-02"}, "1"), ({"field": "day=20574"}, "0"),
        *(({"search": search}, offsets) for search, offsets in {
            "$.day = 2026-05-01": "0", "$.day != 2026-05-01": "1", "day > 2026-05-01": "1", "$.at = 2026-05-01": "01",
            "$.at = 2026-05-01 14:00+02:00": "01", "$.at = 2026-05-01 12:01": "", "2026-05-01 12:00": "01",
            "$.event.order = 42": "01", "$.size > 5": "1",
            "$.event.Paid.order = 42": "0", "$.event.shop.Sent.order = 42 and $.day >= 2026-05-02": "1", "$.order = 42": "",
        }.items()),
    ]:
        assert [record["offset"] for record in read(api, topic, **query)] == list(offsets), query
        assert not warnings(api, topic, **query)

    released, other = read(api, topic)
    assert set(released["key_decoded"]) == {"error"} and "key_decoded" not in other
    assert json.loads(released["value_decoded"]["json"])["day"] == 20574
    readable, _ = read(api, topic, key_decoder="auto", value_decoder="auto")
    assert readable["key_decoded"] == {"json": "77", "decoder": "int64"}
    shown = readable["value_decoded"]["json"]
    assert shown.startswith('{"day":"2026-05-01","at":"2026-05-01T12:00:30.500Z"')
    assert api.post("/schemas/encode", schema_id=number, json=shown) == {"content_base64": readable["value_base64"]}
    assert "$.day" in api.refusal(400, "POST", "/schemas/encode", json={"schema_id": number, "json": '{"day": "May"}'})


def test_an_integer_key_is_not_read_with_the_schema_of_some_value(api, topic):
    number = Registry(api).register("people-value", avro_record("Person", age="int", name="string"))
    key = framed(number, avro(7, "a"))
    write(api, topic, {"key_base64": key, "value_base64": in_base64(struct.pack(">d", 2.5))})
    integer = str(int.from_bytes(base64.b64decode(key)))
    for decoder, shown in {"auto": integer, "int64": integer, "schema": '{"age":7,"name":"a"}', "int32": None}.items():
        [record] = read(api, topic, key_decoder=decoder, value_decoder="double")
        assert (record["key_decoded"].get("json"), record["value_decoded"]["json"]) == (shown, "2.5")
    assert "key_decoded" not in read(api, topic, key_decoder="none")[0]
    assert "int64" in api.refusal(400, "GET", f"{topic}/records?key_decoder=long")


def test_a_nested_message_after_a_map_is_never_read_as_its_neighbour(api, topic):
    registry = Registry(api)
    number = registry.register("account", """syntax = "proto3"; message Account { repeated LabelsEntry labels = 1;
        message LabelsEntry { option map_entry = true; string key = 1; string value = 2; }
        message Deposit { int64 paid_in = 1; } message Withdrawal { int64 paid_out = 1; } }""", schemaType="PROTOBUF")
    assert re.findall(r"message (\w+) \{", registry.get(f"/schemas/ids/{number}")["schema"])[2] == "Deposit"
    write(api, topic, {"value_base64": framed(number, bytes([4, 0, 2, 8, 100]))})
    assert "Account.Withdrawal or Account.Deposit" in warnings(api, topic, field="paid_in=100")
    for decoder, shown in {"auto": None, "maps_counted": '{"paid_in":100}', "maps_skipped": '{"paid_out":100}'}.items():
        assert read(api, topic, value_decoder=decoder)[0]["value_decoded"].get("json") == shown


def test_what_cannot_be_decoded_has_a_reason_and_a_search_says_so(api, topic):
    order = Registry(api).register("avro", ORDER)
    write(api, topic, *({"value_base64": value} for value in [framed(7777, b""), framed(order, avro(1)), framed(order, avro(1, "", 1))]))
    unknown, short, long = (record["value_decoded"] for record in read(api, topic))
    assert "7777" in unknown["error"] and "$.customer" in short["error"] and set(long) == {"schema_id", "error"}
    assert "7777" in warnings(api, topic, field="id=1")


def test_tiny_records_with_huge_json_make_shorter_pages_without_a_gap(api, topic):
    wide = {"type": "enum", "name": "Wide", "symbols": ["x" * 1000]}
    number = Registry(api).register("wide", json.dumps({"type": "array", "items": wide}))
    write(api, topic, *({"partition": n % 3, "key": f"{n:02}", "value_base64": framed(number, avro(500) + bytes(501))} for n in range(14)))
    for newest_first in [False, True]:
        pages = [page["records"] for page in api.pages(f"{topic}/records", decode=True, newest_first=newest_first)]
        assert max(map(len, pages)) < 10
        assert sorted(record["key"] for page in pages for record in page if record["value_decoded"]["json"]) == [f"{n:02}" for n in range(14)]


def test_a_schema_that_the_reader_may_not_see_decodes_nothing(secure, admin):
    admin.post("/topics", name="inbox")
    write(admin, "/topics/inbox", {"value_base64": framed(Registry(admin).register("secret", ORDER), avro(1, "Ada"))})
    assert read(admin, "/topics/inbox", field="id=1")
    clerk = user(secure, admin, "clerk", inbox="READ")
    assert list(read(clerk, "/topics/inbox")[0]["value_decoded"]) == ["error"]
    assert not read(clerk, "/topics/inbox", field="id=1") and "no right" in warnings(clerk, "/topics/inbox", field="id=1")


def test_without_the_registry_a_search_fails_and_a_tail_keeps_its_place(tmp_path):
    with DevCluster(tmp_path, 3) as cluster:
        topic = "/topics/t"
        Api(cluster).post("/topics", name="t", partitions=1, replication_factor=1)
        survivor = int(Api(cluster).get(topic)["partitions"][0]["replicas"][0]["node_id"])
        api, others = Api(cluster, survivor), {1, 2, 3} - {survivor}
        registry = Registry(api)
        order = registry.register("t-value", ORDER)
        write(api, topic, {"value_base64": framed(order, avro(1, "Ada"))}, {"value_base64": framed(7777, b"")})
        for node in others:
            cluster.kill_node(node)
        wait_for("the registry has no leader", lambda: registry.send("GET", "/schemas/ids/7777").status_code == 503)
        registry.get(f"/schemas/ids/{order}")
        # Each of these waits for a leader for seconds.
        with ThreadPoolExecutor() as threads:
            records = threads.submit(read, api, topic)
            search = threads.submit(api.refusal, 503, "GET", f"{topic}/records?decode=true&newest_first=true&field=id=2")
            tail = api.tail(f"{topic}/tail?from=earliest&decode=true&field=id=1")
        assert ["json" in record["value_decoded"] for record in records.result()] == [True, False]
        assert "cannot be looked up" in search.result()
        assert "cannot be looked up" in tail.next_data()["errors"][0]["message"]
        for node in others:
            cluster.start_node(node)
        [found] = wait_for("the tail has the record", lambda: tail.next_data()["records"])
        assert found["offset"] == "0"
