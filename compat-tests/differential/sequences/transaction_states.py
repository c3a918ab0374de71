"""Each request about a transactional id in each state of it, by its producer and by others; at the newest version of each manner."""

from typing import Callable, Iterator

from .. import bodies
from ..bodies import Topic
from ..schema import Message
from ..sequence import sequence
from ..talk import Talk
from ..transactional import Transactional

# Whether the transaction before was of version 2, and how it has ended.
STATES = {"unknown": None, "empty": None, "ongoing": (False, None), "ongoing_2": (True, None), "committed": (False, True),
          "aborted": (False, False), "committed_2": (True, True), "aborted_2": (True, False)}

# Who asks: what is added to the producer id and to the epoch.
ASKERS = {"own": (0, 0), "earlier": (0, -1), "long_ago": (0, -2), "later": (0, 1), "stranger": (1 << 40, 0)}


def _each_asker(t: Talk, topic: Topic, state: str, suffix: str = "") -> Iterator[tuple[str, Transactional, Message]]:
    """An id of its own in this state for each asker, and what that one says of himself; afterwards the id is described."""
    for asker, (ids, epochs) in ASKERS.items():
        producer = Transactional(t, t.name(asker + suffix), compared=False)
        if state == "unknown":
            producer.id, producer.epoch = t.producer()[0], 2
        else:
            producer.init().init().init()
        if before := STATES[state]:
            producer.bumps, commits = before
            producer.write(topic)
            if commits is not None:
                producer.end(commits)
        producer.compared = True
        yield asker, producer, {"ProducerId": producer.id + ids, "ProducerEpoch": producer.epoch + epochs}
        producer.describe()


def _states(name: str, api: str, versions: tuple[int, ...]) -> Callable:
    return sequence(f"transaction_states.{name}", api=api, versions=versions, cases=list(STATES))


@_states("init", "InitProducerId", (5,))
def init(t: Talk, state: str) -> None:
    for asker, producer, who in _each_asker(t, t.topic(), state):
        # `transaction.stale_init` has the others.
        if not state.startswith("ongoing") or asker in ("own", "stranger"):
            producer.init(t.version, **who)
        producer.init(t.version)


@_states("add", "AddPartitionsToTxn", (3, 5))
def add(t: Talk, state: str) -> None:
    topic = t.topic(partitions=2)
    for _, producer, who in _each_asker(t, topic, state):
        producer.add(topic, [0, 1], 5, verify=True, **who)
        producer.add(topic, [1], t.version, **who)


@_states("add_offsets", "AddOffsetsToTxn", (4,))
def add_offsets(t: Talk, state: str) -> None:
    for _, producer, who in _each_asker(t, t.topic(), state):
        producer.add_offsets("any", t.version, **who)


@_states("end", "EndTxn", (4, 5))
def end(t: Talk, state: str) -> None:
    topic = t.topic()
    for commits in (True, False):
        for _, producer, who in _each_asker(t, topic, state, str(commits)):
            producer.end(commits, t.version, **who)
    t.send("ListOffsets", bodies.list_offsets(topic, [0], bodies.LATEST))


@_states("produce", "Produce", (11, 12))
def produce(t: Talk, state: str) -> None:
    """To the partition that it has written to, and to another."""
    topic = t.topic(partitions=2)
    for _, producer, who in _each_asker(t, topic, state):
        for partition in (0, 1):
            producer.produce(topic, partition, version=t.version, producer_id=who["ProducerId"], producer_epoch=who["ProducerEpoch"])


@_states("commit_offsets", "TxnOffsetCommit", (4, 5, 6))
def commit_offsets(t: Talk, state: str) -> None:
    topic = t.topic()
    for _, producer, who in _each_asker(t, topic, state):
        producer.commit_offsets("any", topic, {0: 5}, t.version, **who)
