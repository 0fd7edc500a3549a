"""Judges two outcomes of the same sequence, without any IO."""

from dataclasses import dataclass
from enum import StrEnum

from .outcome import Outcome
from .steps import Step


class Verdict(StrEnum):
    """From the worst to the best."""

    LOST = "LOST"
    KEPT = "kept"
    ELSEWHERE = "elsewhere"
    ANSWER = "other answer"
    SAME = "same"


@dataclass(frozen=True)
class Comparison:
    steps: list[Step]
    rabbitmq: Outcome
    highwater: Outcome

    @property
    def comparable_steps(self) -> list[Step]:
        """Ends with the first step whose answers differ. After it, `reject` or `ack` may mean different messages."""
        pairs = enumerate(zip(self.rabbitmq.answers, self.highwater.answers, strict=True))
        return next((self.steps[: place + 1] for place, (theirs, ours) in pairs if theirs != ours), self.steps)

    @property
    def verdict(self) -> Verdict:
        if self.comparable_steps == self.steps:
            for verdict in (Verdict.LOST, Verdict.KEPT, Verdict.ELSEWHERE):
                if self.messages(verdict):
                    return verdict
        return Verdict.SAME if self.rabbitmq.answers == self.highwater.answers else Verdict.ANSWER

    def messages(self, verdict: Verdict) -> list[int]:
        """Leaves out messages that a broker has refused: their publisher still has them."""
        confirmed = set(self.rabbitmq.confirmed).intersection(self.highwater.confirmed)
        return [message for message in sorted(confirmed) if self._fate(message) == verdict]

    def confirms(self, earlier: "Comparison") -> bool:
        return (self.steps, self.verdict) == (earlier.steps, earlier.verdict)

    def __str__(self) -> str:
        """`run --file` can play this text."""
        lines = []
        for step, theirs, ours in zip(self.steps, self.rabbitmq.answers, self.highwater.answers, strict=True):
            answer = ours if ours == theirs else f"RabbitMQ: {theirs or 'nothing'}; Highwater: {ours or 'nothing'}"
            lines.append(f"{step!s:40}  # {answer}" if answer else str(step))
        for name, outcome in [("RabbitMQ", self.rabbitmq), ("Highwater", self.highwater)]:
            queues = ", ".join(f"{messages} in {queue}" for queue, messages in sorted(outcome.survivors.items()))
            lines.append(f"# {name} has {queues or 'nothing'}")
        return "\n".join(f"    {line}" for line in lines)

    def _fate(self, message: int) -> Verdict:
        theirs, ours = self.rabbitmq.queues_with(message), self.highwater.queues_with(message)
        if len(ours) == len(theirs):
            return Verdict.SAME if ours == theirs else Verdict.ELSEWHERE
        return Verdict.LOST if len(ours) < len(theirs) else Verdict.KEPT
