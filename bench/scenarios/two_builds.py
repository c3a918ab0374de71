"""Compares two builds of Weir on produce, fetch and table reads, closely enough to see a difference of a few percent.

Each round starts both brokers and runs every load on one right after the other, in alternating order. The result is the
geometric mean of the rounds' ratios. Needs `weir-bench`, `redis-benchmark` and `wrk`. The loads of Kafka's
own producer tool also need Java and the jars that `./test prepare` downloads.
"""

import argparse
import json
import math
import re
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from one_table import RELEASE, Broker, serve, write_rows

LOAD_GENERATOR = RELEASE.with_name("weir-bench")
KAFKA_JARS = RELEASE.parents[1] / "compat" / "libs" / "*"
ROWS = 50_000
LARGE_BATCHES = "--record-bytes 1000 --batch-bytes 16384 --connections 4 --in-flight 8"
SINGLE_RECORDS = "--record-bytes 100 --batch-bytes 0 --connections 4 --in-flight 32"


@dataclass(frozen=True)
class Sample:
    """One load on one broker."""

    requests: int
    seconds: float
    cpu_seconds: float


def output(*command: str | Path) -> str:
    return subprocess.run(command, check=True, capture_output=True, text=True, timeout=120).stdout


def kafka_load(options: str, broker: Broker) -> Sample:
    result = json.loads(output(LOAD_GENERATOR, *options.split(), "--server", broker.address, f"--pid={broker.pid}",
                               "--partitions=4", "--warm-seconds=0.2", "--seconds=1"))
    if result.get("errors"):
        raise SystemExit(f"{options}: {result['errors']} requests failed")
    return Sample(result["requests"], result["seconds"], result["broker"]["user"] + result["broker"]["system"])


def perf_test(codec: str, broker: Broker) -> Sample:
    """`kafka-producer-perf-test` with its defaults. It does not report requests, so each record counts as one."""
    cpu, records = broker.cpu(), 400_000
    options = f"--topic perf --num-records {records} --record-size 1000 --throughput -1 --command-property compression.type={codec}"
    report = output("java", "-Xmx512M", "-cp", KAFKA_JARS, "org.apache.kafka.tools.ProducerPerformance",
                    "--bootstrap-server", broker.address, *options.split())
    rate = re.search(rf"^{records} records sent, ([\d.]+) records/sec", report, re.MULTILINE)
    if not rate:
        raise SystemExit(f"kafka-producer-perf-test failed: {report}")
    return Sample(records, records / float(rate[1]), broker.cpu() - cpu)


def redis_load(command: str, requests: int, broker: Broker) -> Sample:
    cpu = broker.cpu()
    port = broker.address.rpartition(":")[2]
    report = output("redis-benchmark", "-p", port, *f"-t {command} -n {requests} -r {ROWS} -d 100 -P 16 --csv".split())
    rate = float(report.splitlines()[-1].split('"')[3])
    return Sample(requests, requests / rate, broker.cpu() - cpu)


def http_load(path: str, broker: Broker) -> Sample:
    cpu = broker.cpu()
    report = output("wrk", "-t1", "-c16", "-d1s", f"http://{broker.address}{path}")
    total = re.search(r"(\d+) requests in ([\d.]+)s", report)
    if not total or "Non-2xx" in report:
        raise SystemExit(f"GET {path} failed: {report}")
    return Sample(int(total[1]), float(total[2]), broker.cpu() - cpu)


def scan(broker: Broker) -> Sample:
    cpu, start, scans = broker.cpu(), time.monotonic(), 10
    output("curl", "--fail-early", "-fs", *[f"http://{broker.address}/kv/users?where=age%3E40&count"] * scans)
    return Sample(scans, time.monotonic() - start, broker.cpu() - cpu)


LOADS: dict[str, Callable[[Broker], Sample]] = {
    "produce, 16 KB batches": partial(kafka_load, f"produce --topic large --acks all {LARGE_BATCHES}"),
    "produce, single records": partial(kafka_load, f"produce --topic small --acks all {SINGLE_RECORDS}"),
    "fetch, 16 KB": partial(kafka_load, "fetch --topic filled --connections 4 --fetch-bytes 16384"),
    "Redis GET, pipelines of 16": partial(redis_load, "get", 600_000),
    "HTTP GET of a row": partial(http_load, "/kv/users/user-77"),
    "filtered count": scan,
    "perf-test, 1 KB": partial(perf_test, "none"),
    "perf-test, 1 KB, lz4": partial(perf_test, "lz4"),
}


def prepare(broker: Broker, rows: Path) -> None:
    """Creates the topics and tables that the loads use."""
    for topic in ("large", "small", "filled", "perf"):
        broker.run("topic", "create", topic, "--partitions", "4")
    output(LOAD_GENERATOR, "produce", "--server", broker.address,
           *f"--topic filled --partitions 4 --warm-seconds 0 --max-bytes 50000000 {LARGE_BATCHES}".split())
    broker.run("topic", "create", "users", "-c", "cleanup.policy=compact", "-c", "kv.enable=true")
    broker.run("produce", "users", "-K", "\t", given=rows)
    broker.run("kv", "get", "users", "user-77")
    redis_load("set", 2 * ROWS, broker)


def measure_round(binaries: list[Path], loads: list[str], rows: Path) -> dict[str, list[Sample]]:
    with ExitStack() as stack:
        brokers = []
        for binary in binaries:
            folder = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=rows.parent)))
            brokers.append(stack.enter_context(serve(binary, folder)))
            prepare(brokers[-1], rows)
        return {name: [LOADS[name](broker) for broker in brokers] for name in loads}


def mean_ratio(ratios: list[float]) -> str:
    """The geometric mean and twice its standard error. Two rounds in opposite order are one sample, so that order is not noise."""
    logs = [math.log(first * second) / 2 for first, second in zip(ratios[::2], ratios[1::2], strict=True)]
    return f"{math.exp(statistics.mean(logs)):.3f} ± {2 * statistics.stdev(logs) / math.sqrt(len(logs)):.3f}"


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench/run.py two-builds", description=__doc__)
    parser.add_argument("old", type=Path)
    parser.add_argument("new", type=Path, nargs="?", default=RELEASE)
    parser.add_argument("--rounds", type=int, default=16)
    parser.add_argument("--only", default="", metavar="REGEX", help="the loads whose name matches")
    parser.add_argument("--dir", type=Path, default=RELEASE.parent, help="where the brokers keep their data")
    options = parser.parse_args()
    pairs: dict[str, list[list[Sample]]] = {name: [] for name in LOADS if re.search(options.only, name)}
    if options.rounds < 4 or options.rounds % 2 or not pairs:
        parser.error("--rounds must be even and at least 4, and --only must match a load")
    with tempfile.TemporaryDirectory(dir=options.dir) as folder:
        rows = Path(folder) / "rows"
        write_rows(rows, ROWS)
        for number in range(options.rounds):
            step = -1 if number % 2 else 1
            for name, samples in measure_round([options.old, options.new][::step], list(pairs), rows).items():
                pairs[name].append(samples[::step])
    print("| new ÷ old | throughput | broker CPU per request |\n|---|---|---|")
    for name, rounds in pairs.items():
        rate = [new.requests / new.seconds * old.seconds / old.requests for old, new in rounds]
        cpu = [new.cpu_seconds / new.requests * old.requests / old.cpu_seconds for old, new in rounds]
        print(f"| {name} | {mean_ratio(rate)} | {mean_ratio(cpu)} |")


if __name__ == "__main__":
    main()
