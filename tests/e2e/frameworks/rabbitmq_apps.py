"""How to start the application of each RabbitMQ framework, and what to expect of it."""

import socket
from collections.abc import Callable
from dataclasses import dataclass, field

from harness import Failure, Program

from .installation import java, python
from .trial import Trial


@dataclass
class App:
    """A running application. It has a durable queue, whose receiver is named `durable`."""

    sender: Program
    queue: str
    queue_arguments: dict[str, str] = field(default_factory=dict)
    # Each of them handles every number.
    receivers: tuple[str, ...] = ("durable",)
    # Without confirms, a send that succeeds shortly before the node dies can be lost.
    has_confirms: bool = False
    # A further condition after a fault. Returns what is missing.
    missing: Callable[[], str | None] = lambda: None


def celery(trial: Trial) -> App:
    """A worker with mingle, gossip and remote control, which use exclusive queues."""
    command, servers = python("-m", "celery", "--app", "celery_app"), urls(trial, "/")
    trial.start("worker", [*command, "worker", "--loglevel", "info"], servers)

    def ping() -> str | None:
        # With a destination, the command ends at the first reply.
        options = ["--destination", f"celery@{socket.gethostname()}", "--timeout", 5]
        try:
            trial.start("ping", [*command, "inspect", "ping", *options], servers).finish()
        except Failure as failure:
            return str(failure)
        return None

    return App(trial.start("sender", python("-m", "celery_app"), servers), "celery", missing=ping)


def dramatiq(trial: Trial) -> App:
    """A worker with its default processes and threads."""
    servers = urls(trial, "%2F")
    trial.start("worker", python("-m", "dramatiq", "dramatiq_app"), servers)
    arguments = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "default.XQ"}
    return App(trial.start("sender", python("-m", "dramatiq_app"), servers), "default", arguments)


def aio_pika(trial: Trial) -> App:
    """One robust connection, through a load balancer."""
    app = trial.start("app", python("-m", "aio_pika_app"), f"amqp://guest:guest@127.0.0.1:{trial.start_balancer()}/")
    return App(app, "work", receivers=("durable", "exclusive"), has_confirms=True)


def spring(trial: Trial) -> App:
    """Two listeners and a template on one connection."""
    app = trial.start("app", java("SpringApp"), trial.cluster.addresses("amqp"))
    return App(app, "work", receivers=("durable", "anonymous"))


def urls(trial: Trial, virtual_host: str) -> str:
    """Returns the nodes' URLs as Celery and Dramatiq expect them. They spell the virtual host `/` differently."""
    return ";".join(f"amqp://guest:guest@127.0.0.1:{port}/{virtual_host}" for port in trial.cluster.ports["amqp"])


APPS: dict[str, Callable[[Trial], App]] = {"celery": celery, "dramatiq": dramatiq, "aio-pika": aio_pika, "spring": spring}
