"""Turns a seed into a sequence. It knows which steps are likely to have an effect, but nothing about their outcome."""

from random import Random

from .settings import Settings
from .steps import DEAD_EXCHANGE, DEAD_QUEUE, FANOUT, QUEUES, WORK_QUEUES, Options, Step, Verb

ROUNDS_MAX = 3
ROUND_STEPS_MIN, ROUND_STEPS_MAX = 5, 10
WEIGHTS = {
    Verb.PUBLISH: 10, Verb.POLICY: 8, Verb.OPERATOR_POLICY: 2, Verb.GET: 5, Verb.CONSUME: 3, Verb.DECLARE: 1, Verb.BIND: 2,
    Verb.UNBIND: 1, Verb.PURGE: 1,
}
# These need an open channel.
HOLDING_WEIGHTS = {Verb.REJECT: 12, Verb.REQUEUE: 7, Verb.ACK: 2, Verb.CLOSE: 4, Verb.CANCEL: 1}


class Generator:
    def __init__(self, seed: int) -> None:
        self._random = Random(seed)
        self._settings = Settings(self._random)
        self._queues = WORK_QUEUES[: self._random.choice([1, 1, 2])]
        self._arguments = {queue: self._settings.arguments(queue) for queue in QUEUES}
        self._holding: set[str] = set()

    def sequence(self) -> list[Step]:
        dead_route = [self._declare(DEAD_QUEUE), Step(Verb.BIND, DEAD_QUEUE)]
        steps = [*map(self._declare, self._queues), *dead_route[: self._random.choice([0, 1, 2, 2])]]
        if self._random.random() < 0.4:
            steps.append(self._policy(Verb.POLICY))
        steps += (self._step(Verb.PUBLISH, queue) for queue in self._queues)
        for _ in range(self._random.randint(2, ROUNDS_MAX)):
            steps += (self._any_step() for _ in range(self._random.randint(ROUND_STEPS_MIN, ROUND_STEPS_MAX)))
            steps.append(Step(Verb.WAIT))
        return [part for step in steps[:-1] for part in self._split(step)]

    def _split(self, step: Step) -> list[Step]:
        """RabbitMQ's quorum queues dead-letter the messages of one nack in no fixed order, so each gets its own step."""
        if step.verb == Verb.REJECT and self._arguments[step.name].get("queue-type") == "quorum":
            return [Step(Verb.REJECT, step.name)] * int(step.options["count"])
        return [step]

    def _any_step(self) -> Step:
        queue = self._random.choice(self._queues)
        weights = WEIGHTS | (HOLDING_WEIGHTS if queue in self._holding else {})
        return self._step(self._random.choices(list(weights), list(weights.values()))[0], queue)

    def _step(self, verb: Verb, queue: str) -> Step:
        choice = self._random.choice
        count: Options = {"count": self._random.randint(1, 4)}
        match verb:
            case Verb.DECLARE:
                return self._declare(choice([queue, DEAD_QUEUE]))
            case Verb.BIND | Verb.UNBIND:
                name, exchange = choice([(DEAD_QUEUE, DEAD_EXCHANGE)] * 2 + [(queue, FANOUT)] * 2 + [(queue, DEAD_EXCHANGE)])
                return Step(verb, name, {"exchange": exchange})
            case Verb.POLICY | Verb.OPERATOR_POLICY:
                return self._policy(verb)
            case Verb.PUBLISH:
                route = {"exchange": FANOUT} if self._random.random() < 0.1 else {}
                return Step(verb, queue, {**count, **route, **self._settings.message()})
            case Verb.GET | Verb.CONSUME:
                self._holding.add(queue)
                return Step(verb, queue, count)
            case Verb.ACK | Verb.REJECT | Verb.REQUEUE:
                return Step(verb, queue, count)
            case Verb.CLOSE:
                self._holding.remove(queue)
        return Step(verb, queue)

    def _declare(self, queue: str) -> Step:
        return Step(Verb.DECLARE, queue, self._arguments[queue])

    def _policy(self, verb: Verb) -> Step:
        name = self._random.choice(["low", "low", "low", "high"])
        options = dict(self._settings.policy() if verb == Verb.POLICY else self._settings.operator_policy())
        if not options or self._random.random() < 0.1:
            return Step(verb, name)
        if self._random.random() < 0.3:
            options["queue"] = self._random.choice(self._queues)
        if self._random.random() < 0.2:
            options["apply-to"] = self._random.choice(["all", "classic_queues", "quorum_queues"])
        return Step(verb, name, options)
