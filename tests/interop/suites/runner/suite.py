"""How a file in projects/ describes its suite: a suite has stages, a stage has jobs, and a job reports tests."""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from harness import Cluster

from .job import Job
from .managed_broker import ManagedBroker
from .nodes import Nodes

# The suites choose their tests by the broker's version.
KAFKA_VERSION = "4.2.0"

FAILS_ON_KAFKA = "fails on Apache Kafka 4 too"

MANAGEMENT_PAGE = "tests/interop/suites/management-api.md"

# The commands of an installation. Each has ended before the generator continues.
Commands = Iterator[Sequence[object]]


@dataclass(frozen=True)
class Suite:
    """The tests of another project. The keys of `failures` and `left_out` are regular expressions for names, the values reasons."""

    name: str
    version: str
    # Installs the suite unless it is in the cache, and returns its folder. Only this step can reach the network.
    install: Callable[[], Path]
    stages: Callable[[Path], Sequence[Stage]]
    failures: Mapping[str, str]
    # Jobs that are not started.
    left_out: Mapping[str, str] = field(default_factory=dict)
    # The page that shows the results.
    page: str = "tests/interop/README.md"


@dataclass(frozen=True)
class Stage:
    """Jobs that share a new cluster."""

    nodes: Nodes | ManagedBroker
    jobs: Sequence[Job]
    jobs_at_once: int = 1
    # Creates what the tests expect to find in the running cluster.
    prepare: Callable[[Cluster], None] = lambda _: None

    @contextmanager
    def running(self, folder: Path) -> Iterator[None]:
        if isinstance(self.nodes, ManagedBroker):
            with self.nodes.running(folder):
                yield
        else:
            with self.nodes.cluster(folder) as cluster:
                self.prepare(cluster)
                yield


def reason_for(name: str, reasons: Mapping[str, str]) -> str | None:
    """Returns the first reason whose expression matches a part of the name."""
    return next((reason for expression, reason in reasons.items() if re.search(expression, name)), None)
