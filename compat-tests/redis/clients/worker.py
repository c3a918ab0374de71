"""A worker of a consumer group, with redis-py: `worker.py HOST PORT NAME JOBS` ends once so many jobs are done."""

import sys
import time

import redis

NAME, JOBS = sys.argv[3], int(sys.argv[4])
db = redis.Redis(host=sys.argv[1], port=int(sys.argv[2]))
# Counts a job in the same step as its acknowledgement, so a lost acknowledgement would count it twice.
finish = db.register_script("if redis.call('xack', KEYS[1], 'workers', ARGV[1]) == 1 then redis.call('hincrby', KEYS[2], ARGV[2], 1) end")

while True:
    try:
        if db.hlen("done") == JOBS:
            break
        new = db.xreadgroup("workers", NAME, {"jobs": ">"}, count=3, block=200)
        for entry, fields in new[0][1] if new else db.xautoclaim("jobs", "workers", NAME, min_idle_time=500)[1]:
            time.sleep(0.05)
            finish(["jobs", "done"], [entry, fields[b"job"]])
    except (redis.ConnectionError, redis.TimeoutError, redis.BusyLoadingError):
        time.sleep(0.1)
    except redis.ResponseError as error:
        if "retry" not in str(error) and "leader" not in str(error):
            raise
