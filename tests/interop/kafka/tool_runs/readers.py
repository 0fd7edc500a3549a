"""Seven clients read compacted partitions from every offset, with each codec, and kafka-dump-log reads their files.

The programs in readers/ take a broker, the end offset and a list of topics. They print `topic start offset key` for each record.
"""

import json
import re
import sys
from pathlib import Path

from harness import Failure, Program, installed

from .stage import HERE, Stage

CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
# A letter is a key. The batches lose their start, their middle, their end, everything, and nothing. The last one is not compacted.
BATCHES = ["xxab", "cxxdxe", "fgxx", "xxx", "hi", "xjxkx", "lm"]
SOURCES = HERE.parent / "readers"
GO = ["github.com/twmb/franz-go/pkg/kgo@v1.22.3", "github.com/IBM/sarama@v1.62.0", "github.com/segmentio/kafka-go@v0.4.51"]
PYTHON = ["confluent-kafka==2.16.2", "kafka-python[lz4,snappy,zstd]==3.0.12"]
NODE = ["kafkajs@2.2.4", "kafkajs-snappy@1.1.0", "lz4js@0.2.0", "fzstd@0.1.1"]


def run(stage: Stage) -> str:
    keys, topics = "".join(BATCHES), [fill(stage, codec) for codec in CODECS]
    survivors = [offset for offset, key in enumerate(keys) if keys.rindex(key) == offset]
    expected = [f"{topic} {start} {at} {keys[at]}" for topic in topics for start in range(len(keys)) for at in survivors if at >= start]
    programs = start_all(stage, [stage.cluster.address("kafka"), len(keys), ",".join(topics)])
    for program in programs:
        program.finish()
        if [line for line in program.output.read_text().splitlines() if line.startswith("gaps-")] != expected:
            raise Failure(f"{program.name} has read other records than those at {survivors}: see {program.output}")

    files = ",".join(str(file) for topic in topics for file in history_files(stage, topic))
    dump = stage.start_java("dump", "kafka.tools.DumpLogSegments", "--print-data-log", "--files", files)
    dump.finish()
    text = dump.output.read_text()
    is_complete = list(map(int, re.findall(r"\| offset: (\d+)", text))) == survivors[:-len(BATCHES[-1])] * len(topics)
    if not is_complete or "isvalid: false" in text or set(re.findall(r"compresscodec: (\w+)", text)) != set(CODECS):
        raise Failure(f"kafka-dump-log shows other batches: see {dump.output}")
    return f"{len(programs)} clients read {len(expected)} records each"


def start_all(stage: Stage, arguments: list[object], label: str = "") -> list[Program]:
    programs = [
        stage.start(name, [*command, *arguments], output=stage.folder / f"{name}{label}.txt") for name, command in commands().items()
    ]
    return [*programs, stage.start_java("java", str(SOURCES / "Read.java"), *arguments, output=stage.folder / f"java{label}.txt")]


def history_files(stage: Stage, topic: str) -> list[Path]:
    """Returns the compacted files of a topic's first partition on one node."""
    topic_id = stage.cluster.json("topic describe", topic)["topic_id"]
    return sorted(next(stage.folder.glob(f"**/{topic_id}/0/history")).glob("*.log"))


def fill(stage: Stage, codec: str) -> str:
    topic, lines = f"gaps-{codec}", stage.folder / "batch.jsonl"
    stage.cluster.run("topic", "create", topic, "--partitions", 1, "--config", "cleanup.policy=compact")
    for batch in BATCHES:
        if batch == BATCHES[-1]:
            stage.cluster.run("topic", "compact", topic)
        lines.write_text("".join(json.dumps({"key": key, "value": None if key == "d" else key * 500}) + "\n" for key in batch))
        stage.cluster.run("produce", topic, lines, "--format", "json", "--compression", codec)
    return topic


def commands() -> dict[str, list[str | Path]]:
    folder = installed("readers", sorted(SOURCES.glob("read.*")), lambda folder: [
        ["go", "mod", "init", "read"], ["go", "get", *GO], ["go", "vet"], ["go", "build", "-buildvcs=false"],
        [sys.executable, "-m", "venv", "python"], [folder / "python/bin/pip", "install", *PYTHON],
        ["npm", "install", "--ignore-scripts", "--prefix", ".", *NODE],
    ])
    return {
        **{name: [folder / "read", name] for name in ["franz-go", "sarama", "kafka-go"]},
        **{name: [folder / "python/bin/python", folder / "read.py", name] for name in ["librdkafka", "kafka-python"]},
        "kafkajs": ["node", folder / "read.mjs"],
    }
