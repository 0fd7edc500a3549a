"""An idempotent aiokafka producer. Writes each number to the topic in its argument, without waiting for the one before."""

import asyncio
import logging
import os
import sys
from functools import partial

from aiokafka import AIOKafkaProducer
from events import numbers, report_send


def report_delivery(number: str, delivery: asyncio.Future[object]) -> None:
    report_send(number, delivery.exception())


async def main(topic: str) -> None:
    async with AIOKafkaProducer(bootstrap_servers=os.environ["SERVERS"].split(","), enable_idempotence=True) as producer:
        async for number in numbers():
            try:
                delivery = await producer.send(topic, number.encode())
            except Exception as error:
                report_send(number, error)
            else:
                delivery.add_done_callback(partial(report_delivery, number))


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(name)s: %(message)s")
    asyncio.run(main(sys.argv[1]))
