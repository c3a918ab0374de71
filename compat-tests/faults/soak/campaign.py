"""The schedule of a soak run: upgrade, faults and healthy periods in turn, a long healthy period, the ledgers, the restores."""

import math
import os
import shutil
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from random import Random
from signal import SIGCONT, SIGSTOP

from harness import seaweedfs
from harness.process import Failure

from ..faults import HOLD_SECONDS, KINDS, Faults, plan
from ..history import Kind
from ..load import FAMILIES
from .chores import Chores
from .cluster import PLAIN, Cluster
from .health import Health
from .installation import MECHANISM, STORE_HOST, Installation
from .monitor import COUNTERS, Monitor
from .report import Report, note
from .restores import Restores
from .workloads import Endpoint, Workloads

FAULTS_IN_A_ROW = 4
HEALTHY_SECONDS = 45
# The share of the run that is its last healthy period.
LAST_SHARE = 0.25
# A run in which one of these never happened has not tested it.
EVIDENCE = [*COUNTERS, "backups", "replays", "moved replicas", "setting changes", "deleted topics"]


class SoakFaults(Faults):
    # The longest outlasts local retention, and the time after which a broker's replicas are recreated elsewhere.
    hold_seconds = (*HOLD_SECONDS, 20, 60)
    store: seaweedfs.SeaweedFS

    def replace_disk(self) -> None:
        self.replace_disks(self._split(self.spared)[0][:1])

    def full_stop(self) -> None:
        self._note("full stop", self._scene.numbers)
        for node in self._scene.nodes.values():
            node.stop()
        self._scene.start_nodes()

    def kill_client(self) -> None:
        family = self._random.choice(FAMILIES)
        self._note("kill of a client", family)
        self._scene.replace_client(family)

    def pause_store(self) -> None:
        assert self.store.process
        self._note("pause of the store", self.store.endpoint)
        self.store.process.send_signal(SIGSTOP)
        try:
            self._scene.watch(self._random.choice(self.hold_seconds))
            self._scene.await_writes()
        finally:
            self.store.process.send_signal(SIGCONT)
        self.store.await_ready()

    def heal(self) -> None:
        """Undoes a fault whose check has failed."""
        for node in self._scene.nodes.values():
            node.disk.free()
        self._undo()


SOAK_KINDS = {it: KINDS[it] for it in ("kill", "pause", "partition", "one-way", "bridge", "full-disk", "mix")} | {
    "replace-disk": SoakFaults.replace_disk, "kill-client": SoakFaults.kill_client, "pause-store": SoakFaults.pause_store}


class Campaign:
    def __init__(self, installation: Installation, old: Path | None, seed: int, rate: float, has_sql: bool):
        self._installation, self._old, self._seed = installation, old, seed
        self._report = report = Report()
        self._cluster = cluster = Cluster(installation, rate, report)
        self._random = Random(seed)
        self._store = seaweedfs.SeaweedFS(installation.directory / "store", STORE_HOST, (installation.certificate, installation.ca))
        # A restart would hide a leak.
        self._spared = self._random.choice(cluster.numbers)
        self._faults = SoakFaults(cluster, self._random, awaits_clients=True)
        self._faults.spared, self._faults.store = (self._spared,), self._store
        endpoint = Endpoint(cluster.addresses, installation.ca, "app", installation.password("app"), cluster.weir, MECHANISM)
        self._workloads = Workloads(endpoint, seed=seed, rate=rate, sql=has_sql)
        self._health = Health(cluster, self._workloads, report)
        self._chores = Chores(cluster, report, seed, rate, self._health.has_lasted_since)
        self._restores = Restores(cluster, self._workloads, endpoint, report)
        self._summary: list[str] = []

    def run(self, seconds: float) -> bool:
        """Prints a summary, and returns whether all checks passed."""
        begun, report = time.monotonic(), self._report
        seaweedfs.use_endpoint(self._store.endpoint)
        os.environ["AWS_CA_BUNDLE"] = str(self._installation.ca)
        with self._store:
            try:
                with report.checking("the run ended early"):
                    self._begin()
                    self._soak(seconds)
                    self._judge()
            finally:
                self._chores.stop(waits=False)
                self._cluster.close(keep_data=bool(report.failures))
        if not report.failures:
            shutil.rmtree(self._store.directory / "data")
        events = self._cluster.checker.counts
        print(f"soak, seed {self._seed}, {(time.monotonic() - begun) / 60:.0f} min: "
              f"{f'{len(report.failures)} checks FAILED' if report.failures else 'passed'}",
              f"faults: {_listed(self._faults.counts)}",
              f"Kafka clients: {_listed({it: events[it] for it in (Kind.ACKNOWLEDGED, Kind.POLL, Kind.ENDED, Kind.ABORTED, Kind.ERROR)})}",
              f"operations: {_listed(report.counts)}", *self._summary, *report.failure_lines(), sep="\n  ", flush=True)
        return not report.failures

    def _begin(self) -> None:
        cluster = self._cluster
        cluster.cli = self._old or self._installation.binary
        for node in cluster.nodes.values():
            node.binary = cluster.cli
        cluster.set_up()
        self._workloads.set_up()
        cluster.start_clients()
        self._workloads.start()
        self._chores.start()
        note(f"the load runs on {cluster.cli}")
        if self._old:
            self._upgrade()

    def _upgrade(self) -> None:
        cluster = self._cluster
        cluster.wait("the earlier release has taken a backup", lambda: [] if self._report.counts["backups"] else ["no backup"])
        for node in cluster.nodes.values():
            node.binary = self._installation.binary
        self._inject("upgrade", SoakFaults.full_stop)
        cluster.cli = self._installation.binary
        self._report.count("upgrades")

    def _soak(self, seconds: float) -> None:
        faults_end = time.monotonic() + seconds * (1 - LAST_SHARE)
        # The only fault that restarts the spared node, so it precedes the sampling.
        self._inject("kill-all", Faults.kill_all)
        monitor = Monitor(self._cluster, self._report)
        monitor.start()
        self._chores.movable = [it for it in self._cluster.numbers if it != self._spared]
        for number, kind in enumerate(plan(list(SOAK_KINDS), self._random, math.inf), 1):
            self._inject(kind, SOAK_KINDS[kind])
            if time.monotonic() > faults_end:
                break
            if number % FAULTS_IN_A_ROW == 0:
                self._health.period(HEALTHY_SECONDS)
        self._chores.movable = []
        self._health.period(max(HEALTHY_SECONDS, seconds * LAST_SHARE))
        with self._report.checking("resources"):
            self._summary += monitor.judge(self._spared)
        self._chores.stop()

    def _inject(self, kind: str, fault: Callable[[SoakFaults], None]) -> None:
        with self._report.checking(kind):
            fault(self._faults)
        self._faults.heal()
        with self._report.checking(f"after {kind}"):
            self._cluster.await_whole()
            self._cluster.await_reads()

    def _judge(self) -> None:
        cluster, checking = self._cluster, self._report.checking
        note("checking the ledgers")
        with checking("evidence"):
            if absent := [it for it in EVIDENCE if not self._report.counts[it]]:
                raise Failure(f"the run had no {', no '.join(absent)}")
        with checking("workloads"):
            self._workloads.stop()
            self._summary.insert(0, f"workload steps: {_listed({name: it.steps for name, it in self._workloads.progress().items()})}")
            self._workloads.verify()
        with checking("Kafka clients"):
            cluster.judge_history()
        cluster.end_clients()
        with checking("before the restores"):
            self._restores.prepare()
        with checking("replicas"):
            cluster.judge_replicas(PLAIN)
        with checking("files"):
            cluster.judge_files()
        for node in cluster.nodes.values():
            node.kill()
            if self._report.failures:
                shutil.copytree(node.data, node.directory / "data-before-restores")
        with checking("restoring from the bucket"):
            self._restores.from_bucket()
        with checking("restoring from the backup"):
            self._restores.from_backup()


def _listed(counts: Mapping[str, int]) -> str:
    return ", ".join(f"{name} {count:,}" for name, count in sorted(counts.items()))
