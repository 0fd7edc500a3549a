"""Records that only the bucket has."""

import fcntl
import os
import signal
import subprocess
import time

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec
from harness import page, wait_for

from backup.bucket_clusters import KEYS, Directory
from backup.clients import TIERED, channel, consumer, producer, read, read_with_kafka, values, wait_until_cold, write
from rabbitmq.subscription import Subscription


def test_every_protocol_reads_cold_records_and_a_new_replica_copies_none(bucket, start):
    nodes, began, sent = start(*[bucket.url] * 3, HIGHWATER_HTTP_API="true"), int(time.time() * 1000) - 10_000, values(0, 2000)
    nodes.run(f"topic create t {TIERED}")
    writer = producer(nodes, batch_num_messages=50)
    for number, value in enumerate(sent):
        writer.produce("t", value, timestamp=began + number)
    writer.flush()
    wait_until_cold(nodes)
    nodes.replace(2)
    nodes.run("partition transfer t-0 --to 2")
    assert nodes.local_bytes() == 0
    assert read(nodes, "t") == read_with_kafka(nodes, "t") == read_with_kafka(nodes, "t", client_rack="rack-1") == sent
    assert sent[0] in page(nodes.ports["http"][0], "v1/topics/t/records?from=earliest")
    admin, partition = AdminClient({"bootstrap.servers": nodes.addresses("kafka")}), TopicPartition("t", 0)
    for wanted, offset in [(OffsetSpec.for_timestamp(began + 777), 777), (OffsetSpec.max_timestamp(), 1999), (OffsetSpec.earliest(), 0)]:
        assert admin.list_offsets({partition: wanted})[partition].result().offset == offset
    amqp = channel(nodes)
    amqp.queue_declare("replay", durable=True, arguments={"x-queue-type": "stream", "x-topic": "t", "x-partition": 0})
    assert Subscription(amqp, "replay", {"x-stream-offset": "1h"}).until(sent[-1].encode()).offsets == list(range(2000))
    amqp.queue_delete("replay")
    nodes.run("queue create t")
    assert channel(nodes).basic_get("t")[2].decode() == sent[0]


def test_an_outage_delays_no_producer_and_deletes_nothing(bucket, start):
    nodes = start(bucket.url)
    nodes.run(f"topic create t {TIERED}")
    write(nodes, "t", values(0, 1000))
    wait_until_cold(nodes)
    bucket.stop()
    write(nodes, "t", values(1000, 2000))
    nodes.kill()
    nodes.start()
    wait_for("the status says so", lambda: "cannot write to" in nodes.run("cluster status"))
    assert min(nodes.backup()["backlog_bytes"], nodes.local_bytes()) > 200_000
    assert nodes.run("consume t --from 1000 --until-end").split() == values(1000, 2000)
    reader = consumer(nodes)
    reader.assign([TopicPartition("t", 0, 0)])
    assert reader.poll(3) is None
    bucket.start()
    assert reader.poll(60).value().decode() == values(0, 1)[0]
    reader.close()
    wait_until_cold(nodes)
    assert read(nodes, "t") == values(0, 2000)
    wait_for("the problem is gone", lambda: not nodes.backup()["problems"])


@pytest.mark.parametrize("is_backed_up", [False, True])
def test_records_that_expire_during_an_outage_wait_for_the_bucket(directory, start, is_backed_up):
    nodes = start(directory.url)
    nodes.run("cluster set disk.nearly.full.percent=100 topic.undelete.ms=0")
    nodes.run(f"topic create t --config retention.ms=1 --config remote.storage.enable={str(not is_backed_up).lower()}")
    if is_backed_up:
        nodes.run("cluster set backup.enable=true backup.interval.ms=1000")
        nodes.run("backup create")
    write(nodes, "t", ["early"])
    wait_for("retention works", lambda: not nodes.local_bytes())
    directory.stop()
    if is_backed_up:
        wait_for("a restore point is overdue", lambda: nodes.backup()["age_ms"] > 2000)
        last = max(int(point.name.split(".")[0]) for point in directory.root.parent.glob("**/*.point"))
    write(nodes, "t", values(0, 100))
    # The same round of maintenance enforces retention and erases deleted topics.
    for rounds in range(1, 3):
        nodes.run("topic create gone")
        nodes.run("topic delete gone --yes")
        wait_for("a round is over", lambda: nodes.log().count("removed a deleted topic") == rounds)
    assert read(nodes, "t") == values(0, 100)
    directory.start()
    wait_for("retention goes on", lambda: not nodes.local_bytes())
    if is_backed_up:
        nodes.run(f"topic restore t --point {last + 1} --as saved --config retention.ms=-1")
        assert read(nodes, "saved") == values(0, 100)


def test_a_bucket_that_hangs_does_not_delay_the_other_partitions_of_a_fetch(s3, start):
    nodes = start(s3.url)
    nodes.run(f"topic create cold {TIERED}")
    nodes.run("topic create hot")
    write(nodes, "cold", ["old"])
    wait_until_cold(nodes)
    os.kill(s3.server.pid, signal.SIGSTOP)
    reader = consumer(nodes)
    reader.assign([TopicPartition(topic, 0, 0) for topic in ["cold", "hot"]])
    for value in "abc":
        write(nodes, "hot", value)
        # A request to the bucket gives up only after 20 s.
        assert reader.poll(15).value().decode() == value
    os.kill(s3.server.pid, signal.SIGCONT)
    assert reader.poll(60).value() == b"old"
    reader.close()


def test_a_slow_abort_marker_neither_delays_other_partitions_nor_reveals_its_records(directory, start):
    nodes = start(directory.url)
    nodes.run(f"topic create cold {TIERED}")
    nodes.run("topic create hot")
    writer = producer(nodes, transactional_id="writer")
    writer.init_transactions()
    writer.begin_transaction()
    writer.produce("cold", "aborted")
    writer.flush()
    wait_until_cold(nodes)
    earlier = set(directory.objects("*.records"))
    writer.abort_transaction()
    wait_for("the marker is uploaded", lambda: set(directory.objects("*.records")) - earlier)
    wait_until_cold(nodes)
    [marker] = set(directory.objects("*.records")) - earlier
    write(nodes, "cold", ["kept"])
    reader = consumer(nodes)
    with marker.open() as held:
        # A lease makes the node wait when it opens the file. The holder then gets a signal, which must be harmless.
        fcntl.fcntl(held, fcntl.F_SETSIG, signal.SIGURG)
        fcntl.fcntl(held, fcntl.F_SETLEASE, fcntl.F_WRLCK)
        reader.assign([TopicPartition(topic, 0, 0) for topic in ["cold", "hot"]])
        wait_for("the node wants the marker", lambda: fcntl.fcntl(held, fcntl.F_GETLEASE) != fcntl.F_WRLCK)
        for value in "abc":
            write(nodes, "hot", value)
            assert reader.poll(15).value().decode() == value
    assert reader.poll(60).value() == b"kept"
    reader.close()


def test_retention_and_a_deleted_topic_empty_the_bucket_but_spare_another_cluster(bucket, start):
    ours, theirs = start(bucket.url), start(bucket.url)
    for nodes in ours, theirs:
        nodes.run("cluster set backup.interval.ms=1000 topic.undelete.ms=0")
        for topic in "tu":
            nodes.run(f"topic create {topic} {TIERED}")
            write(nodes, topic, values(0, 1000))
        wait_until_cold(nodes)
    ours.run("topic alter t --set retention.ms=1")
    ours.run("topic delete u --yes")
    own = ours.json("cluster status")["cluster_id"]
    wait_for("the objects are deleted", lambda: not bucket.objects(f"{own}/*/*/*.records"))
    assert (read(ours, "t"), read(theirs, "t"), read(theirs, "u")) == ([], values(0, 1000), values(0, 1000))


def test_cold_records_are_compacted_with_their_transactions_and_tombstones(directory, start):
    nodes = start(directory.url)
    nodes.run(f"topic create t {TIERED} --config cleanup.policy=compact --config delete.retention.ms=0 --config min.compaction.lag.ms=1h")
    writer = producer(nodes, transactional_id="writer")
    writer.init_transactions()
    for records, commits in [({"a": "old", "b": "deleted", "c": "kept"}, True), ({"c": "aborted"}, False), ({"b": None, "a": "new"}, True)]:
        writer.begin_transaction()
        for key, value in records.items():
            writer.produce("t", value, key)
        writer.flush()
        wait_until_cold(nodes)
        writer.commit_transaction() if commits else writer.abort_transaction()
    wait_until_cold(nodes)
    assert read(nodes, "t") == read_with_kafka(nodes, "t") == ["old", "deleted", "kept", "", "new"]
    nodes.run("topic alter t --set min.compaction.lag.ms=0")
    nodes.run("topic compact t")
    assert [value for value in read(nodes, "t") if value] == ["kept", "new"]
    wait_for("the tombstone is gone", lambda: read_with_kafka(nodes, "t") == ["kept", "new"])


def test_a_lost_object_is_reported_and_never_skipped(directory, start):
    nodes = start(directory.url)
    nodes.run(f"topic create t {TIERED}")
    for value in "abc":
        write(nodes, "t", value)
        wait_until_cold(nodes)
    middle = next(file for file in directory.objects("*.records") if nodes.json(f"inspect {file}")["batches"][0]["base_offset"] == 1)
    middle.unlink()
    failed = nodes.attempt("consume t --from earliest --until-end")
    assert failed.returncode == 1 and "c" not in failed.stdout and f"{middle.name} is missing" in failed.stderr
    status = nodes.attempt("cluster status")
    assert status.returncode == 1 and middle.name in status.stdout


def test_an_object_that_is_lost_while_its_records_are_local_is_uploaded_again(directory, start):
    nodes = start(directory.url)
    nodes.run("topic create t --config remote.storage.enable=true --config segment.bytes=64KiB")
    write(nodes, "t", values(0, 1000))
    wait_for("there is an object", lambda: directory.objects("*.records"))
    directory.objects("*.records")[0].unlink()
    nodes.run("topic alter t --set local.retention.bytes=0")
    wait_until_cold(nodes)
    assert read(nodes, "t") == values(0, 1000)


def test_nodes_with_different_directories_keep_their_records(tmp_path, start):
    nodes = start(*(Directory(tmp_path / name).url for name in "abc"))
    nodes.run(f"topic create t --partitions 3 {TIERED}")
    nodes.run("produce t -K :", input="".join(f"{key}:value\n" for key in range(100)))
    wait_for("two nodes complain", lambda: str(nodes.backup()["problems"]).count("is not the cluster's bucket") == 2)
    assert nodes.backup()["backlog_bytes"] > 0 and len({file.parents[4] for file in tmp_path.glob("?/**/*.records")}) <= 1


def test_a_wrong_address_or_key_is_named_at_the_start(s3, start):
    for url, variables, cause in [
        (s3.url, {"AWS_SECRET_ACCESS_KEY": "wrong", "HIGHWATER_LOG": "debug"}, "does not belong to AWS_ACCESS_KEY_ID"),
        (s3.url, {"AWS_ACCESS_KEY_ID": "wrong"}, "does not know the key"),
        (s3.url.replace("bucket", "bukcet"), {}, "create the bucket"),
    ]:
        nodes = start(url, **variables)
        wait_for("the log names it", lambda: cause in nodes.log())
        wait_for("the status names it first", lambda: cause in str(nodes.backup()["problems"][:1]))
        nodes.destroy()
    refused = nodes.attempt(f"serve --check --node-id 1 --data-dir data --storage-url s3://{':'.join(KEYS.values())}@bucket")
    assert "must not contain a key" in refused.stderr and "of-the-test" not in refused.stdout + refused.stderr


@pytest.mark.parametrize("is_tiered", [False, True])
def test_an_erased_key_leaves_the_bucket_and_the_other_keys_are_restored_whole(directory, start, is_tiered):
    nodes = start(*[directory.url] * 3)
    nodes.run(f"topic create t --config keyed=true {TIERED if is_tiered else ''}")
    nodes.run("cluster set backup.interval.ms=1000" + ("" if is_tiered else " backup.enable=true backup.retention.ms=1000"))
    events = [("ada", "a secret") if number % 10 == 0 else (str(number % 7), value) for number, value in enumerate(values(0, 1000))]
    nodes.run("produce t -K :", input="".join(f"{key}:{value}\n" for key, value in events))
    wait_until_cold(nodes) if is_tiered else nodes.run("backup create")

    def is_in_bucket():
        return subprocess.run(["grep", "-rqsaF", "a secret", directory.root], check=False).returncode != 1

    assert is_in_bucket()
    assert [copy["kind"] for copy in nodes.json("topic erase t ada")["remaining_copies"]] == ["bucket"]
    left = [value for key, value in events if key != "ada"] + [""]
    assert read(nodes, "t") == read_with_kafka(nodes, "t") == left
    wait_for("the key has left the bucket", lambda: not is_in_bucket())
    nodes.run("cluster set backup.enable=true backup.retention.ms=3600000")
    nodes.run("backup create")
    nodes.run("topic restore t --as copy")
    assert read(nodes, "copy") == left
    nodes.run("topic erase copy 3")
    assert read(nodes, "copy") == [value for key, value in events if key not in ("ada", "3")] + ["", ""]
