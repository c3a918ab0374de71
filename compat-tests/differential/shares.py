"""Members of share groups and their sessions, for the sequences about them.

Kafka answers a heartbeat before a group's state is there, a fetch before it has read that state, and the end of a session before
its records are free. So what must come is asked for until it does, and only that last answer is compared.
"""

import time
from dataclasses import dataclass, field
from typing import Any, Callable, Iterable

from . import bodies, talk
from .bodies import Topic
from .connection import Answer, Connection
from .consumers import note
from .schema import Message
from .talk import Talk, Unready

HEARTBEAT, DESCRIBE, FETCH, ACKNOWLEDGE = "ShareGroupHeartbeat", "ShareGroupDescribe", "ShareFetch", "ShareAcknowledge"
OFFSETS, ALTER, DELETE = "DescribeShareGroupOffsets", "AlterShareGroupOffsets", "DeleteShareGroupOffsets"
GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
OPEN, CLOSE = 0, -1
WHOLE_BATCHES, RECORD_LIMIT = 0, 1
# The states of records as they are stored.
AVAILABLE, ACKNOWLEDGED, ARCHIVED = 0, 2, 4
# The fields of a fetch that only renews and acknowledges.
RENEWING = {"IsRenewAck": True, "MaxWaitMs": 0, "MinBytes": 0, "MaxBytes": 0, "MaxRecords": 0}

# The first offset, the last one, and what becomes of all of them or of each.
Acks = Iterable[tuple[int, ...]]


def configure(t: Talk, name: str, **configs: str) -> None:
    """Gives a group settings, without their `share.`, and waits until they and all topics are known."""
    values = {"share." + key.replace("_", "."): value for key, value in configs.items()}
    answer = t.ask("IncrementalAlterConfigs", bodies.alter_config(bodies.GROUP, name, dict(values)))
    if answer["Responses"][0]["ErrorCode"] != 0:
        raise Unready(f"IncrementalAlterConfigs answers {answer}")
    t.settle()


def group(t: Talk, suffix: str = "g", **configs: str) -> str:
    """A group that reads from the beginning and is assigned at once. It comes after the sequence's topics."""
    name = t.group(suffix)
    configure(t, name, **{"assignment_interval_ms": "0", "auto_offset_reset": "earliest"} | configs)
    return name


def describe(t: Talk, name: str) -> Answer:
    return t.send(DESCRIBE, {"GroupIds": [name]})


def offsets_of(name: str, topic: Topic | None = None, partitions: Iterable[int] = (0,)) -> Message:
    """DescribeShareGroupOffsets; of all topics without one."""
    topics = None if topic is None else [{"TopicName": topic.name, "Partitions": list(partitions)}]
    return {"Groups": [{"GroupId": name, "Topics": topics}]}


def altering(name: str, topic: Topic, offsets: dict[int, int]) -> Message:
    return {"GroupId": name, "Topics": [{"TopicName": topic.name, "Partitions": [
        {"PartitionIndex": index, "StartOffset": offset} for index, offset in offsets.items()]}]}


def deleting(name: str, *topics: str) -> Message:
    return {"GroupId": name, "Topics": [{"TopicName": topic} for topic in topics]}


def state(name: str, topic: Topic, partitions: Iterable[int] = (0,), **fields: Any) -> Message:
    """A request to the coordinator of share partitions, with these fields for each."""
    return {"GroupId": name, "Topics": [{"TopicId": topic.id, "Partitions": [{"Partition": index} | fields for index in partitions]}]}


def named(topic: Topic, partitions: dict[int, Acks]) -> Message:
    """A topic in a fetch or an acknowledgement."""
    return {"TopicId": topic.id, "Partitions": [
        {"PartitionIndex": index, "AcknowledgementBatches": [
            {"FirstOffset": first, "LastOffset": last, "AcknowledgeTypes": types} for first, last, *types in acks]}
        for index, acks in partitions.items()]}


def parts(answer: Answer) -> list[Message]:
    return [part for topic in answer.get("Responses", []) for part in topic["Partitions"]]


def acquired(answer: Answer) -> dict[int, int]:
    """Which delivery each offset is, in an answer about one partition."""
    return {offset: each["DeliveryCount"] for part in parts(answer) for each in part["AcquiredRecords"]
            for offset in range(each["FirstOffset"], each["LastOffset"] + 1)}


def until(t: Talk, step: Callable[[], Answer], good: Callable[[Answer], Any]) -> Answer:
    """`Talk.send_until` for requests that change from one time to the next."""
    end = time.monotonic() + talk.WAIT_SECONDS
    while True:
        mark = len(t.transcript)
        answer = step()
        if answer.get("ErrorCode") != 0 or good(answer) or time.monotonic() > end:
            return answer
        del t.transcript[mark:]
        time.sleep(0.01)


@dataclass
class Member:
    """A member as its group's coordinator sees it."""

    t: Talk
    group: str
    id: str
    compared: bool = True
    epoch: int = 0
    owned: list[Message] = field(default_factory=list)

    def body(self, **fields: Any) -> Message:
        return {"GroupId": self.group, "MemberId": self.id, "MemberEpoch": self.epoch} | fields

    def beat(self, **fields: Any) -> Answer:
        answer = (self.t.send if self.compared else self.t.ask)(HEARTBEAT, self.body(**fields))
        if answer["ErrorCode"] == 0:
            self.epoch = answer["MemberEpoch"]
            if answer["Assignment"] is not None:
                self.owned = answer["Assignment"]["TopicPartitions"]
        return answer

    def join(self, *topics: Topic, **fields: Any) -> "Member":
        self.beat(**{"MemberEpoch": 0, "SubscribedTopicNames": [topic.name for topic in topics]} | fields)
        return self

    def count(self) -> int:
        return sum(len(each["Partitions"]) for each in self.owned)

    def await_partitions(self, count: int = 1) -> "Member":
        if self.count() != count:
            until(self.t, self.beat, lambda _: self.count() == count)
        return self

    def leave(self) -> Answer:
        return self.beat(MemberEpoch=-1)


@dataclass
class Session:
    """A member as a partition's leader sees it, on a connection of its own. Both its APIs are sent in the version of the run."""

    t: Talk
    group: str
    topic: Topic
    id: str = "a"
    epoch: int = OPEN
    connection: Connection = field(init=False)

    def __post_init__(self) -> None:
        self.connection = self.t.connect()

    def body(self, api: str, acks: Acks = (), **fields: Any) -> Message:
        limits = {"MaxWaitMs": 0, "MinBytes": 1, "MaxBytes": 1 << 20, "MaxRecords": 500, "BatchSize": 500} if api == FETCH else {}
        return {"GroupId": self.group, "MemberId": self.id, "ShareSessionEpoch": self.epoch,
                "Topics": [named(self.topic, {0: acks})]} | limits | fields

    def send(self, api: str, acks: Acks = (), **fields: Any) -> Answer:
        body = self.body(api, acks, **fields)
        answer = self.t.send(api, body, self.t.version, on=self.connection)
        if answer.get("ErrorCode") == 0 and body["MemberId"] == self.id:
            self.epoch = body["ShareSessionEpoch"] + 1
        return answer

    def fetch(self, *acks: tuple[int, ...], **fields: Any) -> Answer:
        """Once, and at once."""
        return self.send(FETCH, acks, **fields)

    def open(self, **fields: Any) -> "Session":
        """Begins a session, and takes nothing."""
        self.fetch(ShareSessionEpoch=OPEN, MaxRecords=0, **fields)
        return self

    def take(self, **fields: Any) -> Answer:
        """Fetches until there are records, or an error."""
        return until(self.t, lambda: self.fetch(MaxWaitMs=50, **fields),
                     lambda answer: any(part["AcquiredRecords"] or part["ErrorCode"] for part in parts(answer)))

    def gather(self, count: int, **fields: Any) -> dict[int, int]:
        """Takes so many records in whatever portions they come; compared is which, and their deliveries."""
        mark, found = len(self.t.transcript), dict[int, int]()
        while len(found) < count and (more := acquired(self.take(**fields))):
            found |= more
        del self.t.transcript[mark:]
        note(self.t, "deliveries", sorted(found.items()))
        return found

    def acknowledge(self, *acks: tuple[int, ...], **fields: Any) -> Answer:
        return self.send(ACKNOWLEDGE, acks, **fields)

    def close(self, *acks: tuple[int, ...]) -> Answer:
        return self.acknowledge(*acks, ShareSessionEpoch=CLOSE)

    def other(self, name: str = "b") -> "Session":
        return Session(self.t, self.group, self.topic, name)

    def stored(self, count: int) -> None:
        """Has compared what the coordinator keeps of the first offsets: done, or so many deliveries. How far the start offset has
        moved over those that are done is each broker's own."""
        body = state(self.group, self.topic, LeaderEpoch=self.t.target.first_epoch)
        kept = self.t.ask("ReadShareGroupState", body)["Results"][0]["Partitions"][0]
        known = {offset: each["DeliveryCount"] if each["DeliveryState"] == AVAILABLE else "done" for each in kept["StateBatches"]
                 for offset in range(each["FirstOffset"], each["LastOffset"] + 1)}
        note(self.t, "stored", " ".join(str("done" if offset < kept["StartOffset"] else known.get(offset, 0)) for offset in range(count)))

    def lag(self) -> None:
        answer = self.t.ask(OFFSETS, offsets_of(self.group, self.topic))
        note(self.t, "lag", answer["Groups"][0]["Topics"][0]["Partitions"][0]["Lag"])


def session(t: Talk, topic: Topic, partitions: int = 1, **configs: str) -> Session:
    """The session, yet to be opened, of a new group's only member."""
    name = group(t, **configs)
    Member(t, name, "a", compared=False).join(topic).await_partitions(partitions)
    return Session(t, name, topic)


def queue(t: Talk, *batches: int, **configs: str) -> Session:
    """The same for a new topic with batches of so many records."""
    topic = t.topic()
    for count in batches:
        t.fill(topic, count=count)
    return session(t, topic, **configs)
