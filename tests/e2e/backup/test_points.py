"""Restore points under transactions, and with a bucket that takes only some uploads."""

import random
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import TopicPartition
from harness import PATIENCE_SECONDS, wait_for

from backup.clients import consumer, producer, read, write

ACCOUNTS = 24
RECORDS = (".tail", ".pack")


def keys(bucket, suffix):
    return [key for key in bucket.objects.copy() if key.endswith(suffix)]


def test_each_transfer_is_restored_whole_and_with_its_offset_or_not_at_all(directory, start):
    nodes, stopping, done = start(*[directory.url] * 3), threading.Event(), []
    nodes.run("topic create orders")
    nodes.run(f"topic create ledger --partitions {ACCOUNTS}")
    write(nodes, "orders", range(50_000))
    nodes.run("cluster set backup.enable=true")

    def transfer():
        writer, member = producer(nodes, transactional_id="bank", linger_ms=0), consumer(nodes)
        writer.init_transactions(PATIENCE_SECONDS)
        while not stopping.is_set():
            order = len(done)
            writer.begin_transaction()
            for account in order, order + ACCOUNTS // 2 + 1:
                writer.produce("ledger", str(order), partition=account % ACCOUNTS)
            writer.send_offsets_to_transaction([TopicPartition("orders", 0, order + 1)], member.consumer_group_metadata())
            writer.commit_transaction(PATIENCE_SECONDS)
            done.append(order)
        member.close()

    def take_point():
        awaited = len(done) + 10
        wait_for("there are new transfers", lambda: len(done) >= awaited)
        return awaited, nodes.json("backup create")["point"]

    with ThreadPoolExecutor(1) as pool:
        transfers = pool.submit(transfer)
        try:
            points = [take_point() for _ in range(3)]
        finally:
            stopping.set()
        transfers.result()
    nodes.destroy()
    for acknowledged, point in points:
        nodes = start(directory.url)
        assert nodes.json(f"backup restore --yes --from {point['cluster_id']} --point {point['number']}")["is_consistent"]
        member = consumer(nodes)
        offset = member.committed([TopicPartition("orders", 0)], PATIENCE_SECONDS)[0].offset
        member.close()
        assert offset >= acknowledged and Counter(map(int, read(nodes, "ledger"))) == dict.fromkeys(range(offset), 2)
        nodes.destroy()


def test_uploads_are_kept_through_throttling_and_a_crash_and_the_backlog_shows_the_rest(counting, start):
    nodes, written = start(counting.url), 24_000_000
    nodes.run("topic create t --partitions 12")
    writer = producer(nodes)
    for number in range(written // 100_000):
        writer.produce("t", random.Random(number).randbytes(100_000), partition=number % 12)
    assert not writer.flush(PATIENCE_SECONDS)

    def stored():
        return sum(len(counting.objects[key]) for key in keys(counting, RECORDS))

    def is_drafted():
        drafts = [counting.objects[key] for key in keys(counting, "draft")]
        return drafts and all(key.encode() in drafts[0] for key in keys(counting, RECORDS))

    counting.is_throttled = lambda key: key.endswith(RECORDS) and stored() > written / 3
    nodes.run("cluster set backup.enable=true")
    wait_for("the status names the cause", lambda: "SlowDown" in str(nodes.backup()["problems"]))
    wait_for("the draft is saved", is_drafted)
    wait_for("the backlog is true", lambda: nodes.backup()["backlog_bytes"] + stored() == pytest.approx(written, rel=0.01))

    nodes.kill()
    counting.is_throttled = lambda key: False
    nodes.start()
    nodes.run("backup create")

    assert  nodes.backup()["backlog_bytes"] == 0
    assert [stored(), nodes.json("backup verify")["size_bytes"]] == pytest.approx([written] * 2, rel=0.01)


def test_small_tails_share_a_pack_which_does_not_keep_a_deleted_topic_for_ever(directory, start):
    nodes = start(directory.url)
    for topic in "idle", "secret":
        nodes.run(f"topic create {topic}")
        write(nodes, topic, [f"{topic} value"])
    nodes.run("cluster set backup.enable=true")
    nodes.run("backup create")
    [pack] = directory.objects("*.pack")
    assert all(value in nodes.run(f"inspect {pack}") for value in ["idle value", "secret value", "nothing is wrong"])
    nodes.run("topic delete secret --yes")
    nodes.run("cluster set backup.retention.ms=2000 backup.interval.ms=1000")
    wait_for("the pack is gone", lambda: not pack.exists())
    nodes.run("topic restore idle --as copy")
    assert read(nodes, "copy") == ["idle value"]
