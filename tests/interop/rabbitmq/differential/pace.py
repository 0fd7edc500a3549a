"""All times of a play.

Waits divide a sequence into rounds. The outcome does not depend on the machine's speed as long as

    length of a round < short time < length of a wait
"""

from dataclasses import dataclass

from .steps import LONG, SHORT, WORK_QUEUES, Options, Step, Verb, values

# AMQP has no reply to an acknowledgement, and none that says when a delivery or a dead letter has arrived.
STEP_SECONDS = 0.15
# Both brokers answer before a policy has reached its queues.
POLICY_SECONDS = 0.5
# Both brokers retry an at-least-once dead letter within this time.
RETRY_SECONDS = 2.5
# What a round may take beyond its pauses, and how late a broker may act on a deadline.
SLACK_SECONDS = 3.0
LONG_MS = 3_600_000


class Overrun(Exception):
    """A round took so long that a short time may have ended in it. The play proves nothing."""


@dataclass(frozen=True)
class Pace:
    steps: list[Step]
    # Multiplies all times.
    slowness: int

    @property
    def quiet_seconds(self) -> float:
        return STEP_SECONDS * self.slowness

    @property
    def retry_seconds(self) -> float:
        retries = "at-least-once" in values(self.steps, "dead-letter-strategy")
        return (RETRY_SECONDS if retries else POLICY_SECONDS) * self.slowness

    @property
    def short_seconds(self) -> float:
        rounds = [0.0]
        for place, step in enumerate(self.steps):
            if step.verb == Verb.WAIT:
                rounds.append(0)
            else:
                rounds[-1] += self.seconds_after(place)
        return max(rounds) + SLACK_SECONDS * self.slowness

    def seconds_after(self, place: int) -> float:
        played = self.steps[: place + 1]
        verb = played[-1].verb
        if verb == Verb.WAIT:
            return _expiries_max(played) * self.short_seconds + SLACK_SECONDS * self.slowness
        is_policy = verb in (Verb.POLICY, Verb.OPERATOR_POLICY)
        may_have_dead_letters = any(step.verb in (Verb.REJECT, Verb.REQUEUE, Verb.CLOSE, Verb.WAIT) for step in played)
        if may_have_dead_letters and (is_policy or verb in (Verb.BIND, Verb.DECLARE)):
            return self.retry_seconds
        return POLICY_SECONDS * self.slowness if is_policy else self.quiet_seconds

    def in_milliseconds(self, options: Options) -> dict[str, int | str]:
        times: dict[int | str, int] = {SHORT: round(self.short_seconds * 1000), LONG: LONG_MS}
        return {key: times.get(value, value) for key, value in options.items()}

    def check_round(self, seconds: float) -> None:
        if _expiries_max(self.steps) and seconds > self.short_seconds - self.quiet_seconds:
            raise Overrun(f"a round took {seconds:.1f} s, and a short time is {self.short_seconds:.1f} s")


def _expiries_max(steps: list[Step]) -> int:
    """Counts the short times that can follow each other: a dead letter can expire again in its next queue."""
    if SHORT in values(steps, "message-ttl") and values(steps, "dead-letter-exchange"):
        return len({step.name for step in steps if step.verb == Verb.DECLARE}.intersection(WORK_QUEUES))
    return int(SHORT in values(steps, "message-ttl", "expiration", "expires"))
