"""What the run of one tool needs: programs, and lines that pass through the tool while programs are killed."""

import functools
import http.client
import json
import re
import time
import urllib.error
import urllib.request
from collections import Counter
from collections.abc import Callable, Container, Sequence
from pathlib import Path
from typing import Any

from harness import ROOT, Cluster, Failure, Program, install, installed, wait_for_none
from harness.waiting import HTTP

HERE = Path(__file__).resolve().parent
# Low enough for tools that wait until a line is stored before they read the next one.
LINES_PER_SECOND = 50


class Stage:
    """The run of one tool, on a cluster of its own. Its programs end with the cluster."""

    def __init__(self, cluster: Cluster, seconds: int) -> None:
        self.cluster = cluster
        self.folder = cluster.folder
        self.kafka = cluster.addresses("kafka")
        self.start = cluster.clients.start
        self.lines = [f"line {number}" for number in range(seconds * LINES_PER_SECOND)]
        self._seconds = seconds

    def start_java(
        self, name: str, main_class: str, *arguments: object, classes: Path | None = None, output: Path | None = None,
        jars: Path | None = None,
    ) -> Program:
        """Starts a program from Kafka's jars, or from `jars`. `classes` contains further classes."""
        jars = jars or kafka_jars()
        path = f"{jars}/*" if classes is None else f"{classes}:{jars}/*"
        options = [
            "-Xmx512m", "-XX:+UseSerialGC", f"-Djava.io.tmpdir={self.folder}",
            f"-Dlog4j2.configurationFile={HERE / 'log4j2.properties'}", "-cp", path,
        ]
        return self.start(name, ["java", *options, main_class, *arguments], output=output)

    def start_producer(self, topic: str) -> Program:
        """Starts a producer that writes the lines which it is sent to a topic on Highwater."""
        return self.start("producer", self.cluster.command("produce", topic, "--quiet", "--key-separator", "\\t"))

    def write_settings(self, name: str, settings: dict[str, object]) -> Path:
        """Writes a properties file."""
        path = self.folder / name
        path.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        return path

    def wait_until(self, check: Callable[[], str | None]) -> None:
        """Waits until `check` returns None. Until then, it returns what is missing, or fails."""
        wait_for_none("nothing is missing", check, watching=self.cluster, poll_seconds=0.5, tolerating=(Failure,))

    def feed(
        self,
        lines: Sequence[str],
        write: Callable[[str], None],
        missing: Callable[[Sequence[str]], str | None],
        faults: Sequence[Callable[[], None]],
    ) -> None:
        """Writes lines at a steady rate while the faults happen one by one. Then waits until `missing` finds all lines.

        The faults begin once the first line has got through.
        """
        write(lines[0])
        self.wait_until(lambda: missing(lines[:1]))
        due = {len(lines) * number // (len(faults) + 1): fault for number, fault in enumerate(faults, start=1)}
        began = time.monotonic()
        for number, line in enumerate(lines[1:], start=1):
            time.sleep(max(0.0, began + self._seconds * number / len(lines) - time.monotonic()))
            write(line)
            if number in due:
                due[number]()
        self.wait_until(lambda: missing(lines))

    def kill_leader(self, topic: str) -> None:
        self._killed_node = self.cluster.kill_leader(topic)

    def start_killed_node(self) -> None:
        self.cluster.start_node(self._killed_node)

    def latest(self, topic: str) -> dict[str, str]:
        """Returns the latest value of each key in a topic."""
        return dict(self.cluster.records(topic))

    def compact(self, pattern: str) -> None:
        """Compacts the topics whose names match, of which there must be one."""
        topics = [name for name in self.cluster.run("topic list").split() if re.fullmatch(pattern, name)]
        if not topics:
            raise Failure(f"no topic matches {pattern}")
        for topic in topics:
            self.cluster.run("topic compact", topic)


def keyed(producer: Program) -> Callable[[str], None]:
    """Returns a function that gives the producer a line, which becomes both the key and the value of a record."""
    return lambda line: producer.write_line(f"{line}\t{line}")


def absent(lines: Sequence[str], arrived: Container[str]) -> str | None:
    """Describes the lines that have not arrived, if there are any."""
    lost = [line for line in lines if line not in arrived]
    return f"{len(lost)} of {len(lines)} lines have not arrived, the first is {lost[0]!r}" if lost else None


def require_once(expected: Sequence[str], found: Sequence[str]) -> None:
    """Fails unless the output equals the input, in any order."""
    if sorted(expected) != sorted(found):
        surplus = list(Counter(found) - Counter(expected))
        raise Failure(f"the output has {len(found)} records instead of {len(expected)}; too many: {surplus[:3]}")


def maven_jars(name: str, folder: str) -> Path:
    """Returns a folder with the dependencies that the file `name`.xml lists."""
    download = ["mvn", "-q", "-B", "-f", f"{name}.xml", "dependency:copy-dependencies", f"-DoutputDirectory={folder}"]
    return installed(name, [HERE / f"{name}.xml"], lambda _: [download]) / folder


def call(method: str, url: str, body: object = None, content_type: str = "application/json") -> Any:
    """Sends a request with a JSON body, and returns the JSON of the response."""
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(url, data, {"Content-Type": content_type, "Accept": f"{content_type}, */*"}, method=method)
    try:
        with HTTP.open(request, timeout=30) as response:
            return json.load(response)
    except urllib.error.HTTPError as error:
        raise Failure(f"{method} {url}: {error.code}, {error.read().decode(errors='replace')[:500]}") from None
    except (OSError, http.client.HTTPException) as error:
        raise Failure(f"{method} {url}: {error}") from None


@functools.cache
def kafka_jars() -> Path:
    """Returns the folder with the jars of Kafka and its tools. Downloads them first if necessary."""
    return Path(install([HERE.parent / "fetch-jars.sh", "tools"], ROOT).splitlines()[-1])
