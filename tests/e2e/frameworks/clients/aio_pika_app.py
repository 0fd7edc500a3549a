"""An aio-pika application with default settings. Publishes each number to a durable and an exclusive queue, and consumes both."""

import asyncio
import logging
import os
from functools import partial

import aio_pika
from events import numbers, report, report_send


async def handle(receiver: str, message: aio_pika.abc.AbstractIncomingMessage) -> None:
    async with message.process():
        report(receiver, message.body.decode())


async def main() -> None:
    connection = await aio_pika.connect_robust(os.environ["SERVERS"])
    channel = await connection.channel()
    queues = {
        "durable": await channel.declare_queue("work", durable=True),
        "exclusive": await channel.declare_queue("mailbox", exclusive=True),
    }
    for receiver, queue in queues.items():
        await queue.consume(partial(handle, receiver))
    async for number in numbers():
        try:
            for queue in queues.values():
                await channel.default_exchange.publish(aio_pika.Message(number.encode()), queue.name)
        except Exception as error:
            report_send(number, error)
        else:
            report_send(number, None)


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(name)s: %(message)s")
    asyncio.run(main())
