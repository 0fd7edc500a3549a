"""What a client saw of one play. Messages are numbered from 1, in the order of publishing."""

from dataclasses import dataclass, field


@dataclass
class Outcome:
    # For each step: confirms, errors, and the messages that were delivered before the next step.
    answers: list[str] = field(default_factory=list)
    confirmed: list[int] = field(default_factory=list)
    # The waiting and held messages of each queue at the end, sorted and without duplicates.
    survivors: dict[str, list[int]] = field(default_factory=dict)

    def queues_with(self, message: int) -> set[str]:
        return {queue for queue, messages in self.survivors.items() if message in messages}
