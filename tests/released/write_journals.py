"""The part of `write-data` for the two ways in which a batch reaches a disk only once: direct writes, and a separate journal."""

from pathlib import Path

from harness import Cluster, Settings
from node_calls import create, metric, produce, save_topic

# From 512 KiB on, a batch is written directly however fast the disk is.
DIRECT_BYTES = 530_000
ZSTD_MAGIC = bytes.fromhex("28b52ffd")


def checkpoint(node: Cluster) -> bytes:
    return (node.data() / "checkpoint/a").read_bytes()


def is_compressed(checkpoint: bytes) -> bool:
    """A node compresses a checkpoint of more than 4 KiB. The zstd frame follows a header of 24 bytes."""
    return checkpoint[24:].startswith(ZSTD_MAGIC)


def direct_bytes(node: Cluster) -> float:
    return metric(node, "highwater_journal_direct_bytes_total")


def write_directly(node: Cluster, label: str) -> None:
    """Writes a large batch between two small ones, so that the journal has both batches and a pointer for one segment."""
    before = direct_bytes(node)
    for value in ["before", "-" * DIRECT_BYTES, "after"]:
        produce(node, "direct", [f"{label} {value}"])
    assert direct_bytes(node) - before > 0.99 * DIRECT_BYTES, "the batch went to the journal"


def write_with_a_separate_journal(folder: Path, binary: Path, settings: Settings) -> None:
    """This takes a node of its own, because a node with a separate journal makes no direct writes."""
    for name in ["journal", "expected"]:
        (folder / name).mkdir(mode=0o700, parents=True)
    with Cluster(folder, 1, {**settings, "data.dir": folder / "data", "data.journal_dir": folder / "journal"}, binary=binary) as node:
        create(node, "early", 1)
        produce(node, "early", range(1, 21))
        node.stop()
        node.start()
        before = checkpoint(node)
        create(node, "late", 1)
        for topic in ["early", "late"]:
            produce(node, topic, range(21, 41))
            save_topic(node, topic, folder / "expected")
        node.kill()
        assert checkpoint(node) == before, "the last records no longer depend on the journal"
        assert "\nformat 2\n" in (node.data() / "identity").read_text()
