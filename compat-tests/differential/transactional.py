"""A transactional producer that is driven by hand, in the old manner or in that of KIP-890.

Kafka has a client ask again while markers are written (CONCURRENT_TRANSACTIONS), where Weir lets the request wait. So each end is waited
for here, and only the last answer to InitProducerId is compared.
"""

from dataclasses import dataclass, field
from typing import Any, Iterable

from . import batch, bodies
from .bodies import Topic
from .connection import Answer
from .schema import Message
from .talk import Talk

CONCURRENT = 51
# The newest versions in which a client adds its partitions itself, and ends without a new epoch.
OLD = {"Produce": 11, "AddPartitionsToTxn": 3, "EndTxn": 4, "TxnOffsetCommit": 4}


@dataclass
class Transactional:
    """`bumps`: whether it speaks version 2. Arguments named like fields of the request replace those."""

    t: Talk
    name: str
    bumps: bool = False
    compared: bool = True
    id: int = -1
    epoch: int = -1
    sequences: dict[tuple[str, int], int] = field(default_factory=dict)

    def who(self) -> Message:
        return {"TransactionalId": self.name, "ProducerId": self.id, "ProducerEpoch": self.epoch}

    def send(self, api: str, body: Message, version: int | None = None) -> Answer:
        if version is None and not self.bumps and api in OLD:
            version = OLD[api]
        if version is None:
            version = self.t.versions(api)[1]
        return (self.t.send if self.compared else self.t.ask)(api, body, version)

    def init(self, version: int | None = None, **fields: Any) -> "Transactional":
        body = {"TransactionalId": self.name, "TransactionTimeoutMs": 600_000, "ProducerId": -1, "ProducerEpoch": -1} | fields
        until = self.t.send_until if self.compared else self.t.ask_until
        version = self.t.versions("InitProducerId")[1] if version is None else version
        self._become(until(lambda answer: answer["ErrorCode"] != CONCURRENT, "InitProducerId", body, version))
        self.settle()
        return self

    def add(self, topic: Topic, partitions: Iterable[int] = (0,), version: int | None = None, verify: bool = False,
            **fields: Any) -> Answer:
        who = self.who() | fields
        topics = [{"Name": topic.name, "Partitions": list(partitions)}]
        old = {f"V3AndBelow{key}": value for key, value in (who | {"Topics": topics}).items()}
        body = old | {"Transactions": [who | {"VerifyOnly": verify, "Topics": topics}]}
        return self.send("AddPartitionsToTxn", body, OLD["AddPartitionsToTxn"] if version is None else version)

    def batch(self, topic: Topic, partition: int = 0, count: int = 1, **fields: Any) -> bytes:
        """Its next batch for a partition."""
        usual = {"attributes": batch.TRANSACTIONAL, "producer_id": self.id, "producer_epoch": self.epoch,
                 "sequence": self.sequences.get((topic.name, partition), 0)}
        return batch.build(count, **usual | fields)

    def produce(self, topic: Topic, partition: int = 0, count: int = 1, version: int | None = None, **fields: Any) -> Answer:
        body = bodies.produce(topic, partition, self.batch(topic, partition, count, **fields), transactional_id=self.name)
        answer = self.send("Produce", body, version)
        if not fields and answer["Responses"][0]["PartitionResponses"][0]["ErrorCode"] == 0:
            self.sequences[topic.name, partition] = self.sequences.get((topic.name, partition), 0) + count
        return answer

    def write(self, topic: Topic, partition: int = 0, count: int = 1) -> Answer:
        """As a client does: the partition is added first, unless the broker does that."""
        if not self.bumps:
            self.add(topic, [partition])
        return self.produce(topic, partition, count)

    def add_offsets(self, group: str, version: int | None = None, **fields: Any) -> Answer:
        return self.send("AddOffsetsToTxn", self.who() | {"GroupId": group} | fields, version)

    def commit_offsets(self, group: str, topic: Topic, offsets: dict[int, int], version: int | None = None, metadata: str | None = "",
                       **fields: Any) -> Answer:
        partitions = [{"PartitionIndex": index, "CommittedOffset": offset, "CommittedLeaderEpoch": -1, "CommittedMetadata": metadata}
                      for index, offset in offsets.items()]
        body = {"GroupId": group, "GenerationIdOrMemberEpoch": -1, "MemberId": "", "GroupInstanceId": None,
                "Topics": [{"Name": topic.name, "TopicId": topic.id, "Partitions": partitions}]}
        return self.send("TxnOffsetCommit", self.who() | body | fields, version)

    def send_offsets(self, group: str, topic: Topic, offsets: dict[int, int], **fields: Any) -> Answer:
        """As a client does."""
        if not self.bumps:
            self.add_offsets(group)
        return self.commit_offsets(group, topic, offsets, **fields)

    def end(self, commits: bool, version: int | None = None, **fields: Any) -> Answer:
        answer = self.send("EndTxn", self.who() | {"Committed": commits} | fields, version)
        self._become(answer)
        self.settle()
        return answer

    def describe(self) -> Answer:
        return self.t.send("DescribeTransactions", {"TransactionalIds": [self.name]})

    def settle(self) -> None:
        """Waits until no markers are owed."""
        self.t.ask_until(lambda answer: not answer["TransactionStates"][0]["TransactionState"].startswith("Prepare"),
                         "DescribeTransactions", {"TransactionalIds": [self.name]})

    def _become(self, answer: Answer) -> None:
        if answer["ErrorCode"] == 0 and answer.get("ProducerId", -1) >= 0:
            if (self.id, self.epoch) != (answer["ProducerId"], answer["ProducerEpoch"]):
                self.sequences.clear()
            self.id, self.epoch = answer["ProducerId"], answer["ProducerEpoch"]


def read(t: Talk, topic: Topic, offsets: dict[int, int] | None = None) -> None:
    """What readers of both isolation levels see."""
    offsets = offsets or {0: 0}
    for isolation in (0, 1):
        t.send("Fetch", bodies.fetch(topic, offsets, isolation=isolation))
        t.send("ListOffsets", bodies.list_offsets(topic, offsets, bodies.LATEST, isolation))


def producers(t: Talk, topic: Topic, partition: int = 0) -> Answer:
    return t.send("DescribeProducers", {"Topics": [{"Name": topic.name, "PartitionIndexes": [partition]}]})
