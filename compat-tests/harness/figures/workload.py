"""Six brokers, a workload that uses every feature with cluster-wide figures, and a model of what they should hold."""

import json
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.request import ProxyHandler, build_opener

from differential.schema import Message

from ..brokers import COMMON, Weir
from ..cluster import SECONDS, Cluster
from ..replicated import leaders

NODES = (1, 2, 3, 4, 5, 6)
COORDINATORS = 6
TABLE_MEMORY = 1 << 28
# Members and transactions outlive the test without heartbeats.
TIMEOUT_MS = 1_800_000
SETTINGS = COMMON | {
    "auto.leader.rebalance.enable": "false",
    "default.replication.factor": "3",
    "offsets.topic.replication.factor": "3",
    "offsets.topic.num.partitions": str(COORDINATORS),
    "transaction.state.log.num.partitions": "2",
    "share.coordinator.state.topic.num.partitions": "3",
    "transaction.max.timeout.ms": str(TIMEOUT_MS),
    "group.consumer.session.timeout.ms": str(TIMEOUT_MS),
    "group.consumer.max.session.timeout.ms": str(TIMEOUT_MS),
    "remote.log.storage.system.enable": "true",
    "remote.log.manager.task.interval.ms": "500",
    "log.retention.check.interval.ms": "500",
    "weir.tables.memory.bytes": str(TABLE_MEMORY),
}
ROWS = 30
# Topics whose offsets the model does not predict.
TABLES = ("users", "latest", "halted")

Partition = tuple[str, int]
# What is compared, the reported value, and the expected one.
Figures = Iterator[tuple[str, object, object]]


class Workload(Cluster):
    """The cluster, and what was written to it."""

    def __init__(self, directory: Path):
        self.store = directory / "store"
        super().__init__("weir", directory, SETTINGS | {"weir.remote.store": str(self.store)}, NODES)
        for broker in self.brokers.values():
            broker.settings["log.dirs"] = f"{broker.data}/a,{broker.data}/b"
        self.ends: dict[Partition, int] = {}
        self.starts: dict[Partition, int] = {}
        # The offsets of each consumer group and share group.
        self.groups: dict[str, dict[Partition, int]] = {}
        self.shares: dict[str, dict[Partition, int]] = {}
        self.commits = self.deleted_offsets = self._cold_bytes = 0
        self.tables = set(TABLES)
        self.opened_at = 0.0

    def fill(self, source: Weir) -> None:
        """`source` is the cluster that a link mirrors."""
        leaders.await_value("all brokers", lambda: self.ask(1, "Metadata", 12, Topics=[])["Brokers"], lambda it: len(it) == 6)
        self.create("orders", 12)
        self.create("strict", 6, "-c min.insync.replicas=3")
        self.create("single", 6, "-r 1")
        self.create("cold", 6)
        for topic in ("orders", "strict", "single", "cold"):
            self.append(topic)
        # The second request fails.
        for offset in (2, 1000):
            self.ask(self.partitions()["orders", 0]["LeaderId"], "DeleteRecords", 2, TimeoutMs=30_000,
                     Topics=[{"Name": "orders", "Partitions": [{"PartitionIndex": 0, "Offset": offset}]}])
        self._cold_bytes = sum(self.size(it["LeaderId"], key) for key, it in self.partitions().items() if key[0] == "cold")
        self.weir("topic alter cold --set remote.storage.enable=true --set local.retention.ms=1 --yes")
        self.starts["orders", 0] = 2
        for group, topic, offset in (("billing", "orders", 3), ("billing", "strict", 4), ("audit", "orders", 5),
                                     ("fragile", "single", 6)):
            self.commit(group, topic, offset)
        for group, topic, offset in (("workers", "orders", 7), ("workers", "strict", 8), ("mailers", "single", 9)):
            self.commit(group, topic, offset, is_share=True)
        self.weir("consume single -e")
        self._join_groups()
        self._open_transaction()
        self._create_tables()
        self.weir("topic create mirror -p 6", address=source.bootstrap)
        for index in range(6):
            self.weir(f"produce mirror -p {index}", "record\n" * 5, source.bootstrap)
            self.ends["mirror", index] = 5
        self.weir(f"link create old --bootstrap {source.bootstrap} --topics mirror")

    def create(self, topic: str, partitions: int, options: str = "") -> None:
        self.weir(f"topic create {topic} -p {partitions} {options}")
        self.ends |= {(topic, index): 0 for index in range(partitions)}

    def append(self, topic: str) -> None:
        """Writes one batch to each partition, each with another number of records."""
        for _, index in self.of(topic):
            self.weir(f"produce {topic} -p {index}", "record\n" * (10 + index))
            self.ends[topic, index] += 10 + index

    def commit(self, group: str, topic: str, offset: int, is_share: bool = False) -> None:
        self.weir(f"group reset {group} --topic {topic} --to-offset {offset} --execute" + " --share" * is_share)
        (self.shares if is_share else self.groups).setdefault(group, {}).update(dict.fromkeys(self.of(topic), offset))
        self.commits += 0 if is_share else len(self.of(topic))

    def delete_topic(self, topic: str) -> None:
        self.weir(f"topic delete {topic} --yes")
        self.tables.discard(topic)
        for partition in self.of(topic):
            for offsets in (self.ends, *self.groups.values(), *self.shares.values()):
                offsets.pop(partition, None)

    def delete_group(self, group: str) -> None:
        self.weir(f"group delete {group} --yes")
        self.deleted_offsets += len(self.groups.pop(group, {}))
        self.shares.pop(group, None)

    def of(self, topic: str) -> list[Partition]:
        return [partition for partition in self.ends if partition[0] == topic]

    def written(self, topic: str) -> int:
        return sum(self.ends[partition] for partition in self.of(topic))

    def remote_bytes(self) -> int:
        return self._cold_bytes if self.of("cold") else 0

    def offline(self) -> set[Partition]:
        """The partitions without a running replica."""
        return {key for key, part in self.partitions().items() if set(part["ReplicaNodes"]).isdisjoint(self.running())}

    def running(self) -> list[int]:
        return [node for node, broker in self.brokers.items() if broker.process]

    def partitions(self, node: int | None = None) -> dict[Partition, Message]:
        """The partitions in a broker's Metadata response."""
        topics = self.ask(node or self.running()[0], "Metadata", 12, Topics=None)["Topics"]
        return {(topic["Name"], part["PartitionIndex"]): part for topic in topics for part in topic["Partitions"]}

    def size(self, node: int, partition: Partition) -> int:
        """The bytes in the segment files of a replica."""
        return sum(file.stat().st_size for file in self.brokers[node].data.glob("*/{}-{}/*.log".format(*partition)))

    def ask(self, node: int, api: str, version: int, **request: Any) -> Message:
        return leaders.ask(self.brokers[node], api, version, request)

    def weir(self, command: str, text: str = "", address: str = "", check: bool = True) -> str:
        done = subprocess.run([str(Weir.binary), *command.split(), "-b", address or self.bootstrap()], input=text,
                              capture_output=True, text=True, timeout=SECONDS, check=False)
        assert done.returncode == 0 or not check, f"weir {command}: {done.stdout} {done.stderr}"
        return done.stdout

    def json(self, command: str) -> Any:
        """Some commands report a problem with their exit status, and still print their answer."""
        return json.loads(self.weir(f"{command} --output json", check=False))

    def get(self, node: int, path: str) -> str:
        """A page of a broker's admin listener."""
        address = self.brokers[node].ready.read_text().partition(" admin=")[2].split()[0]
        with build_opener(ProxyHandler({})).open(f"http://{address}/{path}", timeout=SECONDS) as response:
            return response.read().decode()

    def _coordinate(self, led: leaders.Led, api: str, version: int, **request: Any) -> Message:
        return leaders.await_value(api, lambda: self.ask(leaders.await_leader(self, led), api, version, **request),
                                   lambda answer: not answer.get("ErrorCode"))

    def _join_groups(self) -> None:
        """The groups `classic` and `modern` get one member each, and no offsets."""
        group = leaders.Group("classic")
        joined = self._coordinate(group, "JoinGroup", 3, GroupId=group.name, SessionTimeoutMs=TIMEOUT_MS,
                                  RebalanceTimeoutMs=TIMEOUT_MS, ProtocolType="test", Protocols=[{"Name": "test"}])
        self._coordinate(group, "SyncGroup", 3, GroupId=group.name, GenerationId=1, MemberId=joined["MemberId"])
        self._coordinate(leaders.Group("modern"), "ConsumerGroupHeartbeat", 1, GroupId="modern", MemberId="member",
                         RebalanceTimeoutMs=TIMEOUT_MS, SubscribedTopicNames=["orders"], TopicPartitions=[])

    def _open_transaction(self) -> None:
        led = leaders.Transaction("open")
        producer = self._coordinate(led, "InitProducerId", 2, TransactionalId=led.name, TransactionTimeoutMs=TIMEOUT_MS)
        self._coordinate(led, "AddPartitionsToTxn", 3, V3AndBelowTransactionalId=led.name,
                         V3AndBelowProducerId=producer["ProducerId"], V3AndBelowProducerEpoch=producer["ProducerEpoch"],
                         V3AndBelowTopics=[{"Name": "orders", "Partitions": [1]}])
        self.opened_at = time.time()

    def _create_tables(self) -> None:
        """The table `users` and its view `latest` skip one record. The table also rejects one."""
        self.weir("topic create users -p 6 -c cleanup.policy=compact")
        self.weir("produce users -K :", "".join(f'k{n}:{{"n":{n}}}\n' for n in range(ROWS)) + "bad:not JSON\n")
        self.weir("topic alter users --set kv.enable=true --yes")
        self.weir("view create latest --from users --format json --on-error skip")
        self.weir("view wait latest")
        # No record of `strict` is JSON, so this view stops at once.
        self.weir("view create halted --from strict --format json --on-error stop -p 1")
        self.weir("produce users -K :", "bad:not JSON\n", check=False)
