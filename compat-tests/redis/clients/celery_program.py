"""Celery with its queue and its results at HOST PORT: tasks, one that is tried again, one that fails, and a chord."""

import sys
from typing import Any

from celery import Celery, chord
from celery.contrib.testing.worker import start_worker

URL = f"redis://{sys.argv[1]}:{sys.argv[2]}/20"
SECONDS = 60
app = Celery("program", broker=URL, backend=URL)
app.conf.worker_redirect_stdouts = False


def _divide(one: int, other: int) -> int:
    return one // other


def _again(task: Any) -> int:
    if task.request.retries < 2:
        raise task.retry(countdown=0)
    return int(task.request.retries)


def _total(numbers: list[int]) -> int:
    return sum(numbers)


divide, again, total = app.task(_divide), app.task(_again, bind=True), app.task(_total)
early = divide.delay(84, 2)
with start_worker(app, perform_ping_check=False, shutdown_timeout=SECONDS):
    told = [
        early.get(SECONDS),
        again.delay().get(SECONDS),
        type(divide.delay(1, 0).get(SECONDS, propagate=False)).__name__,
        chord(divide.s(number, 1) for number in range(10))(total.s()).get(SECONDS),
        len(app.control.ping(timeout=SECONDS, limit=1)),
    ]
print(*told, sep="\n")
