"""A producer and a group's consumers with librdkafka: `BOOTSTRAP NAME RATE CONSUMERS PARTITION…`. See ../README.md."""

import os
import select
import sys
import threading
import time
from functools import partial

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition

BOOTSTRAP, NAME, RATE, CONSUMERS, *PARTITIONS = sys.argv[1:]
# Its log says which broker it takes for each partition, and when it numbers its batches anew.
COMMON = {"bootstrap.servers": BOOTSTRAP, "socket.timeout.ms": 4000, "socket.connection.setup.timeout.ms": 4000,
          "reconnect.backoff.max.ms": 1000, "topic.metadata.refresh.interval.ms": 5000, "debug": "topic,eos"}
BALLAST = bytes(500)
REFUSALS = (KafkaError.OUT_OF_ORDER_SEQUENCE_NUMBER, KafkaError.INVALID_PRODUCER_EPOCH, KafkaError.PRODUCER_FENCED)
# The other libraries repeat a commit while the coordinator moves; this one leaves that to the program.
MOVING = (KafkaError.NOT_COORDINATOR, KafkaError.COORDINATOR_NOT_AVAILABLE, KafkaError.COORDINATOR_LOAD_IN_PROGRESS,
          KafkaError._WAIT_COORD, KafkaError._TRANSPORT)


def say(who: str, kind: str, partition: str = "-", offset: int | None = None, text: object = "-") -> None:
    line = f"{time.time_ns() // 1_000_000} {who} {kind} {partition} {-1 if offset is None else offset} {text}"
    os.write(1, line.replace("\n", " ").encode() + b"\n")


def answered(partition: str, value: str, error: KafkaError | None, message: Message) -> None:
    if error is None:
        say(NAME, "acknowledged", partition, message.offset(), value)
        return
    say(NAME, "error", partition, text=f"{value}: {error}")
    if error.code() in REFUSALS:
        say(NAME, "failed", partition, text=value)


def produce() -> None:
    producer = Producer(COMMON | {"enable.idempotence": True, "request.timeout.ms": 4000, "message.timeout.ms": 600_000})
    number = 0
    while not select.select([sys.stdin], [], [], 1 / int(RATE))[0]:
        partition, value = PARTITIONS[number // 3 % len(PARTITIONS)], f"{NAME}:{number}"
        topic, index = partition.split("-")
        say(NAME, "send", partition, text=value)
        producer.produce(topic, value.encode(), BALLAST, int(index), on_delivery=partial(answered, partition, value))
        producer.poll(0)
        number += 1
    producer.flush()
    say(NAME, "flushed")


def commit(who: str, consumer: Consumer, ends: dict[str, int]) -> None:
    offsets = []
    for partition, end in ends.items():
        say(who, "commit", partition, end)
        topic, index = partition.split("-")
        offsets.append(TopicPartition(topic, int(index), end))
    try:
        for it in consumer.commit(offsets=offsets, asynchronous=False):
            if it.error:
                raise KafkaException(it.error)
            say(who, "committed", f"{it.topic}-{it.partition}", it.offset)
    except KafkaException as problem:
        if problem.args[0].code() in MOVING:
            return
        say(who, "error", text=problem)
    ends.clear()


def consume(who: str) -> None:
    consumer = Consumer(COMMON | {"group.id": NAME.split(".")[0], "enable.auto.commit": False, "auto.offset.reset": "earliest",
                                  "session.timeout.ms": 10_000, "heartbeat.interval.ms": 1000, "check.crcs": True,
                                  "max.poll.interval.ms": 30_000})
    ends: dict[str, int] = {}

    def assigned(_: Consumer, partitions: list[TopicPartition]) -> None:
        for it in partitions:
            say(who, "assigned", f"{it.topic}-{it.partition}")

    consumer.subscribe(sorted({it.split("-")[0] for it in PARTITIONS}), on_assign=assigned, on_revoke=lambda *_: ends.clear())
    while True:
        while (message := consumer.poll(0)) is not None:
            partition, offset = f"{message.topic()}-{message.partition()}", message.offset()
            if message.error() or offset is None:
                say(who, "error", text=message.error())
            else:
                say(who, "poll", partition, offset, (message.value() or b"").decode(errors="replace"))
                ends[partition] = offset + 1
        if ends:
            commit(who, consumer, ends)
        time.sleep(0.2)


if __name__ == "__main__":
    for member in range(int(CONSUMERS)):
        threading.Thread(target=consume, args=(f"{NAME}.{member}",), daemon=True).start()
    if int(RATE):
        produce()
    threading.Event().wait()
