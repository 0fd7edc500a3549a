"""AMQPStorm's tests of RabbitMQ's management API, from its source distribution."""

import re
import sys
from pathlib import Path

from harness import installed

from runner.job import Job, Results, Verdict
from runner.managed_broker import AMQP, MANAGEMENT, USER, ManagedBroker
from runner.suite import MANAGEMENT_PAGE, Commands, Stage, Suite

VERSION = "3.1.4"
PACKAGES = ["pamqp==4.0.0", "pytest==9.2.0", "requests==2.34.2"]
TESTS = "amqpstorm/tests/functional/management"
# The defaults lead to the author's own broker.
ENVIRONMENT = {
    "AMQP_HOST": "127.0.0.1", "AMQP_SSL_HOST": "127.0.0.1", "AMQP_USERNAME": USER, "AMQP_PASSWORD": USER,
    "AMQP_URI": f"amqp://{USER}:{USER}@{AMQP}/%2F", "AMQP_SSL_URI": f"amqps://{USER}:{USER}@{AMQP}/%2F",
    "AMQP_HTTP_URL": f"http://{MANAGEMENT}",
}
# A test expects this name.
CLUSTER_NAME = "rabbit@rmq.eandersson.net"


def install() -> Path:
    return installed(f"suites/amqpstorm-{VERSION}", [], build)


def build(folder: Path) -> Commands:
    yield [sys.executable, "-m", "venv", "environment"]
    yield ["environment/bin/pip", "install", *PACKAGES]
    yield ["environment/bin/pip", "download", "--no-deps", "--no-binary=amqpstorm", f"amqpstorm=={VERSION}"]
    yield ["tar", "--extract", "--no-same-owner", "--strip-components=1", f"--file=amqpstorm-{VERSION}.tar.gz"]
    # One test needs an address where nobody listens, and names another host for that.
    tests = folder / TESTS / "test_api.py"
    tests.write_text(tests.read_text().replace("192.168.1.50", "127.0.0.1:1"))


def stages(folder: Path) -> list[Stage]:
    pytest = [folder / "environment/bin/python", "-m", "pytest", "--verbose"]
    files = sorted((folder / TESTS).glob("test_*.py"))
    jobs = [Job(file.stem, [*pytest, file], folder, ENVIRONMENT, parse) for file in files]
    return [Stage(ManagedBroker(CLUSTER_NAME, ["/"], {USER: "administrator"}), jobs)]


def parse(output: str) -> Results:
    lines = re.findall(r"^\S+::(\w+) (PASSED|FAILED|SKIPPED)\b", output, re.MULTILINE)
    return [(test, Verdict[word]) for test, word in lines]


SUITE = Suite("amqpstorm", VERSION, install, stages, {}, page=MANAGEMENT_PAGE)
