"""The steps of a sequence, and their text: one line each, such as `declare a queue-type=quorum max-length=3`."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum, auto
from typing import Self

# Only these have policies, time limits and dead letters. So a message expires at most twice during one wait.
WORK_QUEUES = ["a", "b"]
DEAD_QUEUE = "dead"
QUEUES = [*WORK_QUEUES, DEAD_QUEUE]
# A fanout exchange that is missing until its first binding.
DEAD_EXCHANGE = "dlx"
FANOUT = "amq.fanout"
# The two policies differ in priority, because RabbitMQ leaves a tie undefined.
POLICY_PRIORITIES = {"low": 0, "high": 1}
# A short time ends during the next wait, and never before it. A long time never ends.
SHORT, LONG = "short", "long"

Options = Mapping[str, int | str]


class Verb(StrEnum):
    DECLARE = auto()
    BIND = auto()
    UNBIND = auto()
    POLICY = auto()
    OPERATOR_POLICY = "operator-policy"
    PUBLISH = auto()
    GET = auto()
    CONSUME = auto()
    CANCEL = auto()
    ACK = auto()
    REJECT = auto()
    REQUEUE = auto()
    CLOSE = auto()
    PURGE = auto()
    WAIT = auto()


@dataclass(frozen=True)
class Step:
    """A step can be played in any state, so a sequence stays valid when steps or options are removed."""

    verb: Verb
    name: str = ""
    options: Options = field(default_factory=dict)

    @classmethod
    def parse(cls, line: str) -> Self:
        verb, *words = line.split()
        pairs = (word.split("=", 1) for word in words[1:])
        return cls(Verb(verb), "".join(words[:1]), {key: int(text) if text.lstrip("-").isdigit() else text for key, text in pairs})

    def __str__(self) -> str:
        return " ".join([self.verb, self.name, *(f"{key}={value}" for key, value in self.options.items())]).strip()


def parse(text: str) -> list[Step]:
    """Skips empty lines, and comments after `#`."""
    return [Step.parse(step) for line in text.splitlines() if (step := line.partition("#")[0].strip())]


def values(steps: list[Step], *keys: str) -> set[int | str]:
    """Returns all values that the steps give to these options."""
    return {step.options[key] for step in steps for key in keys if key in step.options}
