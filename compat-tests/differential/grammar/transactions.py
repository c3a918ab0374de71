"""Transactions of two producers, one of each manner, in a topic and a group of their own."""

from .. import bodies
from ..bodies import Topic
from ..random_state import State, Transactions
from ..transactional import OLD, Transactional, producers
from .steps import step

PARTITIONS = 2


def _any(s: State) -> tuple[Transactional, Topic, str]:
    """A producer, the topic and the group; they are made when the first step needs them."""
    if s.transactions is None:
        made = [Transactional(s.talk, s.talk.name(name), bumps).init() for name, bumps in (("old", False), ("bumping", True))]
        s.transactions = Transactions(made, s.talk.topic("x", PARTITIONS), s.talk.group("x"))
    return s.pick(s.transactions.producers), s.transactions.topic, s.transactions.group


def _version(s: State, producer: Transactional, api: str) -> int:
    """Any of the producer's manner."""
    first, last = s.talk.versions(api)
    return s.random.randint(OLD[api] + 1, last) if producer.bumps else s.random.randint(first, OLD[api])


def _write(s: State, producer: Transactional, topic: Topic) -> None:
    index = s.random.randrange(PARTITIONS)
    if not producer.bumps and not s.mistake(3):
        producer.add(topic, [index], _version(s, producer, "AddPartitionsToTxn"))
    wrong = {"producer_epoch": producer.epoch - 1} if producer.epoch > 0 and s.mistake(3) else {}
    producer.produce(topic, index, s.random.randint(1, 3), _version(s, producer, "Produce"), **wrong)


@step(6, "AddPartitionsToTxn", "Produce")
def write(s: State) -> None:
    producer, topic, _ = _any(s)
    _write(s, producer, topic)


@step(3, "AddOffsetsToTxn", "TxnOffsetCommit")
def send_offsets(s: State) -> None:
    producer, topic, group = _any(s)
    if not producer.bumps and not s.mistake(3):
        producer.add_offsets(group, s.version("AddOffsetsToTxn"))
    offsets = {s.random.randrange(PARTITIONS): s.random.randrange(100)}
    producer.commit_offsets(group, topic, offsets, _version(s, producer, "TxnOffsetCommit"))


@step(5, "EndTxn")
def end(s: State) -> None:
    producer, topic, _ = _any(s)
    if not s.mistake(10):
        _write(s, producer, topic)
    producer.end(s.random.random() < 0.6, _version(s, producer, "EndTxn"))


@step(1, "EndTxn")
def begin_anew(s: State) -> None:
    producer, _, _ = _any(s)
    known = {"ProducerId": producer.id, "ProducerEpoch": producer.epoch} if s.random.random() < 0.5 else {}
    producer.init(s.version("InitProducerId"), **known)


@step(5, "EndTxn")
def look(s: State) -> None:
    producer, topic, group = _any(s)
    index, isolation = s.random.randrange(PARTITIONS), s.pick([0, 1, 1])
    ends = s.talk.send("ListOffsets", bodies.list_offsets(topic, [index], bodies.LATEST, isolation))
    offset = s.random.randint(0, ends["Topics"][0]["Partitions"][0]["Offset"])
    s.send("Fetch", bodies.fetch(topic, {index: offset}, isolation=isolation))
    s.send("OffsetFetch", bodies.committed(group, topic, range(PARTITIONS), stable=s.mistake(10)))
    producers(s.talk, topic, index)
    producer.describe()
