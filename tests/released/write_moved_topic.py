"""The part of `write-data` that moves the topic `payments` with `highwater kafka move`. A node takes Kafka's place."""

from collections.abc import Callable
from pathlib import Path

from harness import Cluster, Settings
from node_calls import create, save_json, save_topic


def move(folder: Path, binary: Path, settings: Settings, transact: Callable[[Cluster, str], None]) -> None:
    """Leaves the move's bucket, and the source's data directory, from which the tests continue the move.

    Aborted transactions leave gaps between the records, and at the end of each partition. One partition does not begin at offset 0.
    """
    for name in ["bucket", "expected"]:
        (folder / name).mkdir(parents=True)
    bucket = (folder / "bucket").as_uri()
    with (
        Cluster(folder / "source", 1, {**settings, "data.dir": folder / "source/data"}, binary=binary) as source,
        Cluster(folder / "target", 1, {**settings, "storage.url": bucket}, binary=binary) as target,
    ):
        command = f"kafka move --from {source.address('kafka')} --bucket {bucket}"
        create(source, "payments", 2)
        transact(source, "early")
        target.run(command)
        transact(source, "late")
        source.run("topic delete-records payments --partition 1 --before 2 --yes")
        for rule in ["acl add ada read --topic payments", "quota set ada --produce 1MiB"]:
            source.run(rule)
        report = target.json(command, "--finish")
        target.run(command, "--verify")
        save_topic(source, "payments", folder / "expected")
        partitions = source.json("topic describe payments")["partitions"]
        bounds = [{name: partition[name] for name in ["log_start_offset", "high_watermark"]} for partition in partitions]
        save_json(folder / "expected/move.json", {"folder": report["folder"], "partitions": bounds})
        source.stop()
