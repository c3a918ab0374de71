"""A Celery worker or producer for ../failover.py."""

import itertools
import os
import sys
import time
from contextlib import suppress

from celery import Celery
from kombu.exceptions import OperationalError

app = Celery("failover", broker=os.environ["REDIS_URL"])


@app.task
def record(number: int) -> None:
    with open(os.environ["JOBS"], "a") as file:
        print(number, file=file)


if sys.argv[1] == "work":
    app.worker_main(["worker", "--concurrency=1", f"--hostname={os.getpid()}"])
else:
    for job in itertools.count():
        with suppress(OperationalError):
            record.delay(job)
            record(job)
        # A worker that requeues a message watches a key that every task changes, so it needs a quiet moment.
        time.sleep(0.05 if job % 100 else 5)
