"""Share groups. A group has its topic's name. librdkafka cannot renew a lock."""

import sys
from contextlib import ExitStack, closing

from confluent_kafka import AcknowledgeType, KafkaError, KafkaException, Message, Producer, ShareConsumer
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource, ResourceType

from common.checks import PATIENCE_SECONDS, WITH_KILLS, Checks, awaited, equal, eventually, true
from common.cluster import Cluster, produce, text_of
from common.lines import Record, same
from common.samples import records
from common.transactions import LONG_TIMEOUT_MS
from confluent.transactions import Transactor

LIMIT, RECORDS = 3, 9
SHORTEST_LOCK_MS, LONGEST_LOCK_MS = 1_000, 16_000
# What is done with records, in turn by their offsets, and how often they come.
FATES = ((AcknowledgeType.ACCEPT, 1), (AcknowledgeType.REJECT, 1), (AcknowledgeType.RELEASE, LIMIT))


def register(checks: Checks, cluster: Cluster) -> None:
    checks.add("share.queue", lambda: Queue(cluster).run())
    # A leader's death ends locks, and may lose a count of deliveries.
    if not WITH_KILLS:
        checks.add("share.release", lambda: _release(cluster))
        checks.add("share.lock", lambda: _lock(cluster))
        checks.add("share.read_committed", lambda: _read_committed(cluster))


class Member:
    """A consumer that acknowledges each record by itself."""

    def __init__(self, cluster: Cluster, topic: str):
        self.consumer = ShareConsumer({"bootstrap.servers": cluster.bootstrap, "group.id": topic, "fetch.wait.max.ms": 100,
                                       "share.acknowledgement.mode": "explicit"})
        self.consumer.subscribe([topic])

    def poll(self) -> list[Message]:
        """What comes soon."""
        try:
            messages = list(self.consumer.poll(0.2))
        except KafkaException as problem:
            if not WITH_KILLS:
                raise
            print(f"again after {problem!r}", file=sys.stderr)
            return []
        for message in messages:
            equal(None, message.error(), "a record's error")
        return messages

    def take(self) -> list[Message]:
        """At least one record."""
        return awaited("records come", self.poll, bool)

    def accept(self, count: int) -> list[str]:
        """Accepts at least so many records, and returns their lines."""
        lines: list[str] = []
        while len(lines) < count:
            messages = self.take()
            equal([], self.settle(messages), "errors of acknowledgements")
            lines += map(text_of, messages)
        return lines

    def settle(self, messages: list[Message], fate=lambda _: AcknowledgeType.ACCEPT) -> list[int]:
        """Acknowledges, and returns the codes of what was not taken."""
        for message in messages:
            self.consumer.acknowledge(message, fate(message))
        return [problem.args[0].code() for problem in self.consumer.commit_sync(PATIENCE_SECONDS).values() if problem]

    def close(self) -> None:
        self.consumer.close()


class Queue:
    """One consumer, then three on two partitions, then one: each record is delivered once.

    Where a leader dies a record may come again, but not to a consumer that was made after its acknowledgement was confirmed. An
    older one may have fetched it before.
    """

    def __init__(self, cluster: Cluster):
        self._cluster = cluster
        self._topic = _topic(cluster, "share-queue", 2)
        self._producer = cluster.producer()
        self._sent: set[str] = set()
        self._seen: set[str] = set()
        self._confirmed: set[str] = set()
        self._confirmed_before: set[str] = set()
        self._repeats = 0

    def run(self) -> str:
        for size, turns in ((1, 1), (3, 3), (1, 1)):
            self._confirmed_before = set(self._confirmed)
            with ExitStack() as stack:
                members = [stack.enter_context(closing(Member(self._cluster, self._topic))) for _ in range(size)]
                for member in members * turns:
                    eventually("a consumer gets records", lambda: self._feed(member))
                eventually("all records have come", lambda: self._drain(members))
        return f"{len(self._sent)} records, {self._repeats} came again"

    def _feed(self, member: Member) -> bool:
        self._sent.update(_send(self._producer, self._topic, records(2, 10, len(self._sent))))
        return self._work(member)

    def _drain(self, members: list[Member]) -> bool:
        for member in members:
            self._work(member)
        return self._seen == self._sent

    def _work(self, member: Member) -> bool:
        """Whether records came."""
        messages = member.poll()
        for line in map(text_of, messages):
            true(line in self._sent, f"never sent: {line}")
            true(line not in self._confirmed_before, f"acknowledged, and delivered again: {line}")
            self._repeats += line in self._seen
            self._seen.add(line)
            true(WITH_KILLS or not self._repeats, f"delivered twice: {line}")
        if errors := member.settle(messages):
            true(WITH_KILLS, f"acknowledgements failed with {errors}")
        else:
            self._confirmed.update(map(text_of, messages))
        return bool(messages)


def _release(cluster: Cluster) -> str:
    """What is accepted or rejected comes once; what is released, as often as the group allows."""
    topic = _topic(cluster, "share-release", 1, {"share.delivery.count.limit": str(LIMIT)})
    sent, counts = cluster.send(topic, records(1, RECORDS, 1)), [0] * RECORDS
    due = [FATES[offset % len(FATES)][1] for offset in range(RECORDS)]
    with closing(Member(cluster, topic)) as member:
        while counts != due:
            for message in (messages := member.take()):
                offset = message.offset()
                counts[offset] += 1
                equal((sent[offset], counts[offset]), (text_of(message), message.delivery_count()), "a record and its count")
                true(counts[offset] <= due[offset], f"{offset} came too often: {counts}")
            equal([], member.settle(messages, lambda each: FATES[each.offset() % len(FATES)][0]), "errors of acknowledgements")
    last = _send(cluster.producer(), topic, records(1, 1, 2))
    with closing(Member(cluster, topic)) as member:
        same(last, member.accept(1))
    return f"{RECORDS} records, a third of them {LIMIT} times"


def _lock(cluster: Cluster, ms: int = SHORTEST_LOCK_MS) -> str:
    """A record whose lock has run out goes to another consumer, and the first can no longer accept it."""
    topic = _topic(cluster, f"share-lock-{ms}", 1, {"share.record.lock.duration.ms": str(ms), "share.delivery.count.limit": "10"})
    sent = cluster.send(topic, records(1, 1, 1))
    with closing(Member(cluster, topic)) as slow:
        [held] = slow.take()
        with closing(Member(cluster, topic)) as other:
            [again] = other.take()
            same(sent, [text_of(again)])
            true(again.delivery_count() > held.delivery_count(), f"delivery {again.delivery_count()} after {held.delivery_count()}")
            errors = slow.settle([held])
    if not errors and ms < LONGEST_LOCK_MS:
        # On a busy machine the other's lock runs out too, and a fetch of the first gets the record back.
        return _lock(cluster, 2 * ms)
    equal([KafkaError.INVALID_RECORD_STATE], errors, "the error of a late acknowledgement")
    return f"delivery {again.delivery_count()} went to another, with locks of {ms} ms"


def _read_committed(cluster: Cluster) -> str:
    """Nothing of an aborted transaction comes, and nothing from behind an open one."""
    topic = _topic(cluster, "share-committed", 1, {"share.isolation.level": "read_committed"})
    a, b = (Transactor(cluster, f"{topic}-{name}", LONG_TIMEOUT_MS) for name in "ab")
    with closing(Member(cluster, topic)) as member:
        a.send(topic, records(1, 10, 1))
        before = b.send(topic, records(1, 10, 2))
        a.end(commits=False)
        b.end(commits=True)
        a.send(topic, records(1, 10, 3))
        held = b.send(topic, records(1, 10, 4))
        b.end(commits=True)
        same(before, member.accept(len(before)))
        equal([], member.poll() + member.poll(), "records behind an open transaction")
        a.end(commits=False)
        return same(held, member.accept(len(held)))


def _topic(cluster: Cluster, what: str, partitions: int, of_group: dict[str, str] | None = None) -> str:
    """One whose group reads from the beginning. A broker that knows the topic knows the group's settings."""
    group = ConfigResource(ResourceType.GROUP, cluster.name(what), incremental_configs=[
        ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET)
        for name, value in ({"share.auto.offset.reset": "earliest"} | (of_group or {})).items()])
    cluster.admin.incremental_alter_configs([group])[group].result()
    return cluster.topic(what, partitions)


def _send(producer: Producer, topic: str, batch: list[Record]) -> list[str]:
    """The lines that are in the log now."""
    answers: list[tuple] = []
    for record in batch:
        produce(producer, topic, record, lambda error, message, record=record: answers.append((error, message, record)))
    equal(0, producer.flush(PATIENCE_SECONDS), "records without an answer")
    equal([], [error for error, _, _ in answers if error], "errors of records")
    return [record.line(message.offset()) for _, message, record in answers]
