"""The commands and HTTP requests with which the parts of `write-data` fill a node."""

import json
from collections.abc import Iterable
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

from harness import PATIENCE_SECONDS, Cluster, page


def create(node: Cluster, topic: str, partitions: int, *settings: str) -> None:
    """Records never expire, so the tests can still read them years later."""
    node.run(f"topic create {topic} --partitions {partitions}", *(f"--config={each}" for each in ["retention.ms=-1", *settings]))


def produce(node: Cluster, words: str, lines: Iterable[object]) -> None:
    node.run(f"produce --quiet {words}", input="".join(f"{line}\n" for line in lines))


def save_topic(node: Cluster, topic: str, folder: Path) -> None:
    lines = node.run(f"consume {topic} --from earliest --until-end --format json").splitlines(keepends=True)
    (folder / f"{topic}.jsonl").write_text("".join(sorted(lines)))


def save_json(file: Path, value: object) -> None:
    file.write_text(json.dumps(value, indent=1) + "\n")


def metric(node: Cluster, series: str) -> float:
    lines = (page(node.ports["http"][0], "metrics") or "").splitlines()
    return next(float(line.split()[1]) for line in lines if line.startswith(f"{series} "))


def call(node: Cluster, method: str, path: str, body: object = None) -> Any:
    """Returns the JSON of the response, if it has any. The request must succeed."""
    with closing(HTTPConnection(node.address("http"), timeout=PATIENCE_SECONDS)) as connection:
        connection.request(method, path, None if body is None else json.dumps(body), {"content-type": "application/json"})
        response = connection.getresponse()
        text = response.read().decode()
    assert response.status < 300, f"{method} {path}: {response.status} {text}"
    return json.loads(text) if text else None
