"""The tests of kafka-go's main package. Its tests with and without a broker share files, so all of them run."""

import re
from pathlib import Path

from harness import installed

from ecosystems import go
from runner.job import Job
from runner.nodes import Nodes, create_user
from runner.suite import KAFKA_VERSION, Stage, Suite

VERSION = "0.4.51"
FAILURES = {
    r"^TestConn/test_delete_topics": "expects no partitions in the response to a request that creates the topic automatically",
    r"/verify_offset_committed|/consumer_group_commits_on_close$": "a bug in the test: it calls a function that is nil",
    r"/consumer_group_rebalance$": "a bug in the test: it expects two readers to get equal shares of three partitions",
}
# Tests with several readers count on Kafka's default.
SETTINGS = {"groups.initial_rebalance_delay": "3s"}
# These tests log in at a second port. Others expect that this port does not serve them.
TESTS_WITH_LOGIN = {"TestConn", "TestWriter", "TestUnsupportedSASLMechanism"}
LOGIN_SETTINGS = {
    "listen.kafka_external": "127.0.0.1:9093",
    "advertise.kafka_external": "localhost:9093",
    "kafka.allow_plaintext_passwords": "true",
}
GROUP_TEST = "TestReaderConsumerGroup"


def install() -> Path:
    return installed(f"suites/kafka-go-{VERSION}", [], lambda folder: go.build(folder, "github.com/segmentio/kafka-go", VERSION))


def stages(folder: Path) -> list[Stage]:
    jobs = go.jobs(folder, folder.glob("source/*_test.go"), {"KAFKA_VERSION": KAFKA_VERSION})
    with_login = [job for job in jobs if job.name in TESTS_WITH_LOGIN]
    anonymous = [part for job in jobs if job not in with_login for part in split(job)]
    return [
        Stage(Nodes(SETTINGS), anonymous, jobs_at_once=3),
        Stage(Nodes(SETTINGS | LOGIN_SETTINGS), with_login, prepare=lambda cluster: create_user(cluster, "adminplain", "admin-secret")),
    ]


def split(job: Job) -> list[Job]:
    """Gives each scenario of the group test a process of its own, because some of them panic."""
    if job.name != GROUP_TEST:
        return [job]
    function = (job.folder / "reader_test.go").read_text().partition(f"func {GROUP_TEST}(")[2].partition("\n}")[0]
    return [go.subtest(job, scenario) for scenario in dict.fromkeys(re.findall(r'scenario: +"(.+)"', function))]


SUITE = Suite("kafka-go", VERSION, install, stages, FAILURES)
