"""Kafka Streams: two instances of a program count words. Its counts are in local stores, with a changelog in a topic."""

from collections import Counter
from collections.abc import Sequence

from .stage import HERE, Stage, kafka_jars, keyed, require_once


def run(stage: Stage, exactly_once: bool = False) -> str:
    """Kills one of the instances. The other one restores its counts from the compacted changelog."""
    guarantee = "exactly_once_v2" if exactly_once else "at_least_once"
    lines_topic, counts_topic = f"{stage.folder.name}-lines", f"{stage.folder.name}-counts"
    classes = stage.folder / "classes"
    source = HERE.parent / "WordCount.java"
    stage.start("javac", ["javac", "-proc:none", "-cp", f"{kafka_jars()}/*", "-d", classes, source]).finish()
    for topic in [lines_topic, counts_topic]:
        stage.cluster.create_topic(topic, partitions=4)
    instances = [
        stage.start_java(
            name, "WordCount", stage.kafka, stage.folder / f"{name}-state", lines_topic, counts_topic, guarantee,
            classes=classes,
        )
        for name in ["first", "second"]
    ]

    def missing(lines: Sequence[str]) -> str | None:
        counts = stage.latest(counts_topic)
        for word, count in words(lines).items():
            if int(counts.get(word, 0)) < count:
                return f"the word {word!r} was counted {counts.get(word, 0)} times instead of {count}"
        return None

    producer = stage.start_producer(lines_topic)
    stage.feed(
        stage.lines,
        keyed(producer),
        missing,
        [
            lambda: stage.kill_leader(lines_topic),
            stage.start_killed_node,
            lambda: stage.compact(f".*{guarantee}.*-changelog"),
            instances[0].kill,
            instances[0].start,
        ],
    )
    producer.finish()
    expected = words(stage.lines)
    if exactly_once:
        counts = stage.latest(counts_topic)
        require_once(list(expected.elements()), [word for word, count in counts.items() for _ in range(int(count))])
    repeated = sum(map(int, stage.latest(counts_topic).values())) - expected.total()
    return f"{expected.total()} words were counted, {repeated} again after a fault"


def words(lines: Sequence[str]) -> Counter[str]:
    """Counts the words. Each number occurs in one line only, so a lost line cannot go unnoticed."""
    return Counter(word for line in lines for word in line.split())
