"""The tests of rabbit-hole, the Go client of RabbitMQ's management API on which the Terraform provider is built."""

import json
import re
from pathlib import Path

from harness import installed

from ecosystems import go
from runner.job import Job, Results, Verdict
from runner.managed_broker import USER, ManagedBroker
from runner.suite import MANAGEMENT_PAGE, Commands, Stage, Suite

VERSION = "3.5.0"
FEDERATION = "they create an upstream, and Highwater has no federation"
FAILURES = {
    r"declares a shovel|reports status of Shovels": "they create a shovel, and Highwater has none",
    r"(the upstream|list of (upstreams|links))$|upstream definition is bad": FEDERATION,
    r"^PUT /api/parameters/.* creates the parameter$|^GET /api/parameters when there are runtime": FEDERATION,
    r"lists deprecated feature flags$": "expects a deprecated feature, and Highwater plans to remove none",
}
VERDICTS = {"passed": Verdict.PASSED, "pending": Verdict.SKIPPED, "skipped": Verdict.SKIPPED}
SECONDS_MAX = 1800


def install() -> Path:
    return installed(f"suites/rabbit-hole-{VERSION}", [], build)


def build(folder: Path) -> Commands:
    copy, compile_tests = go.build(folder, "github.com/michaelklishin/rabbit-hole/v3", VERSION)
    yield copy
    # Some tests of federation name other hosts, to which RabbitMQ could try to connect.
    tests = folder / "source/rabbithole_test.go"
    tests.write_text(re.sub(r"amqp://(server-name|example\.com|128\.0\.0\.\d)", "amqp://127.0.0.2", tests.read_text()))
    yield compile_tests


def stages(folder: Path) -> list[Stage]:
    """The tests share the broker's state, so they run in one process, and always in the same order."""
    report = Path("report.json").absolute()
    command = [folder / "tests", "-ginkgo.no-color", "-ginkgo.seed=1", f"-ginkgo.json-report={report}"]
    job = Job("specs", command, folder / "source", {}, lambda _: parse(report), SECONDS_MAX)
    users = {USER: "administrator", "policymaker": "policymaker"}
    return [Stage(ManagedBroker("rabbitmq@localhost", ["/", "rabbit/hole"], users), [job])]


def parse(report: Path) -> Results:
    specs = json.loads(report.read_text())[0]["SpecReports"] if report.exists() else []
    return [
        (" ".join([*spec["ContainerHierarchyTexts"][1:], spec["LeafNodeText"]]), VERDICTS.get(spec["State"], Verdict.FAILED))
        for spec in specs if spec["LeafNodeType"] == "It"
    ]


SUITE = Suite("rabbit-hole", VERSION, install, stages, FAILURES, page=MANAGEMENT_PAGE)
