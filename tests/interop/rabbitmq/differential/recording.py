"""RabbitMQ's outcomes for a few seeds, for tests that run without it.

A recording contains its steps, so it stays valid when the generator changes.
"""

import json
from dataclasses import asdict
from pathlib import Path

from harness import Failure

from .broker import Broker
from .outcome import Outcome
from .player import play
from .steps import Step, parse

FOLDER = Path(__file__).parent / "recorded"


def record(rabbitmq: Broker, name: str, steps: list[Step]) -> None:
    outcome = play(rabbitmq, steps, slowness=2)
    if outcome != play(rabbitmq, steps, slowness=3):
        raise Failure(f"RabbitMQ's outcome of {name} depends on timing: choose another sequence")
    ending = asdict(outcome)
    lines = [f"{step!s:40}  # {answer}" if answer else str(step) for step, answer in zip(steps, ending.pop("answers"), strict=True)]
    (FOLDER / f"{name}.txt").write_text("\n".join([*lines, f"# {json.dumps(ending, sort_keys=True)}\n"]))


def read(file: Path) -> tuple[list[Step], Outcome]:
    text = file.read_text()
    *answers, ending = (line.partition("# ")[2] for line in text.splitlines())
    return parse(text), Outcome(answers, **json.loads(ending))
