"""An operator who types the commands of the manual, and the machines on which they act.

Each machine is a loopback address of its own, so that the nodes have the default ports.
"""

import os
import pty
import random
import re
import shutil
import subprocess
from collections.abc import Callable, Mapping
from pathlib import Path

from harness import BINARY, PATIENCE_SECONDS, ROOT, Failure, Program, inherited_environment

# What stands in for the steps that are no commands of Highwater, by the start of their line.
ByHand = Mapping[str, Callable[[], object]]
HOSTS = [*(f"node-{node}.example.com" for node in range(1, 5)), "new-3.example.com"]


class Page:
    """The `sh` blocks of a page, by their headings. Each can be taken once."""

    def __init__(self, name: str) -> None:
        self.text = (ROOT / "docs" / name).read_text()
        self._blocks: dict[str, list[list[str]]] = {}
        heading = ""
        for title, language, code in re.findall(r"^#+ ([^\n]*)|^ *```(\w+)\n(.*?)^ *```", self.text, re.MULTILINE | re.DOTALL):
            heading = title or heading
            if language == "sh":
                self._blocks.setdefault(heading, []).append([line.strip() for line in code.splitlines()])

    def take(self, heading: str) -> list[str]:
        """Returns the lines of the next block below this heading."""
        return self._blocks[heading].pop(0)

    def code(self, language: str, containing: str) -> str:
        blocks: list[str] = re.findall(rf"```{language}\n(.*?)```", self.text, re.DOTALL)
        return next(block for block in blocks if containing in block)

    def untaken(self) -> list[str]:
        return [heading for heading, blocks in self._blocks.items() if blocks]


class Operator:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.nodes: dict[int, Program] = {}
        network = ".".join(str(random.SystemRandom().randrange(1, 128)) for _ in range(2))
        # What the manual's examples stand for.
        self.names = {host: f"127.{network}.{number}" for number, host in enumerate(HOSTS, 1)} | {
            "/var/lib/highwater": str(self.data(1)), "/etc/highwater/highwater.toml": str(self.configuration(1)),
        }
        self.environment = inherited_environment() | {
            "PATH": f"{BINARY.parent}:{os.environ['PATH']}", "XDG_CONFIG_HOME": str(folder / "config"),
        }

    def data(self, node: int) -> Path:
        return self.folder / f"data-{node}"

    def configuration(self, node: int) -> Path:
        return self.folder / f"etc-{node}.toml"

    def prepare(self, size: int, **settings: str) -> None:
        """Creates a cluster with TLS, and logs in as its administrator."""
        self.run(f"highwater cluster prepare {' '.join(HOSTS[:size])}")
        for node in range(1, size + 1):
            self.install(node)
            self.start(node, **settings)
        self.run("export HIGHWATER_PROFILE=highwater-secrets/admin.toml")
        self.wait_until_healthy()

    def install(self, node: int) -> None:
        shutil.copy(self.folder / f"highwater-secrets/node-{node}.toml", self.configuration(node))

    def start(self, node: int, **settings: str) -> None:
        """Starts a node, after it has stopped the running one. The settings are variables without their prefix."""
        self.stop(node)
        command = [BINARY, "serve", "--config", self.configuration(node), "--data-dir", self.data(node)]
        variables = {f"HIGHWATER_{name}": value for name, value in ({"GROUPS_SHARDS": "2"} | settings).items()}
        self.nodes[node] = Program(f"node-{node}", command, self.folder, environment=variables)

    def stop(self, node: int) -> None:
        if node in self.nodes:
            self.nodes.pop(node).stop()

    def wipe(self, node: int) -> None:
        self.stop(node)
        shutil.rmtree(self.data(node))

    def wait_until_healthy(self) -> None:
        self.run(f"highwater cluster status --wait healthy --timeout {PATIENCE_SECONDS - 10}s")

    def follow(self, lines: list[str], by_hand: ByHand = {}, *, answer: str = "yes", statuses: Mapping[str, int] = {}) -> str:
        """Carries out a block of the manual, and returns what it has printed. `statuses` has the commands that must not end with 0."""
        printed = ""
        for line in lines:
            if step := next((step for start, step in by_hand.items() if line.startswith(start)), None):
                step()
            elif line.startswith(("highwater ", "export ", "(umask ", "echo ", "printf ")):
                status = next((status for start, status in statuses.items() if line.startswith(start)), 0)
                printed += self.run(line, answer=answer, status=status)
            else:
                raise Failure(f"the test does not know this step of the manual: {line}")
        return printed

    def run(self, line: str, *, answer: str = "yes", status: int = 0) -> str:
        """Types a line on a terminal, and then the answer to a question that it may ask. Returns its standard output."""
        line = self.translate(line)
        if exported := re.fullmatch(r"export (\w+)=(\S+)", line):
            self.environment[exported[1]] = exported[2]
            return ""
        keyboard, terminal = pty.openpty()
        with open(keyboard, "w") as keys, open(terminal) as typed:
            print(answer, file=keys, flush=True)
            done = subprocess.run(
                ["bash", "-o", "pipefail", "-c", line], cwd=self.folder, env=self.environment, stdin=typed, capture_output=True,
                text=True, timeout=PATIENCE_SECONDS,
            )
        if done.returncode != status:
            raise Failure(f"{line}\nended with {done.returncode}:\n{done.stdout}{done.stderr}")
        return done.stdout

    def translate(self, text: str) -> str:
        for example, real in self.names.items():
            text = text.replace(example, real)
        return text

    def fill(self, topic: str, options: str = "") -> None:
        """Creates a topic with the numbers from 1 to 100."""
        self.run(f"highwater topic create {topic} {options} && seq 100 | highwater produce {topic}")

    def count(self, topic: str, options: str = "") -> int:
        return len(self.run(f"highwater consume {topic} --from earliest --until-end {options}").splitlines())

    def close(self) -> None:
        for program in self.nodes.values():
            program.kill()
