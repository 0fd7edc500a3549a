"""Restores of clusters and of topics."""

import itertools
import re
import shutil
import tarfile
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest
from confluent_kafka import KafkaException
from harness import PATIENCE_SECONDS, page, wait_for
from pika.exceptions import AMQPError

from backup.clients import TIERED, channel, consumer, producer, read, read_with_kafka, values, wait_until_cold, write


class Programs:
    """A producer, a group's consumer, a publisher and a worker. The readers are slower, so there is always a backlog."""

    def __init__(self, nodes):
        self.nodes, self.numbers, self.is_writing = nodes, itertools.count(), True
        self.produced, self.committed, self.published, self.finished = [], [], [], []
        self.committing = threading.Lock()

    def lose_cluster(self):
        """Between two commits, because librdkafka does not return from one while all nodes are gone."""
        with self.committing:
            self.nodes.destroy()
            self.stopping.set()

    @contextmanager
    def running(self):
        self.stopping = threading.Event()
        with ThreadPoolExecutor(4) as pool:
            runs = [pool.submit(program) for program in [self.produce, self.consume, self.publish, self.work]]
            try:
                yield
            finally:
                self.stopping.set()
        for run in runs:
            with suppress(AMQPError, KafkaException):
                run.result()

    def produce(self):
        writer = producer(self.nodes, enable_idempotence=True)
        while self.is_writing and not self.stopping.wait(0.01):
            value = str(next(self.numbers))
            writer.produce("orders", value, value, on_delivery=lambda error, sent: error or self.produced.append(sent.value()))
            writer.poll(0)

    def consume(self):
        reader = consumer(self.nodes, enable_auto_commit=False, session_timeout_ms=6000)
        reader.subscribe(["orders"])
        while not self.stopping.wait(0.1 * self.is_writing):
            if records := [record.value() for record in reader.consume(3 if self.is_writing else 500, 0.1) if not record.error()]:
                with self.committing:
                    if not self.stopping.is_set():
                        reader.commit(asynchronous=False)
                        self.committed += records

    def publish(self):
        opened = channel(self.nodes)
        while self.is_writing and not self.stopping.wait(0.01):
            body = str(next(self.numbers)).encode()
            opened.basic_publish("events", "job", body, mandatory=True)
            self.published.append(body)

    def work(self):
        opened = channel(self.nodes)
        opened.basic_qos(prefetch_count=20)
        for delivery, _, body in opened.consume("jobs", inactivity_timeout=0.1):
            if self.stopping.wait(0.1 * self.is_writing):
                return
            if delivery:
                self.finished.append(body)
                opened.basic_ack(delivery.delivery_tag)


def enable_backup(nodes):
    """Returns after the first point. The cluster takes it by itself, and would otherwise upload parts of later writes."""
    nodes.run("cluster set backup.enable=true")
    nodes.run("backup create")


def test_three_nodes_lose_all_their_disks_under_load(bucket, start):
    nodes = start(*[bucket.url] * 3)
    nodes.run("cluster set backup.enable=true")
    nodes.run("topic create orders --partitions 3 --config retention.ms=30d")
    nodes.run("user create ada --read orders")
    opened = channel(nodes)
    opened.exchange_declare("events", "topic", durable=True)
    opened.queue_declare("jobs", durable=True)
    opened.queue_bind("jobs", "events", "#")

    def described():
        return [nodes.json("user list"), nodes.json("acl list"), nodes.json("topic describe orders")["configs"]]

    before, programs = described(), Programs(nodes)
    with programs.running():
        wait_for("all programs work", lambda: min(len(programs.committed), len(programs.finished)) > 20)
        produced, committed, published = set(programs.produced), set(programs.committed), set(programs.published)
        nodes.run("backup create")
        done = set(programs.committed + programs.finished)
        wait_for("they have gone on", lambda: len(programs.committed + programs.finished) > len(done) + 30)
        programs.lose_cluster()

    nodes.start()
    assert "1 topic, 1 queue and 1 user" in nodes.attempt("backup restore").stderr and nodes.json("topic list") == []
    assert nodes.run("backup restore --yes") == nodes.run("backup restore")
    assert described() == before and produced <= {value.encode() for value in read(nodes, "orders")}

    again = Programs(nodes)
    again.numbers = programs.numbers
    with again.running():
        wait_for("the writers work", lambda: min(len(again.produced), len(again.published)) > 20)
        again.is_writing = False
        # Three records may have been committed just before the point was complete, and noted just after.
        late = set([value for value in programs.committed if value not in done][:3])
        due = (produced | published | set(again.produced + again.published)) - done - late
        wait_for("everything is processed", lambda: due <= set(again.committed + again.finished))
    assert not committed & set(again.committed) and programs.finished[0] not in again.finished


def test_messages_that_move_between_queues_during_a_point_are_not_lost(directory, start):
    nodes, sent, stopping = start(*[directory.url] * 3), {str(number).encode() for number in range(40)}, threading.Event()
    nodes.run("cluster set backup.enable=true")
    opened, queues = channel(nodes), "abcd"
    for queue in queues:
        opened.queue_declare(queue, durable=True)
    for body in sent:
        opened.basic_publish("", "a", body)

    def move(source, destination):
        opened = channel(nodes)
        for delivery, _, body in opened.consume(source, inactivity_timeout=0.1):
            if stopping.is_set():
                return
            if delivery:
                opened.basic_publish("", destination, body)
                opened.basic_ack(delivery.delivery_tag)

    with ThreadPoolExecutor(len(queues)) as pool:
        movers = pool.map(move, queues, queues[1:] + queues[0])
        try:
            points = [nodes.json("backup create")["point"] for _ in range(4)]
        finally:
            stopping.set()
        list(movers)
    nodes.destroy()
    for point in points[1:]:
        nodes, found = start(directory.url), set()
        nodes.run(f"backup restore --yes --from {point['cluster_id']} --point {point['number']}")
        opened = channel(nodes)
        wait_for("all are back", lambda: found.update(opened.basic_get(queue)[2] for queue in queues) or sent <= found)


def test_a_cluster_that_is_recovered_from_one_node_takes_its_cold_records_along(directory, start):
    nodes = start(*[directory.url] * 3)
    nodes.run(f"topic create t {TIERED}")
    write(nodes, "t", values(0, 1000))
    wait_until_cold(nodes)
    nodes.run("topic alter t --set remote.storage.enable=false")
    nodes.run("cluster set backup.interval.ms=1000")
    before = nodes.status()["cluster_id"]
    nodes.stop()
    nodes.run(f"recover --unsafe --data {nodes.data(1)} --yes")
    nodes.start_node(1)
    wait_for("it serves", lambda: nodes.attempt("topic describe t").returncode == 0)
    wait_for("the objects are copied", lambda: not nodes.backup()["needs_source"])
    shutil.rmtree(directory.root / before)
    assert read(nodes, "t") == values(0, 1000)


def test_a_recovered_cluster_needs_its_old_folder_while_a_tiered_topic_can_be_undeleted(directory, start):
    nodes = start(*[directory.url] * 3)
    nodes.run("cluster set backup.enable=true")
    nodes.run(f"topic create t {TIERED}")
    write(nodes, "t", values(0, 1000))
    wait_until_cold(nodes)
    nodes.run("topic delete t --yes")
    nodes.stop()
    nodes.run(f"recover --unsafe --data {nodes.data(1)} --yes")
    nodes.start_node(1)
    wait_for("it takes a point", lambda: nodes.attempt("backup create").returncode == 0)
    assert nodes.backup()["needs_source"]
    nodes.run("topic undelete t")
    assert read(nodes, "t") == values(0, 1000)


def test_a_restored_topic_that_is_deleted_during_its_copy_still_needs_its_source(directory, start):
    source, nodes = start(directory.url), start(directory.url)
    enable_backup(source)
    source.run("topic create t")
    write(source, "t", ["old"])
    source.run("backup create")
    # The copy cannot finish without this object.
    [tail] = directory.objects("*.tail")
    hidden = tail.rename(directory.root / "hidden")
    nodes.run("backup restore --yes --allow-incomplete")
    nodes.run("topic delete t --yes")
    hidden.rename(tail)
    wait_for("it takes a point", lambda: nodes.attempt("backup create").returncode == 0)
    assert nodes.backup()["needs_source"]
    nodes.run("topic undelete t")
    assert read(nodes, "t") == ["old"]


def test_a_cluster_is_restored_at_other_sizes_and_outlives_its_source(directory, start):
    nodes = start(*[directory.url] * 3)
    nodes.run("cluster set backup.enable=true")
    nodes.run("topic create t --config min.insync.replicas=2")
    for generation, size in enumerate([1, 3]):
        write(nodes, "t", [generation])
        source = nodes.json("backup create")["point"]["cluster_id"]
        nodes.destroy()
        nodes = start(*[directory.url] * size)
        # An early client makes the new cluster create its groups.
        early = consumer(nodes)
        early.subscribe(["t"])
        wait_for("the groups exist", lambda: not early.poll(0.1) and nodes.status()["partitions"])
        early.close()
        nodes.run("backup restore --yes")
        assert nodes.json("topic describe t")["replication_factor"] == size
        wait_for("the objects are copied", lambda: nodes.run("backup create") and not nodes.backup()["needs_source"])
        shutil.rmtree(directory.root / source)
    assert nodes.run("consume t --group g --from earliest -n 2").split() == ["0", "1"]


def test_a_topic_comes_back_as_of_a_time_and_after_its_deletion(bucket, start):
    nodes = start(bucket.url)
    nodes.run("cluster set backup.enable=true topic.undelete.ms=0")
    nodes.run("topic create t --config segment.bytes=64KiB")
    write(nodes, "t", values(0, 1000))
    first = nodes.json("backup create")["point"]
    for number in range(1000, 1010):
        write(nodes, "t", values(number, number + 1))
        nodes.run("backup create")
    assert "--as" in nodes.attempt("topic restore t").stderr
    nodes.run("topic delete t --yes")
    nodes.run("backup create")
    nodes.run(f"topic restore t --at {first['taken_at_ms']} --as earlier")
    nodes.run("topic restore t")
    write(nodes, "t", ["new"])
    nodes.run("cluster set backup.retention.ms=0 backup.interval.ms=1000")
    wait_for("the old topic's objects are gone", lambda: len({file.parent for file in bucket.objects("*.records")}) == 2 and not bucket.objects(f"*{first['taken_at_ms']}*"))
    assert (read(nodes, "earlier"), read_with_kafka(nodes, "t")) == (values(0, 1000), [*values(0, 1010), "new"])


def test_a_restore_aborts_open_transactions_and_brings_back_no_deleted_key(directory, start):
    nodes = start(directory.url)
    nodes.run("cluster set backup.enable=true")
    nodes.run("topic create t --config cleanup.policy=compact --config delete.retention.ms=0")
    nodes.run("produce t -K :", input="a:deleted\n")
    nodes.run("topic compact t")
    nodes.run("backup create")
    directory.stop()
    nodes.run("produce t --tombstones", input="a\n")
    nodes.run("produce t -K :", input="b:kept\n")
    nodes.run("topic compact t")
    directory.start()
    wait_for("the tombstone is gone", lambda: read(nodes, "t") == ["kept"])
    writer = producer(nodes, transactional_id="writer")
    writer.init_transactions()
    writer.begin_transaction()
    writer.produce("t", "open", "b")
    writer.flush()
    nodes.run("backup create")
    nodes.run("topic restore t --as copy")
    nodes.run("produce copy -K :", input="c:new\n")
    wait_for("the transaction is aborted", lambda: "new" in read(nodes, "copy"))
    assert nodes.run("consume copy --table") == "b\tkept\nc\tnew\n"


def commit(writer, topic, value):
    writer.begin_transaction()
    writer.produce(topic, value)
    writer.commit_transaction(PATIENCE_SECONDS)


def test_a_running_producer_does_not_continue_its_restored_transaction(directory, start):
    nodes = start(directory.url, HIGHWATER_MAINTENANCE_INTERVAL="8s")
    nodes.run("cluster set backup.enable=true")
    nodes.run("topic create t")
    writer = producer(nodes, transactional_id="writer")
    writer.init_transactions()
    writer.begin_transaction()
    writer.produce("t", "aborted")
    writer.flush()
    nodes.run("backup create")
    writer.abort_transaction()
    nodes.run("topic restore t --as copy")
    commit(writer, "copy", "committed")
    wait_for("the marker is written", lambda: read(nodes, "copy"))
    assert read(nodes, "copy") == ["committed"]


def test_a_topic_of_another_cluster_keeps_its_retention_and_takes_new_transactions(directory, start):
    source, nodes = start(directory.url), start(directory.url)
    source.run("cluster set backup.enable=true")
    source.run("topic create t")
    # Both get the same producer id.
    writers = [producer(cluster, transactional_id="writer") for cluster in (source, nodes)]
    for writer in writers:
        writer.init_transactions()
    for value in "abc":
        commit(writers[0], "t", value)
    restore = f"topic restore t --from {source.json('backup create')['point']['cluster_id']}"
    nodes.run("cluster set retention.ms=1")
    for _ in range(2):
        nodes.run(f"{restore} --config segment.ms=1h")
    assert "exists" in nodes.attempt(f"{restore} --config segment.ms=2h").stderr
    assert nodes.json("topic describe t")["configs"]["retention.ms"]["value"] == "604800000"
    commit(writers[1], "t", "d")
    wait_for("all records are readable", lambda: read(nodes, "t") == list("abcd"))


def test_verify_finds_and_repairs_damage_and_a_full_point_fills_a_new_bucket(directory, start):
    nodes = start(directory.url)
    assert "backup is off" in nodes.attempt("backup create").stderr
    enable_backup(nodes)
    nodes.run("topic create t --config segment.bytes=64KiB")
    write(nodes, "t", values(0, 1000))
    nodes.run("backup create")
    assert "\nhighwater_backup_age_seconds" in page(nodes.ports["http"][0], "metrics")
    assert "the newest restore point is" in nodes.run("cluster status")
    damaged = directory.objects("*.records")[0]
    assert damaged.name in nodes.run(f"inspect {directory.objects('*.point')[-1]}") and "nothing is wrong" in nodes.run(f"inspect {damaged}")
    damaged.write_bytes(b"\1" + damaged.read_bytes()[1:])
    for command, says in [("backup verify", "t-0, offsets 0 to"), (f"inspect {damaged}", "block at byte 0 is damaged")]:
        failed = nodes.attempt(command)
        assert failed.returncode == 1 and says in failed.stdout + failed.stderr
    for options in "", "--full":
        if options:
            shutil.rmtree(damaged.parents[2])
        nodes.run(f"backup create {options}")
        assert nodes.json("backup verify")["size_bytes"] > 200_000
        nodes.run("cluster status")


def test_a_replica_that_lacked_the_bucket_starts_while_the_metadata_keeps_changing(directory, tmp_path, start):
    mount, numbers = tmp_path / "mount", itertools.count(10**9)
    mount.symlink_to(directory.root)
    nodes = start(directory.url, directory.url, mount.as_uri())
    nodes.run("cluster set backup.enable=true")
    nodes.run("topic create t")
    write(nodes, "t", ["old"])
    nodes.run("backup create")
    mount.unlink()
    wait_for("another node restores", lambda: nodes.attempt("topic restore t --as copy").returncode == 0)
    wait_for("the replica waits for the bucket", lambda: "its restore waits" in nodes.log(3))
    mount.symlink_to(directory.root)

    def has_started():
        nodes.run(f"topic alter t --set retention.ms={next(numbers)}")
        return "is started now" in nodes.log(3)

    wait_for("the replica has started", has_started, 30)


def test_a_partition_without_a_leader_keeps_its_older_state(directory, start):
    nodes = start(*[directory.url] * 3)
    nodes.run("cluster set backup.enable=true")
    nodes.run("topic create t --replication-factor 1")
    write(nodes, "t", ["saved"])
    nodes.run("backup create")
    write(nodes, "t", ["lost"])
    nodes.run("consume t --group g --from earliest -n 2")
    nodes.kill_leader("t")
    assert nodes.json("backup create")["stale_partitions"] == 1
    nodes.destroy()
    nodes = start(directory.url)
    assert nodes.json("backup restore --yes")["stale_partitions"] == 1
    write(nodes, "t", ["new", "newer"])
    assert (read(nodes, "t"), nodes.run("consume t --group g -n 1")) == (["saved", "new", "newer"], "new\n")


def test_the_last_consistent_point_outlasts_its_retention_and_a_restore_names_it(directory, start):
    nodes = start(*[directory.url] * 3)
    nodes.run("cluster set backup.enable=true")
    nodes.run("topic create t --replication-factor 1")
    write(nodes, "t", ["saved"])
    older, consistent = (nodes.json("backup create")["point"] for _ in range(2))
    nodes.kill_leader("t")
    nodes.run("backup create")
    nodes.run("cluster set backup.retention.ms=0")
    nodes.run("backup create")
    wait_for("points have expired", lambda: older not in nodes.json("backup list"))
    empty = start(directory.url)
    assert nodes.json("backup list")[0] == consistent
    nodes.destroy()
    warning = empty.attempt("backup restore").stderr
    assert "transactions may be torn" in warning
    [choice] = re.findall(r"--point \d+ --at \d+", warning)
    restored = empty.json(f"backup restore --yes {choice}")
    assert (restored["point"], restored["is_consistent"], read(empty, "t")) == (consistent, True, ["saved"])


def with_torn_point(directory, start):
    """Returns a cluster whose first point is consistent, and whose second has only a part of a transaction."""
    nodes = start(*[directory.url] * 3)
    nodes.run("cluster set backup.enable=true")
    nodes.run("topic create t --partitions 3 --replication-factor 1")
    writer = producer(nodes, transactional_id="writer")
    writer.init_transactions()

    def commit_to_all(value):
        writer.begin_transaction()
        for partition in range(3):
            writer.produce("t", value, partition=partition)
        writer.commit_transaction(PATIENCE_SECONDS)

    commit_to_all("whole")
    nodes.run("backup create")
    commit_to_all("torn")
    nodes.kill_leader("t")
    nodes.run("backup create")
    return nodes


def test_naming_a_later_point_does_not_accept_the_torn_one_in_which_a_deleted_topic_was_last(directory, start):
    nodes = with_torn_point(directory, start)
    nodes.run("topic delete t --yes")
    later = nodes.json("backup create")["point"]["number"]
    refused = nodes.attempt(f"topic restore t --as copy --point {later}")
    assert refused.returncode != 0 and "to accept torn transactions" in refused.stderr


def test_a_point_that_may_have_torn_a_transaction_is_restored_only_by_its_number(directory, start):
    nodes = with_torn_point(directory, start)
    assert "transactions may be torn" in nodes.attempt("topic restore t --as copy").stderr
    assert "copy" not in nodes.run("topic list")
    # Once `careful` is restored, it writes points of its own into the bucket.
    restore = f"backup restore --yes --from {nodes.status()['cluster_id']}"
    nodes.destroy()
    careful, daring = start(directory.url), start(directory.url)
    refused = daring.attempt("backup restore --yes")
    assert refused.returncode != 0 and daring.json("topic list") == []
    consistent, newest = re.findall(r"--point \d+ --at \d+", refused.stderr)
    careful.run(f"{restore} {consistent}")
    assert read(careful, "t") == ["whole"] * 3
    assert daring.json(f"{restore} {newest}")["stale_partitions"] == 1


def test_an_idle_cluster_uploads_only_its_points_even_after_a_restart(directory, start):
    nodes = start(directory.url)
    enable_backup(nodes)
    nodes.run(f"topic create cold {TIERED}")
    write(nodes, "cold", ["a"])
    wait_until_cold(nodes)
    nodes.run("topic create t")
    write(nodes, "t", ["a"])
    nodes.run("backup create")
    before = directory.objects("0/*")
    nodes.kill()
    nodes.start()
    nodes.run("backup create")
    assert directory.objects("0/*") == before and len(before) == 2


@pytest.mark.quick
def test_the_first_format_is_restored(directory, start):
    """The sample has a tiered topic, a tail, a group, a queue and a user. It must never be written again."""
    with tarfile.open(Path(__file__).with_name("bucket-format-1.tar.gz")) as archive:
        archive.extractall(directory.root)
    nodes = start(directory.url, HIGHWATER_GROUPS_OFFSETS_RETENTION="3650d")
    nodes.run("backup verify")
    for restore in ["backup restore --yes", "topic restore t --as again --from f7e0ff55-ceab-4a68-b26a-64f1066653d4"]:
        done = nodes.attempt(restore)
        assert done.returncode == 0 and "not a consistent cut" in done.stderr, done.stderr
    assert (read(nodes, "cold"), nodes.run("consume t --group g -n 1")) == (values(0, 1000), "second\n")
    assert channel(nodes).basic_get("jobs")[2] == b"waiting" and "ada" in nodes.run("user list")


def test_a_restore_neither_guesses_its_source_nor_replaces_a_topic(directory, start):
    *sources, nodes = (start(directory.url) for _ in range(3))
    for source in sources:
        source.run("cluster set backup.enable=true")
        point = source.json("backup create")["point"]
    assert "choose one with --from" in nodes.attempt("backup restore --yes").stderr
    nodes.run("topic create taken")
    assert "it has the topic 'taken'" in nodes.attempt(f"backup restore --yes --from {point['cluster_id']}").stderr
