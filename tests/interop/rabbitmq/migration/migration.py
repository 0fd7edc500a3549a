"""The scenario of `run`."""

import json
import os
import signal
import sys
from pathlib import Path
from typing import Any

import pika
from harness import PATIENCE_SECONDS, ROOT, Cluster, Failure, Program, Programs, python_with, wait_for, workspace
from harness.rabbitmq import RabbitMq
from rabbitmq.brokers import Management, PasswordCluster, path

QUEUE_TYPES = {"shop": "quorum", "billing": "classic"}
TASKS_PER_STEP = 200
# Enough that the move is still running after three kills.
BACKLOG = 60_000
BACKLOG_QUEUES = ["classic", "quorum", "stream"]


class Application:
    """The publisher and the worker of one virtual host."""

    def __init__(self, host: str, programs: Programs, port: int) -> None:
        self.host, self.programs, self.sent = host, programs, 0
        self.done = programs.folder / f"{host}.done"
        self.done.touch()
        self.start_worker(port)
        self.start_publisher(port)

    def start_worker(self, port: int) -> None:
        self.worker = self._start("worker", port, ["celery", "-A", "tasks", "worker", "--concurrency=2"])

    def start_publisher(self, port: int) -> None:
        self.publisher = self._start("publisher", port, ["tasks"])

    def send(self) -> None:
        for self.sent in range(self.sent + 1, self.sent + TASKS_PER_STEP + 1):
            self.publisher.write_line(f"{self.host}-{self.sent}")
        wait_for("the tasks are sent", lambda: f"{self.host}-{self.sent}\n" in self.publisher.printed(), watching=self.programs)

    def wait_until_done(self) -> None:
        sent = {f"{self.host}-{number + 1}" for number in range(self.sent)}
        wait_for(f"all tasks of {self.host} have run", lambda: set(self.done.read_text().split()) == sent, watching=self.programs)

    def _start(self, role: str, port: int, command: list[str]) -> Program:
        python = python_with(ROOT / "tests/e2e/frameworks/clients/requirements.txt")
        environment = {
            "BROKER": url(self.host, port), "QUEUE_TYPE": QUEUE_TYPES[self.host], "DONE": self.done,
            "PYTHONPATH": Path(__file__).parent,
        }
        return self.programs.start(f"{self.host}-{role}", [python, "-B", "-m", *command], environment=environment, forks=True)


def url(host: str, port: int) -> str:
    return f"amqp://{host}-app:{host}-password@127.0.0.1:{port}/{host}"


def define(api: Management) -> None:
    api.put("/users/ops", password="ops-password", tags="monitoring")
    for host in QUEUE_TYPES:
        api.put(path("vhosts", host))
        api.put(path("users", f"{host}-app"), password=f"{host}-password", tags="")
        api.put(path("permissions", host, f"{host}-app"), configure=".*", write=".*", read=".*")
        api.put(path("permissions", host, "ops"), configure="", write="", read=".*")
        api.put(path("policies", host, "bounded"), pattern="^celery$", definition={"max-length": 10_000})


def fill_backlog(port: int) -> None:
    with pika.BlockingConnection(pika.URLParameters(url("shop", port))) as connection:
        channel = connection.channel()
        for queue in BACKLOG_QUEUES:
            channel.queue_declare(queue, durable=True, arguments={"x-queue-type": queue})
            channel.queue_bind(queue, "amq.topic", "order.*")
        for number in range(BACKLOG):
            if number == BACKLOG - 1:
                channel.confirm_delivery()
            channel.basic_publish("amq.topic", "order.new", str(number), pika.BasicProperties(delivery_mode=2, app_id="till"))


def check_backlog(port: int, queue: str) -> None:
    numbers: list[int] = []
    with pika.BlockingConnection(pika.URLParameters(url("shop", port))) as connection:
        channel = connection.channel()
        channel.basic_qos(prefetch_count=1000)
        length = channel.queue_declare(queue, passive=True).method.message_count
        arguments = {"x-stream-offset": "first"} if queue == "stream" else {}
        for method, properties, body in channel.consume(queue, arguments=arguments, inactivity_timeout=PATIENCE_SECONDS):
            if not (method and method.delivery_tag and properties and body):
                raise Failure(f"{queue} delivers nothing after {len(numbers)} of {length} messages")
            if (method.exchange, method.routing_key, properties.app_id) != ("amq.topic", "order.new", "till"):
                raise Failure(f"{queue} has delivered {method} with {properties}")
            numbers.append(int(body))
            if len(numbers) % 500 == 0:
                channel.basic_ack(method.delivery_tag, multiple=True)
            if len(numbers) == length:
                break
    if list(dict.fromkeys(numbers)) != list(range(BACKLOG)):
        raise Failure(f"{queue} has {len(set(numbers))} of {BACKLOG} messages, or another order")
    print(f"{queue}: all {BACKLOG} messages in order, {len(numbers) - BACKLOG} repeated")


def kill_each(mover: Program, rabbit: RabbitMq, nodes: Cluster) -> None:
    def moved() -> int:
        return sum(queue.get("waiting") or 0 for queue in nodes.json("queue list --vhost=shop") if queue["queue"] in BACKLOG_QUEUES)

    victims: dict[str, Any] = {
        "the mover": (mover.kill, mover.start),
        "RabbitMQ": (rabbit.kill, rabbit.start),
        "node 1": (lambda: nodes.kill_node(1), lambda: nodes.start_node(1)),
    }
    before = 0
    for name, (kill, start) in victims.items():
        wait_for("more messages have moved", lambda: moved() > before + 2000, watching=mover)
        kill()
        print(f"killed {name} after {(before := moved())} messages")
        start()


def migrate(rabbit: RabbitMq, nodes: Cluster, programs: Programs) -> None:
    api = Management(f"http://127.0.0.1:{rabbit.http_port}/api", auth=("guest", "guest"))
    define(api)
    applications = [Application(host, programs, rabbit.amqp_port) for host in QUEUE_TYPES]
    fill_backlog(rabbit.amqp_port)
    for application in applications:
        application.send()
        application.wait_until_done()

    print("1. importing the definitions")
    definitions, port = programs.folder / "definitions.json", nodes.ports["amqp"][1]
    definitions.write_text(api.send("GET", "/definitions").text)
    nodes.run("rabbitmq import --dry-run", definitions)
    print(nodes.run("rabbitmq import", definitions))

    print("2. restarting the workers")
    for application in applications:
        application.send()
        application.worker.stop()
        application.start_worker(port)
        application.send()

    print("3. moving the messages")
    move = nodes.command(
        f"rabbitmq move --from amqp://ops:ops-password@127.0.0.1:{rabbit.amqp_port} --api http://127.0.0.1:{rabbit.http_port}"
    )
    mover = programs.start("move", [*move, "--follow", "--output=json"], output=programs.folder / "moved.json")
    if "--kill" in sys.argv:
        kill_each(mover, rabbit, nodes)

    print("4. restarting the publishers")
    for application in applications:
        application.send()
        application.publisher.finish()
        application.start_publisher(port)
        application.send()
        application.wait_until_done()
        print(f"{application.host}: all {application.sent} tasks have run, in {len(application.done.read_text().split())} runs")

    print("5. ending the move")
    wait_for("nothing is left", lambda: mover.log.read_text().endswith(" 0 left\n"), watching=programs)
    os.kill(mover.pid, signal.SIGINT)
    print(*(queue for queue in json.loads(mover.finish())["queues"] if queue["moved"]), mover.log.read_text(), sep="\n")
    for queue in BACKLOG_QUEUES:
        check_backlog(port, queue)


if __name__ == "__main__":
    with (
        workspace("migration") as folder,
        RabbitMq(folder / "rabbitmq") as source,
        PasswordCluster(folder / "highwater", 3) as target,
        Programs(folder) as running,
    ):
        migrate(source, target, running)
