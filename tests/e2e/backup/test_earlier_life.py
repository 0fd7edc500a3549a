"""Clients that keep running while their cluster is lost and restored."""

import os
import signal
import socket
import struct

import pytest
from confluent_kafka import TopicPartition
from harness import PATIENCE_SECONDS, wait_for

from backup.clients import consumer, producer, read, values, write

UNKNOWN_MEMBER_ID = 25


@pytest.fixture
def nodes(directory, start):
    started = start(directory.url)
    started.run("cluster set backup.enable=true")
    started.run("topic create t --partitions 1")
    write(started, "t", values(0, 10))
    return started


def restore(nodes, point):
    nodes.destroy()
    nodes.start()
    nodes.run(f"backup restore --yes --from {point['cluster_id']} --point {point['number']}")


def text(value):
    return struct.pack(">h", len(value)) + value.encode()


def exchange(connection: socket.socket, api: int, version: int, body: bytes) -> bytes:
    request = struct.pack(">hhi", api, version, 1) + text("test") + body
    connection.sendall(struct.pack(">i", len(request)) + request)
    with connection.makefile("rb") as response:
        return response.read(int.from_bytes(response.read(4), "big"))


def ask(connection, api, version, body):
    """Returns the error code at the end of the response."""
    return int.from_bytes(exchange(connection, api, version, body)[-2:], "big")


def test_a_new_cluster_repeats_no_producer_id_before_its_restore(nodes):
    def new_ids():
        with socket.create_connection(("127.0.0.1", nodes.ports["kafka"][0]), PATIENCE_SECONDS) as connection:
            answers = [exchange(connection, 22, 0, struct.pack(">hi", -1, 1000)) for _ in range(10)]
        return {struct.unpack(">qh", answer[-10:])[0] for answer in answers}

    nodes.run("backup create")
    ids = new_ids()
    nodes.destroy()
    nodes.start()
    ids |= new_ids()
    nodes.run("backup restore --yes")
    ids |= new_ids()
    assert len(ids) == 30 and min(ids) >= 0 and max(ids) < 2**52


def test_two_restores_of_a_point_share_no_producer_id(nodes):
    point, writers = nodes.json("backup create")["point"], []

    def send(writer, *lines):
        for line in lines:
            writer.produce("t", line)
            assert writer.flush(PATIENCE_SECONDS) == 0

    for lines in ["a", "bcd"]:
        restore(nodes, point)
        writers.append(producer(nodes, enable_idempotence=True, reconnect_backoff_max_ms=200, topic_metadata_refresh_interval_ms=500,
                                topic_metadata_propagation_max_ms=3_600_000))
        send(writers[-1], *lines)
    send(writers[0], "e")
    assert read(nodes, "t")[10:] == list("bcde")


def test_no_position_among_the_lost_records_is_committed(nodes):
    member = consumer(nodes, enable_auto_commit=False, session_timeout_ms=300_000)
    member.subscribe(["t"])
    first = member.poll(PATIENCE_SECONDS)
    member.commit(first, asynchronous=False)
    member_id, point = member.memberid(), nodes.json("backup create")["point"]
    member.close()
    restore(nodes, point)
    write(nodes, "t", values(10, 30))
    outsider = consumer(nodes, enable_auto_commit=False)

    def committed():
        return outsider.committed([TopicPartition("t", 0)], PATIENCE_SECONDS)[0].offset

    assert committed() == 1
    # As aiokafka does: a heartbeat, and then a commit without the id that was refused.
    with socket.create_connection(("127.0.0.1", nodes.ports["kafka"][0]), PATIENCE_SECONDS) as connection:
        assert ask(connection, 12, 0, text("readers") + struct.pack(">i", 1) + text(member_id)) == UNKNOWN_MEMBER_ID
        sender = text("readers") + struct.pack(">i", -1) + text("") + struct.pack(">q", -1)
        offsets = struct.pack(">i", 1) + text("t") + struct.pack(">iiq", 1, 0, 15) + text("")
        assert ask(connection, 8, 2, sender + offsets) == UNKNOWN_MEMBER_ID
    for offset, epoch, stored in [(5, first.leader_epoch(), 5), (15, first.leader_epoch(), 10), (20, -1, 20)]:
        outsider.commit(offsets=[TopicPartition("t", 0, offset, leader_epoch=epoch)], asynchronous=False)
        assert committed() == stored
    outsider.close()


def test_a_position_beyond_a_restored_log_neither_skips_nor_rewinds_without_an_epoch(nodes):
    restore(nodes, nodes.json("backup create")["point"])
    unfinished = producer(nodes, transactional_id="unfinished")
    unfinished.init_transactions(PATIENCE_SECONDS)
    unfinished.begin_transaction()
    unfinished.produce("t", "holds the last stable offset at 10")
    assert unfinished.flush(PATIENCE_SECONDS) == 0
    write(nodes, "t", values(11, 20))
    nodes.run("topic create new --partitions 1")
    outsider = consumer(nodes, enable_auto_commit=False)
    for topic, offset, stored in [("t", 21, 10), ("t", 15, 15), ("t", 21, 15), ("t", 20, 20), ("t", 3, 3), ("new", 21, 21)]:
        outsider.commit(offsets=[TopicPartition(topic, 0, offset)], asynchronous=False)
        assert outsider.committed([TopicPartition(topic, 0)], PATIENCE_SECONDS)[0].offset == stored
    outsider.close()


def test_a_reader_without_a_group_does_not_skip_new_records_silently(nodes):
    point = nodes.json("backup create")["point"]
    write(nodes, "t", ["lost"])
    reader = nodes.clients.start("reader", nodes.command("consume t --from earliest"))
    wait_for("it has read everything", lambda: "lost" in reader.printed())
    os.kill(reader.pid, signal.SIGSTOP)
    restore(nodes, point)
    write(nodes, "t", ["first", "second"])
    os.kill(reader.pid, signal.SIGCONT)
    wait_for("it names the new records", lambda: "read again from offset 10" in reader.printed())
