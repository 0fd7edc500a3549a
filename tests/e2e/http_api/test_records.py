"""Writing, reading, searching and following records."""

import json
import time

from harness import DevCluster, wait_for

from http_api.api import Api


def test_records_return_as_they_were_written(api, topic):
    records = [
        {"key": "", "value": '<script>\n\ndata: ä\x00 {"id": 9007199254740993}', "headers": []},
        {"key_base64": "/w==", "value_base64": "gAA=", "headers": [{"key": "h"}, {"key": "h", "value_base64": "/g=="}]},
        {"key": "deleted", "headers": [{"key": "h", "value": ""}]},
    ]
    records = [{**record, "partition": 1, "offset": str(at), "timestamp_ms": "7"} for at, record in enumerate(records)]
    api.call("PATCH", f"{topic}/configs", json={"set": {"retention.ms": "-1"}})
    assert api.post(f"{topic}/records", records=records)["records"][2] == {"partition": 1, "offset": "2"}
    assert api.get(f"{topic}/records")["records"] == records
    assert api.tail(f"{topic}/tail?from=earliest").next_data()["records"] == records


def test_a_raw_body_is_stored_unchanged_also_in_chunks(api, topic):
    written = api.call("POST", f"{topic}/record?key=a+b%26&partition=2", data=iter([b"\xff\xfe", b"a\x00"]))
    assert written == {"partition": 2, "offset": "0"}
    [record] = api.get(f"{topic}/records")["records"]
    assert (record["key"], record["value_base64"]) == ("a b&", "//5hAA==")


def test_a_key_goes_to_the_partition_that_kafkas_clients_choose(api):
    api.post("/topics", name="keyed", partitions=7)
    hashes = {"21": -973932308, "foobar": -790332482, "abc": 479470107}
    written = api.post("/topics/keyed/records", records=[{"key": key} for key in hashes])["records"]
    assert [record["partition"] for record in written] == [(value & 0x7FFFFFFF) % 7 for value in hashes.values()]


def test_a_request_that_is_partly_written_fails_and_says_which_records_are_stored(api, topic):
    records = [{"partition": 0, "value": "x" * 5_000_000}, {"partition": 1, "value": "small"}]
    failed = api.call("POST", f"{topic}/records", 413, json={"records": records})
    assert failed["records"] == [{"partition": 0}, {"partition": 1, "offset": "0"}]
    assert api.values(f"{topic}/records") == ["small"]


def test_pages_have_each_record_once_and_let_the_partitions_take_turns(api, topic):
    for partition in range(3):
        api.write(topic, [str(number) for number in range(20)], partition=partition)
    pages = list(api.pages(f"{topic}/records", limit=7))
    assert [(page["records"][0]["partition"], page["remaining"]) for page in pages[:3]] == [(0, "53"), (1, "46"), (2, "39")]
    for partition in range(3):
        values = [int(record["value"]) for page in pages for record in page["records"] if record["partition"] == partition]
        assert values == list(range(20))
    api.post(f"{topic}/partitions", total_partitions=4)
    api.write(topic, ["new"], partition=3)
    assert api.values(f"{topic}/records", cursor=pages[-1]["cursor"]) == ["new"]


def test_a_reader_starts_at_an_offset_a_time_or_before_the_end(api, topic):
    api.call("PATCH", f"{topic}/configs", json={"set": {"retention.ms": "-1"}})
    for second, value in enumerate("abcd"):
        api.write(topic, [value], partition=0, timestamp_ms=second * 1000)
    for start, values in {"1": "bcd", "-1": "d", "-9": "abcd", "9": "", "latest": "", "1970-01-01T00:00:02Z": "cd"}.items():
        assert api.values(f"{topic}/records?from={start}") == list(values), start
    api.write(topic, "e", partition=0)
    hour_ago = int(time.time()) - 3600
    for start in ["-1h", "-1h 30m", hour_ago * 1000, "1970-01-02", "1970-01-01 02:01+02:00"]:
        assert api.values(f"{topic}/records", **{"from": start}) == ["e"], start
    assert f"milliseconds: {hour_ago}000" in api.refusal(400, "GET", f"{topic}/records?from={hour_ago}")
    assert api.values(f"{topic}/records?partitions=1,2") == []


def test_a_cursor_skips_neither_deleted_records_nor_a_new_topic_silently(api, topic):
    api.write(topic, "abc", partition=0)
    later = f"{topic}/records?cursor={api.get(f'{topic}/records', limit=1)['cursor']}"
    api.post(f"{topic}/delete-records", partitions=[{"partition": 0, "before_offset": 2}])
    assert api.call("GET", later, 400)["error"]["code"] == "OFFSET_OUT_OF_RANGE"
    tail = api.tail(f"{topic}/tail")
    api.call("DELETE", topic)
    assert tail.failure()["code"].startswith("UNKNOWN_TOPIC")
    api.post("/topics", name=topic.split("/")[2], partitions=3)
    assert "created again" in api.refusal(404, "GET", later)


def test_a_search_looks_at_keys_values_headers_and_json_fields(api, topic):
    api.write(topic, ["a.c in the value"], partition=0)
    for _ in range(4):
        api.write(topic, ["abc" * 300] * 1000, partition=0)
    api.write(topic, ["key"], key="a.c", partition=0)
    api.write(topic, ["header"], headers=[{"key": "trace", "value": "xa.cx"}], partition=0)
    orders = [json.dumps({"items": [{"id": id}]}) for id in [2**53, 2**53 + 1, "x"]]
    api.write(topic, orders, partition=0)
    assert api.values(f"{topic}/records", contains="a.c") == ["a.c in the value", "key", "header"]
    assert api.values(f"{topic}/records", contains="a.c", regex="(?i)^TRACE$") == ["header"]
    assert api.values(f"{topic}/records", field=f"items.0.id={2**53 + 1}") == [orders[1]]
    assert api.values(f"{topic}/records", field="items.0.id=x") == [orders[2]]
    assert sum(int(page["scanned"]) for page in api.pages(f"{topic}/records", contains="nowhere")) == 4006


def test_a_search_finds_what_people_type_or_says_that_it_does_not_understand(api, topic):
    order = json.dumps({"name": "Müller", "city": "東京", "customer": {"id": 42}, "status": "FAILED", "total": 10.0})
    api.write(topic, [order], key="ada", partition=0)
    api.write(topic, ["ada"], key="adam", partition=0)
    for parameter, texts in {
        "contains": ["Müller", "東京"],
        "regex": ["M[üu]ller"],
        "field": ["$.customer.id = 42", 'status="FAILED"', "total=10", "name=Müller"],
        "search": ["müller", '"FAILED"', '"status":"FAILED"', "$.customer.id = 42", "customer.id=42"],
        "key": ["ada"],
    }.items():
        for text in texts:
            assert api.values(f"{topic}/records", **{parameter: text}) == [order], text
    assert api.tail(f"{topic}/tail?from=earliest&key=adam&search=ADA").values(1) == ["ada"]
    for query in ["field=total>five", "field=total~=5", "search=$.customer.id", "search=$..id=42"]:
        assert "cannot be used" in api.refusal(400, "GET", f"{topic}/records?{query}"), query


def test_a_reader_passes_the_end_of_a_transaction(node, api, topic):
    node.run("produce", topic.split("/")[2], "--atomic", input="a\n")
    assert api.values(f"{topic}/records", wait_ms=60000) == ["a"]
    assert api.values(f"{topic}/records", **{"from": "-1"}) == ["a"]


def test_the_last_records_are_counted_without_markers(node, api):
    api.post("/topics", name="marked", partitions=1)
    for value in "abc":
        node.run("produce", "marked", "--atomic", input=f"{value}\n")
    wait_for("all records are committed", lambda: api.values("/topics/marked/records") == ["a", "b", "c"])
    assert api.values("/topics/marked/records", **{"from": "-2"}) == ["b", "c"]


def test_a_tail_outlives_a_leader_and_resumes_on_another_node_without_a_gap(tmp_path):
    with DevCluster(tmp_path, 3) as cluster:
        first, second, topic = Api(cluster, 1), Api(cluster, 2), "/topics/t"
        first.post("/topics", name="t", partitions=3, replication_factor=3)

        def write(value):
            second.wait_for_success("GET", f"{topic}/records")
            for partition in range(3):
                # After 503, nothing was written.
                wait_for("the partition takes a write", lambda: second.send("POST", f"{topic}/record?partition={partition}", data=value).status_code != 503)

        write("old")
        dying, lasting = first.tail(f"{topic}/tail"), second.tail(f"{topic}/tail")
        write("a")
        assert dying.values(3) == ["a"] * 3
        cluster.kill_node(1)
        write("b")
        assert Api(cluster, 3).tail(f"{topic}/tail", dying.last_event_id).values(3) == ["b"] * 3
        assert sorted(lasting.values(6)) == list("aaabbb")
