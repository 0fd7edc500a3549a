"""A Celery application that knows only the URL of its broker. Run as a program, it sends a task for each line of its input."""

import os
import sys

from celery import Celery

app = Celery("tasks", broker=os.environ["BROKER"])
app.conf.broker_transport_options = {"confirm_publish": True}
app.conf.task_acks_late = True
app.conf.task_default_queue_type = os.environ["QUEUE_TYPE"]


def note(name: str) -> None:
    with open(os.environ["DONE"], "a") as done:
        done.write(f"{name}\n")


task = app.task(name="note")(note)

if __name__ == "__main__":
    for line in sys.stdin:
        task.delay(line.strip())
        print(line, end="", flush=True)
