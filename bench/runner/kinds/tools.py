"""Kafka's own perf tools, with the flags of their start scripts. A run has a new, cold JVM, or the arena's warm one."""

import os
import re
import time
from functools import partial

from .. import paths
from ..cluster import pids
from ..load import Topic
from ..row import TOPIC_SETTINGS
from ..sampler import Sampler
from ..servers import kafka_java
from ..warm import until_compiled
from ..warm_client import FLAGS
from .cold import forget
from .native import fill
from .replicated import KAFKA_BACKOFF_SECONDS
from harness import keys
from harness.process import Failure, run

PARTITIONS = 6
# A JVM compiles in its first seconds; a run is longer than a native one.
LENGTH = 2
SUMMARY = re.compile(r"(\d+)(?: steady state)? records sent, ([\d.]+) records/sec \(.*?\), "
                     r"([\d.]+) ms avg latency, ([\d.]+) ms max latency, "
                     r"(\d+) ms 50th, (\d+) ms 95th, (\d+) ms 99th, (\d+) ms 99.9th")
WARM_UP = 2
# The size of the first run of a load from the warm client, and the number of discarded runs that warm a JVM.
PILOT_BYTES = 15 * 10**6
REHEARSALS = 2
# Kafka needs more, for each broker, before its first measurement: the native warm-up does not reach the code for idempotent producers.
# These are the minimum and the maximum.
FIRST_KAFKA_REHEARSALS = (10, 50)
PATIENCE_SECONDS = 300


def produce(arena, name: str, row) -> dict:
    """ProducerPerformance; `half_of` names the row of whose rate, with Kafka, this sends half."""
    # The native load that warms Kafka is no idempotent producer, and uses older versions of the protocol.
    size = row.load["record_bytes"]
    if name == "kafka" and not arena.is_quick and (f"perf-{size}", name) not in arena.rehearsed:
        arena.rehearsed.add((f"perf-{size}", name))
        produce(arena, name, row)
        arena.await_quiet()
    rate, throughput, more = row.load["expected"], -1, []
    if "half_of" in row.load:
        rate = throughput = int((arena.median(row.load["half_of"], "kafka", "records_per_s") or rate) / 2)
        # The latencies of a cold client say nothing about the broker.
        more = ["--warmup-records", str(int(rate * WARM_UP))]
    records = int(rate * (arena.seconds * LENGTH + (WARM_UP if more else 0)))
    return _produce(arena, name, row, min(records, arena.max_bytes() // size), throughput, *more)


def warm_produce(arena, name: str, row) -> dict:
    """ProducerPerformance in the warm JVM. Unless the row gives `bytes`, a run is sized by the server's own last rate."""
    size = row.load["record_bytes"]
    shape = ("produce", size, row.has_tls)

    def sized(seconds: float) -> dict:
        records = int(arena.rates[name, shape] * seconds) if (name, shape) in arena.rates else PILOT_BYTES // size
        found = _produce(arena, name, row, min(records, arena.max_bytes() // size))
        arena.rates[name, shape] = found["records_per_s"]
        return found

    if (name, shape) not in arena.rates or shape not in arena.client.warmed:
        has_cold_jvm = arena.server(name).name == "kafka" or shape not in arena.client.warmed
        is_first = name == "kafka" and not arena.is_quick and all(server != name for server, _ in arena.rates)
        rehearse = partial(sized, arena.seconds * (LENGTH if has_cold_jvm else 1 / 2))
        rehearse()
        if is_first:
            brokers = pids(arena.server(name))
            least, most = (runs * len(brokers) for runs in FIRST_KAFKA_REHEARSALS)
            print(f"{name}: {until_compiled(rehearse, brokers, least, most)}", flush=True)
        else:
            for _ in range(REHEARSALS if has_cold_jvm else 1):
                rehearse()
        arena.client.warmed.add(shape)
        arena.rehearsed.add((f"perf-{size}", name))
        arena.settle(name)
        arena.await_quiet()
    if "bytes" in row.load and not arena.is_quick:
        arena.medium.check_room(row.load["bytes"] * 3 // 2)
        return _produce(arena, name, row, row.load["bytes"] // size)
    return sized(arena.seconds * LENGTH)


def consume(arena, name: str, row) -> dict:
    """ConsumerPerformance over a filled topic; its rate is without the time it takes to join its group."""
    server = arena.server(name)
    size = row.load["record_bytes"]
    wanted = min(int(row.load["expected"] * arena.seconds * LENGTH), arena.max_bytes() // size)
    shape = f"consume-{size}-{row.has_tls}"
    with Topic(server, PARTITIONS) as topic:
        fill(server, topic, wanted * size, size)
        # Writeback must not compete with the reader.
        os.sync()
        command = ["ConsumerPerformance", "--topic", topic.name, "--num-records", str(wanted), "--hide-header"]
        if row.load.get("is_warm") and ((shape, name) not in arena.rehearsed or shape not in arena.client.warmed):
            for _ in range(REHEARSALS):
                _tool(arena, server, row, *command)
            arena.rehearsed.add((shape, name))
            arena.client.warmed.add(shape)
        if row.load.get("is_uncached"):
            forget(*server.data.glob(f"{topic.name}-*"))
        output, sampler = _tool(arena, server, row, *command)
    lines = [line.split(", ") for line in output.splitlines() if line.count(", ") == 9]
    if not lines:
        raise Failure(f"ConsumerPerformance printed no summary:\n{output[-2000:]}")
    records, milliseconds = int(lines[-1][4]), int(lines[-1][7])
    if records < wanted:
        raise Failure(f"ConsumerPerformance read {records} of {wanted} records")
    return _load(sampler, records, size, max(milliseconds, 1) / 1000, {})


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
