"""Where a client runs: on the host, or in a container beside the nodes."""

import sys
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from harness import BINARY, ROOT
from shell import run


@dataclass(frozen=True)
class Place:
    prefix: Sequence[str]

    def run(self, *command: object) -> str:
        return run(*self.prefix, *command)

    def use(self, protocol: str, address: str, name: str, *login: Path) -> list[str]:
        """Writes and reads with client.py. For Kafka, returns the advertised brokers."""
        python = ["env", f"HIGHWATER_BINARY={BINARY}", f"PYTHONPATH={ROOT / 'tests/e2e'}", sys.executable]
        return self.run(*python, Path(__file__).with_name("client.py"), protocol, address, name, *login).split()


HOST = Place([])
