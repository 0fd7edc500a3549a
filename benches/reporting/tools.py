"""Installs the other systems and the load generators outside the checkout, and runs commands."""

import functools
import os
import shutil
import subprocess
from pathlib import Path

from harness import CACHE, Failure, Unavailable, install

BENCHES = Path(__file__).resolve().parents[1]
TOOLS = CACHE / "benches"
KAFKA_VERSION = "4.4.0"
MIRROR_MAKER_VERSION = "4.2.0"
NATS_VERSION = "2.15.3"


@functools.cache
def kafka_tools() -> Path:
    """Returns the script that runs Kafka's programs, and sets the environment in which it finds the jars."""
    os.environ.update(HIGHWATER_KAFKA_VERSION=KAFKA_VERSION, HIGHWATER_KAFKA_LIB=str(TOOLS / f"kafka-{KAFKA_VERSION}"))
    install([BENCHES.parent / "tests/interop/kafka/fetch-jars.sh"], BENCHES)
    return BENCHES / "kafka-tools"


@functools.cache
def mirror_maker_java() -> tuple[str, ...]:
    """Returns the beginning of a command that runs MirrorMaker 2, or a tool of its version."""
    choice = [f"HIGHWATER_KAFKA_VERSION={MIRROR_MAKER_VERSION}", f"HIGHWATER_KAFKA_LIB={TOOLS}/kafka-{MIRROR_MAKER_VERSION}"]
    return "java", "-cp", install(["env", *choice, BENCHES.parent / "tests/interop/kafka/fetch-jars.sh", "tools"], BENCHES) + "/*"


@functools.cache
def nats_server() -> Path:
    install(["env", f"GOBIN={TOOLS}", "go", "install", f"github.com/nats-io/nats-server/v2@v{NATS_VERSION}"], BENCHES)
    return TOOLS / "nats-server"


def rabbitmq_server() -> str:
    """Prefers the script that Debian's and Ubuntu's launcher calls, because that launcher changes the user."""
    found = shutil.which("/usr/lib/rabbitmq/bin/rabbitmq-server") or shutil.which("rabbitmq-server")
    if not found or not shutil.which("epmd"):
        raise Unavailable("rabbitmq-server and epmd must be on the PATH: install the package rabbitmq-server")
    return found


@functools.cache
def load_generator(name: str) -> Path:
    """Builds a program of benches/load."""
    install(["go", "build", "-buildvcs=false", "-o", TOOLS / name], BENCHES / "load" / name)
    return TOOLS / name


@functools.cache
def record_load_generator() -> Path:
    """It is a module of its own, and uses the stubs of clients/go."""
    return load_generator("record-load")


def run(program: Path, *arguments: object) -> str:
    """Runs a program to its end, and returns its output."""
    done = subprocess.run([program, *map(str, arguments)], capture_output=True, text=True)
    if done.returncode != 0:
        raise Failure(f"{program.name} ended with status {done.returncode}: {done.stderr.strip()[-1000:]}")
    return done.stdout
