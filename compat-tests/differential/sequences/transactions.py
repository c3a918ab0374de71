"""Transactions: their lives at every version, what readers see of them, and their offsets."""

from uuid import UUID

from .. import batch, bodies, consumers
from ..bodies import Topic
from ..sequence import sequence
from ..talk import Talk
from ..transactional import Transactional, producers, read

MANNERS = {"old": False, "bumping": True}
ENDS = {"commit": True, "abort": False}


def _producer(t: Talk, bumps: bool = False, name: str = "id") -> Transactional:
    return Transactional(t, t.name(name), bumps).init()


def _committed(t: Talk, group: str, topic: Topic) -> None:
    for stable in (False, True):
        t.send("OffsetFetch", bodies.committed(group, topic, (0, 1), stable))
        if t.at("OffsetFetch") > 1:
            t.send("OffsetFetch", bodies.committed(group, None, stable=stable))


@sequence("transaction.find", api="FindCoordinator", versions=range(1, 7))
def find(t: Talk) -> None:
    for name in (t.name(), ""):
        t.send("FindCoordinator", {"KeyType": 1, "Key": name, "CoordinatorKeys": [name]})


@sequence("transaction.init", api="InitProducerId")
def init(t: Talk) -> None:
    producer = Transactional(t, t.name())
    for timeout in (0, -1, 900_001, 900_000, 1):
        producer.init(t.version, TransactionTimeoutMs=timeout)
        producer.describe()
    known = {"ProducerId": producer.id, "ProducerEpoch": producer.epoch}
    # The second is a repeat; the third comes after another producer has begun.
    producer.init(t.version, **known).init(t.version, **known).init(t.version).init(t.version, **known)


@sequence("transaction.fence", cases=MANNERS)
def fence(t: Talk, bumps: bool) -> None:
    topic, group = t.topic(), t.group()
    zombie = _producer(t, bumps)
    zombie.write(topic)
    zombie.send_offsets(group, topic, {0: 7})
    successor = _producer(t, bumps)
    zombie.write(topic)
    zombie.send_offsets(group, topic, {0: 8})
    zombie.end(True)
    zombie.end(False)
    successor.write(topic)
    successor.end(True)
    read(t, topic)
    _committed(t, group, topic)


@sequence("transaction.stale_init")
def stale_init(t: Talk) -> None:
    topic, zombie = t.topic(), _producer(t)
    successor = _producer(t)
    successor.write(topic)
    zombie.init(ProducerId=zombie.id, ProducerEpoch=zombie.epoch)
    successor.describe()


@sequence("transaction.time_out", cases=MANNERS)
def time_out(t: Talk, bumps: bool) -> None:
    topic = t.topic()
    producer = Transactional(t, t.name(), bumps).init(TransactionTimeoutMs=300)
    producer.add(topic, version=5 if bumps else 3)
    t.send_until(lambda answer: answer["TransactionStates"][0]["TransactionState"] == "CompleteAbort", "DescribeTransactions",
                 {"TransactionalIds": [producer.name]})
    producer.produce(topic)
    producer.end(True)
    producer.init(ProducerId=producer.id, ProducerEpoch=producer.epoch)
    read(t, topic)


@sequence("transaction.add", api="AddPartitionsToTxn")
def add(t: Talk) -> None:
    topic, producer = t.topic(partitions=3), _producer(t)
    for partitions in ([], [1, 1], [0, 7], [-1], [2, 1]):
        producer.add(topic, partitions, t.version)
        producer.describe()
    producer.add(Topic(t.name("none"), topic.id), [0], t.version)
    producer.add(Topic("__consumer_offsets", topic.id), [0], t.version)
    producer.add(topic, [0], t.version, TransactionalId="")
    producer.add(topic, [0], t.version, ProducerEpoch=9)


@sequence("transaction.end", api="EndTxn", cases=ENDS)
def end(t: Talk, commits: bool) -> None:
    topic, producer = t.topic(partitions=2), _producer(t, t.version == 5)
    for _ in range(2):
        producer.write(topic, 0, 2)
        producer.write(topic, 1)
        read(t, topic, {0: 0, 1: 0})
        producers(t, topic)
        before = producer.who()
        producer.end(commits, t.version)
        producer.end(commits, t.version, **before)
        producer.end(not commits, t.version, **before)
        read(t, topic, {0: 0, 1: 0})
        producers(t, topic)
    producer.end(commits, t.version, TransactionalId="")
    producer.end(commits, t.version, ProducerEpoch=9)


@sequence("transaction.produce", api="Produce")
def produce(t: Talk) -> None:
    topic, producer = t.topic(partitions=2), _producer(t)
    producer.produce(topic, version=t.version)
    producer.add(topic, [0])
    producer.produce(topic, version=t.version)
    producer.produce(topic, version=t.version, sequence=0)
    producer.produce(topic, version=t.version, sequence=9)
    producer.produce(topic, version=t.version, attributes=0)
    producer.produce(topic, 1, version=t.version, sequence=3)
    both = {index: producer.batch(topic, index) for index in (0, 1)}
    t.send("Produce", bodies.produce_many(topic, both | {5: producer.batch(topic, 5)}, transactional_id=producer.name))
    t.send("Produce", bodies.produce_many(topic, both | {1: producer.batch(topic, 1, producer_epoch=4)}, transactional_id=producer.name))
    t.send("Produce", bodies.produce(topic, 0, producer.batch(topic)))
    producer.describe()
    read(t, topic, {0: 0, 1: 0})


@sequence("transaction.read", api="Fetch")
def interleaved(t: Talk) -> None:
    """Three producers and plain records in between, read from every offset."""
    topic = t.topic()
    one, other, third = (Transactional(t, t.name(name), name == "b", compared=False).init() for name in "abc")
    for producer in (one, other, one, third):
        producer.write(topic, count=2)
        t.fill(topic)
    other.end(False)
    t.send("Fetch", bodies.fetch(topic, {0: 0}, isolation=1))
    one.end(False)
    other.write(topic)
    t.send("Fetch", bodies.fetch(topic, {0: 0}, isolation=1))
    t.send("Fetch", bodies.fetch(topic, {0: 12}, isolation=1))
    third.end(True)
    other.end(False)
    for offset in range(0, 19, 3):
        t.send("Fetch", bodies.fetch(topic, {0: offset}, isolation=1))


@sequence("transaction.list_offsets", api="ListOffsets")
def list_offsets(t: Talk) -> None:
    topic, producer = t.topic(), _producer(t)
    t.fill(topic)
    producer.add(topic)
    producer.produce(topic, base_timestamp=batch.BASE_TIMESTAMP + 10)
    for timestamp in (bodies.LATEST, bodies.EARLIEST, batch.BASE_TIMESTAMP, batch.BASE_TIMESTAMP + 5):
        for isolation in (0, 1):
            t.send("ListOffsets", bodies.list_offsets(topic, [0], timestamp, isolation))


@sequence("transaction.deleted_records")
def deleted_records(t: Talk) -> None:
    topic, producer = t.topic(), _producer(t)
    producer.write(topic, count=3)
    producer.write(topic, count=3)
    t.send("DeleteRecords", {"TimeoutMs": 30_000, "Topics": [{"Name": topic.name, "Partitions": [{"PartitionIndex": 0, "Offset": 3}]}]})
    read(t, topic, {0: 3})
    producer.end(False)
    read(t, topic, {0: 3})


@sequence("transaction.deleted_topic")
def deleted_topic(t: Talk) -> None:
    topic, gone, producer = t.topic(), t.topic("gone"), _producer(t)
    producer.write(topic)
    producer.write(gone)
    t.ask("DeleteTopics", {"Topics": [{"Name": gone.name}], "TimeoutMs": 30_000})
    t.settle()
    producer.end(True)
    producer.describe()
    read(t, topic)


@sequence("transaction.markers", api="WriteTxnMarkers")
def markers(t: Talk) -> None:
    """As a tool ends a transaction that hangs."""
    topic, producer = t.topic(), _producer(t).init()
    producer.write(topic)

    def write(epoch: int, coordinator: int, version: int = 0, partitions: tuple[int, ...] = (0,)) -> None:
        t.send("WriteTxnMarkers", {"Markers": [{
            "ProducerId": producer.id, "ProducerEpoch": epoch, "TransactionResult": False, "CoordinatorEpoch": coordinator,
            "TransactionVersion": version, "Topics": [{"Name": topic.name, "PartitionIndexes": list(partitions)}]}]})
        producers(t, topic)

    write(producer.epoch - 1, 500)
    write(producer.epoch, 500, 2)
    write(producer.epoch, 500, partitions=(0, 4))
    write(producer.epoch, 499)
    write(producer.epoch + 1, 501, 2)
    write(producer.epoch + 1, 501, 2)
    t.send("WriteTxnMarkers", {"Markers": []})
    read(t, topic)


@sequence("transaction.add_offsets", api="AddOffsetsToTxn")
def add_offsets(t: Talk) -> None:
    producer = _producer(t)
    for fields in ({}, {"GroupId": ""}, {"TransactionalId": ""}, {"ProducerEpoch": 9}):
        producer.add_offsets("any", t.version, **fields)
    producer.describe()


@sequence("transaction.offsets", api="TxnOffsetCommit", cases=ENDS)
def offsets(t: Talk, commits: bool) -> None:
    topic, group, producer = t.topic(partitions=2), t.group(), _producer(t, t.version >= 5)
    t.ask("OffsetCommit", bodies.commit(group, topic, {0: 1}))
    producer.send_offsets(group, topic, {0: 5, 1: 6, 9: 7}, version=t.version, metadata="m")
    producer.commit_offsets(group, topic, {0: 9}, t.version, metadata="x" * 5000)
    producer.commit_offsets(group, Topic(t.name("none"), UUID(int=7)), {0: 9}, t.version)
    producer.commit_offsets(group, Topic("", UUID(int=0)), {0: 9}, t.version)
    producer.commit_offsets("", topic, {0: 9}, t.version)
    _committed(t, group, topic)
    producer.end(commits)
    _committed(t, group, topic)


@sequence("transaction.unstable_offsets", api="OffsetFetch")
def unstable_offsets(t: Talk) -> None:
    topic, group, producer = t.topic(partitions=2), t.group(), _producer(t)
    producer.send_offsets(group, topic, {0: 5})
    _committed(t, group, topic)


@sequence("transaction.offsets_meanwhile", cases=["commit", "transaction", "delete_offset", "delete_group"])
def offsets_meanwhile(t: Talk, what: str) -> None:
    """What is later in the log counts, whenever the transaction ends."""
    topic, group, producer = t.topic(partitions=2), t.group(), _producer(t)
    producer.send_offsets(group, topic, {0: 5, 1: 5})
    if what == "commit":
        t.send("OffsetCommit", bodies.commit(group, topic, {0: 2}))
    elif what == "transaction":
        other = _producer(t, True, "other")
        other.send_offsets(group, topic, {0: 3})
        other.end(True)
    elif what == "delete_offset":
        t.send("OffsetDelete", {"GroupId": group, "Topics": [{"Name": topic.name, "Partitions": [{"PartitionIndex": 0}]}]})
    else:
        t.send("DeleteGroups", {"GroupsNames": [group]})
    _committed(t, group, topic)
    producer.end(True)
    _committed(t, group, topic)


@sequence("transaction.offsets_of_member", api="TxnOffsetCommit", versions=(3, 5, 6))
def offsets_of_member(t: Talk) -> None:
    topic, group, producer = t.topic(), t.group(), _producer(t, t.version >= 5)
    producer.send_offsets(group, topic, {0: 1}, version=t.version, GenerationIdOrMemberEpoch=1, MemberId="nobody")
    joined = t.ask("JoinGroup", bodies.join(group, instance="static"))
    own = {"GenerationIdOrMemberEpoch": joined["GenerationId"], "MemberId": joined["MemberId"], "GroupInstanceId": "static"}
    for fields in ({}, own, own | {"GenerationIdOrMemberEpoch": 9}, own | {"MemberId": "nobody"},
                   own | {"MemberId": "nobody", "GroupInstanceId": None}):
        producer.commit_offsets(group, topic, {0: 2}, t.version, **fields)


@sequence("transaction.offsets_of_consumer", api="TxnOffsetCommit", versions=(5, 6))
def offsets_of_consumer(t: Talk) -> None:
    """Version 6 reports a stale member epoch as such; earlier versions report an illegal generation."""
    topic, other, producer = t.topic(), t.topic("other"), _producer(t, True)
    member = consumers.Consumer(t, consumers.group(t), "a", compared=False).join(topic)
    member.beat(SubscribedTopicNames=[topic.name, other.name])
    for epoch in (member.epoch + 1, member.epoch, member.epoch - 1, 1):
        for each in (topic, other):
            producer.commit_offsets(member.group, each, {0: epoch}, t.version, MemberId="a", GenerationIdOrMemberEpoch=epoch)
    producer.end(True)
    _committed(t, member.group, topic)


@sequence("transaction.list", api="ListTransactions")
def list_transactions(t: Talk) -> None:
    topic = t.topic()
    _, writer, done = (_producer(t, name=name) for name in ("idle", "open", "done"))
    writer.write(topic)
    done.write(topic)
    done.end(True)
    for chosen in ({}, {"StateFilters": ["Ongoing", "Empty"]}, {"StateFilters": ["Sleeping"]}, {"ProducerIdFilters": [done.id]},
                   {"DurationFilter": 10**6}, {"TransactionalIdPattern": ".*(open|done)"}, {"TransactionalIdPattern": "open"}):
        t.send("ListTransactions", {"StateFilters": [], "ProducerIdFilters": []} | chosen)


@sequence("transaction.feature", api="UpdateFeatures", cases={"0": 0, "1": 1, "2": 2, "3": 3})
def feature(t: Talk, level: int) -> None:
    """Validated only."""
    for kind in (1, 2) if t.version else ():
        t.send("UpdateFeatures", {"timeoutMs": 30_000, "ValidateOnly": True, "FeatureUpdates": [
            {"Feature": "transaction.version", "MaxVersionLevel": level, "UpgradeType": kind}]})


@sequence("transaction.list_filters", api="ListTransactions", cases={
    "all": {}, "state": {"StateFilters": ["Ongoing"]}, "unknown_state": {"StateFilters": ["Ongoing", "ongoing", "Sleeping"]},
    "every_state": {"StateFilters": ["Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort",
                                     "Dead", "PrepareEpochFence"]},
    "pattern": {"TransactionalIdPattern": "a.*"}, "bad_pattern": {"TransactionalIdPattern": "("},
    "empty_pattern": {"TransactionalIdPattern": ""}, "producer": {"ProducerIdFilters": [7]}, "duration": {"DurationFilter": 10**6}})
def list_filters(t: Talk, chosen: dict) -> None:
    t.send("ListTransactions", {"StateFilters": [], "ProducerIdFilters": []} | chosen)


@sequence("transaction.describe", api="DescribeTransactions", cases={"one": ["a"], "twice": ["a", "a"], "empty": [""], "none": []})
def describe(t: Talk, ids: list[str]) -> None:
    t.send("DescribeTransactions", {"TransactionalIds": ids})
