"""The part of `write-data` that fills the keyed topic `accounts`."""

from pathlib import Path

from harness import Cluster, wait_for
from node_calls import create, metric, produce, save_json

# In both partitions. `cy` ends with a tombstone, and `late` has records only in the journal.
KEYS = ["ada", "bo", "cy", "dee", "late"]
# More than the 341 entries of a page in each partition's index file.
OTHER_RECORDS = 1000


def declare(node: Cluster) -> None:
    create(node, "accounts", 2, "keyed=true")
    for key in KEYS[:-1]:
        produce(node, f"accounts --key {key} --if-new", ["opened"])
    produce(node, "accounts -K :", (f"other-{number % 20}:{number}" for number in range(OTHER_RECORDS)))
    produce(node, "accounts -K :", (f"{key}:deposited" for key in KEYS[:-1]))
    produce(node, "accounts --format json", ['{"key":"cy","value":null}'])


def erase_one(node: Cluster) -> None:
    create(node, "people", 1, "keyed=true")
    produce(node, "people -K :", ["ada:London", "alan:Wilmslow", "ada:Marylebone"])
    node.run("topic erase people ada")


def wait_for_the_index(node: Cluster) -> None:
    wait_for("all keys are indexed", lambda: metric(node, 'highwater_key_index_lag{topic="accounts"}') == 0, watching=node)
    assert len({file.parent for file in node.data().glob("topics/*/*/keys/*")}) == 2, "a partition has no index file"


def write_beyond_the_index(node: Cluster) -> None:
    produce(node, "accounts -K :", ["ada:withdrew", "late:opened"])


def save(node: Cluster, folder: Path) -> None:
    """Saves the history of each key that has one."""
    histories = {key: node.json(f"consume accounts --key {key} --until-end") for key in KEYS}
    assert {history["partition"] for history in histories.values()} == {0, 1}
    save_json(folder / "keys.json", {key: history["records"] for key, history in histories.items() if history["records"]})
