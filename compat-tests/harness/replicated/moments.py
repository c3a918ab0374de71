"""At which request of each check a leader dies, and what a request and its answer say about who leads."""

import struct
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Any, Iterator

from differential.schema import Message

from .leaders import Controller, Group, Led, Partition, Transaction

OF_PARTITIONS = {"Produce", "Fetch", "ListOffsets", "DeleteRecords", "ShareFetch", "ShareAcknowledge"}
OF_GROUPS = {"SyncGroup", "OffsetCommit", "OffsetFetch", "DescribeGroups", "DeleteGroups", "ConsumerGroupHeartbeat", "TxnOffsetCommit"}
OF_TRANSACTIONS = {"InitProducerId", "EndTxn"}
# Sent a second time these are refused, on Apache Kafka too.
ONCE_ONLY = {"CreateTopics", "DeleteTopics", "CreatePartitions"}

# The errors of a broker that does not lead what it was asked about, or not yet.
NOT_LEADING = {3, 5, 6, 14, 15, 16, 74, 75, 78, 100}

# Where a batch names its producer; -1 if that is not idempotent.
PRODUCER_ID_AT = 43


@dataclass(frozen=True)
class Moment:
    """The `nth` answer of a leader to one of these requests, counted from the first request `after`.

    With `of_share_state` it is the coordinator that keeps the share group's state of that partition who dies.
    """

    apis: tuple[str, ...]
    nth: int = 1
    after: str = ""
    of_share_state: bool = False

    def __str__(self) -> str:
        return f"{' or '.join(self.apis)} no. {self.nth}" + (f" after {self.after}" if self.after else "")


def _at(*apis: str, nth: int = 1, after: str = "") -> Moment:
    return Moment(apis, nth, after)


_ALTER = _at("IncrementalAlterConfigs", "AlterConfigs")
_LOOK_UP = _at("ListOffsets", after="Produce")

# By "suite check"; the first pattern that fits counts.
MOMENTS = {
    # Records that only their leader has die with it, on Apache Kafka too. These checks read once all are committed.
    "* produce.acks_[01]": _at("Fetch"),
    "* produce.idempotent": _at("Produce", nth=20),
    "* produce.at_once": _at("Produce", nth=10),
    # The last batch before the repeats, which the next leader has to know.
    "* produce.repeats": _at("Produce", nth=6),
    "* produce.large": _at("Produce", nth=2),
    "* produce.*": _at("Produce"),
    "* consume.*": _at("Fetch"),
    "* seek.offset": _at("Fetch"),
    "* seek.*": _LOOK_UP,
    # setOffsets of kafkajs commits each partition by itself, and says nothing of one that fails.
    "kafkajs commit.lag": _at("Produce"),
    "kafkajs admin.group_offsets": _at("Produce"),
    # librdkafka gives up a partition whose OffsetFetch meets the former coordinator, which may be back by then.
    **{f"{suite} commit.reset": _at("SyncGroup") for suite in ("python", "rust", "kcat")},
    # Once it is stopping, aiokafka looks for no coordinator, and tries its last commit for ever.
    "aiokafka commit.auto": _at("SyncGroup"),
    "* commit.reset": _at("OffsetFetch"),
    "* commit.*": _at("OffsetCommit"),
    # A member of these that loses its coordinator joins anew, which must not fall into a round of records.
    **{f"{suite} {check}": _at("SyncGroup") for suite in ("kafkajs", "sarama", "kafka-go")
       for check in ("group.*", "admin.groups", "error.group_not_empty")},
    "* group.consumer_regex": _at("ConsumerGroupHeartbeat", nth=2),
    # A static member that closes while its coordinator is dead cannot leave, and its id stays taken until its session ends.
    "* group.consumer_static": _at("Fetch"),
    "* group.*": _at("OffsetCommit", nth=2),
    # While three consumers are at work, after the first one has gone.
    "java share.queue": _at("ShareAcknowledge", nth=6),
    "franz-go share.queue": Moment(("ShareFetch",), nth=6, of_share_state=True),
    "* share.queue": _at("ShareFetch", nth=6),
    # These give up a transaction whose coordinator dies. They lose a partition's leader while they read.
    **{f"{suite} transaction.*": _at("Fetch", after="EndTxn") for suite in ("kafkajs", "kafka-python")},
    # The decision is taken, and its markers may not be written yet.
    "* transaction.commit_abort": _at("EndTxn"),
    # librdkafka may wait for ever if it sends offsets while the group has no coordinator.
    **{f"{suite} transaction.copy": _at("EndTxn", nth=4) for suite in ("python", "rust")},
    # The next leader has to know of the open transaction, the next coordinator of the offsets that wait.
    "* transaction.open": _at("Produce", nth=3),
    "* transaction.copy": _at("TxnOffsetCommit", nth=2),
    # The second producer's, while the first has a transaction open.
    "* transaction.*": _at("InitProducerId", after="Produce"),
    "* admin.create_topics": _at("CreateTopics"),
    "* admin.delete_topics": _at("DeleteTopics"),
    "* admin.create_partitions": _at("CreatePartitions"),
    "* admin.describe_topics": _at("ListOffsets"),
    "* admin.describe_cluster": _at("DescribeCluster", "DescribeConfigs", "Metadata"),
    "* admin.describe_*": _at("DescribeConfigs"),
    "* admin.*configs*": _ALTER,
    "* admin.list_offsets": _LOOK_UP,
    "* admin.delete_records": _at("DeleteRecords"),
    "* admin.groups": _at("DescribeGroups", after="SyncGroup"),
    "* admin.group_offsets": _at("OffsetCommit"),
    # kcat has no admin calls.
    "kcat error.*_topic": _at("Metadata"),
    "* error.unknown_topic": _at("DeleteTopics"),
    "* error.*_topic": _at("CreateTopics"),
    "* error.invalid_*": _at("CreateTopics", nth=2),
    "* error.unknown_partition": _at("ListOffsets"),
    "* error.offset_out_of_range": _at("Fetch"),
    "* error.fetch": _at("Fetch"),
    "* error.group_not_empty": _at("DescribeGroups", after="SyncGroup"),
    "* error.group_not_found": _at("DeleteGroups"),
    "* error.*": _at("Produce"),
    # Behind the subscription's end: a client that connects anew while there is one rightly hears of it.
    "* metrics.subscription": _at("Produce", nth=4),
}


def of(suite: str, check: str) -> Moment | None:
    """When a leader dies in this check."""
    return next((moment for pattern, moment in MOMENTS.items() if fnmatchcase(f"{suite} {check}", pattern)), None)


def may_repeat(api: str, request: Message) -> bool:
    """Whether a client that got no answer can send this again without harm."""
    if api == "Produce":
        return all(struct.unpack_from(">q", part["Records"], PRODUCER_ID_AT)[0] >= 0
                   for topic in request["TopicData"] for part in topic["PartitionData"])
    return api not in ONCE_ONLY


def led(api: str, request: Message, answer: Message) -> Led | None:
    """What this answer needed a leader of; nothing if it sends the client elsewhere, or is a Fetch's without records."""
    if api in OF_PARTITIONS:
        return next(_served(api, answer), None)
    if api in OF_GROUPS:
        if not NOT_LEADING.isdisjoint(_errors(answer)):
            return None
        group = request.get("GroupId") or (request.get("Groups") or request["GroupsNames"])[0]
        return Group(group if isinstance(group, str) else group["GroupId"])
    if api in OF_TRANSACTIONS:
        is_served = request["TransactionalId"] and answer["ErrorCode"] not in NOT_LEADING
        return Transaction(request["TransactionalId"]) if is_served else None
    return Controller()


def _served(api: str, answer: Message) -> Iterator[Partition]:
    for topic in answer.get("Responses") or answer.get("Topics", []):
        for part in topic.get("Partitions") or topic.get("PartitionResponses", []):
            if part["ErrorCode"] not in NOT_LEADING and (not api.endswith("Fetch") or part["Records"]):
                yield Partition(topic.get("Name") or topic.get("Topic") or topic["TopicId"],
                                part.get("PartitionIndex", part.get("Index")))


def _errors(part: Any) -> Iterator[int]:
    if isinstance(part, dict):
        yield part.get("ErrorCode", 0)
        part = list(part.values())
    if isinstance(part, list):
        for inner in part:
            yield from _errors(inner)
