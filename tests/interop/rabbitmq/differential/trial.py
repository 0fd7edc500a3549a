"""Plays sequences against both brokers, and tells a difference from an accident of timing."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from pika.exceptions import ConnectionClosedByBroker

from .broker import Broker
from .comparison import Comparison, Verdict
from .pace import Overrun
from .player import play
from .steps import Step

# The slowness of each play that a sequence gets before it counts as inconclusive.
SLOWNESSES = [1, 1, 2, 2, 3, 3]
# Creating virtual hosts and queues is the expensive part of a play, so plays do not start together.
START_INTERVAL_SECONDS = 0.25


class Trial:
    """Any number of threads can use it. At most `jobs` sequences are played at a time."""

    def __init__(self, rabbitmq: Broker, highwater: Broker, jobs: int) -> None:
        self._rabbitmq, self._highwater = rabbitmq, highwater
        self._jobs = threading.Semaphore(jobs)
        self._start = threading.Lock()

    def compare(self, steps: list[Step], slowness: int = 1) -> Comparison | None:
        """Plays once. Returns None if that proves nothing."""
        with self._jobs, ThreadPoolExecutor(1) as pool, suppress(Overrun):
            with self._start:
                time.sleep(START_INTERVAL_SECONDS)
            theirs = pool.submit(play, self._rabbitmq, steps, slowness)
            ours = play(self._highwater, steps, slowness)
            # RabbitMQ closes the connection if a quorum queue expires during a request. Highwater has no such excuse.
            with suppress(ConnectionClosedByBroker):
                return Comparison(steps, theirs.result(), ours)
        return None

    def judge(self, steps: list[Step]) -> Comparison | None:
        """Returns an agreement, or a difference that a slower replay has shown again. None means inconclusive."""
        seen: list[Comparison] = []
        playing = steps
        for slowness in SLOWNESSES:
            if not (found := self.compare(playing, max(slowness, 2) if seen else slowness)):
                continue
            if found.comparable_steps != playing:
                playing = found.comparable_steps
            elif found.verdict == Verdict.SAME and playing != steps:
                playing = steps
            elif found.verdict == Verdict.SAME or any(map(found.confirms, seen)):
                return found
            else:
                seen.append(found)
        return None
