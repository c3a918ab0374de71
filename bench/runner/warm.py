"""Warming: a JIT needs half a minute of load before a JVM is as fast as it gets, and every server has first times."""

import time
from functools import partial

from .cluster import Cluster
from .load import Topic, call, on, over_tls
from .row import REDIS

# Multiples of the arena's `short_seconds`.
JVM_TIMES, MAX_TIMES = 9, 12
JVM_QUICK_SECONDS = 12
# Three of them compile the same code on the same cores, and their rates can look steady long before that is done.
JVMS_TIMES = 36
STEADY = 1.10
READINGS = 3
# Small produces, large ones, one record each, and both sizes of fetches: what the rows will ask for.
PRODUCES = (
    ("--record-bytes", 1000, "--batch-bytes", 16384, "--connections", 4, "--in-flight", 8, "--acks", "1"),
    ("--record-bytes", 1000, "--batch-bytes", 1 << 20, "--connections", 4, "--in-flight", 2, "--acks", "all"),
    ("--record-bytes", 100, "--batch-bytes", 0, "--connections", 64, "--in-flight", 1, "--acks", "all"),
)
FETCHES = (("--fetch-bytes", 16384, "--connections", 8), ("--fetch-bytes", 4 << 20, "--connections", 1))
MAX_BYTES = 10**9
# Deleted topics are freed with a delay, so each produce may fill only this fraction of the medium.
MAX_SHARE = 1 / 40


def warm(server, is_quick: bool, room: int, run_seconds: float, has_tls: bool = False) -> str:
    """Loads a server, or its listener with TLS, until its rate is steady; says how that went."""
    if server.name == REDIS:
        return f"{server.name} started"
    max_bytes, options = min(MAX_BYTES, int(room * MAX_SHARE)), over_tls(server) if has_tls else []
    is_jvm = server.name == "kafka"
    read, times, max_times = ((_cluster_reading, JVMS_TIMES, JVMS_TIMES) if isinstance(server, Cluster)
                              else (partial(_reading, options=options), JVM_TIMES, MAX_TIMES))
    least = JVM_QUICK_SECONDS if is_quick else times * run_seconds
    begin = time.monotonic()
    readings: list[tuple[float, float]] = []
    while True:
        readings.append(read(server, 0.5 if is_jvm else 0.2, max_bytes))
        spent = time.monotonic() - begin
        # Nothing compiles the others while they run.
        if not is_jvm or (spent >= least and (is_quick or _is_steady(readings))):
            return f"{server.name} warmed for {spent:.0f} s"
        if spent > max(least, max_times * run_seconds):
            shown = ", ".join(f"{produced:.0f}" for produced, _ in readings[-READINGS:])
            return f"{server.name} was not steady after {spent:.0f} s: {shown} requests a second"


def _reading(server, seconds: float, max_bytes: int, options: list[object]) -> tuple[float, float]:
    """Requests a second of a mix of produces, and of fetches."""
    common = [*on(server), "--warm-seconds", 0, "--seconds", seconds, "--max-bytes", max_bytes, *options]
    with Topic(server, 4) as topic:
        produced = [call("produce", *topic.options(), *common, *load) for load in PRODUCES]
        fetched = [call("fetch", *topic.options(), *common, *load) for load in FETCHES]
    return _rate(produced[0]), _rate(fetched[0])


def _cluster_reading(cluster: Cluster, seconds: float, max_bytes: int) -> tuple[float, float]:
    """Requests a second with batches, and with single records. A cluster's rows only produce, with acks=all."""
    common = [*on(cluster), "--warm-seconds", 0, "--max-bytes", max_bytes // 3, "--acks", "all"]
    with Topic(cluster, 6) as topic:
        batches, _, singles = (call("produce", *topic.options(), *common, "--seconds", seconds * share,
                                    *load[:load.index("--acks")]) for load, share in zip(PRODUCES, (4, 1, 4)))
    return _rate(batches), _rate(singles)


def _rate(load: dict) -> float:
    return load["requests"] / load["seconds"]


def _is_steady(readings: list[tuple[float, float]]) -> bool:
    last = readings[-READINGS:]
    if len(last) < READINGS:
        return False
    return all(max(rates) <= STEADY * min(rates) for rates in zip(*last))
