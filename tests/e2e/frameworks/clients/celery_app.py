"""A Celery application with default settings. `celery worker` imports it. As a program, it sends a task for each number."""

import os

from celery import Celery
from events import report, send_all

app = Celery("celery_app", broker=os.environ["SERVERS"])


@app.task
def handle(number: str) -> None:
    report("durable", number)


if __name__ == "__main__":
    send_all(handle.delay)
