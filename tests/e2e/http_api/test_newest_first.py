"""Reading a topic backward, with its partitions merged by time."""

import random
import time

from confluent_kafka import Producer
from harness import DevCluster, seed, wait_for

from http_api.api import Api


def newest(api, topic, **query):
    return api.values(f"{topic}/records", newest_first=True, **query)


def test_pages_have_each_record_once_by_time_on_any_node_and_outlast_a_missing_partition(tmp_path):
    with DevCluster(tmp_path, 3) as nodes:
        first, second, topic = Api(nodes, 1), Api(nodes, 2), "/topics/skewed"
        first.post("/topics", name="skewed", partitions=30, replication_factor=1)
        chance, now = random.Random(seed()), int(time.time() * 1000)
        partitions = [*range(30), *(chance.choice([0, 0, 0, chance.randrange(30)]) for _ in range(870))]
        records = [{"value": str(number), "partition": at, "timestamp_ms": now - 900 + number} for number, at in enumerate(partitions)]
        first.post(f"{topic}/records", records=records)
        values = [record["value"] for record in reversed(records)]

        page = first.get(f"{topic}/records", newest_first=True)
        assert ([record["value"] for record in page["records"]], page["remaining"]) == (values[:100], "800")
        first.write(topic, ["written between two pages"], partition=0)
        assert newest(second, topic, cursor=page["cursor"], limit=77) == values[100:]
        assert newest(second, topic, contains="7", limit=5) == [value for value in values if "7" in value]
        assert newest(second, topic, **{"from": now - 900 + 10}) == values[-10:]
        assert "other direction" in first.refusal(400, "GET", f"{topic}/records?cursor={page['cursor']}")

        nodes.kill_node(3)
        rest = first.wait_for_success("GET", f"{topic}/records", params={"newest_first": True, "cursor": page["cursor"], "limit": 900})
        assert rest["records"] and rest["errors"] and not rest["is_at_end"]
        nodes.start_node(3)
        first.wait_for_success("GET", f"{topic}/records")
        assert sorted([record["value"] for record in rest["records"]] + newest(first, topic, cursor=rest["cursor"])) == sorted(values[100:])


def test_markers_aborted_and_open_records_hide_no_committed_one(node, api):
    api.post("/topics", name="transactional", partitions=40)
    producer = Producer({"bootstrap.servers": node.address("kafka"), "transactional.id": "newest", "log_level": 0})
    producer.init_transactions()
    for value, count, end in [("committed", 200, producer.commit_transaction), ("aborted", 4000, producer.abort_transaction), ("open", 1, None)]:
        producer.begin_transaction()
        for number in range(count):
            producer.produce("transactional", value, partition=number % 40)
        producer.flush()
        if end:
            end()
    pages = list(api.pages("/topics/transactional/records", newest_first=True))
    assert [record["value"] for page in pages for record in page["records"]] == ["committed"] * 200
    assert {page["held_back"] for page in pages} == {"1"}
    producer.abort_transaction()


def test_the_last_page_still_says_what_the_first_one_found_held_back(api):
    api.post("/topics", name="held", partitions=2, configs={"keyed": "true"})
    api.write("/topics/held", "ab", key="ada")
    handle = api.wait_for_success("POST", "/transactions/held/init", json={"timeout_ms": 60000})["next"]
    token = api.post("/topics/held/writers")["token"]
    api.post("/topics/held/records", transaction=handle, token=token, records=[{"key": "ada", "value": "c"}])
    readers = [api.pages("/topics/held/records", newest_first=True, limit=1, **key) for key in [{}, {"key": "ada"}]]
    assert [next(pages)["held_back"] for pages in readers] == ["1", "1"]
    api.post("/end-transaction", transaction=handle, commit=True)
    wait_for("the commit is visible", lambda: newest(api, "/topics/held") == ["c", "b", "a"])
    assert [list(pages)[-1]["held_back"] for pages in readers] == ["1", "1"]


def test_compaction_and_deletion_leave_the_remaining_records(node, api):
    api.post("/topics", name="table", partitions=1, configs={"cleanup.policy": "compact"})
    api.post("/topics/table/records", records=[{"key": key, "value": key} for key in [*map(str, range(60)), *["hot"] * 5000]])
    node.run("topic", "compact", "table")
    wait_for("the table is compacted", lambda: len(api.values("/topics/table/records")) == 61)
    assert newest(api, "/topics/table") == ["hot", *map(str, reversed(range(60)))]

    api.post("/topics", name="shrinking", partitions=1)
    api.write("/topics/shrinking", "abcde")
    cursor = api.get("/topics/shrinking/records", newest_first=True, limit=1)["cursor"]
    api.post("/topics/shrinking/delete-records", partitions=[{"partition": 0, "before_offset": 2}])
    assert newest(api, "/topics/shrinking", cursor=cursor) == ["d", "c"]


def test_a_page_of_large_records_stays_small(api, topic):
    for number in range(12):
        api.write(topic, [f"{number:02}" + "x" * 900_000], partition=number % 3)
    pages = list(api.pages(f"{topic}/records", newest_first=True))
    assert [int(record["value"][:2]) for page in pages for record in page["records"]] == list(reversed(range(12)))
    assert max(len(page["records"]) for page in pages) <= 4
