"""Samples the brokers' resources and counters in a thread."""

import http.client
import math
import os
import shutil
import threading
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from .cluster import PLAIN, Cluster, SecuredNode
from .levels import MIN_SECONDS, Sample, levels_off, quarters
from .report import Report

SAMPLE_SECONDS = 5
# A deleted file keeps its disk space while it is open. This is longer than any pause of a broker.
MAX_DELETED_SECONDS = 180
# Changes up to these are noise, however small the level.
NOISE = {"RSS MiB": 8, "anonymous MiB": 8, "descriptors": 10, "threads": 3, "disk MiB": 24}
COUNTERS = {
    "uploads": 'weir_remote_requests_total{operation="put"}',
    "remote reads": 'weir_remote_requests_total{operation="get"}',
    "remote deletes": 'weir_remote_requests_total{operation="delete"}',
    "ring writes": "weir_ring_writes_total",
}
# They are not judged, but show what has grown.
GAUGES = ("weir_remote_cache_bytes", "weir_tables_memory_bytes", "weir_transaction_memory_bytes", "weir_group_member_bytes",
          "weir_partitions", "weir_partitions_led", "weir_connections")


class Monitor:
    """Writes every sample to resources.csv, and each node's last open files and threads to descriptors.txt and threads.txt."""

    def __init__(self, cluster: Cluster, report: Report):
        self._cluster, self._report = cluster, report
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)
        # By node, process and resource: a restart begins a new series.
        self._series: defaultdict[tuple[int, int, str], list[Sample]] = defaultdict(list)
        # Of all nodes together, because replicas move.
        self._disk: list[Sample] = []
        self._counters: dict[tuple[int, str], float] = {}
        # By process and path: when a deleted file was first seen open.
        self._deleted: defaultdict[int, dict[str, float]] = defaultdict(dict)

    def start(self) -> None:
        self._thread.start()

    def judge(self, spared: int) -> list[str]:
        """Ends the sampling, and judges the disks and the running processes. Returns lines for the summary."""
        self._stopped.set()
        self._thread.join()
        for (_, name), value in self._counters.items():
            self._report.count(name, int(value))
        lines = [f"all nodes: {self._judge('all nodes', 'disk MiB', self._disk)}"]
        for number, node in self._cluster.nodes.items():
            verdicts = [self._judge(f"node {number}", resource, samples) for (it, pid, resource), samples in self._series.items()
                        if it == number and node.process and pid == node.process.pid]
            if node.process:
                (node.directory / "descriptors.txt").write_text("\n".join(sorted(_open_files(node.process.pid))))
                (node.directory / "threads.txt").write_text("".join(sorted(_thread_names(node.process.pid))))
            lines.append(f"node {number}{' (spared)' * (number == spared)}: {', '.join(verdicts)}")
        return [f"medians by quarter of each process's life; under {MIN_SECONDS} s, the last value, not judged:", *(f"  {it}" for it in lines)]

    def _judge(self, whose: str, resource: str, samples: list[Sample]) -> str:
        if not (medians := quarters(samples)):
            return f"{resource} {samples[-1].value:.0f}"
        text = f"{resource} {'/'.join(f'{it:.0f}' for it in medians)}"
        if not levels_off(medians, NOISE[resource]):
            self._report.fail(f"{whose}: {text} does not level off")
        return text

    def _run(self) -> None:
        with self._report.checking("sampling"), open(self._cluster.directory / "resources.csv", "w", buffering=1) as csv:
            print("time", "node", "pid", *NOISE, *GAUGES, sep=",", file=csv)
            while not self._stopped.wait(SAMPLE_SECONDS):
                disks = []
                for number, node in self._cluster.nodes.items():
                    if not (process := node.process):
                        continue
                    # A fault may hit the node, or a file may be deleted, during the sample.
                    with suppress(OSError, KeyError, http.client.HTTPException):
                        used = _process_use(process.pid)
                        for resource, value in used.items():
                            self._series[number, process.pid, resource].append(Sample(time.monotonic(), value))
                        self._check_deleted(number, process.pid)
                        disks.append(_disk_use(node))
                        metrics = node.metrics()
                        print(time.strftime("%H:%M:%S", time.gmtime()), number, process.pid, *used.values(), disks[-1],
                              *(f"{metrics.get(it, 0):.0f}" for it in GAUGES), sep=",", file=csv)
                        self._counters |= {(process.pid, name): metrics[it] for name, it in COUNTERS.items() if it in metrics}
                if len(disks) == len(self._cluster.nodes):
                    self._disk.append(Sample(time.monotonic(), sum(disks)))

    def _check_deleted(self, number: int, pid: int) -> None:
        now = time.monotonic()
        files = _open_files(pid)
        self._deleted[pid] = since = {it: self._deleted[pid].get(it, now) for it in files if it.endswith(" (deleted)")}
        for file in (it for it in since if now - since[it] > MAX_DELETED_SECONDS):
            self._report.fail(f"node {number} has kept {file.partition('/disk/')[2] or file} open for {MAX_DELETED_SECONDS} s")
            since[file] = math.inf


def _open_files(pid: int) -> Iterator[str]:
    for link in Path(f"/proc/{pid}/fd").iterdir():
        with suppress(FileNotFoundError):
            yield os.readlink(link)


def _thread_names(pid: int) -> Iterator[str]:
    for task in Path(f"/proc/{pid}/task").iterdir():
        with suppress(FileNotFoundError, ProcessLookupError):
            yield (task / "comm").read_text()


def _process_use(pid: int) -> dict[str, int]:
    status = {words[0]: words[1] for line in Path(f"/proc/{pid}/status").read_text().splitlines() if len(words := line.split()) > 1}
    return {"RSS MiB": int(status["VmRSS:"]) >> 10, "anonymous MiB": int(status["RssAnon:"]) >> 10,
            "descriptors": len(os.listdir(f"/proc/{pid}/fd")), "threads": int(status["Threads:"])}


def _disk_use(node: SecuredNode) -> int:
    """In MiB. Counts deleted files that are still open, but not the topics that keep all records locally, nor the current ring."""
    exempt = [*node.disk.path.glob("filler"), *list(node.data.glob("*.ring"))[:1], *(it for topic in PLAIN for it in node.data.glob(f"{topic}-?/*"))]
    return (shutil.disk_usage(node.disk.path).used - sum(it.stat().st_blocks * 512 for it in exempt)) >> 20
