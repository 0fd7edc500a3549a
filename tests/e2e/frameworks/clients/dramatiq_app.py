"""A Dramatiq application with default settings. The worker imports it. As a program, it sends a message for each number."""

import os

import dramatiq
from dramatiq.brokers.rabbitmq import RabbitmqBroker
from events import report, send_all

dramatiq.set_broker(RabbitmqBroker(url=os.environ["SERVERS"]))


@dramatiq.actor
def handle(number: str) -> None:
    report("durable", number)


if __name__ == "__main__":
    send_all(handle.send)
