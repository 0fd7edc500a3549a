"""The tests of franz-go's client package, from the files that use a broker."""

from pathlib import Path

from harness import installed

from ecosystems import go
from runner.nodes import BOOTSTRAP, Nodes, create_user
from runner.suite import Stage, Suite

MODULE, VERSION = "github.com/twmb/franz-go", "1.22.3"
FAILURES = {
    r"^Test(ConsumeRegex|ConsumeRegexShareSkipsInternal|848RegexBrokerResolves)$": "expects the topic `__consumer_offsets`",
}
FILES = ["client", "consumer", "group", "produce_request", "share", "txn"]
USER, PASSWORD = "tester", "password-of-tester"
ENVIRONMENT = {
    "KGO_SEEDS": BOOTSTRAP,
    "KGO_TEST_SCRAM_SEEDS": BOOTSTRAP,
    "KGO_TEST_SCRAM": f"{USER}:{PASSWORD}",
    # By default, each pipeline copies 500,000 records through several topics, which is too much for a small machine.
    "KGO_TEST_RECORDS": "20000",
}


def install() -> Path:
    return installed(f"suites/franz-go-{VERSION}", [], lambda folder: go.build(folder, MODULE, VERSION, "./pkg/kgo"))


def stages(folder: Path) -> list[Stage]:
    jobs = go.jobs(folder, [folder / f"source/pkg/kgo/{name}_test.go" for name in FILES], ENVIRONMENT, seconds_max=600)
    return [Stage(Nodes({}, [9092, 9093, 9094]), jobs, jobs_at_once=3, prepare=lambda cluster: create_user(cluster, USER, PASSWORD))]


SUITE = Suite("franz-go", VERSION, install, stages, FAILURES)
