"""Compares transactions over two partitions with single writes, on three local brokers. Linux only.

Prints the rate, the brokers' CPU time per operation, and the utilization of the busiest broker's commit thread.
"""

import argparse
import json
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

from local_cluster import cluster, metric
from one_table import RELEASE, Broker

# One partition each, so that a transaction over both has exactly two.
TABLES = ("left", "right")
BUSY = "weir_tables_commit_thread_busy_seconds_total"
STARTUP_SECONDS = 60


def write(connection: HTTPConnection, key: str, is_transaction: bool) -> str | None:
    """Returns the error, if there is one."""
    if is_transaction:
        connection.request("POST", "/kv", json.dumps({"writes": [{"topic": table, "key": key, "put": {"n": 1}} for table in TABLES]}))
    else:
        connection.request("PUT", f"/kv/{TABLES[hash(key) % 2]}/{key}", '{"n":1}')
    response = connection.getresponse()
    body = response.read().decode()
    return None if response.status == 200 else body


def measure(brokers: dict[Broker, str], clients: int, seconds: float, is_transaction: bool) -> str:
    """Returns the cells of a table row. No two clients write the same key."""
    def client(number: int) -> int:
        done = 0
        with closing(HTTPConnection(list(brokers)[number % len(brokers)].address)) as connection:
            while done == 0 or time.monotonic() < begun + seconds:
                if error := write(connection, f"{number}-{done % 1000}", is_transaction):
                    sys.exit(f"a write failed: {error}")
                done += 1
        return done

    cpu, busy = sum(broker.cpu() for broker in brokers), {admin: metric(admin, BUSY) for admin in brokers.values()}
    begun = time.monotonic()
    with ThreadPoolExecutor(clients) as pool:
        done = sum(pool.map(client, range(clients)))
    took, cpu = time.monotonic() - begun, sum(broker.cpu() for broker in brokers) - cpu
    utilization = max(metric(admin, BUSY) - before for admin, before in busy.items()) / took
    return f"{done / took:,.0f} | {cpu / done * 1000:.2f} | {utilization:.0%}"


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench/run.py commits", description=__doc__)
    parser.add_argument("--weir", type=Path, default=RELEASE, help="the binary")
    parser.add_argument("--clients", type=int, default=16, help="concurrent HTTP connections")
    parser.add_argument("--seconds", type=float, default=10, help="duration of each measurement")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder, cluster(args.weir, Path(folder), 3) as running:
        brokers = running.brokers()
        first = next(iter(brokers))
        for table in TABLES:
            first.run("kv", "create", table, "--partitions=1", "--replication-factor=3")
        # The first transaction creates `__table_commits`, which needs all nodes.
        deadline = time.monotonic() + STARTUP_SECONDS
        with closing(HTTPConnection(first.address)) as connection:
            while error := write(connection, "first", is_transaction=True):
                if time.monotonic() > deadline:
                    sys.exit(f"the first transaction failed: {error}")
                time.sleep(0.2)
        print("| | Per second | CPU ms each | Commit thread |\n|---|---:|---:|---:|")
        for name, is_transaction in (("Single write", False), ("Two-partition transaction", True)):
            print(f"| {name} | {measure(brokers, args.clients, args.seconds, is_transaction)} |", flush=True)


if __name__ == "__main__":
    main()
