"""The faults, and the checks of a healthy cluster between them."""

import json
import logging
import random
import signal
import subprocess
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, nullcontext
from pathlib import Path

from differential.bodies import EARLIEST_LOCAL, LATEST
from harness import brokers, seaweedfs
from harness.cluster import Cluster
from harness.process import Failure, ending, tail
from harness.seaweedfs import SeaweedFS

from .admin import PATIENCE_SECONDS, Admin, wait_for
from .clients import CLEANED, EVENTS, OFFLOADED, PARTITIONS, Load

SETTINGS = {"auto.create.topics.enable": "false", "min.insync.replicas": "2", "log.cleaner.backoff.ms": "200",
            "transaction.state.log.num.partitions": "1", "offsets.topic.num.partitions": "1"}
# Each partition closes a segment about once a second.
SMALL = {"internal.segment.bytes": "24000", "retention.ms": "-1", "file.delete.delay.ms": "500"}
SHORT_LOCAL = {"local.retention.ms": "1500"}
COMPACTED = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.05", "delete.retention.ms": "2000"}
TOPICS = {EVENTS: SHORT_LOCAL, OFFLOADED: COMPACTED | SHORT_LOCAL, CLEANED: COMPACTED}
# How likely each rarer fault is, beside a kill.
PAUSE, STORE_PAUSE, OUTAGE = 0.04, 0.1, 0.02


def run(directory: Path, store: str, kills: int, seed: int, check_every: int) -> None:
    logging.basicConfig(filename=directory / "clients.log", format="%(asctime)s %(message)s", level=logging.INFO)
    with ExitStack() as stack:
        server, settings = None, SETTINGS
        if store == "seaweedfs":
            server = stack.enter_context(SeaweedFS(directory / "store"))
            seaweedfs.use_endpoint(server.endpoint)
            settings = SETTINGS | brokers.TIERING | {"weir.remote.store": f"s3://{seaweedfs.BUCKET}/kills"}
        elif store == "folder":
            (directory / "store").mkdir()
            settings = SETTINGS | brokers.TIERING | {"weir.remote.store": str(directory / "store")}
        cluster = stack.enter_context(Cluster("weir", directory / "cluster", settings))
        # After a failure, this ends the clients' threads.
        stack.callback(ending.set)
        Campaign(cluster, server, store != "none", seed).run(kills, check_every)


class Campaign:
    def __init__(self, cluster: Cluster, server: SeaweedFS | None, is_tiered: bool, seed: int):
        self._cluster, self._server, self._is_tiered = cluster, server, is_tiered
        self._pick = random.Random(seed)
        self._faults: Counter[str] = Counter()
        self._begin = time.monotonic()
        self._admin = Admin(cluster.bootstrap().split(","))
        for topic, configs in TOPICS.items():
            self._admin.create(topic, PARTITIONS[topic], SMALL | configs | {"remote.storage.enable": str(is_tiered).lower()})
        self._load = Load(cluster.bootstrap(), self._admin, seed)

    def run(self, kills: int, check_every: int) -> None:
        for number in range(1, kills + 1):
            time.sleep(self._pick.uniform(0.1, 0.5))
            # Early in every second interval between checks, because the store then stays down for many kills.
            if self._server and number % (2 * check_every) == check_every + 1:
                self._note("store restarts")
                self._server.restart()
            with self._store_paused() if self._server and self._pick.random() < STORE_PAUSE else nullcontext():
                self._disturb()
            self._load.raise_problems()
            if number % check_every == 0 and number < kills:
                self._check()
        self._load.stop()
        self._admin.alter(CLEANED, SHORT_LOCAL)
        if self._is_tiered:
            self._await_uploads()
        self._check()
        wait_for("the last transaction's markers", self._unstable)
        print(f"ok: {self._load.check_events(is_final=True):,} records read back, in {time.monotonic() - self._begin:.0f} s")
        if kills >= 30 and not all(self._load.counts[what] for what in ("committed transactions", "reads during faults")):
            raise Failure(f"the clients made too little progress to prove anything: {dict(self._load.counts)}")

    def _disturb(self) -> None:
        """One kill. Sometimes a broker is paused first, so that it resumes its uploads as a deposed leader."""
        nodes = self._pick.sample(list(self._cluster.brokers), 3)
        if self._pick.random() < PAUSE:
            self._note("pauses", nodes[1])
            process = self._process(nodes[1])
            process.send_signal(signal.SIGSTOP)
            time.sleep(self._pick.uniform(1, 3))
            process.send_signal(signal.SIGCONT)
        victims = nodes if self._pick.random() < OUTAGE else nodes[:1]
        self._note("kills", *victims)
        for node in victims:
            self._process(node)
            self._cluster.brokers[node].kill()
        time.sleep(self._pick.uniform(0, 0.3))
        for node in victims:
            self._cluster.brokers[node].launch()
        for node in victims:
            self._cluster.brokers[node].await_ready()

    @contextmanager
    def _store_paused(self) -> Iterator[None]:
        """Requests that arrive meanwhile may be carried out after their sender is dead."""
        assert self._server and self._server.process
        self._note("store pauses")
        self._server.process.send_signal(signal.SIGSTOP)
        time.sleep(0.3)
        yield
        self._server.process.send_signal(signal.SIGCONT)

    def _note(self, fault: str, *nodes: int) -> None:
        self._faults[fault] += 1
        logging.info("fault: %s %s", fault, list(nodes))

    def _process(self, node: int) -> subprocess.Popen:
        """A broker's process. Fails if it has exited by itself."""
        broker = self._cluster.brokers[node]
        assert broker.process
        if broker.process.poll() is not None:
            raise Failure(f"broker {node} exited with code {broker.process.returncode}:\n{tail(broker.log)}")
        return broker.process

    def _check(self) -> None:
        """Lets the cluster and the store recover, and then checks the compacted topics and the bucket."""
        for node in self._cluster.brokers:
            self._process(node)
        if self._server:
            self._server.await_ready()
        wait_for("all replicas to be in sync", self._admin.unhealthy)
        kept = {f"records left in `{topic}`": self._load.check_table(topic) for topic in (OFFLOADED, CLEANED)}
        if self._is_tiered:
            self._weir("remote", "verify")
            status = self._weir("remote", "status", "--output", "json")
            if EVENTS not in json.dumps(json.loads(status)):
                raise Failure(f"weir remote status does not list the topic {EVENTS}: {status}")
        counts = {**self._faults, **dict(sorted(self._load.counts.items())), **kept}
        print(f"{time.monotonic() - self._begin:4.0f} s: " + ", ".join(f"{count:,} {what}" for what, count in counts.items()), flush=True)

    def _await_uploads(self) -> None:
        """Waits until the final reads depend on the store: no event is local, and the compacted topics have lost local segments."""
        def still_local() -> list[str]:
            return [f"{topic}-{partition} is local from {local} to {end}" for topic, count in PARTITIONS.items() for partition in range(count)
                    for local, end in [[self._admin.offset(topic, partition, which) for which in (EARLIEST_LOCAL, LATEST)]]
                    if local < (end if topic == EVENTS else 1)]

        wait_for("uploads and local retention", still_local)

    def _unstable(self) -> list[int]:
        """The partitions with an open transaction."""
        return [partition for partition in range(PARTITIONS[EVENTS])
                if self._admin.offset(EVENTS, partition, LATEST, isolation=1) < self._admin.offset(EVENTS, partition, LATEST)]

    def _weir(self, *words: str) -> str:
        command = [str(brokers.Weir.binary), *words, "-b", self._cluster.bootstrap()]
        try:
            done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_SECONDS, check=False)
        except subprocess.TimeoutExpired:
            raise Failure(f"weir {' '.join(words)} took longer than {PATIENCE_SECONDS} s") from None
        if done.returncode != 0:
            raise Failure(f"weir {' '.join(words)} exited with code {done.returncode}:\n{done.stdout}{done.stderr}")
        return done.stdout
