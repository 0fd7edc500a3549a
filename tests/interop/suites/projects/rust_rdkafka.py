"""The integration tests of rust-rdkafka, from the crate rdkafka."""

import re
from functools import partial
from pathlib import Path

from harness import installed

from ecosystems import c_library
from ecosystems.crates import copy_crate
from runner.job import Job, Results, Verdict
from runner.nodes import BOOTSTRAP, Nodes
from runner.suite import KAFKA_VERSION, Commands, Stage, Suite

VERSION = "0.39.0"
FAILURES = {
    r"::test_base_producer_timeout$": "expects that a new topic takes longer than 100 ms; here it is usually ready sooner",
}


def install() -> Path:
    c_library.library()
    return installed(f"suites/rust-rdkafka-{VERSION}", [], build)


def build(folder: Path) -> Commands:
    copy_crate("rdkafka", VERSION, folder)
    yield [
        "env", f"PKG_CONFIG_PATH={c_library.library()}/lib/pkgconfig", "CARGO_PROFILE_DEV_DEBUG=false", "CARGO_INCREMENTAL=0",
        "cargo", "test", "--locked", "--no-run", "--target-dir=target", "--features=dynamic-linking", "--test=test_*",
    ]


def stages(folder: Path) -> list[Stage]:
    environment = c_library.environment() | {"KAFKA_HOST": BOOTSTRAP, "KAFKA_VERSION": KAFKA_VERSION}
    jobs = []
    for file in sorted(folder.glob("tests/test_*.rs")):
        program = next(path for path in folder.glob(f"target/debug/deps/{file.stem}-*") if not path.suffix)
        for test in re.findall(r"^#\[(?:tokio::)?test\b.*?\bfn (\w+)", file.read_text(), re.MULTILINE | re.DOTALL):
            name = f"{file.stem.removeprefix('test_')}::{test}"
            jobs.append(Job(name, [program, "--include-ignored", "--exact", test], folder, environment, partial(parse, name)))
    return [Stage(Nodes({"kafka.broker_ids_from_zero": "true", "topic.partitions": 3}), jobs)]


def parse(name: str, output: str) -> Results:
    return [(name, Verdict.PASSED if "test result: ok. 1 passed" in output else Verdict.FAILED)]


SUITE = Suite("rust-rdkafka", VERSION, install, stages, FAILURES)
