"""Runs an installed suite in Linux namespaces of its own.

Its network has only the loopback interface, so the suite finds its fixed ports free and can reach no other host. The kernel ends
all processes of the suite when the first one ends.
"""

import json
import subprocess
import sys
from pathlib import Path

from harness import BINARY, ROOT, Failure, inherited_environment, install

from .job import Results, Verdict

UNSHARE = ["unshare", "--map-root-user", "--net", "--pid", "--kill-child", "--mount-proc"]
RESULTS = "results.json"


def run_isolated(suite: str, installation: Path, logs: Path, only: str) -> Results:
    """Runs the jobs whose names match the expression `only`."""
    install([*UNSHARE, "true"], logs)  # Reports why, if the system forbids namespaces.
    # A proxy cannot be reached from the suite's network.
    environment = {name: value for name, value in inherited_environment().items() if not name.lower().endswith("_proxy")}
    environment |= {"HIGHWATER_BINARY": str(BINARY), "PYTHONPATH": f"{ROOT}/tests/interop/suites:{ROOT}/tests/e2e"}
    command = [*UNSHARE, sys.executable, "-B", "-m", "runner.stages", suite, str(installation), only]
    if subprocess.run(command, cwd=logs, env=environment).returncode != 0:
        raise Failure("the suite did not run to its end")
    return [(name, Verdict(verdict)) for name, verdict in json.loads((logs / RESULTS).read_text())]
