"""Three brokers with one tiered partition, whose restarts, failovers and replica moves are timed."""

import random
import subprocess
import time
from contextlib import ExitStack
from pathlib import Path

from differential import bodies
from differential.primitives import ZERO_UUID
from differential.schema import Message
from harness.brokers import Weir
from harness.cluster import NODES, Cluster
from harness.process import Failure

from . import paths
from .raw_clients import PATIENCE_SECONDS, Reader, consume
from .sampler import rss_anon
from .tiered_rig import SETTINGS, Topic, pid, wait_for

TAIL_BYTES = 32 << 20
POLL_SECONDS = 0.002


class History:
    def __init__(self, stack: ExitStack, folder: Path, size: int):
        """The store gets one segment for each record in `size` bytes, and the disk a tail after those."""
        store = folder / "store"
        store.mkdir(parents=True)
        settings = {"weir.remote.store": str(store), "auto.leader.rebalance.enable": "false", "log.segment.delete.delay.ms": "1000"}
        self.brokers = stack.enter_context(Cluster("weir", folder, SETTINGS | settings)).brokers
        self.topic = Topic(self.brokers[1], "history").create().fill(size).offload()
        self.segments = self.topic.end
        self.topic.configure({"local.retention.ms": "-2"})
        for broker in self.brokers.values():
            broker.stop()
        [manifests] = store.glob("*/0/manifest")
        subprocess.run(["cargo", "run", "--quiet", "--locked", "-p", "weir-tiered-storage", "--example", "split_segments", store, manifests.parts[-3]],
                       cwd=paths.PROJECT, check=True)
        subprocess.run(["sync"], check=True)
        for broker in self.brokers.values():
            broker.launch()
        for broker in self.brokers.values():
            broker.await_ready()
        # The leader adopts the new manifest. Its sweep deletes the old ones last.
        begin, old, self.sweep_bytes = time.monotonic(), min(manifests.iterdir()), 0
        while old.exists() or len(list(manifests.iterdir())) > 1:
            self.sweep_bytes = max(self.sweep_bytes, rss_anon(pid(self.topic.broker)))
            _pause(begin, "the sweep")
        self.topic.fill(TAIL_BYTES)
        self._random = random.Random(1)

    def move(self) -> float:
        """Seconds to move the only replica to the next broker."""
        node = self._partition()["LeaderId"] % len(NODES) + 1
        return self.topic.move(node, self.brokers[node])

    def fail_over(self) -> tuple[float, float, float]:
        """Kills the leader. Returns the seconds until another one serves, of its first remote read, and of the killed broker's start."""
        self.topic.reassign(list(NODES))
        wait_for("three replicas in sync", self._partition, lambda found: len(found["IsrNodes"]) == len(NODES) and found["LeaderId"] > 0)
        time.sleep(2)
        killed, begin = self.brokers[self._partition()["LeaderId"]], time.monotonic()
        killed.kill()
        others = [Topic(broker, self.topic.name, self.topic.end) for broker in self.brokers.values() if broker is not killed]
        while not (leaders := list(filter(_is_served, others))):
            _pause(begin, "a new leader")
        self.topic, failover = leaders[0], time.monotonic() - begin
        read = consume(self.topic.broker.listens, self.topic.name, [Reader(self._random.randrange(self.segments), self.topic.end)], records=1)
        begin = time.monotonic()
        assert isinstance(killed, Weir)
        killed.launch()
        while "kafka=" not in killed.ready.read_text():
            _pause(begin, "a start")
        return failover, read, time.monotonic() - begin

    def _partition(self) -> Message:
        found: Message = self.topic.ask("Metadata", {"Topics": [{"Name": self.topic.name}]})["Topics"][0]["Partitions"][0]
        return found


def _is_served(topic: Topic) -> bool:
    answer = topic.ask("ListOffsets", bodies.list_offsets(bodies.Topic(topic.name, ZERO_UUID), [0], bodies.LATEST))
    return bool(answer["Topics"][0]["Partitions"][0]["Offset"] == topic.end)


def _pause(begin: float, what: str) -> None:
    if time.monotonic() > begin + PATIENCE_SECONDS:
        raise Failure(f"waited {PATIENCE_SECONDS} s for {what}")
    time.sleep(POLL_SECONDS)
