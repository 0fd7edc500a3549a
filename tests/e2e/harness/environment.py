"""What the caller's variables choose, and which of them a program inherits."""

import os
import random
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "highwater"
TARGET = Path(os.environ.get("CARGO_TARGET_DIR") or ROOT / "target")
BINARY = Path(os.environ.get("HIGHWATER_BINARY") or TARGET / "release/highwater").absolute()
# One case of each long kind is enough.
IS_QUICK = os.environ.get("HIGHWATER_DEPTH") == "quick"
# A node refuses a variable with its prefix that is no setting, and must not find the caller's keys for S3.
WITHHELD_PREFIXES = ("HIGHWATER_", "AWS_", "RESTORE_AWS_")


def inherited_environment() -> dict[str, str]:
    return {name: value for name, value in os.environ.items() if not name.startswith(WITHHELD_PREFIXES)}


def seed() -> int:
    """Returns HIGHWATER_SEED, or else 1. If the variable is `random`, each call draws a new seed."""
    chosen = os.environ.get("HIGHWATER_SEED") or "1"
    return random.SystemRandom().getrandbits(32) if chosen == "random" else int(chosen)
