"""The end-to-end tests of node-rdkafka, from its npm package."""

import json
import re
from collections import Counter
from functools import partial
from pathlib import Path

from harness import Cluster, installed
from harness import install as output_of

from ecosystems import c_library, npm
from runner.job import Job, Results, Verdict
from runner.nodes import BOOTSTRAP, Nodes
from runner.suite import FAILS_ON_KAFKA, Commands, Stage, Suite

VERSION = "3.6.1"
FAILURES = {
    # MessageWorker::WorkMessage goes on with the next record after disconnect() has deleted its callback.
    r"^groups: ": "a bug in the client: it crashes if a handler disconnects while more records wait",
    r'"after each" hook .*(consumeLoop|null key)': "a bug in the client: it can hang when it disconnects from a consume loop",
    r"empty (buffer )?key and empty value|empty payload and empty key": FAILS_ON_KAFKA,
}
PACKAGE = "node_modules/node-rdkafka"
MOCHA = ["node_modules/.bin/mocha", "--exit", "--timeout=30s", "--reporter=json-stream"]
CONSUME_LOOP = "consumeLoop|key and (empty|null) value"
TOPICS = ["test", "test2", "test3", "test4", "test5", "test6"]


def install() -> Path:
    c_library.library()
    return installed(f"suites/node-rdkafka-{VERSION}", [], build)


def build(_: Path) -> Commands:
    library = c_library.library()
    yield npm.add(f"node-rdkafka@{VERSION}", "mocha@10.8.2", "bluebird@3.7.2")
    yield [
        "env", "BUILD_LIBRDKAFKA=0", "CXXFLAGS=-O0", f"CPPFLAGS=-iquote {library}/include/librdkafka", f"LDFLAGS=-L{library}/lib",
        "npm", "rebuild", "node-rdkafka",
    ]


def stages(folder: Path) -> list[Stage]:
    """Runs one job at a time, because they share topics."""
    environment = c_library.environment() | {"KAFKA_HOST": BOOTSTRAP}
    variables = [f"{name}={value}" for name, value in environment.items()]
    jobs = []
    for file in sorted(folder.glob(f"{PACKAGE}/e2e/*.spec.js")):
        name = file.name.removesuffix(".spec.js")
        planned = titles("pass", output_of(["env", *variables, *MOCHA, "--dry-run", file], folder))
        # A consume loop can hang its process at the end, so each such test gets its own.
        loops = Counter({title: count for title, count in planned.items() if re.search(CONSUME_LOOP, title)})
        others = [*MOCHA, "--invert", "--grep", CONSUME_LOOP, file]
        jobs.append(Job(name, others, folder, environment, partial(parse, name, planned - loops)))
        for title, count in loops.items():
            command = [*MOCHA, "--grep", f"^{re.escape(title)}$", file]
            read = partial(parse, name, Counter({title: count}))
            jobs.append(Job(f"{name}: {title}", command, folder, environment, read, seconds_max=45))
    return [Stage(Nodes({"groups.initial_rebalance_delay": "0s"}), jobs, prepare=create_topics)]


def create_topics(cluster: Cluster) -> None:
    for topic in TOPICS:
        cluster.run("topic", "create", topic)


def parse(file: str, planned: Counter[str], output: str) -> Results:
    """Counts a failed hook as a failed test, and also the tests after it, about which Mocha reports nothing."""
    passed = titles("pass", output) - titles("fail", output)
    outcomes = {Verdict.PASSED: passed, Verdict.FAILED: (planned - passed) | titles("fail", output)}
    return [(f"{file}: {title}", verdict) for verdict, tests in outcomes.items() for title in tests.elements()]


def titles(event: str, output: str) -> Counter[str]:
    """Returns the tests for which Mocha reported the event."""
    return Counter(json.loads(line)[1]["fullTitle"] for line in re.findall(rf'^\["{event}",.*\]$', output, re.MULTILINE))


SUITE = Suite("node-rdkafka", VERSION, install, stages, FAILURES)
