"""Grows a cluster from three brokers to six and shrinks it again, under load, with `weir cluster rebalance`.

An idempotent producer writes at a steady rate with acks=all, and a consumer group reads along. The script prints how even the
brokers are, the producer's p99 latency during the moves against that before, and the clients' errors. It exits with 1 if a
client fails, and with 3 if a target is missed. Needs `pip install confluent-kafka`.
"""

import argparse
import json
import multiprocessing
import os
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, Producer  # type: ignore[import-not-found, unused-ignore]
from runner.scenarios import TARGET_MISSED

RELEASE = Path(__file__).resolve().parents[2] / "target" / "release" / "weir"
TOPIC = "load"
RECORD_BYTES = 1_000
MAX_DEVIATION = 0.10
MAX_SLOWDOWN = 2.0
TIMEOUT_SECONDS = 1_800


@dataclass
class Cluster:
    """Six brokers in three racks, of which the first three found the cluster."""

    weir: Path
    folder: Path
    ports: list[int]

    @property
    def bootstrap(self) -> str:
        return ",".join(f"127.0.0.1:{port}" for port in self.ports[:3])

    @contextmanager
    def running(self, nodes: list[int]) -> Iterator[None]:
        founders = ",".join(f"{node}@127.0.0.1:{self.ports[5 + node]}" for node in (1, 2, 3))
        with ExitStack() as stack:
            outputs = []
            for node in nodes:
                command = [
                    str(self.weir), "serve", f"--node-id={node}", f"--cluster={founders}", f"--data-dir={self.folder / str(node)}",
                    f"--listen=127.0.0.1:{self.ports[node - 1]}", f"--peer-listen=127.0.0.1:{self.ports[5 + node]}",
                    "--admin-listen=127.0.0.1:0", f"--set=broker.rack=rack-{node % 3}", "--set=min.insync.replicas=2",
                    "--set=offsets.topic.num.partitions=6", "--set=weir.rebalance.disk.reserve.percent=1"]
                log = stack.enter_context(open(self.folder / f"{node}.log", "wb"))
                environment = os.environ | {"XDG_STATE_HOME": str(self.folder)}
                process = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, env=environment))
                stack.callback(process.kill)
                outputs.append(process.stdout)
            for node, output in zip(nodes, outputs):
                if not (output and output.readline()):
                    sys.exit(f"broker {node} did not start:\n{(self.folder / f'{node}.log').read_text()}")
            yield

    def run(self, *words: str) -> str:
        command = [str(self.weir), *words, "-b", self.bootstrap]
        done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False)
        if done.returncode != 0:
            sys.exit(f"{' '.join(command)} failed:\n{done.stdout}{done.stderr}")
        return done.stdout


@dataclass
class Load:
    """The producer, and what it has seen."""

    producer: Any
    partitions: int
    sent: int = 0
    latencies: list[float] = field(default_factory=list)
    errors: list[str] = field(default_factory=list)

    def send(self) -> None:
        self.producer.produce(TOPIC, b"x" * RECORD_BYTES, partition=self.sent % self.partitions, on_delivery=self.delivered)
        self.sent += 1

    def delivered(self, error: Any, message: Any) -> None:
        if error:
            self.errors.append(str(error))
        else:
            self.latencies.append(message.latency())

    def fill(self, records: int) -> None:
        for number in range(records):
            self.send()
            if number % 20_000 == 0:
                self.producer.flush()
        self.producer.flush()

    def during(self, rate: int, action: Any, *arguments: Any) -> tuple[Any, float, float]:
        """Produces while `action` runs. Returns its result, its seconds, and the p99 latency in milliseconds."""
        self.latencies.clear()
        begun, first = time.monotonic(), self.sent
        with ThreadPoolExecutor(1) as pool:
            future = pool.submit(action, *arguments)
            while not future.done():
                while self.sent - first < (time.monotonic() - begun) * rate:
                    self.send()
                self.producer.poll(0.001)
        seconds = time.monotonic() - begun
        self.producer.flush()
        return future.result(), seconds, 1_000 * statistics.quantiles(self.latencies, n=100)[98]


def consume(bootstrap: str, pipe: Connection) -> None:
    """Reads until it has as many records as the pipe says, or none comes any more. Sends back their number and the errors."""
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "bench", "auto.offset.reset": "earliest", "log_level": 0})
    consumer.subscribe([TOPIC])
    read, errors, expected, last = 0, [], None, time.monotonic()
    while expected is None or (read < expected and time.monotonic() < last + 30):
        for message in consumer.consume(10_000, 0.2):
            last = time.monotonic()
            if message.error():
                errors.append(str(message.error()))
            else:
                read += 1
        if pipe.poll():
            expected = pipe.recv()
    consumer.close()
    pipe.send((read, errors))


def free_ports(count: int) -> list[int]:
    with ExitStack() as stack:
        return [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]


def deviations(brokers: list[Any]) -> list[float]:
    """The largest deviation from the mean of the active brokers' replicas, leaders and bytes."""
    columns = ([it["after"][name] for it in brokers if it["state"] == "active"] for name in ("replicas", "leaders", "bytes"))
    return [max(abs(value / statistics.mean(column) - 1) for value in column) for column in columns]


def measure(cluster: Cluster, load: Load, options: argparse.Namespace) -> bool:
    """Prints the table. Returns whether its targets are met."""
    command = ["cluster", "rebalance", "--output=json", *([f"--throttle={options.throttle}"] if options.throttle else [])]
    print("| brokers | moved | seconds | replicas | leaders | bytes | p99 before | p99 during | ratio |\n" + "|---" * 9 + "|")

    def rebalance(name: str) -> bool:
        _, _, before = load.during(options.rate, time.sleep, options.seconds)
        text, seconds, during = load.during(options.rate, cluster.run, *command)
        report = json.loads(text)
        uneven = deviations(report["brokers"])
        cells = [name, f"{report['moved']['replicas']} replicas, {report['moved']['bytes'] / 1e6:,.0f} MB", f"{seconds:.1f}",
                 *(f"±{100 * it:.1f} %" for it in uneven), f"{before:.1f} ms", f"{during:.1f} ms", f"{during / before:.2f}"]
        print(f"| {' | '.join(cells)} |", flush=True)
        is_empty = all(it["after"]["replicas"] == 0 for it in report["brokers"] if it["state"] != "active")
        return is_empty and max(uneven) <= MAX_DEVIATION and during <= MAX_SLOWDOWN * before

    with cluster.running([4, 5, 6]):
        has_grown = rebalance("3 → 6")
        for node in (4, 5, 6):
            cluster.run("config", "set", f"--broker={node}", "cordoned.log.dirs=*")
        return rebalance("6 → 3") and has_grown


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench/run.py rebalance", description=__doc__)
    parser.add_argument("--weir", type=Path, default=RELEASE)
    parser.add_argument("--dir", type=Path, help="where the data goes; it needs about 4.5 times the size of all partitions")
    parser.add_argument("--partitions", type=int, default=54)
    parser.add_argument("--partition-mb", type=int, default=40, help="the size of each partition at the start")
    parser.add_argument("--rate", type=int, default=5_000, help="records of 1,000 bytes per second")
    parser.add_argument("--seconds", type=float, default=15, help="duration of each measurement before the moves")
    parser.add_argument("--throttle", type=int, help="bytes per second [default: the brokers' setting]")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(dir=options.dir) as name:
        cluster = Cluster(options.weir, Path(name), free_ports(12))
        with cluster.running([1, 2, 3]):
            cluster.run("topic", "create", TOPIC, f"--partitions={options.partitions}", "--replication-factor=3")
            pipe, other_end = multiprocessing.Pipe()
            multiprocessing.get_context("fork").Process(target=consume, args=(cluster.bootstrap, other_end), daemon=True).start()
            load = Load(Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True, "log_level": 0}), options.partitions)
            load.fill(options.partitions * options.partition_mb * 1_000_000 // RECORD_BYTES)
            load.during(options.rate, time.sleep, options.seconds)
            is_met = measure(cluster, load, options)
            pipe.send(load.sent)
            read, errors = pipe.recv()
    errors += load.errors
    print(f"\n{load.sent:,} records produced, {read:,} consumed, {len(errors)} client errors", *sorted(set(errors)), sep="\n")
    if read != load.sent or errors:
        sys.exit(1)
    if not is_met:
        print("A target is **missed**.")
        sys.exit(TARGET_MISSED)


if __name__ == "__main__":
    main()
