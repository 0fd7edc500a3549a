"""Plays a sequence against one broker. It never knows which kind of broker that is."""

import itertools
import time
from contextlib import suppress
from typing import Any

import pika
from pika.exceptions import ChannelClosedByBroker, NackError
from rabbitmq.brokers import Management, confirming, path

from .broker import Broker
from .outcome import Outcome
from .pace import Pace
from .refusals import common_words, reply_text
from .steps import DEAD_EXCHANGE, DEAD_QUEUE, POLICY_PRIORITIES, QUEUES, WORK_QUEUES, Options, Step, Verb, values
from .worker import Worker

BODY_BYTES = 10


def play(broker: Broker, steps: list[Step], slowness: int) -> Outcome:
    """Raises `Overrun` if the machine was too slow."""
    with broker.new_host() as (host, connection):
        return Player(broker.api, host, connection, Pace(steps, slowness)).play()


class Player:
    def __init__(self, api: Management, host: str, connection: Any, pace: Pace) -> None:
        self._api, self._host, self._connection, self._pace = api, host, connection, pace
        self._channel = confirming(connection)
        self._workers = {queue: Worker(connection, queue) for queue in QUEUES}
        self._numbers = itertools.count(1)
        self._outcome = Outcome()

    def play(self) -> Outcome:
        round_start = time.monotonic()
        for place, step in enumerate(self._pace.steps):
            if step.verb == Verb.WAIT:
                self._pace.check_round(time.monotonic() - round_start)
            reply = self._attempt(step)
            self._pause(self._pace.seconds_after(place))
            arrivals = [f"{queue}:{message}" for queue, worker in self._workers.items() for message in worker.arrivals()]
            self._outcome.answers.append(" ".join([reply, *arrivals]).strip())
            if step.verb == Verb.WAIT:
                round_start = time.monotonic()
        self._drain()
        self._pace.check_round(time.monotonic() - round_start)
        self._collect_dead_letters()
        return self._outcome

    def _drain(self) -> bool:
        """Starts with the dead-letter queue, so that it has room for expired messages that the others uncover."""
        found = {queue: messages for queue in reversed(QUEUES) if (messages := self._workers[queue].drain())}
        survivors = self._outcome.survivors
        is_news = any(set(messages).difference(survivors.get(queue, [])) for queue, messages in found.items())
        for queue, messages in found.items():
            survivors[queue] = sorted({*survivors.get(queue, []), *messages})
        return is_news

    def _collect_dead_letters(self) -> None:
        """A dead letter that waits for a route has survived too, but a client sees it only once it has one."""
        self._pause(self._pace.quiet_seconds)
        for queue in QUEUES:
            if queue == DEAD_QUEUE or queue in values(self._pace.steps, "dead-letter-routing-key"):
                self._attempt(Step(Verb.DECLARE, queue))
        self._attempt(Step(Verb.BIND, DEAD_QUEUE))
        self._pause(self._pace.retry_seconds)
        while self._drain():
            self._pause(self._pace.retry_seconds)

    def _pause(self, seconds: float) -> None:
        """Receives deliveries in the meantime."""
        end = time.monotonic() + seconds
        while (left := end - time.monotonic()) > 0:
            # pika repeats the error of a closed channel here.
            with suppress(ChannelClosedByBroker):
                self._connection.process_data_events(left)

    def _attempt(self, step: Step) -> str:
        if not self._channel.is_open:
            self._channel = confirming(self._connection)
        options = self._pace.in_milliseconds(step.options)
        try:
            return self._send(step.verb, step.name, int(options.pop("count", 1)), options)
        except ChannelClosedByBroker as error:
            # Highwater's advice follows a semicolon.
            return f"error {common_words(reply_text(error, self._host))}".partition(";")[0].replace(":", "")

    def _send(self, verb: Verb, name: str, count: int, options: dict[str, int | str]) -> str:
        match verb:
            case Verb.DECLARE:
                auto_delete = bool(options.pop("auto-delete", 0))
                arguments = {f"x-{key}": value for key, value in options.items()}
                self._channel.queue_declare(name, durable=True, auto_delete=auto_delete, arguments=arguments)
            case Verb.BIND | Verb.UNBIND:
                self._channel.exchange_declare(DEAD_EXCHANGE, "fanout", durable=True)
                change = self._channel.queue_bind if verb == Verb.BIND else self._channel.queue_unbind
                change(name, options.get("exchange", DEAD_EXCHANGE))
            case Verb.POLICY | Verb.OPERATOR_POLICY:
                return self._set_policy("policies" if verb == Verb.POLICY else "operator-policies", name, options)
            case Verb.PUBLISH:
                return " ".join(self._publish(name, options) for _ in range(count))
            case Verb.PURGE:
                self._channel.queue_purge(name)
            case Verb.GET:
                for _ in range(count):
                    self._workers[name].get()
            case Verb.CONSUME:
                self._workers[name].consume(prefetch=count)
            case Verb.CANCEL:
                self._workers[name].cancel()
            case Verb.ACK:
                self._workers[name].ack(count)
            case Verb.REJECT | Verb.REQUEUE:
                self._workers[name].reject(count, requeue=verb == Verb.REQUEUE)
            case Verb.CLOSE:
                self._workers[name].close()
        return ""

    def _set_policy(self, kind: str, name: str, options: dict[str, int | str]) -> str:
        target = path(kind, self._host, name)
        scope = {"pattern": f"^({options.pop('queue', '|'.join(WORK_QUEUES))})$", "apply-to": options.pop("apply-to", "queues")}
        if options:
            response = self._api.send("PUT", target, json={**scope, "priority": POLICY_PRIORITIES[name], "definition": options})
        else:
            response = self._api.send("DELETE", target)
        return "" if response.ok else f"error {response.status_code}"

    def _publish(self, queue: str, options: Options) -> str:
        number = next(self._numbers)
        expiration = str(options["expiration"]) if "expiration" in options else None
        priority = int(options["priority"]) if "priority" in options else None
        properties = pika.BasicProperties(delivery_mode=2, expiration=expiration, priority=priority)
        body = str(number).ljust(int(options.get("bytes", BODY_BYTES)))
        try:
            self._channel.basic_publish(options.get("exchange", ""), queue, body, properties)
        except NackError:
            return f"-{number}"
        self._outcome.confirmed.append(number)
        return f"+{number}"
