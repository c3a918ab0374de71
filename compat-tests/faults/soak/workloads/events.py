"""Kafka transactions that write to a tiered topic with two views, and to a compacted topic that is read from the store."""

import json
import time
from collections.abc import Callable
from contextlib import closing
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition

from harness.process import Failure

from .client import REQUEST_TIMEOUT, RETRY_TIMEOUT, Client, Endpoint, eventually
from .ledgers import BY_SHOP, SHOPS, Rows, Stream, Views, check
from .workload import Options, Workload

TOPIC, COMPACTED, LATEST, TOTALS = "app_events", "app_compacted", "app_latest", "app_totals"
KEYS, ROWS_PER_TRANSACTION = 300, 8
STEPS_PER_FULL_CHECK = 30
# What a producer is told after the coordinator has aborted its transaction for a timeout.
FENCED = (KafkaError._FENCED, KafkaError.PRODUCER_FENCED, KafkaError.INVALID_PRODUCER_EPOCH, KafkaError.INVALID_TXN_STATE)
TIMED_OUT = (KafkaError._TIMED_OUT, KafkaError._MSG_TIMED_OUT, KafkaError._TIMED_OUT_QUEUE)


class Events(Workload):
    interval = 1

    def __init__(self, endpoint: Endpoint, options: Options):
        super().__init__(endpoint, options)
        self._stream, self._transactions = Stream(), 0
        self._producer: Any = None

    def set_up(self) -> None:
        # A restore from the bucket rebuilds the views, which needs the source from offset 0.
        self.create("topic", TOPIC, 3, "--config=retention.ms=-1", tiered=("local.retention.ms=60000",))
        self.create("topic", COMPACTED, 1, "--config=cleanup.policy=compact", tiered=("local.retention.ms=60000",))
        self.create("view", LATEST, 2, "--from", TOPIC)
        self.create("view", TOTALS, 1, "--from", TOPIC, *BY_SHOP)

    def step(self) -> None:
        deadline = time.monotonic() + RETRY_TIMEOUT
        while not self._transact(deadline):
            pass
        # A transaction becomes visible only shortly after its commit returns.
        eventually(lambda: self._check_views(self.client))
        if self.steps % STEPS_PER_FULL_CHECK == 0:
            eventually(lambda: self._check_compacted(self.client))

    def verify(self, client: Client) -> None:
        self._check_views(client)
        self._check_compacted(client)

    def close(self) -> None:
        self._producer = None
        super().close()

    def _transact(self, deadline: float) -> bool:
        """Returns whether a commit was acknowledged."""
        self._transactions += 1
        rows = {str(key): {"id": self._transactions, "shop": self.random.choice(SHOPS), "total": self.random.randrange(1, 10_000)}
                for key in self.random.sample(range(KEYS), ROWS_PER_TRANSACTION)}
        is_committing = False
        try:
            self._produce(rows, deadline)
            if self.random.random() < 0.2:
                # An abort discards queued records, and librdkafka reuses their sequence numbers even if a broker has written them.
                while self._producer.flush(REQUEST_TIMEOUT):
                    self.client.back_off("records are unacknowledged", deadline)
                self._retry(self._producer.abort_transaction, deadline)
                return False
            is_committing = True
            self._retry(self._producer.commit_transaction, deadline)
        except KafkaException as exception:
            error = exception.args[0]
            # After an asynchronous failure, `produce` reports only the producer's state.
            if error.code() not in (*FENCED, *TIMED_OUT, KafkaError._STATE) and not error.txn_requires_abort():
                raise
            self.client.back_off(str(error), deadline)
            # Initializing the next producer decides this transaction.
            self._producer = None
            if is_committing:
                self._stream.commit(rows, acknowledged=False)
            return False
        self._stream.commit(rows)
        return True

    def _produce(self, rows: Rows, deadline: float) -> None:
        if self._producer is None:
            self._producer = Producer(_settings(self.client.endpoint) | {"transactional.id": TOPIC})
            self._retry(self._producer.init_transactions, deadline)
        self._producer.begin_transaction()
        for key, row in rows.items():
            for topic in (TOPIC, COMPACTED):
                self._producer.produce(topic, json.dumps(row), key)

    def _retry(self, operation: Callable[[float], None], deadline: float) -> None:
        while True:
            try:
                return operation(REQUEST_TIMEOUT)
            except KafkaException as exception:
                if not exception.args[0].retriable():
                    raise
                self.client.back_off(str(exception), deadline)

    def _check_views(self, client: Client) -> None:
        self._stream.observe(Views(client.scan(LATEST, fresh="true"), client.scan(TOTALS, fresh="true")))

    def _check_compacted(self, client: Client) -> None:
        settings = {"group.id": COMPACTED, "enable.auto.commit": False, "enable.partition.eof": True, "check.crcs": True,
                    "isolation.level": "read_committed", "auto.offset.reset": "earliest"}
        rows, deadline = {}, time.monotonic() + RETRY_TIMEOUT
        with closing(Consumer(_settings(client.endpoint) | settings)) as consumer:
            consumer.assign([TopicPartition(COMPACTED, 0, OFFSET_BEGINNING)])
            while True:
                message: Any = consumer.poll(REQUEST_TIMEOUT)
                if message is None:
                    client.back_off(f"no records from {COMPACTED}", deadline)
                elif not message.error():
                    rows[message.key().decode()] = json.loads(message.value())
                elif message.error().code() == KafkaError._PARTITION_EOF:
                    break
                elif message.error().code() in (*TIMED_OUT, KafkaError._TRANSPORT):
                    client.back_off(str(message.error()), deadline)
                else:
                    raise Failure(f"cannot consume {COMPACTED}: {message.error()}")
        check("the compacted topic", rows, self._stream.latest())


def _settings(endpoint: Endpoint) -> dict[str, Any]:
    return {"bootstrap.servers": ",".join(endpoint.addresses), "security.protocol": "SASL_SSL", "log_level": 0,
            "ssl.ca.location": str(endpoint.ca), "sasl.mechanism": endpoint.mechanism,
            "sasl.username": endpoint.user, "sasl.password": endpoint.password}
