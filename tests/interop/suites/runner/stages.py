"""The first process in a suite's namespaces: runs the stages, and writes logs and results to its working directory."""

import json
import os
import re
import resource
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from harness import Failure, Unavailable, install

from projects.catalog import SUITES

from .isolation import RESULTS
from .job import Job, Results, Verdict
from .suite import Stage, Suite, reason_for


def main(name: str, installation: str, only: str) -> None:
    suite, logs = SUITES[name], Path.cwd()
    install(["ip", "link", "set", "lo", "up"], logs)
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))  # librdkafka's tests abort when they fail.
    del os.environ["PYTHONPATH"], os.environ["HIGHWATER_BINARY"]  # They were meant for this process only.
    results: Results = []
    for number, stage in enumerate(suite.stages(Path(installation)), start=1):
        results += run_stage(suite, stage, only, logs / f"stage-{number}")
    (logs / RESULTS).write_text(json.dumps(results))


def run_stage(suite: Suite, stage: Stage, only: str, folder: Path) -> Results:
    """Runs the chosen jobs on a new cluster. A job that is usually left out runs if `only` asks for it."""
    left_out = [job.name for job in stage.jobs if not only and reason_for(job.name, suite.left_out)]
    jobs = [job for job in stage.jobs if re.search(only, job.name) and job.name not in left_out]
    results: Results = [(name, Verdict.LEFT_OUT) for name in left_out]
    if jobs:
        with stage.running(folder), ThreadPoolExecutor(stage.jobs_at_once) as pool:
            for found in pool.map(partial(run_job, folder), jobs):
                results += found
    return results


def run_job(folder: Path, job: Job) -> Results:
    """Runs a job, and prints a line about it."""
    began = time.monotonic()
    results = job.run(folder / (re.sub(r"[^\w.-]", "_", job.name) + ".log"))
    counts = ", ".join(f"{count} {verdict}" for verdict, count in Counter(verdict for _, verdict in results).items())
    print(f"  {job.name}: {counts} ({time.monotonic() - began:.0f} s)\n", end="", flush=True)
    return results


if __name__ == "__main__":
    try:
        main(*sys.argv[1:])
    except (Failure, Unavailable) as failure:
        sys.exit(f"  {failure}")
