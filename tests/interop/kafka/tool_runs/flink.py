"""Flink copies a topic with its exactly-once sink, which commits a transaction after each checkpoint."""

from .stage import HERE, Stage, absent, keyed, maven_jars, require_once

INPUT, OUTPUT = "flink-input", "flink-output"


def run(stage: Stage) -> str:
    """Kills Flink. The new process commits the transactions of the last checkpoint, and aborts the later ones."""
    jars, classes = maven_jars("flink", "jars"), stage.folder / "classes"
    stage.start("javac", ["javac", "-proc:none", "-cp", f"{jars}/*", "-d", classes, HERE.parent / "FlinkCopy.java"]).finish()
    for topic in [INPUT, OUTPUT]:
        stage.cluster.create_topic(topic, partitions=4)
    checkpoints = stage.folder / "checkpoints"
    job = stage.start_java("flink", "FlinkCopy", stage.kafka, checkpoints, INPUT, OUTPUT, classes=classes, jars=jars)
    producer = stage.start_producer(INPUT)
    stage.feed(stage.lines, keyed(producer), lambda lines: absent(lines, stage.latest(OUTPUT)), [
        lambda: stage.kill_leader(OUTPUT),
        stage.start_killed_node,
        job.kill,
        job.start,
    ])
    producer.finish()
    require_once(stage.lines, [value for _, value in stage.cluster.records(OUTPUT)])
    return f"{len(stage.lines)} lines were copied, each once"
