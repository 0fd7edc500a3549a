"""Faust: a worker counts lines in a table, with a changelog in a topic."""

from harness import python_with

from .stage import HERE, Stage, absent, keyed

INPUT, OUTPUT = "faust-lines", "faust-counts"
PACKAGES = ["faust-streaming==0.15.3", "aiokafka==0.14.0"]


def run(stage: Stage) -> str:
    """Kills the worker. After its restart, it restores its table, then continues at the committed offsets."""
    python = python_with(*PACKAGES)
    for topic in [INPUT, OUTPUT]:
        stage.cluster.create_topic(topic, partitions=4)
    command = [python, HERE.parent / "faust_line_count.py", "worker", "--without-web", "--loglevel=info"]
    worker = stage.start("worker", command, environment={"SERVERS": stage.kafka})
    producer = stage.start_producer(INPUT)
    stage.feed(
        stage.lines,
        keyed(producer),
        lambda lines: absent(lines, stage.latest(OUTPUT)),
        [lambda: stage.kill_leader(INPUT), stage.start_killed_node, worker.kill, worker.start],
    )
    producer.finish()
    repeated = sum(map(int, stage.latest(OUTPUT).values())) - len(stage.lines)
    return f"{len(stage.lines)} lines were counted, {repeated} again after a fault"
