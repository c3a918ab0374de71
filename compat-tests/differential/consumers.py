"""Members of consumer groups (KIP-848), of both protocols, for the sequences about them.

Members ask for `range`, whose result follows from their ids alone; what `uniform` gives whom is each broker's own.
"""

import struct
from dataclasses import dataclass, field
from typing import Any
from uuid import UUID
from weakref import WeakSet

from . import bodies
from .bodies import Topic
from .connection import ANSWER, Answer, Exchange
from .schema import Message
from .talk import Talk

HEARTBEAT, DESCRIBE = "ConsumerGroupHeartbeat", "ConsumerGroupDescribe"
LEAVE, AWAY = -1, -2

_settled: WeakSet[Talk] = WeakSet()


def group(t: Talk, assignment_interval: int = 0, **configs: str) -> str:
    """A group that is assigned at once after each change, or as seldom as is said."""
    name = t.group()
    values = {"consumer.assignment.interval.ms": str(assignment_interval)}
    values |= {"consumer." + key.replace("_", "."): value for key, value in configs.items()}
    t.ask("IncrementalAlterConfigs", bodies.alter_config(bodies.GROUP, name, dict(values)))
    return name


def _settle(t: Talk) -> None:
    """Before a sequence's first member: Kafka's coordinator learns of topics and settings a little later than its broker."""
    if t not in _settled:
        _settled.add(t)
        t.settle()


def describe(t: Talk, name: str) -> Answer:
    return t.send(DESCRIBE, {"GroupIds": [name]})


def note(t: Talk, what: str, value: Any) -> None:
    """Has something compared that was worked out of answers."""
    t.transcript.append(Exchange(f"({what})", 0, {}, ANSWER, {what: value}))


@dataclass
class Consumer:
    """A member of the new protocol, which takes over what it is told."""

    t: Talk
    group: str
    id: str
    instance: str | None = None
    compared: bool = True
    epoch: int = 0
    owned: dict[UUID, list[int]] = field(default_factory=dict)

    def __post_init__(self) -> None:
        _settle(self.t)

    def body(self, **fields: Any) -> Message:
        """A heartbeat that says nothing new, but for these fields."""
        return {"GroupId": self.group, "MemberId": self.id, "MemberEpoch": self.epoch, "InstanceId": self.instance,
                "RackId": None, "RebalanceTimeoutMs": -1, "SubscribedTopicNames": None, "SubscribedTopicRegex": None,
                "ServerAssignor": None, "TopicPartitions": None} | fields

    def joining(self, *topics: Topic, **fields: Any) -> Message:
        return self.body(MemberEpoch=0, RebalanceTimeoutMs=60_000, SubscribedTopicNames=[topic.name for topic in topics],
                         ServerAssignor="range", TopicPartitions=[]) | fields

    def partitions(self) -> list[Message]:
        """What it owns, as a request says it."""
        return [{"TopicId": topic, "Partitions": partitions} for topic, partitions in self.owned.items()]

    def send(self, body: Message) -> Answer:
        answer = (self.t.send if self.compared else self.t.ask)(HEARTBEAT, body)
        if answer["ErrorCode"] == 0:
            self.id, self.epoch = answer["MemberId"], answer["MemberEpoch"]
            if answer["Assignment"] is not None:
                self.owned = {each["TopicId"]: each["Partitions"] for each in answer["Assignment"]["TopicPartitions"]}
        return answer

    def join(self, *topics: Topic, **fields: Any) -> "Consumer":
        self.send(self.joining(*topics, **fields))
        return self

    def beat(self, **fields: Any) -> Answer:
        return self.send(self.body(**fields))

    def acknowledge(self) -> Answer:
        return self.beat(TopicPartitions=self.partitions())

    def leave(self, epoch: int = LEAVE) -> Answer:
        return self.beat(MemberEpoch=epoch)


def converge(*members: Any) -> None:
    """Enough rounds to revoke, to say so, and to get what was revoked."""
    for _ in range(3):
        for member in members:
            member.acknowledge()


def _partitions(topics: dict[str, list[int]]) -> bytes:
    return struct.pack(">i", len(topics)) + b"".join(
        struct.pack(f">h{len(name)}si{len(indexes)}i", len(name), name.encode(), len(indexes), *indexes)
        for name, indexes in topics.items())


def assignment(topics: dict[str, list[int]], user_data: bytes = b"") -> bytes:
    """What the leader of a classic group gives a consumer."""
    return struct.pack(">h", 0) + _partitions(topics) + struct.pack(">i", len(user_data)) + user_data


def subscription(topic: Topic, owned: list[int] | None = None, version: int = 3) -> bytes:
    """What a classic consumer says when it joins, in any version."""
    parts = [bodies.subscription(topic.name)[2:], _partitions({topic.name: owned} if owned else {}), struct.pack(">i", -1),
             struct.pack(">h4s", 4, b"rack")]
    return struct.pack(">h", version) + b"".join(parts[:version + 1])


@dataclass
class Classic:
    """A member of the classic protocol. It is static, so that `range` puts it at the same place on both brokers."""

    t: Talk
    group: str
    topic: Topic
    instance: str | None
    id: str = ""
    epoch: int = -1

    def __post_init__(self) -> None:
        _settle(self.t)

    def join(self, owned: list[int] | None = None, version: int = 3, **fields: Any) -> Answer:
        fields = {"protocols": {"range": subscription(self.topic, owned, version)}, "instance": self.instance} | fields
        answer = self.t.send("JoinGroup", bodies.join(self.group, self.id, **fields))
        if answer["ErrorCode"] in (0, 79):
            self.id, self.epoch = answer["MemberId"], answer["GenerationId"]
        return answer

    def sync(self, own: bytes | None = None, **fields: Any) -> Answer:
        given = {} if own is None else {self.id: own}
        return self.t.send("SyncGroup", bodies.sync(self.group, self.epoch, self.id, given, instance=self.instance, **fields))

    def beat(self) -> Answer:
        return self.t.send("Heartbeat", bodies.heartbeat(self.group, self.epoch, self.id, self.instance))

    def acknowledge(self) -> None:
        """Joins again, with nothing, if it is told to."""
        if self.beat()["ErrorCode"] != 0:
            self.join()
            self.sync()
