"""Measures both migration paths from Apache Kafka, each alternating with a lower-bound baseline: `weir link` and `weir adopt`.

It starts both brokers on the loopback address, with their data in memory unless `--dir` says otherwise, and cleans up afterwards.
"""

import argparse
import json
import os
import re
import selectors
import shutil
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from urllib.request import urlopen

from runner import paths, servers
from harness import install

RECORD_BYTES = 1_000
PARTITIONS = 6
# While the lag is measured: records a second beside those that are watched, and the time between these.
LOAD = 20_000
PROBE_SECONDS = 0.01
PROBES = 1_000


def weir(*words: object) -> list[str]:
    """A command line of the tool."""
    return [str(servers.Weir.binary), *map(str, words)]


def run(command: list[str]) -> str:
    """What a command prints."""
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout


def seconds_of(step: Callable[[], object]) -> float:
    """How long it takes."""
    begun = time.monotonic()
    step()
    return time.monotonic() - begun


@contextmanager
def running(command: list[str]) -> Iterator[subprocess.Popen[bytes]]:
    """A program with pipes, which is ended."""
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, bufsize=0) as process:
        try:
            yield process
        finally:
            process.kill()


def producer(kafka: str, topic: str, records: int, rate: int = -1, batch_bytes: int = 65_536) -> list[str]:
    """Kafka's own load."""
    return servers.kafka_java("org.apache.kafka.tools.ProducerPerformance", f"--topic={topic}", f"--num-records={records}",
                              f"--record-size={RECORD_BYTES}", f"--throughput={rate}", "--command-property",
                              f"bootstrap.servers={kafka}", f"batch.size={batch_bytes}", flags=["-Xmx512m"])


def row(what: str, unit: str, amount: float, seconds: list[float], floor: str, floor_seconds: list[float]) -> None:
    """The middle rates of both."""
    ours, least = (amount / statistics.median(times) for times in (seconds, floor_seconds))
    print(f"| {what} | {ours:,.0f} {unit} | {floor}: {least:,.0f} | {ours / least:.2f} |", flush=True)


def catch_up(kafka: servers.Kafka, folder: Path, records: int, runs: int) -> None:
    """From `weir link create` until all is appended, beside Kafka's consumer without the time that it takes to join."""
    size = sum(path.stat().st_size for path in kafka.data.glob("large-*/*.log"))
    consumer = servers.kafka_java("org.apache.kafka.tools.ConsumerPerformance", f"--bootstrap-server={kafka.bootstrap}", "--topic=large",
                                  f"--num-records={records}", flags=["-Xmx512m"])
    copied, read = [], []
    for _ in range(runs):
        with servers.Weir(folder / "copy", {}) as copy:
            metrics = f"http://{copy.ready.read_text().partition('admin=')[2].split()[0].removeprefix('http://')}/metrics"
            begun = time.monotonic()
            run(weir("link", "create", "bench", "--bootstrap", kafka.bootstrap, "--topics=large", "--acls=false", "-b", copy.bootstrap))
            while sum(map(int, re.findall(r"copied_bytes_total\{.*\} (\d+)", urlopen(metrics).read().decode()))) < size:
                time.sleep(0.05)
            copied.append(time.monotonic() - begun)
        shutil.rmtree(folder / "copy")
        names, values = (line.split(", ") for line in run(consumer).splitlines() if line.count(", ") >= 9 and "=" not in line)
        read.append(float(values[names.index("fetch.time.ms")]) / 1000)
    row("link, catching up", "MB/s", size / 1e6, copied, "Kafka's consumer", read)


def arrivals(writer: subprocess.Popen[bytes], readers: list[subprocess.Popen[bytes]]) -> list[list[float]]:
    """Writes lines at a steady pace. Gives for each reader how long each line took to come."""
    assert writer.stdin
    sent: list[float] = []
    took: list[list[float]] = [[] for _ in readers]
    with selectors.DefaultSelector() as selector:
        for reader, times in zip(readers, took):
            assert reader.stdout
            selector.register(reader.stdout, selectors.EVENT_READ, times)
        while any(len(times) < PROBES for times in took):
            if len(sent) < PROBES and (not sent or time.monotonic() >= sent[-1] + PROBE_SECONDS):
                sent.append(time.monotonic())
                writer.stdin.write(b"probe\n")
            assert time.monotonic() < sent[-1] + 60, "a reader has stopped"
            for key, _ in selector.select(PROBE_SECONDS):
                now, lines = time.monotonic(), os.read(key.fd, 1 << 16).count(b"\n")
                key.data.extend([now - at for at in sent[len(key.data):len(key.data) + lines]])
    return took


def lag(kafka: servers.Kafka, folder: Path) -> None:
    """How much later a record reaches a consumer of the copy than one of the source. The first fifth warms up."""
    run(weir("topic", "create", "live-load", "live-probes", f"--partitions={PARTITIONS}", "-b", kafka.bootstrap))
    with servers.Weir(folder / "copy", {}) as copy, ExitStack() as programs:
        run(weir("link", "create", "bench", "--bootstrap", kafka.bootstrap, "--topics=live-*", "--acls=false", "-b", copy.bootstrap))
        load = programs.enter_context(running(producer(kafka.bootstrap, "live-load", 1_000 * LOAD, LOAD)))
        readers = [programs.enter_context(running(weir("consume", "live-probes:0", "-b", it.bootstrap))) for it in (kafka, copy)]
        writer = programs.enter_context(running(weir("produce", "live-probes", "--partition=0", "--linger-ms=0", "-b", kafka.bootstrap)))
        assert load.stdout and any(b"records sent" in line for line in load.stdout), "the load has ended"
        source, copied = (times[PROBES // 5:] for times in arrivals(writer, readers))
    shutil.rmtree(folder / "copy")
    later = statistics.quantiles([1000 * (here - there) for here, there in zip(copied, source)], n=100)
    print(f"| link, behind the source at {LOAD * RECORD_BYTES / 1e6:.0f} MB/s | {later[49]:.1f} ms, 99 % within {later[98]:.1f} ms | "
          f"from producer to consumer there: {1000 * statistics.median(source):.1f} ms | |", flush=True)


def adoptions(kafka: Path, folder: Path, floor: list[str], runs: int) -> tuple[dict[str, float], list[float], list[float]]:
    """What was adopted, and the seconds of that and of the floor."""
    new, found, seconds, least = folder / "new", {}, [], []
    for _ in range(runs):
        seconds.append(seconds_of(lambda: found.update(json.loads(run(weir("adopt", kafka, "--verify", "--data-dir", new, "--output=json"))))))
        shutil.rmtree(new)
        least.append(seconds_of(lambda: subprocess.run(floor, stdout=subprocess.DEVNULL, check=True)))
        shutil.rmtree(new, ignore_errors=True)
    return found, seconds, least


def large_segments(folder: Path, records: int, runs: int) -> None:
    """A Kafka with few, large files is followed, then adopted."""
    with servers.Kafka(folder / "large", servers.SETTINGS | {"log.segment.bytes": str(32 << 20)}) as kafka:
        run(weir("topic", "create", "large", f"--partitions={PARTITIONS}", "-b", kafka.bootstrap))
        run(producer(kafka.bootstrap, "large", records))
        catch_up(kafka, folder, records, runs)
        lag(kafka, folder)
    found, seconds, least = adoptions(kafka.data, folder, ["cat", *map(str, kafka.data.glob("*/*.log"))], runs)
    row("adopt, segments of 32 MiB", "MB/s", found["bytes"] / 1e6, seconds, "`cat`", least)
    shutil.rmtree(kafka.directory)


def small_segments(folder: Path, segments: int, runs: int) -> None:
    """A Kafka with a segment for each record is adopted."""
    with servers.Kafka(folder / "small", servers.SETTINGS) as kafka:
        run(weir("topic", "create", "small", "--partitions=200", f"--config=internal.segment.bytes={RECORD_BYTES * 3 // 2}",
                 "--config=segment.index.bytes=64", "-b", kafka.bootstrap))
        run(producer(kafka.bootstrap, "small", segments, batch_bytes=0))
    found, seconds, least = adoptions(kafka.data, folder, ["cp", "-al", str(kafka.data), str(folder / "new")], runs)
    row(f"adopt, {found['segments']:,} segments of one record", "segments/s", found["segments"], seconds, "`cp -al`", least)


def main() -> None:
    """Prints a table."""
    parser = argparse.ArgumentParser(prog="bench/run.py moving", description=__doc__)
    parser.add_argument("--weir", type=Path, default=servers.Weir.binary)
    parser.add_argument("--dir", type=Path, default=paths.TMPFS, help="data directory")
    parser.add_argument("--records", type=int, default=1_500_000, help="number of 1,000-byte records to catch up with")
    parser.add_argument("--segments", type=int, default=15_000, help="number of small segments; Kafka keeps a file open for each")
    parser.add_argument("--runs", type=int, default=3)
    options = parser.parse_args()
    servers.Weir.binary = options.weir
    install.libs()
    print("| | Weir | beside it | ratio |\n|---|---|---|---|")
    with tempfile.TemporaryDirectory(dir=options.dir) as name:
        large_segments(Path(name), options.records, options.runs)
        small_segments(Path(name), options.segments, options.runs)


if __name__ == "__main__":
    main()
