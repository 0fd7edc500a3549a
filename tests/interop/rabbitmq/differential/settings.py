"""Draws the arguments of queues and the definitions of policies.

Each seed uses only a few features. With all of them at once, hardly a message would live long enough to meet a second one.
"""

from enum import Enum, auto
from random import Random

from .steps import DEAD_EXCHANGE, DEAD_QUEUE, LONG, SHORT, WORK_QUEUES, Options

PRIORITY_MAX = 3
OPERATOR_KEYS = {"message-ttl", "expires", "max-length", "max-length-bytes", "delivery-limit", "overflow"}
QUORUM_KEYS = {"delivery-limit", "dead-letter-strategy"}
# Each makes at least one queue type skip the whole policy.
FOREIGN_KEYS: list[Options] = [{"queue-mode": "lazy"}, {"max-age": "1D"}, {"max-in-memory-length": 100}, {"delivery-limit": 10}]


class Feature(Enum):
    TTL = auto()
    EXPIRATION = auto()
    EXPIRES = auto()
    LENGTH = auto()
    BYTES = auto()
    OVERFLOW = auto()
    DEAD_LETTERS = auto()
    STRATEGY = auto()
    DELIVERY_LIMIT = auto()
    PRIORITIES = auto()
    AUTO_DELETE = auto()
    FOREIGN_KEYS = auto()


class Settings:
    def __init__(self, random: Random) -> None:
        self._random = random
        self.features = random.sample(list(Feature), random.randint(2, 4))
        if random.random() < 0.6:
            self.features.append(Feature.DEAD_LETTERS)
        self._messages_expire = Feature.TTL in self.features or Feature.EXPIRATION in self.features

    def arguments(self, queue: str) -> Options:
        quorum_share = 0.8 if {Feature.STRATEGY, Feature.DELIVERY_LIMIT}.intersection(self.features) else 0.4
        # RabbitMQ's quorum queues sort by priority without being asked, which is a documented difference.
        is_quorum = Feature.PRIORITIES not in self.features and self._random.random() < quorum_share
        drawn = self._draw(0.15 if queue == DEAD_QUEUE else 0.45)
        if queue == DEAD_QUEUE:
            drawn = {key: value for key, value in drawn.items() if key in ("max-length", "overflow")}
        if is_quorum:
            return {"queue-type": "quorum", **drawn}
        if Feature.PRIORITIES in self.features and self._random.random() < 0.7:
            drawn["max-priority"] = PRIORITY_MAX
        if Feature.AUTO_DELETE in self.features and self._random.random() < 0.6:
            drawn["auto-delete"] = 1
        return {key: value for key, value in drawn.items() if key not in QUORUM_KEYS}

    def policy(self) -> Options:
        drawn = self._draw(0.65)
        if Feature.FOREIGN_KEYS in self.features and self._random.random() < 0.5:
            drawn.update(self._random.choice(FOREIGN_KEYS))
        return drawn

    def operator_policy(self) -> Options:
        return {key: value for key, value in self.policy().items() if key in OPERATOR_KEYS}

    def message(self) -> Options:
        drawn: dict[str, int | str] = {}
        if Feature.EXPIRATION in self.features and self._random.random() < 0.5:
            drawn["expiration"] = self._random.choice([SHORT, SHORT, LONG])
        if Feature.PRIORITIES in self.features:
            drawn["priority"] = self._random.randint(0, PRIORITY_MAX + 1)
            # RabbitMQ still delivers an expired message if that has overtaken the head of its queue.
            if Feature.TTL in self.features or drawn.get("expiration") == SHORT:
                drawn["priority"] = 0
        if Feature.BYTES in self.features:
            drawn["bytes"] = self._random.choice([10, 20, 50])
        return drawn

    def _draw(self, share: float) -> dict[str, int | str]:
        chosen = [feature for feature in self.features if self._random.random() < share]
        return {key: value for feature in chosen for key, value in self._keys(feature).items()}

    def _keys(self, feature: Feature) -> Options:
        choice = self._random.choice
        match feature:
            case Feature.TTL:
                return {"message-ttl": choice([SHORT, SHORT, LONG])}
            case Feature.EXPIRES:
                # A queue and its messages would expire at the same moment.
                return {"expires": LONG if self._messages_expire else choice([SHORT, LONG])}
            case Feature.LENGTH:
                return {"max-length": choice([0, 1, 2, 3, 3, 5, 8])}
            case Feature.BYTES:
                return {"max-length-bytes": choice([40, 100, 200])}
            case Feature.OVERFLOW:
                limit = self._keys(Feature.LENGTH) if choice([True, False]) else {}
                return {"overflow": choice(["drop-head", "reject-publish", "reject-publish-dlx"]), **limit}
            case Feature.DEAD_LETTERS:
                target = choice([DEAD_QUEUE, DEAD_QUEUE, *WORK_QUEUES])
                return choice([{"dead-letter-exchange": DEAD_EXCHANGE}, {"dead-letter-exchange": "", "dead-letter-routing-key": target}])
            case Feature.STRATEGY:
                # A strategy has an effect only together with these other keys.
                return {
                    "dead-letter-strategy": choice(["at-least-once"] * 4 + ["at-most-once"]),
                    "overflow": choice(["reject-publish"] * 4 + ["drop-head"]), **self._keys(Feature.DEAD_LETTERS),
                }
            case Feature.DELIVERY_LIMIT:
                return {"delivery-limit": choice([-1, 0, 1, 1, 2])}
            case _:
                return {}
