"""Runs suites of clients on three brokers. Results stand under the suite's name and the mode, as `java+kills`."""

import itertools
import shutil
import tempfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Iterator
from uuid import UUID

from ..brokers import PROFILES
from ..cluster import NODES, Cluster
from ..parallel import run_tasks
from ..process import ending
from ..suite import Run, Suite
from . import leaders
from .lane import Agenda, Lane
from .relay import Relay

MODES = ("steady", "kills")

CLIENTS = ("java", "java-3.9.1", "java-2.8.2", "python", "kcat", "rust", "kafka-python", "aiokafka", "franz-go", "sarama",
           "kafka-go", "kafkajs")
# In a whole run these stand for their families: Java, librdkafka, and those that speak the protocol by themselves.
FIRSTS = ("java", "python", "franz-go")

SETTINGS = PROFILES["matrix"] | {
    "offsets.topic.replication.factor": "3",
    "transaction.state.log.replication.factor": "3",
    "transaction.state.log.min.isr": "2",
    "share.coordinator.state.topic.replication.factor": "3",
    "share.coordinator.state.topic.min.isr": "2",
    "default.replication.factor": "3",
    "min.insync.replicas": "2",
    # The lead moves by kills alone.
    "auto.leader.rebalance.enable": "false",
}

MEMORY = Path("/dev/shm")
MEMORY_NEEDED = 4 << 30


def run_all(chosen: list[Suite], mode: str, run: Run) -> None:
    """Runs all but their restart checks."""
    run.directory.mkdir(parents=True)
    # Three brokers of Apache Kafka fill a machine.
    jobs = run.options.jobs if run.kind == "weir" else 1
    if mode == "steady":
        run_tasks([partial(_steady, suite, run) for suite in chosen], jobs)
        return
    # Most of the time is waiting, so the checks of each suite are shared out among several clusters.
    run_tasks([partial(_lanes, suite, jobs, run) for suite in chosen], jobs)


def _steady(suite: Suite, run: Run) -> None:
    assert suite.command
    name = f"{suite.name}+steady"
    with run.timed(name), run.guard(name), _folder(run, suite.name) as folder, Cluster(run.kind, folder, SETTINGS) as cluster:
        _await_coordinators(cluster)
        run.program(name, suite.command(cluster.bootstrap()))
        run.check(name, "cluster.in_sync", lambda: leaders.await_whole(cluster), always=True)


def _lanes(suite: Suite, lanes: int, run: Run) -> None:
    """If a lane's cluster fails, the other lanes take the remaining checks."""
    name, agenda = f"{suite.name}+kills", Agenda(suite.name)

    def lane(number: int) -> None:
        with run.guard(name):
            _kills(suite, agenda, number, run)

    with run.timed(name):
        run_tasks([partial(lane, number) for number in range(lanes)], lanes)


def _kills(suite: Suite, agenda: Agenda, number: int, run: Run) -> None:
    """Takes checks until none is left; behind one that failed, with new brokers and a new program."""
    assert suite.command
    for life in itertools.count():
        with _folder(run, f"{suite.name}-{number}-{life}") as folder:
            cluster = Cluster(run.kind, folder, SETTINGS)
            with Relay(cluster) as relay, cluster, ThreadPoolExecutor(1) as healer:
                for node in NODES:
                    relay.open(node)
                _await_coordinators(cluster)
                lane = Lane(agenda, cluster, relay, healer)
                run.program_in_turns(f"{suite.name}+kills", suite.command(cluster.bootstrap()), f"{folder.name}.log", lane)
        if not lane.is_spoiled or ending.is_set():
            return


def _await_coordinators(cluster: Cluster) -> None:
    """Has the topics of all coordinators made, which Apache Kafka cannot while a broker is dead."""
    leaders.await_leader(cluster, leaders.Transaction("any"))
    leaders.await_leader(cluster, leaders.Group("any"))
    leaders.await_leader(cluster, leaders.ShareState("any", UUID(int=2), 0))
    leaders.await_whole(cluster)


@contextmanager
def _folder(run: Run, name: str) -> Iterator[Path]:
    """A folder for a cluster, which ends up in the run's.

    Until then it is in memory where there is room: dozens of brokers that sync one disk would hold each other up, and
    a kill takes nothing from the page cache.
    """
    has_room = MEMORY.is_dir() and shutil.disk_usage(MEMORY).free >= MEMORY_NEEDED
    with tempfile.TemporaryDirectory(prefix="weir-compat-", dir=MEMORY if has_room else run.directory) as parent:
        folder = Path(parent) / name
        folder.mkdir()
        try:
            yield folder
        finally:
            shutil.move(folder, run.directory / name)
