"""`kafka move --verify` while both sides delete and compact. Another Highwater stands in Kafka's place."""

import json
import time

from harness import wait_for

from backup.clients import producer, write

HOUR_MS = 3_600_000


def move(kafka, directory, options=""):
    return f"kafka move --from {kafka.address('kafka')} --bucket {directory.url} {options}"


def write_keys(nodes, topic, value):
    nodes.run(f"produce {topic} --format json", input="".join(json.dumps({"key": str(key), "value": value}) + "\n" for key in range(50)))


def test_records_that_kafka_deletes_or_replaces_before_their_turn_do_not_count(directory, start):
    kafka, nodes = start(""), start(directory.url)
    # The partitions of this topic come first, and the quota lets each take a moment.
    kafka.create_topic("large", 12)
    kafka.create_topic("trimmed", 1)
    kafka.run("topic create table --partitions 1 --config cleanup.policy=compact")
    writer = producer(kafka)
    for number in range(6000):
        writer.produce("large", b"x" * 1000, partition=number % 12)
    writer.flush()
    write(kafka, "trimmed", range(10))
    write_keys(kafka, "table", "old")
    nodes.run(move(kafka, directory))
    kafka.run("quota set ANONYMOUS --consume 1MiB")
    verify = nodes.clients.start("verify", nodes.command(move(kafka, directory, "--verify")))

    def has_ended():
        write_keys(kafka, "table", "new")
        kafka.run("topic compact table")
        write(kafka, "trimmed", range(10))
        kafka.run("topic delete-records trimmed --partition 0 --before latest --yes")
        return "compared" in verify.printed() and "TOPIC" in verify.printed()

    wait_for("the comparison has ended", has_ended)
    assert "error" not in verify.printed() and "trying again" not in verify.printed()


def test_only_what_the_retention_allows_may_be_missing_in_highwater(directory, start):
    kafka, nodes = start(""), start(directory.url)
    kafka.run("topic create clicks --partitions 1 --config retention.ms=-1")
    writer, now = producer(kafka), int(time.time() * 1000)
    for age_hours in [9, 8, 1, 0]:
        writer.produce("clicks", "click", timestamp=now - age_hours * HOUR_MS)
        writer.flush()
    nodes.run(move(kafka, directory, "--finish"))
    nodes.run(f"topic alter clicks --set retention.ms={2 * HOUR_MS}")
    nodes.run("topic delete-records clicks --partition 0 --before 2 --yes")
    nodes.run(move(kafka, directory, "--verify"))
    nodes.run("topic delete-records clicks --partition 0 --before 3 --yes")
    assert "lacks offset 2, which was deleted in Highwater" in nodes.attempt(move(kafka, directory, "--verify")).stderr
