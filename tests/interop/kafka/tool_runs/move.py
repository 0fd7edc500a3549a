"""An exactly-once word count runs on Apache Kafka, moves with `highwater kafka move`, and then fails over to a second site.

The command logs in over TLS with SCRAM, and is killed again and again. Seven clients then read topics with gaps.
"""

import subprocess
from collections.abc import Sequence
from pathlib import Path

from backup.bucket_clusters import BucketCluster, Directory
from harness import Cluster, Failure, Program, wait_for

from . import readers
from .source_kafka import Start, start_kafka
from .stage import HERE, Stage, kafka_jars
from .streams import words

LINES = 600
# The offset and the key of each record that remains, and of one that is written after the move.
GAPS = {
    "gaps-compacted": {2: "a", 3: "b", 4: "c", 5: "d", 11: "e", 12: "x", 13: "f", 14: "z"},
    "gaps-transactional": {0: "a", 1: "b", 6: "c", 7: "d", 9: "z"},
}
# kafka-go shows each marker as a record, also on Kafka.
LAST_MARKER = 8


def run(stage: Stage, start: Start) -> str:
    near, far = Directory(stage.folder / "near"), Directory(stage.folder / "far")
    kafka, login = start_kafka(stage, start)
    with BucketCluster(stage.folder / "first-site", [near.url] * 3) as first:
        move = first.command("kafka move", *login, "--bucket", near.url)
        kills = move_while_counting(stage, kafka, move)
        if len(first.json("acl list")) != 2 or "2592000000" not in first.run("topic describe lines"):
            raise Failure("the rules or the broker's retention have not moved")
        if first.records("recreated") != [("k", "second life")] * 5:
            raise Failure(f"a topic that was created again has {first.records('recreated')}")
        read_gaps(stage, first)
        first.run("cluster set backup.enable=true backup.interval.ms=1000")
        first.clients.start("copy", first.command("backup copy --follow --from", near.url, "--to", far.url))
        counter = start_counter(stage, "on-first-site", first.addresses("kafka"))
        wait_until_counted(first, 2 * LINES // 3)
        client(stage, first.addresses("kafka"), "lines", 2 * LINES // 3, LINES)
        number = first.json("backup create")["point"]["number"]
        wait_for("the copy has all lines", lambda: any(int(point.name[:10]) >= number for point in far.objects("*.point")))
        counter.kill()
        first.destroy()
    with BucketCluster(stage.folder / "second-site", [far.url]) as second:
        second.run("backup restore --yes")
        counter = start_counter(stage, "on-second-site", second.addresses("kafka"))
        wait_until_counted(second, LINES)
        counter.kill()
    return f"{2 * LINES} words were counted once, with {kills} kills of the move"


def move_while_counting(stage: Stage, kafka: str, move: Sequence[str]) -> int:
    """Returns how often the command was killed."""
    source = HERE.parent / "WordCount.java"
    stage.start("javac", ["javac", "-proc:none", "-cp", f"{kafka_jars()}/*", "-d", stage.folder / "classes", source]).finish()
    client(stage, kafka, "fill")
    client(stage, kafka, "recreate", "first life", 3)
    client(stage, kafka, "lines", 0, LINES // 3)
    counter = start_counter(stage, "on-kafka", kafka)
    client(stage, kafka, "counted")
    kills = sum(kill_until_done([*move, *step]) for step in [["--dry-run"], [], ["--verify"]])
    if "has members" not in subprocess.run([*move, "--finish"], capture_output=True, text=True).stderr:
        raise Failure("--finish has not refused a group with members")
    client(stage, kafka, "recreate", "second life", 5)
    client(stage, kafka, "lines", LINES // 3, 2 * LINES // 3)
    counter.kill()
    return kills + kill_until_done([*move, "--finish"]) + kill_until_done([*move, "--verify"])


def kill_until_done(command: Sequence[str]) -> int:
    """Gives each run a fifth more time than the last one. Kafka needs some seconds to give up a killed client."""
    kills, seconds = 0, 0.02

    def succeeds() -> bool:
        nonlocal kills, seconds
        try:
            done = subprocess.run(command, capture_output=True, text=True, timeout=seconds)
        except subprocess.TimeoutExpired:
            kills, seconds = kills + 1, seconds * 1.2
            return False
        if done.returncode != 0 and "still in use" not in done.stderr:
            raise Failure(f"{command[-1]}: {done.stderr}")
        return done.returncode == 0

    wait_for(f"{command[-1]} succeeds", succeeds)
    return kills


def read_gaps(stage: Stage, nodes: Cluster) -> None:
    for topic, keys in GAPS.items():
        nodes.run("produce", topic, "--key=z", input="after the move\n")
        end = max(keys) + 1
        expected = [f"{topic} {start} {at} {key}" for start in range(end) for at, key in keys.items() if at >= start]
        for program in readers.start_all(stage, [nodes.address("kafka"), end, topic], f"-{topic}"):
            program.finish()
            found = [line for line in program.output.read_text().split("\n") if line.startswith("gaps-")]
            if [line for line in found if program.name != "kafka-go" or int(line.split()[2]) != LAST_MARKER] != expected:
                raise Failure(f"{program.name} has read other records than {keys}: see {program.output}")


def wait_until_counted(nodes: Cluster, lines: int) -> None:
    """A count that is too high never becomes right."""
    expected = {word: str(count) for word, count in words([f"line {number}" for number in range(lines)]).items()}
    wait_for(f"{lines} lines are counted exactly", lambda: dict(nodes.records("counts")) == expected, poll_seconds=0.5)


def start_counter(stage: Stage, name: str, servers: str) -> Program:
    arguments = [servers, stage.folder / f"{name}-state", "lines", "counts", "exactly_once_v2"]
    return stage.start_java(name, "WordCount", *arguments, classes=stage.folder / "classes")


def client(stage: Stage, servers: str, *arguments: object) -> None:
    python: str | Path = readers.commands()["librdkafka"][0]
    stage.start("client", [python, HERE.parent / "move_client.py", servers, *arguments]).finish()
