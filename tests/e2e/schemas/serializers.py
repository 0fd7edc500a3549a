"""Confluent's serializers in three languages, each as a program that answers a line of JSON with another.

A request has the registry's `urls`, a `topic`, and what `orders.schema` returns. To write, it adds a `record` and the `place`
of the id, and gets a `value` and `headers` in base64. To read, it adds those two, and gets the record. Each request uses a new
client of the registry, so that no cache answers in place of a node.

For Protobuf, `message` is the record's type, and `mode` says how a writer gets its id: "register", "look_up" or "latest".
"""

import json
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from harness import Cluster, Failure, NotYet, installed, python_with, wait_for

CLIENTS = Path(__file__).resolve().parent / "clients"
# An election on a busy machine can outlast a client's own retries. Any other error, such as "not found", fails the test.
UNAVAILABLE = re.compile(r"\b(503|50003)\b|timeout|timed out|connection refused|ECONNREFUSED", re.IGNORECASE)


def command(language: str) -> list[object]:
    """Installs a language's client outside the checkout."""
    if language == "python":
        return [python_with(CLIENTS / "requirements.txt"), CLIENTS / "serde.py"]
    if language == "go":
        files = [CLIENTS / name for name in ["go.mod", "go.sum", "serde.go"]]
        return [installed("schemas/go", files, lambda _: [["go", "build", "-buildvcs=false", "-o", "serde"]]) / "serde"]
    folder = installed("schemas/node", [CLIENTS / "package.json"], lambda _: [["npm", "install", "--ignore-scripts", "--no-audit"]])
    return ["env", f"NODE_PATH={folder}/node_modules", "node", CLIENTS / "serde.js"]


class Serializers:
    """The serializers and deserializers of one language."""

    def __init__(self, cluster: Cluster, language: str) -> None:
        self.language = language
        self._program = cluster.clients.start(language, command(language), output=cluster.folder / f"{language}.out")

    def ask(self, request: Mapping[str, object]) -> Any:
        return wait_for(f"the registry serves {self.language}", lambda: self._attempt(request))["result"]

    def answer(self, request: Mapping[str, object]) -> Any:
        """Asks once. The answer has a `result` or an `error`."""
        answered = self._program.printed().count("\n")
        self._program.write_line(json.dumps(request))
        [line] = wait_for(
            f"{self.language} answers", lambda: self._program.printed().split("\n")[answered:-1],
            watching=self._program, poll_seconds=0.01,
        )
        return json.loads(line)

    def _attempt(self, request: Mapping[str, object]) -> Any:
        answer = self.answer(request)
        if "error" not in answer:
            return answer
        if not UNAVAILABLE.search(answer["error"]):
            raise Failure(f"{self.language}: {answer['error']}, for {request}")
        print(f"{self.language} tries again after {answer['error']}")
        return NotYet(answer["error"])
