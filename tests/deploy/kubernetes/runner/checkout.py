"""The files of this repository that the cases use."""

import os
from pathlib import Path

from runner.checks import output

ROOT = Path(__file__).resolve().parents[4]
CHART = ROOT / "deploy/helm/highwater"
TARGET = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
RELEASED_COMMIT = "1283e284"
RELEASED_VERSION = "0.6.0"
RELEASED_BINARY = TARGET / "released" / RELEASED_COMMIT / "highwater"


def released_chart(folder: Path) -> Path:
    """Unpacks the released chart from the Git history."""
    archive = folder / "released-chart.tar"
    output(
        "git",
        "-C",
        ROOT,
        "archive",
        "--output",
        archive,
        "--prefix",
        "released-chart/",
        f"{RELEASED_COMMIT}:deploy/helm/highwater",
    )
    output("tar", "--extract", "--file", archive, "--directory", folder)
    return folder / "released-chart"
