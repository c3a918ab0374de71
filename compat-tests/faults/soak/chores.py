"""Routine operations, each repeated by its own thread. They overlap with the faults, and may fail only then."""

import itertools
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from random import Random

from harness.process import Failure

from ..scene import PARTITIONS
from .cluster import BULK, TIERED, TIERING, Cluster
from .installation import BACKUPS
from .report import Report, note

# Each is set, and later reverted.
CHANGES = [
    ("--topic=three", "compression.type=zstd"),
    ("--topic=three", "message.timestamp.type=LogAppendTime"),
    ("--topic=two", "flush.messages=1"),
    (f"--topic={TIERED}", "compression.type=lz4"),
    (f"--topic={TIERED}", "remote.copy.lag.ms=10000"),
    ("--all-brokers", "log.cleaner.threads=2"),
    ("--all-brokers", "log.index.interval.bytes=1024"),
    ("--all-brokers", "message.max.bytes=2000000"),
    ("--all-brokers", "follower.fetch.last.tiered.offset.enable=true"),
    ("--all-brokers", "remote.log.manager.copy.max.bytes.per.second=1000000"),
    ("--all-brokers", "weir.rebalance.moves.per.broker=2"),
]
SCRATCH_CONFIGS = [[], TIERING, ["cleanup.policy=compact"], ["cleanup.policy=compact", "kv.enable=true", *TIERING[:2]]]
BULK_RECORDS, BULK_RECORD_BYTES = 500, 1000
# For the controller to empty or refill a broker, whatever faults occur meanwhile.
MOVE_SECONDS = 600


class Stopped(Exception):
    """The load has ended."""


class Chores:
    def __init__(self, cluster: Cluster, report: Report, seed: int, rate: float, was_healthy_since: Callable[[float], bool]):
        self._cluster, self._report, self._seed, self._rate = cluster, report, seed, rate
        self._was_healthy_since = was_healthy_since
        self._stopped = threading.Event()
        self._threads: list[threading.Thread] = []
        self._scratch_numbers = itertools.count()
        # The nodes that may be cordoned.
        self.movable: list[int] = []

    def start(self) -> None:
        pauses = {self._back_up: 60, self._produce_bulk: 10, self._replay: 30, self._change_setting: 5, self._use_scratch_topic: 5, self._move: 30}
        self._threads = [threading.Thread(target=self._repeat, args=it, daemon=True) for it in pauses.items()]
        for thread in self._threads:
            thread.start()

    def stop(self, waits: bool = True) -> None:
        self._stopped.set()
        for thread in self._threads if waits else []:
            thread.join()

    def _back_up(self, _: Random) -> None:
        self._retry("backup", BACKUPS, "--users", "--keep=3", user="keeper")
        self._report.count("backups")

    def _produce_bulk(self, random: Random) -> None:
        records = (random.randbytes(BULK_RECORD_BYTES // 2).hex() for _ in range(round(BULK_RECORDS * self._rate)))
        self._retry("produce", BULK, user="streams", given="\n".join(records))

    def _replay(self, random: Random) -> None:
        """Reads a tiered partition from its beginning, which is in the store."""
        self._retry("consume", f"{TIERED}:{random.randrange(PARTITIONS)}", "--exit", "--format=.", user="streams")
        self._retry("consume", BULK, "--exit", "--from-time=-60s", "--format=.", user="streams")
        self._report.count("replays")

    def _change_setting(self, random: Random) -> None:
        with self._changed(*random.choice(CHANGES)):
            self._sleep(20)
        self._report.count("setting changes")

    def _use_scratch_topic(self, random: Random) -> None:
        # Every name is used twice.
        topic, mark = f"scratch{next(self._scratch_numbers) // 2}", random.getrandbits(32)
        self._retry("topic", "create", topic, "--if-not-exists", "--partitions=2", *(f"--config={it}" for it in random.choice(SCRATCH_CONFIGS)))
        records = {f"{mark}.{it}={{}}" for it in range(100)}
        self._retry("produce", topic, "--key-delimiter==", user="streams", given="\n".join(records))
        self._sleep(30)
        read = set(self._retry("consume", topic, "--exit", "--key-delimiter==", user="streams").split())
        if read != records:
            self._report.fail(f"{topic} lacks {len(records - read)} records, and has {len(read - records)} that were not written to it")
        self._retry("topic", "delete", topic, "--if-exists", "--yes")
        self._report.count("deleted topics")

    def _move(self, random: Random) -> None:
        """Only cordons a broker and reverts that: continuous rebalancing has to empty and refill it."""
        if not (movable := self.movable):
            return
        node = random.choice(movable)
        replicas = self._await_replicas(node, has_some=True)
        note(f"cordoning node {node}, which has {replicas} replicas")
        cordon = (f"--broker={node}", "cordoned.log.dirs=*")
        with self._changed(*cordon):
            # Replacing a node's disk removes its cordon.
            self._await_replicas(node, has_some=False, meanwhile=lambda: self._retry("config", "set", *cordon))
        note(f"node {node} was emptied")
        self._report.count("moved replicas", replicas)
        self._await_replicas(node, has_some=True)
        self._sleep(120)

    def _await_replicas(self, node: int, has_some: bool, meanwhile: Callable[[], object] = lambda: None) -> int:
        end = time.monotonic() + MOVE_SECONDS
        while time.monotonic() < end:
            with suppress(Failure):
                for it in self._cluster.query("cluster", "status")["nodes"]:
                    if it["id"] == node and it["lives"] and bool(it["replicas"]) == has_some:
                        return it["replicas"]
            self._sleep(5)
            meanwhile()
        raise Failure(f"node {node} was not {'refilled' if has_some else 'emptied'} within {MOVE_SECONDS} s")

    @contextmanager
    def _changed(self, scope: str, setting: str) -> Iterator[None]:
        self._retry("config", "set", scope, setting)
        try:
            yield
        finally:
            self._retry("config", "set", scope, "--unset", setting.partition("=")[0])

    def _repeat(self, chore: Callable[[Random], None], pause: float) -> None:
        name = chore.__name__.strip("_").replace("_", " ")
        random = Random(f"{self._seed} {name}")
        while not self._stopped.wait(pause):
            with self._report.checking(name), suppress(Stopped):
                chore(random)

    def _retry(self, *arguments: str, user: str = "admin", given: str = "") -> str:
        while True:
            begun = time.monotonic()
            try:
                return self._cluster.weir(*arguments, user=user, given=given)
            except Failure as problem:
                if self._was_healthy_since(begun):
                    self._report.fail(f"in a healthy cluster: {problem}")
                with open(self._cluster.directory / "failed-commands.log", "a") as log:
                    print(time.strftime("%H:%M:%S", time.gmtime()), problem, file=log)
            self._sleep(5)

    def _sleep(self, seconds: float) -> None:
        if self._stopped.wait(seconds):
            raise Stopped
