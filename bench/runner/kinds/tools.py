"""Kafka's own perf tools, with the flags of their start scripts. A run has a new, cold JVM, or the arena's warm one."""

import os
import re
import time
from collections.abc import Callable
from dataclasses import replace

from .. import paths
from ..cluster import pids
from ..load import Topic
from ..row import HOSTS, TOPIC_SETTINGS, duration
from ..sampler import Sampler
from ..servers import kafka_java
from ..warm_client import FLAGS
from .cold import forget
from .native import KAFKA_BACKOFF_SECONDS, fill, records_per_second
from harness import keys
from harness.process import Failure, run

PARTITIONS = 6
# A JVM compiles in its first seconds; a short round is longer than a native one.
LENGTH = 2
SUMMARY = re.compile(r"(\d+)(?: steady state)? records sent, ([\d.]+) records/sec \(.*?\), "
                     r"([\d.]+) ms avg latency, ([\d.]+) ms max latency, "
                     r"(\d+) ms 50th, (\d+) ms 95th, (\d+) ms 99th, (\d+) ms 99.9th")
WARM_UP = 2
# The size of the first run of a load from the warm client, and the number of discarded runs that warm the client.
PILOT_BYTES = 15 * 10**6
REHEARSALS = 2
# A discarded run underestimates the rate, because it is short. A measurement has this many more records, so that it lasts long enough.
MARGIN = 1.1
# A topic that is consumed must fit into the page cache. The topic of the discarded runs has a part of its records.
MAX_CONSUMED_BYTES = 4 * 10**9
REHEARSED_SHARE = 1 / 4
PATIENCE_SECONDS = 300


def produce(arena, name: str, row) -> dict:
    """ProducerPerformance; `half_of` names the row of whose rate, with Kafka, this sends half."""
    size, note = row.load["record_bytes"], {}
    if name == "kafka" and not arena.is_quick:
        note = _rehearse_produce(arena, name, replace(row, load={"record_bytes": size, "acks": "all", "properties": (), "is_warm": True}))
    rate, throughput, more = row.load["expected"], -1, []
    if "half_of" in row.load:
        rate = throughput = int((arena.median(row.load["half_of"], "kafka", "records_per_s") or rate) / 2)
        # The latencies of a cold client say nothing about the broker.
        more = ["--warmup-records", str(int(rate * WARM_UP))]
    records = int(rate * (duration(arena.seconds, LENGTH) + (WARM_UP if more else 0)))
    return _produce(arena, name, row, min(records, arena.max_bytes() // size), throughput, *more) | note


def warm_produce(arena, name: str, row) -> dict:
    """ProducerPerformance in the warm JVM."""
    if name in HOSTS:
        _rehearse_produce(arena, HOSTS[name], row)
    note = _rehearse_produce(arena, name, row)
    return _produce_for(arena, name, row, duration(arena.seconds, LENGTH) * MARGIN) | note


def consume(arena, name: str, row) -> dict:
    """ConsumerPerformance over a topic that has just been filled; its rate is without the time it takes to join its group."""
    server, size = arena.server(name), row.load["record_bytes"]
    records = min(int(row.load["expected"] * duration(arena.seconds, LENGTH)), min(arena.max_bytes(), MAX_CONSUMED_BYTES) // size)
    note = _rehearse_consume(arena, name, row, int(records * REHEARSED_SHARE)) if row.load.get("is_warm") else {}
    with Topic(server, PARTITIONS) as topic:
        fill(server, topic, records * size, size, "all")
        # Writeback must not compete with the reader.
        os.sync()
        if row.load.get("is_uncached"):
            forget(*server.data.glob(f"{topic.name}-*"))
        return _consume(arena, server, row, topic, records) | note


def _produce_shape(row) -> tuple[object, ...]:
    return ("ProducerPerformance", row.load["record_bytes"], row.has_tls, row.load["properties"])


def _produce_for(arena, name: str, row, seconds: float) -> dict:
    """A run that is sized by the server's own last rate."""
    key, size = (name, _produce_shape(row)), row.load["record_bytes"]
    records = int(arena.rates[key] * seconds) if key in arena.rates else PILOT_BYTES // size
    found = _produce(arena, name, row, min(records, arena.max_bytes() // size))
    arena.rates[key] = found["records_per_s"]
    return found


def _rehearse_produce(arena, name: str, row) -> dict:
    """Warms the client and the server for a load, unless they are warm. Returns the note on Kafka's warm-up."""
    load = _produce_shape(row)
    if (name, load) not in arena.rehearsed or load not in arena.client.warmed:
        _produce_for(arena, name, row, arena.short_seconds)
        _rehearse(arena, name, load, lambda: _produce_for(arena, name, row, arena.short_seconds)["records_per_s"])
        arena.recover(name)
    return arena.rehearsals.note(name, load)


def _rehearse_consume(arena, name: str, row, records: int) -> dict:
    """Like `_rehearse_produce`. It has its own topic, so that a measurement is the first to read its records."""
    server, size = arena.server(name), row.load["record_bytes"]
    load = ("ConsumerPerformance", size, row.has_tls)
    if (name, load) not in arena.rehearsed or load not in arena.client.warmed:
        with Topic(server, PARTITIONS) as topic:
            fill(server, topic, records * size, size, "all")
            _rehearse(arena, name, load, lambda: records_per_second(_consume(arena, server, row, topic, records)))
        arena.recover(name)
    return arena.rehearsals.note(name, load)


def _rehearse(arena, name: str, load: tuple[object, ...], once: Callable[[], float]) -> None:
    if arena.rehearsals.is_due(name, load):
        arena.rehearsals.run(load, pids(arena.server(name)), once)
    else:
        for _ in range(1 if load in arena.client.warmed else REHEARSALS):
            once()
    arena.rehearsed.add((name, load))
    arena.client.warmed.add(load)


def _consume(arena, server, row, topic: Topic, wanted: int) -> dict:
    output, sampler = _tool(arena, server, row, "ConsumerPerformance", "--topic", topic.name, "--num-records", str(wanted), "--hide-header")
    lines = [line.split(", ") for line in output.splitlines() if line.count(", ") == 9]
    if not lines:
        raise Failure(f"ConsumerPerformance printed no summary:\n{output[-2000:]}")
    records, milliseconds = int(lines[-1][4]), int(lines[-1][7])
    if records < wanted:
        raise Failure(f"ConsumerPerformance read {records} of {wanted} records")
    return _load(sampler, records, row.load["record_bytes"], max(milliseconds, 1) / 1000, {})


def _produce(arena, name: str, row, records: int, throughput: int = -1, *more: str) -> dict:
    server, size = arena.server(name), row.load["record_bytes"]
    with Topic(server, PARTITIONS, **TOPIC_SETTINGS.get(name, {})) as topic, topic.device_writes() as writes:
        if arena.is_cluster and server.name == "kafka" and row.load.get("is_warm"):
            time.sleep(KAFKA_BACKOFF_SECONDS)
        output, sampler = _tool(arena, server, row, "ProducerPerformance", "--topic", topic.name, "--num-records", str(records),
                                "--record-size", str(size), "--throughput", str(throughput), *more,
                                "--command-property", f"acks={row.load['acks']}", *row.load["properties"])
    found = SUMMARY.findall(output)
    if not found or int(found[0][0]) < records:
        raise Failure(f"ProducerPerformance did not report {records} records as sent:\n{output[-2000:]}")
    # After a warming the tool prints the whole first, then the rest alone.
    per_second = float(found[-1][1])
    mean, highest, *percentiles = (float(value) for value in found[-1][2:])
    latency = dict(zip(("p50", "p95", "p99", "p999"), percentiles)) | {"mean": mean, "max": highest}
    return _load(sampler, records, size, records / float(found[0][1]), latency) | {"records_per_s": per_second} | writes


def _tool(arena, server, row, tool: str, *arguments: str) -> tuple[str, Sampler]:
    """Runs a tool against a server. Returns its output, and what both used."""
    command = [f"org.apache.kafka.tools.{tool}", "--bootstrap-server", server.tls if row.has_tls else server.listens, *arguments]
    if row.has_tls:
        config = arena.medium.directory / "tls.properties"
        config.write_text(f"security.protocol=SSL\nssl.truststore.type=PEM\nssl.truststore.location={keys.FOLDER / 'ca.crt'}\n")
        command += ["--command-config", str(config)]
    if row.load.get("is_warm"):
        with Sampler(*pids(server)) as sampler:
            output, used = arena.client.run(command, PATIENCE_SECONDS)
        sampler.client = used
        return output, sampler
    log = paths.LOGS / f"{tool}.log"
    log.unlink(missing_ok=True)
    with Sampler(*pids(server)) as sampler:
        run(kafka_java(*command, flags=FLAGS), log, tool, PATIENCE_SECONDS)
    return log.read_text(), sampler


def _load(sampler: Sampler, records: int, size: int, seconds: float, latency: dict) -> dict:
    return {"seconds": seconds, "records": records, "payload_bytes": records * size, "errors": 0,
            "latency_ms": latency, "client_cpu_seconds": sampler.client, "broker": sampler.broker}
