"""Idempotent producers: each acknowledged record is stored exactly once and in order, and the producer never gets stuck."""

import time
from collections.abc import Callable
from functools import partial
from itertools import pairwise

from harness import Failure

from .flow import Flow
from .installation import node, python
from .trial import Scenario, Trial

TOPIC = "numbers"
# High enough that the leader usually dies with a request in flight.
NUMBERS_PER_SECOND = 200

Command = Callable[[], list[object]]


def killed_leader(producer: Command, trial: Trial) -> str:
    """Sends may fail during the failover, but not after it."""
    flow = start(producer, trial)
    trial.cluster.kill_leader(TOPIC)
    killed_at, first = time.monotonic(), flow.next_number + 1
    trial.wait_until("after the kill", lambda: None if max(flow.reported("sent")) >= first else "no send has succeeded")
    seconds = time.monotonic() - killed_at
    expect_successes(trial, flow, flow.next_number)
    stored = check_topic(trial, flow, 0)
    return f"sends succeed after {seconds:.1f} s, {len(flow.failures())} failed, {stored} records are stored once and in order"


def recreated_topic(producer: Command, trial: Trial) -> str:
    """The new partition does not know the producer, whose next sequence number is not 0. On Kafka, every send succeeds."""
    flow = start(producer, trial)
    # A send between the two commands would create the topic automatically.
    flow.pause()
    trial.wait_for_events("before the fault", flow, ["sent"], range(flow.next_number))
    _, old_epoch = leadership(trial)
    trial.cluster.run("topic", "delete", TOPIC)
    trial.cluster.create_topic(TOPIC, partitions=1)
    # A stalled machine can cause an extra election. librdkafka ignores a lower epoch than it knows, also on Kafka:
    # https://github.com/confluentinc/librdkafka/issues/4898
    leader, epoch = leadership(trial)
    for step in range(old_epoch - epoch):
        trial.cluster.run("partition", "transfer", f"{TOPIC}-0", "--to", (leader + step) % len(trial.cluster.nodes) + 1)
    first = flow.next_number
    flow.resume()
    expect_successes(trial, flow, first)
    return f"{check_topic(trial, flow, first)} later records are stored once and in order"


def leadership(trial: Trial) -> tuple[int, int]:
    """Returns the leader and the leader epoch of the topic's partition."""
    partition = trial.cluster.json("partition describe", f"{TOPIC}-0")
    return partition["leader_node_id"], partition["leader_epoch"]


def start(producer: Command, trial: Trial) -> Flow:
    """Creates the topic, and returns when the producer writes to it."""
    trial.cluster.create_topic(TOPIC, partitions=1)
    client = trial.start("producer", [*producer(), TOPIC], trial.cluster.addresses("kafka"))
    return trial.start_flow(client, NUMBERS_PER_SECOND, ["sent"])


def expect_successes(trial: Trial, flow: Flow, first: int) -> None:
    """Lets a second's worth of numbers flow, then ends the flow. No send from `first` on may fail."""

    def missing(end: int) -> str | None:
        if failures := flow.failures(first):
            raise Failure(f"{len(failures)} sends after the fault failed, the first is {failures[0]}")
        return flow.missing("sent", range(first, end))

    trial.wait_until("after the fault", lambda: missing(first + NUMBERS_PER_SECOND))
    flow.pause()
    trial.wait_until("at the end", lambda: missing(flow.next_number))


def check_topic(trial: Trial, flow: Flow, first: int) -> int:
    """Compares the topic with the acknowledgements from `first` on, and returns the number of its records."""
    stored = [int(value) for _, value in trial.cluster.records(TOPIC)]
    for before, after in pairwise([first - 1, *stored]):
        if after <= before:
            raise Failure(f"a record is duplicated or out of order: {after} follows {before}")
    if lost := sorted(flow.reported("sent") - set(range(first)) - set(stored)):
        raise Failure(f"{len(lost)} acknowledged records are not stored, the first is {lost[0]}")
    return len(stored)


PRODUCERS: dict[str, Command] = {
    "aiokafka": partial(python, "-m", "aiokafka_producer"),
    "kafkajs": partial(node, "kafkajs_producer.js"),
    "librdkafka": partial(python, "-m", "librdkafka_producer"),
}
SCENARIOS: dict[str, dict[str, Scenario]] = {
    name: {"killed leader": partial(killed_leader, producer), "re-created topic": partial(recreated_topic, producer)}
    for name, producer in PRODUCERS.items()
}
