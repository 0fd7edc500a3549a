"""Recognizes the rows of the table "Differences" in docs/reference/rabbitmq.md that a sequence can reach.

A rule sees symptoms, not causes. So none excuses a loss, unless Highwater has kept another message in its place.
"""

from .comparison import Comparison, Verdict
from .steps import DEAD_QUEUE, Step, Verb, values


def documented(found: Comparison) -> str | None:
    """Returns the documented difference that explains the verdict."""
    steps, verdict = found.steps, found.verdict
    if verdict == Verdict.SAME or verdict == Verdict.LOST and not found.messages(Verdict.KEPT):
        return None
    if _has_limit(steps) and values(steps, "max-priority") and values(steps, "priority"):
        return "a full queue drops its oldest message, whatever its priority"
    refuses_others = found.rabbitmq.confirmed != found.highwater.confirmed
    if verdict == Verdict.ANSWER and refuses_others and _is_quorum(steps, steps[-1].name) and _can_refuse(steps):
        return "the maximum length is exact"
    if verdict == Verdict.KEPT and all(_is_unwanted_dead_letter(found, message) for message in found.messages(verdict)):
        return "dead letters are never rejected"
    if verdict == Verdict.KEPT and _rejects_into_missing_queue(steps):
        return "a rejected message waits for a missing dead-letter queue"
    if _has_limit(steps) and "reject-publish-dlx" in values(steps, "overflow") and _is_quorum(steps, steps[-1].name):
        return "a quorum queue accepts reject-publish-dlx"
    if verdict == Verdict.ANSWER and not refuses_others and _has_returns(steps) and _is_quorum(steps, steps[-1].name):
        return "a returned message keeps its position" if _delivers_as_many(found) else None
    return None


def _rejects_into_missing_queue(steps: list[Step]) -> bool:
    is_missing = any(not _declarations(steps, str(name)) for name in values(steps, "dead-letter-routing-key"))
    return is_missing and any(step.verb in (Verb.REJECT, Verb.REQUEUE, Verb.CLOSE) for step in steps)


def _has_returns(steps: list[Step]) -> bool:
    return any(step.verb in (Verb.REQUEUE, Verb.CLOSE) for step in steps)


def _delivers_as_many(found: Comparison) -> bool:
    return found.rabbitmq.answers[-1].count(":") == found.highwater.answers[-1].count(":") > 0


def _has_limit(steps: list[Step]) -> bool:
    return bool(values(steps, "max-length", "max-length-bytes"))


def _can_refuse(steps: list[Step]) -> bool:
    return _has_limit(steps) and bool(values(steps, "overflow") - {"drop-head"})


def _declarations(steps: list[Step], queue: str) -> list[Step]:
    return [step for step in steps if (step.verb, step.name) == (Verb.DECLARE, queue)]


def _is_quorum(steps: list[Step], queue: str) -> bool:
    return "quorum" in values(_declarations(steps, queue), "queue-type")


def _is_unwanted_dead_letter(found: Comparison, message: int) -> bool:
    surplus = found.highwater.queues_with(message) - found.rabbitmq.queues_with(message)
    return surplus == {DEAD_QUEUE} and _can_refuse(_declarations(found.steps, DEAD_QUEUE))
