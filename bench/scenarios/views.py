"""Measures materialized views: backfill and lag on one broker, and recovery after kills on three. Linux only.

It fails if a view's sum is not exact.
"""

import argparse
import json
import os
import random
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from urllib.request import urlopen

from local_cluster import cluster, get
from one_table import RELEASE, Broker, serve, write_rows

VIEWS = {"latest value": [], "sum by city": ["--group-by", "city", "--sum", "age"]}
TICKS_PER_SECOND = 100


@contextmanager
def fresh_broker(weir: Path) -> Iterator[Broker]:
    """Starts a broker on an empty directory, after the disk has written what earlier runs left."""
    os.sync()
    with tempfile.TemporaryDirectory() as name, serve(weir, Path(name)) as broker:
        yield broker


def backfill(broker: Broker, rows: Path, count: int) -> None:
    """Builds each view three times from an lz4 topic."""
    broker.run("topic", "create", "users", "-p", "6")
    broker.run("produce", "users", "-K", "\t", "-z", "lz4", given=rows)
    for name, options in VIEWS.items():
        rates = []
        for _ in range(3):
            before = broker.cpu()
            broker.run("view", "create", "built", "--from", "users", *options)
            broker.run("view", "wait", "built")
            rates.append(count / (broker.cpu() - before))
            broker.run("view", "delete", "built", "--yes")
        print(f"Backfill, {name}: {statistics.median(rates):,.0f} records per CPU second", flush=True)


@contextmanager
def producing(weir: Path, addresses: str, topic: str, groups: list[bytes]) -> Iterator[list[int]]:
    """Produces the groups of lines in turn, one per tick, each followed by the key `probe` with the time.

    Yields a list whose only element counts the ticks. At the exit, they are all acknowledged.
    """
    ticks, is_over = [0], threading.Event()
    command = [str(weir), "produce", topic, "-K", "\t", "-b", addresses]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, bufsize=0) as producer:
        def feed() -> None:
            assert producer.stdin
            begun = time.monotonic()
            while not is_over.wait(max(0, (due := begun + ticks[0] / TICKS_PER_SECOND) - time.monotonic())):
                # The scheduled time, so that a producer that falls behind counts as lag.
                producer.stdin.write(groups[ticks[0] % len(groups)] + f'probe\t{{"at":{due}}}\n'.encode())
                ticks[0] += 1

        feeder = threading.Thread(target=feed)
        feeder.start()
        try:
            yield ticks
        finally:
            is_over.set()
            feeder.join()
        errors = producer.communicate()[1]
        if producer.returncode != 0:
            sys.exit(f"the producer has failed: {errors.decode()}")


def lag(broker: Broker, rows: Path, rate: int, seconds: int) -> None:
    """The time from handing a record to the producer until a watch of the view has it."""
    broker.run("topic", "create", "live", "-p", "6")
    broker.run("view", "create", "live-now", "--from", "live")
    broker.run("view", "wait", "live-now")
    lines, size = rows.read_bytes().splitlines(keepends=True), rate // TICKS_PER_SECOND
    groups = [b"".join(lines[start:start + size]) for start in range(0, len(lines), size)]
    lags, begun = [], time.monotonic()
    with urlopen(f"http://{broker.address}/kv/live-now?watch&prefix=probe") as events:
        with producing(broker.weir, broker.address, "live", groups):
            seen = None
            for line in events:
                if line.startswith(b"data: {\"key\""):
                    now, due = time.monotonic(), json.loads(line.removeprefix(b"data: "))["value"]["at"]
                    # One event can stand for several probes.
                    probes = round((due - seen) * TICKS_PER_SECOND) if seen else 1
                    if now > begun + 2:
                        lags += [now - due + earlier / TICKS_PER_SECOND for earlier in range(probes)]
                    seen = due
                    if now > begun + 2 + seconds:
                        break
    cuts = statistics.quantiles(lags, n=100)
    print(f"Lag at {rate:,} records/s: p50 {cuts[49] * 1000:.0f} ms, p99 {cuts[98] * 1000:.0f} ms", flush=True)


def kills(weir: Path, folder: Path, count: int, seed: int) -> None:
    """Kills one broker after another under load. Measures the time until a read with `fresh` succeeds, which includes the election."""
    pick, waits = random.Random(seed), []
    tick = b"".join(b'%d\t{"shop":"s%d","cents":%d}\n' % (number, number % 7, number) for number in range(20))
    with cluster(weir, folder, 3) as running:
        first = next(iter(running.brokers()))
        first.run("topic", "create", "sales", "-p", "6", "-r", "3")
        first.run("view", "create", "totals", "--from", "sales", "--group-by", "shop", "--sum", "cents")
        first.run("view", "wait", "totals")
        with producing(weir, ",".join(running.addresses.values()), "sales", [tick]) as ticks:
            for _ in range(count):
                victim, reader = pick.sample(running.nodes, 2)
                time.sleep(pick.uniform(0, 0.5))
                running.kill(victim)
                begun = time.monotonic()
                get(running.addresses[reader], "/kv/totals?fresh&count")
                waits.append(time.monotonic() - begun)
                running.start(victim)
        for address in running.addresses.values():
            found = json.loads(get(address, "/kv/totals?fresh&sum=count,sum_cents"))["groups"][0][1:]
            if found != (expected := [21 * ticks[0], sum(range(20)) * ticks[0]]):
                sys.exit(f"{address} has the count and sum {found} instead of {expected}")
    print(f"{count} kills, {21 * ticks[0]:,} records, exact sums; fresh again after {statistics.median(waits):.2f} s (median), "
          f"{max(waits):.2f} s (most)")


def main() -> None:
    """Runs the parts that are not set to 0."""
    parser = argparse.ArgumentParser(prog="bench/run.py views", description=__doc__)
    parser.add_argument("--weir", type=Path, default=RELEASE)
    parser.add_argument("--rows", type=int, default=2_000_000, help="for the backfill; 0 also leaves out the lag")
    parser.add_argument("--rate", type=int, default=50_000, help="records per second for the lag")
    parser.add_argument("--seconds", type=int, default=20, help="duration of each lag measurement")
    parser.add_argument("--kills", type=int, default=20)
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as name:
        if options.rows:
            write_rows(rows := Path(name, "rows"), options.rows)
            for _ in range(3):
                with fresh_broker(options.weir) as broker:
                    lag(broker, rows, options.rate, options.seconds)
            with fresh_broker(options.weir) as broker:
                backfill(broker, rows, options.rows)
        if options.kills:
            kills(options.weir, Path(name, "cluster"), options.kills, options.seed)


if __name__ == "__main__":
    main()
