"""The tests of librdkafka that use a broker."""

import re
from functools import partial
from pathlib import Path

from harness import installed

from ecosystems import c_library
from ecosystems.scripts import add_kafka_tools
from runner.job import Job, Results, Verdict
from runner.nodes import BOOTSTRAP, Nodes, create_user
from runner.suite import KAFKA_VERSION, Stage, Suite

FAILURES = {
    r"^0091_": "a gap in Highwater, in some runs: the balancer moves the group's coordinator, and a session of 6 seconds expires",
}
SETTINGS = {
    "topic.auto_create": "true",
    "topic.partitions": "4",
    "groups.classic_session_timeout_min": "1s",
    # Tests that count rebalances need Kafka's default.
    "groups.initial_rebalance_delay": "3s",
    # Test 0052 writes timestamps from 1970, so retention would delete its records before it reads them.
    "maintenance.interval": "1h",
}
USER, PASSWORD = "tester", "password-of-tester"
# The other tests run without a login, because their ACLs are for the user ANONYMOUS.
TESTS_WITH_LOGIN = {"0135"}
# These take several minutes, so they start first.
LONG_TESTS = ("0081", "0109", "0113", "0119")
# This one allows only 90 ms for a fetch, so it runs alone.
TIMED_TEST = "0127"
# This one needs maintenance, and segments so small that the tools of Kafka 4 refuse to ask for them.
COMPACTION_TEST, OLD_TOOLS = "0077", "3.9.1"
CONFIGURATION = f"bootstrap.servers={BOOTSTRAP}\ntest.timeout.multiplier=3\n"
LOGIN = f"security.protocol=SASL_PLAINTEXT\nsasl.mechanisms=SCRAM-SHA-256\nsasl.username={USER}\nsasl.password={PASSWORD}\n"


def install() -> Path:
    tests = c_library.library() / "source/tests"
    folder = installed(f"suites/librdkafka-{c_library.VERSION}/tests", [], lambda _: [[*c_library.MAKE, "-C", tests, "build"]])
    (folder / "anonymous.conf").write_text(CONFIGURATION)
    (folder / "login.conf").write_text(CONFIGURATION + LOGIN)
    add_kafka_tools(folder)
    add_kafka_tools(folder / OLD_TOOLS, OLD_TOOLS)
    return folder


def stages(folder: Path) -> list[Stage]:
    default = sorted(jobs(folder, "default"), key=lambda job: not job.name.startswith(LONG_TESTS))
    timed = [job for job in default if job.name.startswith(TIMED_TEST)]
    compacting = [job for job in default if job.name.startswith(COMPACTION_TEST)]
    return [
        stage([job for job in default if job not in timed + compacting]),
        stage(jobs(folder, "noautocreate"), {"topic.auto_create": "false"}),
        stage(compacting, {"maintenance.interval": "10s"}),
        stage(timed),
    ]


def stage(chosen: list[Job], settings: dict[str, str] | None = None) -> Stage:
    """Runs the jobs on three nodes. Test 0101 expects these names of racks."""
    nodes = Nodes(SETTINGS | (settings or {}), [9092, 9093, 9094], lambda node: {"node.rack": f"RACK{node}"})
    return Stage(nodes, chosen, jobs_at_once=8, prepare=lambda cluster: create_user(cluster, USER, PASSWORD))


def jobs(folder: Path, scenario: str) -> list[Job]:
    """Returns a job for each number, because the suite's runner selects tests only by their number."""
    tests = c_library.library() / "source/tests"
    command = ["./test-runner", "-L", "-p1", "-V", KAFKA_VERSION, "-s", scenario]
    found = []
    for number, names in names_by_number(tests / "test.c", scenario).items():
        environment = c_library.environment() | {
            "BROKERS": BOOTSTRAP,
            "KAFKA_PATH": str(folder / (OLD_TOOLS if number == COMPACTION_TEST else "") / "kafka"),
            "RDKAFKA_TEST_CONF": str(folder / ("login.conf" if number in TESTS_WITH_LOGIN else "anonymous.conf")),
            "TESTS": number,
        }
        found.append(Job(names[0], command, tests, environment, partial(parse, names), seconds_max=1200))
    return found


def names_by_number(runner: Path, scenario: str) -> dict[str, list[str]]:
    """Reads the runner's list of tests. Its entries look like `_TEST(0107_topic_recreate, 0, .scenario = "noautocreate")`."""
    entries = runner.read_text().partition("struct test tests[]")[2].partition("{NULL}")[0].split("_TEST(")[1:]
    names: dict[str, list[str]] = {}
    for entry in entries:
        name = entry.partition(",")[0].strip()
        scenarios = entry.partition(".scenario")[2] or "default"
        if scenario in scenarios and not re.search(r"TEST_F_LOCAL|TEST_F_MANUAL|_mock,", entry):
            names.setdefault(name[:4], []).append(name)
    return names


def parse(names: list[str], output: str) -> Results:
    """Reads the runner's summary. A test that it lacks has failed."""
    states = dict(re.findall(r"(\d{4}_\w+) +\| +(PASSED|SKIPPED) \|", output))
    return [(name, Verdict[states.get(name, "FAILED")]) for name in names]


SUITE = Suite("librdkafka", c_library.VERSION, install, stages, FAILURES)
