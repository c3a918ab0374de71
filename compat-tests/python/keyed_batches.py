"""Writes what the log cleaner is given: the same batches, byte for byte but for producer ids, on every broker.

They are built here and sent in single requests. A client's library ends a batch when its threads happen to meet, whatever it is
told about lingering, and the cleaner keeps a batch's bounds.
"""

import random
from contextlib import closing
from dataclasses import dataclass
from functools import cache
from typing import Callable

from differential import batch, schema
from differential.connection import Connection
from differential.schema import Message
from harness import paths

from common.checks import awaited, equal, eventually, true
from common.cluster import Cluster
from common.transactions import LONG_TIMEOUT_MS

# Of every record; the last of a phase is later by more than segment.ms, so that all before it is in closed segments.
START_MS = 1_700_000_000_000
SEGMENT_MS = 3_600_000
KEYS = 400
# Two such values do not fit into a segment.
LARGE = 600_000
# The newest versions in which a producer adds its partitions itself, and keeps its epoch.
VERSIONS = {"FindCoordinator": 3, "InitProducerId": 4, "AddPartitionsToTxn": 3, "Produce": 11, "EndTxn": 4}
# Nothing was done: a coordinator is not there yet, or has markers to write.
ASK_AGAIN = {14, 15, 16, 19, 51}

# A record with its time.
Timed = tuple[int, batch.Record]


@cache
def _schemas() -> schema.Schemas:
    return schema.load(paths.LIBS)


@dataclass
class Producer:
    """Without an id it is not idempotent; with a name it writes in transactions."""

    codec: int
    name: str | None = None
    id: int = -1
    epoch: int = -1
    sequence: int = -1
    is_open: bool = False


class Writer:
    """Writes to a topic's only partition, by every codec, idempotent or not."""

    def __init__(self, cluster: Cluster, topic: str, seed: str):
        self._cluster = cluster
        self._topic = topic
        self._random = random.Random(seed)
        self._now = START_MS
        self._offset = 0
        self.keyless = 0.0
        self._producers = [make(codec) for codec in batch.CODECS.values() for make in (Producer, self._idempotent)]

    def write(self, batches: int) -> None:
        for _ in range(batches):
            self._send(self._random.choice(self._producers), [self._record() for _ in range(self._random.randrange(1, 60))])
        self._twice(b"")

    def roll(self) -> int:
        """A record that begins a new segment; its offset."""
        self._now += 2 * SEGMENT_MS
        return self._send(self._producers[0], [(self._now, batch.Record(b"", b"roll"))])

    def before_roll(self) -> int:
        """A time that lies between the last roll and what was before."""
        return self._now - SEGMENT_MS

    def _twice(self, value: bytes) -> None:
        """One key twice in a batch. In the last segment that a round cleans, it shows when that round is over."""
        self._send(self._producers[0], [(self._now, batch.Record(each, b"twice")) for each in (b"", value)])

    def _record(self) -> Timed:
        draw = self._random
        self._now += draw.randrange(0, 20)
        key = None if draw.random() < self.keyless else b"key-%d" % draw.randrange(KEYS)
        value = None if key and draw.random() < 0.2 else draw.randbytes(draw.randrange(0, 40)) * draw.randrange(1, 45)
        headers = [(b"n", b"%d" % draw.randrange(9)), (b"null", None)] if draw.random() < 0.3 else []
        return self._now - draw.randrange(0, 500), batch.Record(value, key, headers)

    def _send(self, producer: Producer, timed: list[Timed]) -> int:
        """One batch; its first offset."""
        base, offset = timed[0][0], self._offset
        for time, record in timed:
            record.timestamp_delta = time - base
        built = batch.build([record for _, record in timed], codec=producer.codec, base_timestamp=base,
                            attributes=batch.TRANSACTIONAL if producer.name else 0, producer_id=producer.id,
                            producer_epoch=producer.epoch, sequence=producer.sequence)
        answer = self._ask("Produce", {"TransactionalId": producer.name, "Acks": -1, "TimeoutMs": 60_000, "TopicData": [
            {"Name": self._topic, "PartitionData": [{"Index": 0, "Records": built}]}]},
            lambda whole: whole["Responses"][0]["PartitionResponses"][0])
        equal(offset, answer["BaseOffset"], "a batch's offset")
        self._offset += len(timed)
        if producer.id >= 0:
            producer.sequence += len(timed)
        return offset

    def _idempotent(self, codec: int, name: str | None = None) -> Producer:
        if name:
            self._ask("FindCoordinator", {"Key": name, "KeyType": 1})
        answer = self._ask("InitProducerId", {"TransactionalId": name, "TransactionTimeoutMs": LONG_TIMEOUT_MS})
        return Producer(codec, name, answer["ProducerId"], answer["ProducerEpoch"], 0)

    def _ask(self, api: str, body: Message, part: Callable[[Message], Message] = lambda whole: whole) -> Message:
        """That part of the answer, which has no error."""
        host, port = self._cluster.bootstrap.rsplit(":", 1)

        def once() -> Message:
            with closing(Connection((host, int(port)), _schemas(), [])) as connection:
                answer = connection.ask(api, VERSIONS[api], body)
            true(bool(answer), f"no answer to {api}: {answer.outcome}")
            return part(answer)

        found = awaited(f"{api} is served", once, lambda answer: answer["ErrorCode"] not in ASK_AGAIN)
        equal(0, found["ErrorCode"], f"the error of {api}")
        return found


class TransactionWriter(Writer):
    """Also writes transactions of three producers, among each other. Each marker is awaited, so that it has the same offset on
    every broker."""

    def __init__(self, cluster: Cluster, topic: str, seed: str):
        super().__init__(cluster, topic, seed)
        self._transactors = [self._idempotent(codec, f"{topic}-{codec}") for codec in (batch.NONE, batch.GZIP, batch.SNAPPY)]

    def write_transactions(self, count: int) -> None:
        """Ends so many, of which a third abort, and then those that are still open."""
        while count or any(producer.is_open for producer in self._transactors):
            which = self._random.randrange(len(self._transactors))
            if self._transactors[which].is_open and (not count or self._random.random() < 0.6):
                self.end(which, commits=self._random.random() < 0.67)
                count = max(0, count - 1)
            elif count:
                self.add(which)

    def add(self, which: int) -> None:
        """A batch in that producer's transaction. Some are so small that later ones displace them whole."""
        producer = self._transactors[which]
        if not producer.is_open:
            body = _who(producer) | {"Topics": [{"Name": self._topic, "Partitions": [0]}]}
            self._ask("AddPartitionsToTxn", {f"V3AndBelow{name}": value for name, value in body.items()}, _added)
            producer.is_open = True
        self._send(producer, [self._record() for _ in range(self._random.choice((1, 2, 60)))])

    def end(self, which: int, commits: bool) -> None:
        producer = self._transactors[which]
        self._ask("EndTxn", _who(producer) | {"Committed": commits})
        producer.is_open = False
        self._offset += 1
        eventually("the marker is written", lambda: self._cluster.count(self._topic) == self._offset)

    def roll(self) -> int:
        """Two large batches, of which the second begins a segment; its offset."""
        self._twice(bytes(LARGE))
        return self._send(self._producers[0], [(self._now, batch.Record(bytes(LARGE), b"roll"))])


def _who(producer: Producer) -> Message:
    return {"TransactionalId": producer.name, "ProducerId": producer.id, "ProducerEpoch": producer.epoch}


def _added(answer: Message) -> Message:
    return {"ErrorCode": answer["ResultsByTopicV3AndBelow"][0]["ResultsByPartition"][0]["PartitionErrorCode"]}
