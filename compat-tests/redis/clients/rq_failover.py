"""An RQ worker or producer for ../failover.py."""

import itertools
import os
import sys
import time
from contextlib import suppress

import redis
from redis.backoff import ConstantBackoff
from redis.retry import Retry
from rq import Queue, Worker


def record(number: int) -> None:
    with open(os.environ["JOBS"], "a") as file:
        print(number, file=file)


if __name__ == "__main__":
    # Without retries, a busy worker exits when its connection closes, also on Redis.
    connection = redis.Redis.from_url(os.environ["REDIS_URL"], retry=Retry(ConstantBackoff(0.5), 10))
    if sys.argv[1] == "work":
        Worker(["default"], connection=connection).work()
    else:
        for job in itertools.count():
            with suppress(redis.ConnectionError, redis.TimeoutError):
                Queue(connection=connection).enqueue("rq_failover.record", job)
                record(job)
            time.sleep(0.1)
