"""The measurements of tiered storage. Each yields rows of the report."""

import itertools
import math
import multiprocessing
import random
import statistics
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import TypeVar

from differential import bodies
from harness import brokers, seaweedfs, tiered
from harness.cluster import Cluster
from harness.process import Failure
from one_table import serve

from . import servers
from .raw_clients import RECORD_BYTES, Reader, consume, produce
from .s3_mock import Store
from .sampler import Sampler, rss_anon
from .tiered_history import History
from .tiered_rig import SETTINGS, Kafka, Topic, cpu, pid, reported_requests

MIB, GIB = 1 << 20, 1 << 30
LATENCY_SECONDS = 0.05
# The default of weir.remote.cache.bytes.
CACHE_BYTES = 256 * MIB
# Of the live producer: 8 MB/s, so that it closes a segment each second.
LIVE_RATE, LIVE_RECORDS, LIVE_SEGMENT_BYTES = 500, 16, 8 * MIB
REPLAY_BYTES_PER_SECOND = 100e6

T = TypeVar("T")


@dataclass(frozen=True)
class Row:
    name: str
    value: float
    at_most: float = math.inf
    at_least: float = -math.inf
    note: str = ""

    @property
    def is_met(self) -> bool:
        return self.at_least <= self.value <= self.at_most


class Session:
    """Most parts share one broker, with the S3 mock as its store and a topic that is only there."""

    def __init__(self, stack: ExitStack, folder: Path, size: int, seconds: float, rounds: int, readers: int, before: Path | None):
        self.folder, self.size, self.seconds, self.rounds, self.readers, self.before = folder, size, seconds, rounds, readers, before
        self.store = stack.enter_context(Store(folder / "s3"))
        seaweedfs.use_endpoint(self.store.endpoint)
        self.broker = servers.Weir(folder / "weir", SETTINGS | {"weir.remote.store": "s3://bucket/bench"})
        stack.callback(self.broker.kill)

    @cached_property
    def history(self) -> Topic:
        return self.local_history().offload()

    def local_history(self) -> Topic:
        self.broker.kill()
        self.broker.start()
        return Topic(self.broker, "history").create().fill(self.size)

    def cold(self, latency: float) -> Topic:
        """The topic, on a broker that has just started and no longer sends requests to the store."""
        self.store.latency.value = 0
        topic = self.history
        self.broker.stop()
        self.broker.start()
        topic.await_offset(bodies.LATEST, topic.end)
        time.sleep(1.5)
        self.store.latency.value = latency
        return topic


def cost(session: Session) -> Iterator[Row]:
    """CPU and requests of an upload and of a replay"""
    @contextmanager
    def counted(name: str, operation: str, at_most: int) -> Iterator[list[Row]]:
        rows: list[Row] = []
        used, received, reported = cpu(pid(session.broker)), session.store.requests(), reported_requests(session.broker)
        yield rows
        rows.append(Row(f"{name}: broker CPU s per GB", (cpu(pid(session.broker)) - used) / topic.size * 1e9, at_most=1.5))
        received, reported = session.store.requests() - received, reported_requests(session.broker) - reported
        rows.append(Row(f"{name}: {operation.upper()}s per GiB", received[operation] / topic.size * GIB, at_most=at_most,
                        note=f"the store received {dict(received)}; weir_remote_requests_total says {dict(reported)}"))

    session.store.latency.value = 0
    topic = session.local_history()
    with counted("upload", "put", 40) as rows:
        session.history = topic.offload()
    yield from rows
    session.cold(0)
    with counted("replay", "get", 200) as rows:
        consume(session.broker.listens, topic.name, [Reader(0, topic.end)], records=topic.end)
    yield from rows


def idle(session: Session) -> Iterator[Row]:
    """requests of an idle partition"""
    session.cold(0)
    # Objects that the last round dropped are deleted after a delay.
    time.sleep(2)
    before = session.store.requests()
    time.sleep(2 * session.seconds)
    found = session.store.requests() - before
    yield Row(f"idle partition: requests in {2 * session.seconds:g} s", found.total(), at_most=0, note=str(dict(found) or ""))


def latency(session: Session) -> Iterator[Row]:
    """with 50 ms of latency: the first record on a cold broker, and one consumer's speed"""
    times, gets, pick = [], [], random.Random(1)
    for _ in range(session.rounds):
        topic, before = session.cold(LATENCY_SECONDS), session.store.requests()
        times.append(1000 * consume(session.broker.listens, topic.name, [Reader(pick.randrange(topic.end), topic.end)], records=1))
        gets.append((session.store.requests() - before)["get"])
    yield Row("50 ms: first record, cold, ms", statistics.median(times), at_most=300, note=_each(times))
    yield Row("50 ms: GETs until then, with any prefetch", statistics.median(gets), at_most=4, note=_each(gets))
    topic = session.cold(LATENCY_SECONDS)
    reader = Reader(0, topic.end)
    seconds = consume(session.broker.listens, topic.name, [reader], records=topic.end)
    yield Row("50 ms: one consumer, MB/s", reader.read_bytes / seconds / 1e6, at_least=200)


def pressure(session: Session) -> Iterator[Row]:
    """progress and memory with 2 s of latency, and with 1,000 readers"""
    for name, delay, count in (("2 s, 16 readers", 2.0, 16), (f"50 ms, {session.readers:,} readers", LATENCY_SECONDS, session.readers)):
        topic = session.cold(delay)
        readers = [Reader(topic.end * number // count, topic.end) for number in range(count)]
        at_rest = rss_anon(pid(session.broker))
        with Sampler(pid(session.broker)) as used:
            seconds = consume(session.broker.listens, topic.name, readers, seconds=max(4 * session.seconds, 8 * delay))
        yield Row(f"{name}: non-empty responses to the slowest reader", min(reader.answers for reader in readers), at_least=2,
                  note=f"{sum(reader.read_bytes for reader in readers) / seconds / 1e6:.0f} MB/s in all, over {seconds:.0f} s; "
                       f"{sum(reader.storage_errors for reader in readers)} storage errors")
        grown = used.broker["rss_anon_peak"] - at_rest
        yield Row(f"{name}: RSS growth ÷ weir.remote.cache.bytes", grown / CACHE_BYTES, at_most=1.25, note=f"{grown / MIB:.0f} MiB")


def live(session: Session) -> Iterator[Row]:
    """produce latency of a tiered topic while the store hangs, and beside a replay"""
    history = session.cold(LATENCY_SECONDS)
    address = session.broker.listens
    topic = Topic(session.broker, "live").create({"remote.storage.enable": "true", "segment.bytes": str(LIVE_SEGMENT_BYTES)})
    replayed = multiprocessing.Value("q", 0)
    rates: list[float] = []

    def measure() -> float:
        found = produce(address, topic.name, int(LIVE_RATE * session.seconds), LIVE_RECORDS, LIVE_RATE)
        topic.end += len(found) * LIVE_RECORDS
        return 1000 * statistics.quantiles(found, n=100)[98]

    def hung() -> float:
        session.store.latency.value = math.inf
        try:
            return measure()
        finally:
            session.store.latency.value = LATENCY_SECONDS

    def replay(offset: int) -> None:
        reader = Reader(offset, history.end)
        consume(address, history.name, [reader], seconds=session.seconds, bytes_per_second=REPLAY_BYTES_PER_SECOND)
        replayed.value += reader.read_bytes

    def beside_replay() -> float:
        # Each round continues where the last one ended, so that it misses the cache.
        before = replayed.value
        process = multiprocessing.get_context("fork").Process(target=replay, args=(before // RECORD_BYTES % history.end,), daemon=True)
        process.start()
        found = measure()
        process.join()
        if process.exitcode:
            raise Failure("the replay failed")
        rates.append((replayed.value - before) / session.seconds / 1e6)
        return found

    def caught_up(measurement: Callable[[], float]) -> Callable[[], float]:
        def run() -> float:
            # The backlog of a hung store must not be uploaded during the next measurement.
            topic.await_offset(bodies.LATEST_TIERED, topic.end - 2 * LIVE_SEGMENT_BYTES // RECORD_BYTES)
            return measurement()
        return run

    alone, *others = _interleaved(session.rounds, *map(caught_up, (measure, hung, beside_replay)))
    for name, found, at_most in zip(("store hung", f"beside a replay at {statistics.median(rates):.0f} MB/s"), others, (1.1, 1.5)):
        yield Row(f"produce p99, {name} ÷ alone", _ratio(found, alone), at_most=at_most, note=f"ms: {_each(found)} against {_each(alone)}")


def untiered(session: Session) -> Iterator[Row]:
    """start time, idle memory and CPU per request without a tiered topic, against --before"""
    assert session.before
    requests = int(4000 * session.seconds)

    def measure(binary: Path) -> list[float]:
        with tempfile.TemporaryDirectory(dir=session.folder) as folder:
            with serve(binary, Path(folder)) as broker:
                broker.run("topic", "create", "plain")
            starts = []
            for _ in range(5):
                begin = time.monotonic()
                with serve(binary, Path(folder)):
                    starts.append(1000 * (time.monotonic() - begin))
            with serve(binary, Path(folder)) as broker:
                time.sleep(1)
                memory, begin = rss_anon(broker.pid) / MIB, cpu(broker.pid)
                produce(broker.address, "plain", requests, records=1)
                produced, reader = cpu(broker.pid), Reader(0, requests, fetch_bytes=1)
                consume(broker.address, "plain", [reader], records=requests)
                return [statistics.median(starts), memory, 1e6 * (produced - begin) / requests, 1e6 * (cpu(broker.pid) - produced) / reader.requests]

    before = session.before
    new, old = _interleaved(session.rounds, lambda: measure(servers.Weir.binary), lambda: measure(before))
    for name, ours, theirs in zip(("start, ms", "idle memory, MiB", "CPU per Produce, µs", "CPU per Fetch, µs"), zip(*new), zip(*old)):
        # "As before", with room for noise.
        yield Row(f"no tiered topic: {name}, now ÷ before", _ratio(ours, theirs), at_most=1.1, note=f"{_each(ours)} against {_each(theirs)}")


def move(session: Session) -> Iterator[Row]:
    """moving the replica of a tiered partition, against an untiered one of the same size"""
    store = session.folder / "move-store"
    store.mkdir()
    segment = max(MIB, session.size // 32)
    with Cluster("weir", session.folder / "move", SETTINGS | {"weir.remote.store": str(store)}) as cluster:
        def mover(name: str, configs: dict[str, str]) -> Callable[[], float]:
            topic = Topic(cluster.brokers[1], name).create(configs | {"segment.bytes": str(segment)}).fill(session.size)
            if configs:
                topic.await_offset(bodies.EARLIEST_LOCAL, topic.end - 2 * segment // RECORD_BYTES)
            nodes = itertools.cycle((2, 3, 1))
            return lambda: topic.move(node := next(nodes), cluster.brokers[node])

        ours, plain = _interleaved(min(3, session.rounds), mover("tiered", {"remote.storage.enable": "true", "local.retention.bytes": str(segment)}),
                                   mover("plain", {}))
    yield Row(f"move of {session.size / MIB:,.0f} MiB, up to {2 * segment / MIB:,.0f} of them local: tiered ÷ untiered", _ratio(ours, plain),
              note=f"s: {_each(ours)} against {_each(plain)}")


def history(session: Session) -> Iterator[Row]:
    """replica move, failover and start with one remote segment per record, against the local tail with almost no history"""
    with ExitStack() as stack:
        long, short = History(stack, session.folder / "long", session.size), History(stack, session.folder / "short", 0)
        moves = _interleaved(session.rounds, long.move, short.move)
        ours, theirs = _interleaved(3 * session.rounds, long.fail_over, short.fail_over)
    failovers, reads, starts = zip(zip(*ours), zip(*theirs))
    for name, (many, few), at_most in (("move", moves, 1.1), ("failover", failovers, 1.1), ("start", starts, 1.1), ("cold read", reads, math.inf)):
        yield Row(f"{name}: {long.segments:,} segments ÷ {short.segments}", _ratio(many, few), at_most, note=f"s: {_each(many)} against {_each(few)}")
    yield Row(f"sweep of {long.segments:,} segments: additional RSS, MiB", (long.sweep_bytes - short.sweep_bytes) / MIB)


def kafka(session: Session) -> Iterator[Row]:
    """replay from a folder, beside Apache Kafka with LocalTieredStorage"""
    with ExitStack() as stack:
        def replayer(broker: brokers.Broker) -> Callable[[], tuple[float, float]]:
            stack.callback(broker.kill)
            broker.start()
            topic = Topic(broker, "history").create().fill(session.size).offload()

            def replay() -> tuple[float, float]:
                reader, used = Reader(0, topic.end), cpu(pid(broker))
                seconds = consume(broker.listens, topic.name, [reader], records=topic.end)
                return reader.read_bytes / seconds / 1e6, (cpu(pid(broker)) - used) / reader.read_bytes * 1e9

            # Lets the JVM compile.
            replay()
            return replay

        folder = session.folder / "kafka"
        ours, theirs = _interleaved(session.rounds, replayer(tiered.Weir(session.folder / "beside-kafka", SETTINGS)),
                                    replayer(Kafka(folder, SETTINGS | tiered.plugin_settings(folder / "store"))))
    for name, weir, other in zip(("MB/s", "broker CPU s per GB"), zip(*ours), zip(*theirs)):
        yield Row(f"replay from a folder: {name}, Weir ÷ Kafka", _ratio(weir, other), note=f"{_each(weir)} against {_each(other)}")


PARTS: dict[str, Callable[[Session], Iterator[Row]]] = {
    part.__name__: part for part in (cost, idle, latency, pressure, live, untiered, move, history, kafka)}


def _interleaved(rounds: int, *measurements: Callable[[], T]) -> list[list[T]]:
    """The results of each measurement. Each round begins with another one."""
    results: list[list[T]] = [[] for _ in measurements]
    for number in range(rounds):
        for place in range(number, number + len(measurements)):
            results[place % len(results)].append(measurements[place % len(results)]())
    return results


def _ratio(values: Sequence[float], others: Sequence[float]) -> float:
    """The median of the rounds' ratios."""
    return statistics.median(value / other for value, other in zip(values, others, strict=True))


def _each(values: Sequence[float]) -> str:
    return " ".join(f"{value:.0f}" if value >= 100 else f"{value:.3g}" for value in values)
