"""Warming: a JIT needs half a minute of load before a JVM is as fast as it gets, and every server has first times."""

import time
from functools import partial

from .cluster import Cluster
from .load import Topic, call, on, over_tls
from .row import REDIS

JVM_SECONDS = 25
JVM_QUICK_SECONDS = 12
MAX_SECONDS = 60
# Three of them compile the same code on the same cores, and their rates can look steady long before that is done.
JVMS_SECONDS = 240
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
# Kafka frees nothing in its first 30 seconds, so each produce may fill only this fraction of the medium.
MAX_SHARE = 1 / 40


def warm(server, is_quick: bool, room: int) -> str:
    """Loads a server until its rate is steady, first over TLS if it has that; says how that went."""
    if server.name == REDIS:
        return "redis is warmed before each measurement"
    max_bytes = min(MAX_BYTES, int(room * MAX_SHARE))
    over = f"over TLS {_warm(server, is_quick, max_bytes, over_tls(server))}; " if getattr(server, "tls", "") else ""
    return over + _warm(server, is_quick, max_bytes, [])


def _warm(server, is_quick: bool, max_bytes: int, options: list[object]) -> str:
    is_jvm = server.name == "kafka"
    read, seconds, most = ((_cluster_reading, JVMS_SECONDS, JVMS_SECONDS) if isinstance(server, Cluster)
                           else (partial(_reading, options=options), JVM_SECONDS, MAX_SECONDS))
    least = (JVM_QUICK_SECONDS if is_quick else seconds) if is_jvm else 0
    begin = time.monotonic()
    readings: list[tuple[float, float]] = []
    while True:
        readings.append(read(server, 1 if is_jvm else 0.5, max_bytes))
        spent = time.monotonic() - begin
        # Nothing compiles the others while they run.
        if not is_jvm or (spent >= least and (is_quick or _is_steady(readings))):
            return f"{server.name} warmed for {spent:.0f} s"
        if spent > most:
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
