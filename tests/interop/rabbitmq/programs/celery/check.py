"""Sends tasks to workers, kills one of them, and prints what came of the tasks."""
import os
import sys
import time
from pathlib import Path

from harness import PATIENCE_SECONDS, Program, Programs, wait_for
from tasks import add, flaky, slow, urgency


def start_worker(workers: Programs, name: str) -> Program:
    """Starts a worker that runs its tasks in its own process, so that killing the process kills the task."""
    options = ["--pool", "solo", "--hostname", f"{name}@localhost", "--loglevel", "WARNING", "--without-mingle"]
    return workers.start(f"worker-{name}", [sys.executable, "-m", "celery", "--app", "tasks", "worker", *options])


def noted(beginning: str) -> list[str]:
    """Returns the notes of the tasks that begin with this text, in order."""
    if not os.path.exists(os.environ["LOG"]):
        return []
    with open(os.environ["LOG"]) as log:
        return [line.strip() for line in log if line.startswith(beginning)]


with Programs(Path.cwd()) as workers:
    # Nobody works on these tasks yet, so their priorities decide.
    for number in range(3):
        urgency.apply_async([f"urgency low {number}"], priority=0)
    for number in range(3):
        urgency.apply_async([f"urgency high {number}"], priority=9)
    first = start_worker(workers, "one")
    wait_for("the first worker has done six tasks", lambda: len(noted("urgency")) >= 6)
    print("in the order of their priorities:", noted("urgency")[:3] == [f"urgency high {n}" for n in range(3)])

    print("2 + 3 =", add.delay(2, 3).get(timeout=PATIENCE_SECONDS))
    print("retries:", flaky.delay().get(timeout=PATIENCE_SECONDS))
    began = time.monotonic()
    add.apply_async([1, 1], countdown=2).get(timeout=PATIENCE_SECONDS)
    print("after its countdown:", time.monotonic() - began >= 2)

    for number in range(20):
        slow.delay(number)
    wait_for("a slow task is done", lambda: noted("slow"))
    first.kill()
    start_worker(workers, "two")
    wait_for("all slow tasks are done", lambda: len(set(noted("slow"))) == 20)
    print("done although a worker was killed:", len(set(noted("slow"))))
