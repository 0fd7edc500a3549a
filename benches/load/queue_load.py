"""Puts messages into a queue with the Python package, pika or aio-pika, works on them, and prints both rates as JSON.

    queue_load.py blocking|pika|asyncio|aio-pika SERVERS QUEUE MESSAGES CALLERS

Each put waits for its confirmation, and each message is acknowledged after its handler. Only asyncio has several callers.
"""

import asyncio
import json
import os
import sys
import time
from collections.abc import Awaitable, Callable
from typing import Any

import aio_pika
import highwater_client
import pika

client, SERVERS, QUEUE = sys.argv[1:4]
MESSAGES, CALLERS = map(int, sys.argv[4:6])
BODY = os.urandom(100)
AMQP_URL = f"amqp://{SERVERS.split(',')[0]}"
rates: dict[str, float] = {}


class Clock:
    """Times all steps after the first, which connects or joins."""

    def __init__(self, name: str) -> None:
        self._name, self._steps, self._began = name, 0, 0.0

    def step(self) -> bool:
        """Returns whether that was the last one."""
        self._steps += 1
        if self._steps == 1:
            self._began = time.monotonic()
        elif self._steps > MESSAGES:
            rates[self._name] = MESSAGES / (time.monotonic() - self._began)
        return self._steps > MESSAGES


puts, work = Clock("put_rate"), Clock("work_rate")


def put_all(put: Callable[[], object]) -> None:
    for _ in range(MESSAGES + 1):
        put()
        puts.step()


async def put_all_concurrently(put: Callable[[], Awaitable[object]]) -> None:
    async def caller() -> None:
        for _ in numbers:
            await put()
            puts.step()

    numbers = iter(range(MESSAGES + 1))
    await asyncio.gather(*(caller() for _ in range(CALLERS)))


def blocking() -> None:
    with highwater_client.connect(SERVERS) as log:
        put_all(lambda: log.put(QUEUE, BODY))
        worker = log.worker(QUEUE)
        worker.run(lambda _: worker.stop() if work.step() else None)


def with_pika() -> None:
    with pika.BlockingConnection(pika.URLParameters(AMQP_URL)) as connection:
        channel, persistent = connection.channel(), pika.BasicProperties(delivery_mode=2)
        channel.confirm_delivery()
        put_all(lambda: channel.basic_publish("", QUEUE, BODY, persistent))
        for method, *_ in channel.consume(QUEUE):
            is_last = work.step()
            channel.basic_ack(method.delivery_tag)
            if is_last:
                break


async def with_asyncio() -> None:
    async def handle(_: Any) -> None:
        if work.step():
            worker.stop()

    async with highwater_client.aio.connect(SERVERS) as log:
        await put_all_concurrently(lambda: log.put(QUEUE, BODY))
        worker = log.worker(QUEUE)
        await worker.run(handle)


async def with_aio_pika() -> None:
    async with await aio_pika.connect(AMQP_URL) as connection:
        channel = await connection.channel()
        await put_all_concurrently(lambda: channel.default_exchange.publish(aio_pika.Message(BODY, delivery_mode=2), QUEUE))
        async with (await channel.get_queue(QUEUE)).iterator() as messages:
            async for message in messages:
                is_last = work.step()
                await message.ack()
                if is_last:
                    break


if client in ("blocking", "pika"):
    blocking() if client == "blocking" else with_pika()
else:
    asyncio.run(with_asyncio() if client == "asyncio" else with_aio_pika())
print(json.dumps(rates))
