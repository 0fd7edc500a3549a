"""Builds and runs the tests of a Go module."""

import json
import re
from collections.abc import Iterable, Mapping
from dataclasses import replace
from pathlib import Path

from harness import install

from runner.job import Job, Results, Verdict
from runner.suite import Commands

VERDICTS = {"PASS": Verdict.PASSED, "FAIL": Verdict.FAILED, "SKIP": Verdict.SKIPPED}


def build(folder: Path, module: str, version: str, package: str = ".", tags: str = "") -> Commands:
    """Copies a module to `source` in the folder, and compiles the tests of one package to the program `tests`."""
    downloaded = json.loads(install(["go", "mod", "download", "-json", f"{module}@v{version}"], folder))["Dir"]
    yield ["cp", "--recursive", "--no-preserve=mode", "--no-target-directory", downloaded, "source"]
    # With -mod=mod, Go may correct the language version in go.mod, which kafka-go needs.
    yield ["go", "-C", "source", "test", "-c", "-mod=mod", "-vet=off", f"-tags={tags}", "-o", folder / "tests", package]


def jobs(folder: Path, files: Iterable[Path], environment: Mapping[str, str], seconds_max: int = 180) -> list[Job]:
    """Returns a job for each test function in the files."""
    # Go's own time limit comes first, because it prints what the test waits for.
    command = [folder / "tests", "-test.v", f"-test.timeout={seconds_max}s"]
    return [
        Job(name, [*command, f"-test.run=^{name}$"], file.parent, environment, parse, seconds_max + 30)
        for file in sorted(files)
        for name in re.findall(r"^func (Test\w+)\(\w+ \*testing\.T\)", file.read_text(), re.MULTILINE)
    ]


def subtest(job: Job, title: str) -> Job:
    """Returns a job for only the subtests with this title. Go numbers the titles that repeat."""
    name = title.replace(" ", "_")
    return replace(job, name=f"{job.name}/{name}", command=[*job.command, rf"-test.run=^{job.name}$/^{name}(#\d+)?$"])


def parse(output: str) -> Results:
    """Counts a function as one test. If it fails, names the subtests that failed, so that a reason for one cannot hide another."""
    results = [(name, VERDICTS[word]) for word, name in re.findall(r"^ *--- (PASS|FAIL|SKIP): (\S+)", output, re.MULTILINE)]
    failed = [name for name, verdict in results if verdict is Verdict.FAILED]
    innermost: Results = [(name, Verdict.FAILED) for name in failed if not any(other.startswith(f"{name}/") for other in failed)]
    return innermost or [(name, verdict) for name, verdict in results if "/" not in name]
