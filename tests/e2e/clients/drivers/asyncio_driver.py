"""The driver for Python's asyncio client."""

import asyncio
import itertools
import sys
from collections import defaultdict
from collections.abc import AsyncIterator
from contextlib import suppress

import highwater_client as highwater
from highwater_client.aio import Client
from lines import COMPRESS, RACK, Handler, check, fail, say, value_of, words_of


async def lines() -> AsyncIterator[list[str]]:
    reader = asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), sys.stdin)
    async for line in reader:
        yield line.decode().split()


async def write(log: Client, topic: str) -> None:
    turns: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)

    async def write_one(key: str, value: str) -> None:
        async with turns[key]:
            try:
                if value.startswith("!"):
                    with suppress(TimeoutError):
                        await asyncio.wait_for(log.write(topic, value[1:], key=key), 0.001)
                    say("cancelled", key, value[1:])
                else:
                    say("acked", key, value, *await log.write(topic, value_of(value), key=key))
            except highwater.HighwaterError as error:
                say("failed", key, value, type(error).__name__)

    async with asyncio.TaskGroup() as tasks:
        async for key, value in lines():
            tasks.create_task(write_one(key, value))


async def send(log: Client, topic: str) -> None:
    async for key, value in lines():
        await log.send(topic, value_of(value), key=key)
    await log.flush()
    say("flushed")


async def read(log: Client, topic: str, offset: str) -> None:
    async for record in log.read(topic, start=int(offset)):
        say("record", words_of(record))


async def consume(log: Client, topic: str, group: str, lease_ms: str, work_ms: str, failing: str = "") -> None:
    async for record in log.consume(topic, group=group, lease=int(lease_ms) / 1000, stop_on_signals=True):
        if record.value == failing.encode():
            raise Handler(failing)
        await asyncio.sleep(int(work_ms) / 1000)
        say("processed", words_of(record))


async def copy(log: Client, source: str, target: str, group: str) -> None:
    consumer, numbers = log.consume(source, group=group, instance_id=group, stop_on_signals=True), itertools.count(1)
    async for page in consumer.pages():
        try:
            async with log.transaction(group, consumer=consumer) as transaction:
                for record in page:
                    await transaction.send(target, record.value, key=record.key)
                if next(numbers) == 2:
                    await transaction.flush()
                    raise Handler()
            say("copied", len(page))
        except (Handler, highwater.TransactionAborted):
            say("aborted")


async def count(log: Client, topic: str) -> None:
    async for key, value in lines():
        if value == "erase":
            await log.erase(topic, key)
        history = None
        while True:
            history = await log.history(topic, key, since=history)
            with suppress(highwater.KeyChanged):
                await log.append(topic, key, str(len(history.records)), if_unchanged=history)
                break
        say("counted", key, len(history.records))


async def watch(log: Client, topic: str, keys: str) -> None:
    writing = asyncio.create_task(write(log, topic))
    async for record in log.watch(topic, map(str, range(int(keys)))):
        say("changed", words_of(record))
    await writing


async def put(log: Client, queue: str) -> None:
    async for _, value in lines():
        await log.put(queue, value)
        say("put", value)


async def burst(log: Client, queue: str) -> None:
    async def put_one(value: str) -> None:
        try:
            await log.put(queue, value_of(value))
            say("put", value)
        except highwater.HighwaterError as error:
            say("failed", value, type(error).__name__)

    await asyncio.gather(*[put_one(value) async for _, value in lines()])


async def work(log: Client, queue: str, lease_ms: str, work_ms: str) -> None:
    async def handle(message: highwater.Message) -> None:
        check(message)
        await asyncio.sleep(int(work_ms) / 1000)
        say("worked", message.body.decode())

    await log.worker(queue, attempts=2, lease=int(lease_ms) / 1000, stop_on_signals=True).run(handle)


async def main(role: str, *arguments: str) -> None:
    async with highwater.aio.connect(rack=RACK, compress=COMPRESS) as log:
        await globals()[role](log, *arguments)


try:
    asyncio.run(main(*sys.argv[1:]))
except (highwater.HighwaterError, Handler) as failure:
    fail(failure)
