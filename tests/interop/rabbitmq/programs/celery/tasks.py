"""A Celery application: tasks that take a while, that fail at first, that wait, and that are urgent. Each task notes in the file
LOG that it was done."""
import os
import time

from celery import Celery
from kombu import Queue

app = Celery("tasks", broker="amqp://guest:guest@localhost:5672//", backend="rpc://")
app.conf.task_acks_late = True
app.conf.worker_prefetch_multiplier = 1
app.conf.broker_transport_options = {"confirm_publish": True}
app.conf.broker_connection_retry_on_startup = True
app.conf.task_queues = [Queue("celery", queue_arguments={"x-max-priority": 10})]


def note(text):
    with open(os.environ["LOG"], "a") as log:
        log.write(f"{text}\n")


@app.task
def add(x, y):
    return x + y


@app.task
def slow(number):
    time.sleep(0.3)
    note(f"slow {number}")


@app.task(bind=True, max_retries=5)
def flaky(self):
    if self.request.retries < 3:
        raise self.retry(countdown=0.2)
    return self.request.retries


@app.task
def urgency(text):
    note(text)
