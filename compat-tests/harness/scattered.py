"""Six brokers whose tables have 24 partitions of three replicas, so that no broker has a whole table.

Each check gets its own cluster. Results are reported under the suite's name and the mode, as `redis+drain`.
"""

import itertools
import json
import subprocess
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from urllib.request import urlopen

from .brokers import COMMON, Broker, Weir
from .cluster import SECONDS, Cluster
from .process import Failure
from .replicated import leaders
from .suite import Run

MODES = ("steady", "reassign", "drain", "kill")
NODES = (1, 2, 3, 4, 5, 6)
PARTITIONS = 24
SETTINGS = COMMON | {
    "num.partitions": str(PARTITIONS),
    "default.replication.factor": "3",
    "offsets.topic.replication.factor": "3",
}
# Tells a suite's program the mode.
VARIABLE = "WEIR_COMPAT_SCATTERED"
PAUSE_SECONDS = 0.1
DRAIN_ATTEMPTS = 4

_turns = itertools.count()


class Scattered(Cluster):
    """The cluster of one check. Successive clusters use different brokers as `entry` and as `victim`."""

    def __init__(self, directory: Path, mode: str):
        super().__init__("weir", directory, SETTINGS, NODES)
        self.mode = mode
        turn = next(_turns)
        self.victim = NODES[turn % len(NODES)]
        # The broker that clients connect to.
        self.entry: Broker = self.brokers[NODES[(turn + 1) % len(NODES)]]
        self._may_move, self._moving, self._done = threading.Event(), threading.Event(), threading.Event()
        self._rounds = 0

    def run(self, check: Callable[["Scattered"], str]) -> str:
        """Starts the brokers and runs the check. It must call `disturb` or `start_moving`."""
        with self, ThreadPoolExecutor(1) as pool:
            mover = pool.submit(self._move)
            # If it fails, the check must not wait for it.
            mover.add_done_callback(lambda _: self._moving.set())
            try:
                detail = check(self)
            finally:
                self._done.set()
            mover.result()
            tables = self._tables()
            assert tables, "the check created no table"
            self._assert_scattered(tables)
            for broker in self.brokers.values():
                assert not broker.process or broker.process.poll() is None, f"a broker has exited: see {broker.log}"
            down = [f"broker {node} killed" for node, broker in self.brokers.items() if not broker.process]
        disturbance = {"reassign": f"{self._rounds} reassignments", "drain": f"{self._rounds} drains"}.get(self.mode)
        return "; ".join(filter(None, [detail.strip(), disturbance, *down]))

    def create(self, *tables: str, values: str = "json") -> None:
        """Creates tables. One that a write creates would have a single partition."""
        configs = ("cleanup.policy=compact", "kv.enable=true", f"kv.value={values}")
        self._weir("topic", "create", *tables, *(f"--config={config}" for config in configs))
        if self.mode == "kill":
            # A cluster's first multi-partition transaction needs all brokers. This one deletes rows that do not exist.
            writes = [{"topic": tables[0], "key": f"absent-{number}", "delete": True} for number in range(PARTITIONS)]
            urlopen(f"http://{self.entry.bootstrap}/kv", json.dumps({"writes": writes}).encode(), SECONDS).close()

    def disturb(self) -> None:
        """Kills the victim without waiting for elections, or waits until replicas move."""
        self.start_moving()
        if self.mode == "kill":
            self.brokers[self.victim].kill()
        elif self.mode != "steady" and not self._moving.wait(SECONDS):
            raise Failure(f"no replica moved within {SECONDS} s")

    def start_moving(self) -> None:
        """In `reassign` and `drain`, replicas move from now until the check ends, also those of tables that it creates later."""
        self._may_move.set()

    def _move(self) -> None:
        step = {"reassign": self._reassign, "drain": self._drain}.get(self.mode)
        while step and not self._done.wait(PAUSE_SECONDS):
            tables = self._tables() if self._may_move.is_set() else {}
            # A topic with another partition count fails the check at its end.
            if tables := {name: partitions for name, partitions in tables.items() if len(partitions) == PARTITIONS}:
                self._assert_scattered(tables)
                self._rounds += 1
                step(tables)
        assert self._rounds or not step, "no replica moved during the check"

    def _reassign(self, tables: leaders.Placement) -> None:
        """Moves every replica of every table one or two brokers further."""
        shift = 1 + self._rounds % 2
        target = {name: [[NODES[(NODES.index(node) + shift) % len(NODES)] for node in replicas] for replicas in partitions]
                  for name, partitions in tables.items()}
        leaders.reassign(self, target)
        self._moving.set()
        leaders.await_placement(self, target)

    def _drain(self, _: leaders.Placement) -> None:
        """Drains another broker each time. The previous one receives most of its replicas."""
        self._moving.set()
        # The command fails if a topic is created or a broker is killed as it begins.
        for attempts_left in reversed(range(DRAIN_ATTEMPTS)):
            running = [node for node, broker in self.brokers.items() if broker.process]
            node = str(running[(self.victim + self._rounds) % len(running)])
            try:
                self._weir("cluster", "drain", node)
                return self._weir("cluster", "drain", node, "--undo")
            except AssertionError:
                if not attempts_left:
                    raise
                with suppress(AssertionError):
                    self._weir("cluster", "drain", node, "--undo")

    def _tables(self) -> leaders.Placement:
        return {name: partitions for name, partitions in leaders.placement(self).items() if not name.startswith("__")}

    @staticmethod
    def _assert_scattered(tables: leaders.Placement) -> None:
        for name, partitions in tables.items():
            assert len(partitions) == PARTITIONS, f"{name} has {len(partitions)} partitions"
            assert not set(NODES).intersection(*partitions), f"a broker has all of {name}: {partitions}"

    def _weir(self, *words: str) -> None:
        done = subprocess.run([str(Weir.binary), *words, "-b", self.bootstrap()], capture_output=True, text=True,
                              timeout=2 * SECONDS, check=False)
        assert done.returncode == 0, f"weir {' '.join(words)}: {done.stdout} {done.stderr}"


def run_checks(run: Run, suite: str, mode: str, checks: dict[str, Callable[[Scattered], str]]) -> None:
    """Runs checks in this process, one after another."""
    for name, check in checks.items():
        run.check(f"{suite}+{mode}", f"{suite}.{name}", lambda: Scattered(run.directory / f"{suite}.{name}", mode).run(check))
