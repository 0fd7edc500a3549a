"""RabbitMQ's frameworks: after a fault, no process ends, every receiver works again, and from then on it misses nothing.

As on RabbitMQ, messages may be lost until then: a queue that does not exist gets none, and most frameworks do not wait for confirms.
"""

import json
import time
from collections.abc import Callable
from functools import partial

from .flow import Flow
from .installation import python
from .rabbitmq_apps import APPS, App, urls
from .trial import Scenario, Trial

NUMBERS_PER_SECOND = 20


def killed_node(start: Callable[[Trial], App], trial: Trial) -> str:
    """The node stays dead, so the framework has to declare its exclusive queues on another one."""
    app = start(trial)
    flow = trial.start_flow(app.sender, NUMBERS_PER_SECOND, app.receivers)
    trial.kill_amqp_node()
    summary = expect_recovery(trial, app, flow)
    if app.has_confirms:
        trial.wait_for_events("among the confirmed messages", flow, ["durable"], sorted(flow.reported("sent")))
    return summary


def recreated_queue(start: Callable[[Trial], App], trial: Trial) -> str:
    """The deletion cancels the framework's consumer, so the framework has to subscribe again."""
    app = start(trial)
    flow = trial.start_flow(app.sender, NUMBERS_PER_SECOND, app.receivers)
    command = python("-m", "recreate_queue", app.queue, json.dumps(app.queue_arguments))
    trial.start("recreate", command, urls(trial, "%2F").split(";")[-1]).finish()
    return expect_recovery(trial, app, flow)


def expect_recovery(trial: Trial, app: App, flow: Flow) -> str:
    """Waits until all receivers have handled a number from after the fault. They must then handle all later numbers."""
    fault_at, first = time.monotonic(), flow.next_number + 1

    def handled(receiver: str) -> set[int]:
        return {number for number in flow.reported(receiver) if number >= first}

    def silent() -> str | None:
        return next((f"the {name} queue's receiver has got nothing" for name in app.receivers if not handled(name)), None)

    trial.wait_until("after the fault", silent)
    seconds = time.monotonic() - fault_at
    numbers = range(max(min(handled(receiver)) for receiver in app.receivers), flow.next_number + NUMBERS_PER_SECOND)
    trial.wait_for_events("after the recovery", flow, app.receivers, numbers)
    trial.wait_until("after the recovery", app.missing)
    return f"works again after {seconds:.1f} s, {len(flow.failures())} sends failed, {len(numbers)} later messages were handled"


SCENARIOS: dict[str, dict[str, Scenario]] = {
    name: {"killed node": partial(killed_node, start), "re-created queue": partial(recreated_queue, start)}
    for name, start in APPS.items()
}
