"""The integration tests of kafka-python, from its source distribution."""

import re
import sys
from pathlib import Path

from harness import install as output_of
from harness import installed

from runner.job import Job, Results, Verdict
from runner.nodes import BOOTSTRAP, Nodes
from runner.suite import Commands, Stage, Suite

VERSION = "3.0.12"
# The latest version that this client knows. One test compares it with what the client infers from the API versions.
KAFKA_VERSION = "4.3.0"
LEFT_OUT = {r"^(sasl|ssl)::": "starts Apache Kafka itself"}
REQUIREMENTS = Path(__file__).with_name("kafka-python-requirements.txt")
# The distribution lacks this module, which controls the broker's process. Tests of a running broker never use its classes.
SERVICE_MODULE = "ExternalService = SpawnedService = lambda *arguments: None\n"


def install() -> Path:
    return installed(f"suites/kafka-python-{VERSION}", [REQUIREMENTS], build)


def build(folder: Path) -> Commands:
    yield [sys.executable, "-m", "venv", "environment"]
    yield ["environment/bin/pip", "install", "--requirement", REQUIREMENTS.name]
    yield ["environment/bin/pip", "download", "--no-deps", "--no-binary=kafka-python", f"kafka-python=={VERSION}"]
    yield ["tar", "--extract", "--no-same-owner", "--strip-components=1", f"--file=kafka_python-{VERSION}.tar.gz"]
    (folder / "test/__init__.py").touch()
    (folder / "test/service.py").write_text(SERVICE_MODULE)


def stages(folder: Path) -> list[Stage]:
    pytest = [folder / "environment/bin/python", "-m", "pytest"]
    # KAFKA_ROOT must exist, but these tests run none of its scripts.
    environment = {"KAFKA_URI": f"kafka://{BOOTSTRAP}", "KAFKA_VERSION": KAFKA_VERSION, "KAFKA_ROOT": str(folder)}
    collected = output_of([*pytest, "--collect-only", "--quiet", "test/integration"], folder).splitlines()
    jobs = [Job(short_name(test), [*pytest, "--verbose", test], folder, environment, parse) for test in collected if "::" in test]
    settings = {"kafka.broker_ids_from_zero": "true", "topic.partitions": 4, "groups.classic_session_timeout_min": "1s"}
    return [Stage(Nodes(settings), jobs)]


def short_name(test: str) -> str:
    """Turns `test/integration/test_admin_integration.py::test_a` into `admin::test_a`."""
    return test.removeprefix("test/integration/test_").replace("_integration.py", "")


def parse(output: str) -> Results:
    lines = re.findall(r"^(test/\S+::.+?) (PASSED|FAILED|SKIPPED)\b", output, re.MULTILINE)
    return [(short_name(test), Verdict[word]) for test, word in lines]


SUITE = Suite("kafka-python", VERSION, install, stages, {}, LEFT_OUT)
