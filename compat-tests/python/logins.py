"""The clients in Python, and kcat, log in over TLS. `harness/logins.py` says what a check is."""

import asyncio
import logging
import ssl
import subprocess
import threading
import time
import uuid
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Callable, Iterator

from common.checks import PATIENCE_SECONDS, Checks, equal, eventually, true

RECORDS = 20


@dataclass(frozen=True)
class Login:
    """A line of the file of checks."""

    name: str
    address: str
    mechanism: str
    user: str
    secret: str
    authority: str
    topic: str
    outcome: str

    @property
    def protocol(self) -> str:
        return "SASL_SSL" if self.mechanism else "SSL"


class Refused(Exception):
    """The client has told its program that the login failed."""


# Writes the values, and gives what a member of the group reads, from the topic's beginning.
Client = Callable[[Login, str, list[bytes]], Iterator[bytes | None]]


def register(checks: Checks, file: Path, client: str) -> None:
    for line in file.read_text().splitlines():
        login = Login(*line.split("\t"))
        checks.add(login.name, lambda login=login: _check(CLIENTS[client], login))


def _check(client: Client, login: Login) -> str:
    group = f"{login.topic}-{uuid.uuid4()}"
    values, found = [f"{group} {number}".encode() for number in range(RECORDS)], []
    end = time.monotonic() + PATIENCE_SECONDS
    try:
        for value in client(login, group, values):
            found += [value] if value and value.startswith(group.encode()) else []
            if len(found) == RECORDS or time.monotonic() > end:
                break
    except Refused as refusal:
        equal(login.outcome, "refused", str(refusal))
        return str(refusal)
    equal(login.outcome, "accepted", "the login")
    equal(values, found, "the records")
    return f"{RECORDS} records"


def _librdkafka(login: Login) -> dict:
    settings = {"bootstrap.servers": login.address, "security.protocol": login.protocol, "ssl.ca.location": login.authority}
    if not login.mechanism:
        return settings | {"ssl.certificate.location": f"{login.secret}.crt", "ssl.key.location": f"{login.secret}.key"}
    if login.mechanism == "OAUTHBEARER":
        return settings | {"sasl.mechanism": login.mechanism, "oauth_cb": lambda _: (login.secret, time.time() + 3600, login.user)}
    return settings | {"sasl.mechanism": login.mechanism, "sasl.username": login.user, "sasl.password": login.secret}


def _confluent(login: Login, group: str, values: list[bytes]) -> Iterator[bytes | None]:
    from confluent_kafka import Consumer, KafkaError, Producer

    errors, answers = [], []
    producer = Producer(_librdkafka(login) | {"error_cb": errors.append, "enable.idempotence": True})
    for value in values:
        producer.produce(login.topic, value, on_delivery=lambda error, _: answers.append(error))

    def is_written() -> bool:
        producer.poll(0.05)
        for error in errors:
            if error.code() == KafkaError._AUTHENTICATION:
                raise Refused(error.str())
        return len(answers) == len(values)

    eventually("the producer has its answers", is_written)
    equal([None] * len(values), answers, "the producer's errors")
    consumer = Consumer(_librdkafka(login) | {"group.id": group, "auto.offset.reset": "earliest"})
    try:
        consumer.subscribe([login.topic])
        while True:
            message = consumer.poll(0.1)
            true(message is None or not message.error(), str(message and message.error()))
            yield None if message is None else message.value()
    finally:
        consumer.close()


def _kcat(login: Login, group: str, values: list[bytes]) -> Iterator[bytes | None]:
    command = ["kcat", "-b", login.address, *(word for pair in _librdkafka(login).items() for word in ("-X", "=".join(pair)))]
    for arguments in (["-P", "-t", login.topic], ["-o", "beginning", "-e", "-G", group, login.topic]):
        done = subprocess.run(command + arguments, input=b"\n".join(values), capture_output=True, timeout=PATIENCE_SECONDS)
        if done.returncode != 0 and b"SASL authentication error" in done.stderr:
            raise Refused(done.stderr.decode().splitlines()[0])
        equal(0, done.returncode, f"kcat, which says {done.stderr.decode()}")
    yield from done.stdout.splitlines()


def _pure(login: Login, tokens: object) -> dict:
    """kafka-python and aiokafka call their settings the same."""
    context = ssl.create_default_context(cafile=login.authority)
    settings = {"bootstrap_servers": login.address, "security_protocol": login.protocol, "ssl_context": context}
    if not login.mechanism:
        context.load_cert_chain(f"{login.secret}.crt", f"{login.secret}.key")
        return settings
    return settings | {"sasl_mechanism": login.mechanism, "sasl_plain_username": login.user, "sasl_plain_password": login.secret,
                       "sasl_oauth_token_provider": tokens}


def _kafka_python(login: Login, group: str, values: list[bytes]) -> Iterator[bytes | None]:
    from kafka import KafkaConsumer, KafkaProducer
    from kafka.errors import KafkaTimeoutError
    from kafka.net.sasl.oauth import AbstractTokenProvider

    class Tokens(AbstractTokenProvider):
        def token(self) -> str:
            return login.secret

    class Log(logging.Handler):
        """The client only logs why it could not connect, and tries on."""

        def emit(self, record: logging.LogRecord) -> None:
            if (record.thread == thread or group in record.threadName) and "SaslAuthenticationFailedError" in record.getMessage():
                refusals.append(record.getMessage())

    refusals, producer, thread = [], None, threading.get_ident()
    logging.getLogger("kafka").addHandler(Log(logging.WARNING))
    for seconds in (1, 2, 4, 8, 16, 32, 64, 128):
        with suppress(KafkaTimeoutError):
            producer = KafkaProducer(client_id=group, bootstrap_timeout_ms=1000 * seconds, **_pure(login, Tokens()))
            break
        if refusals:
            raise Refused(refusals[0])
    true(producer is not None, "it has neither connected nor been refused")
    for future in [producer.send(login.topic, value) for value in values]:
        future.get(PATIENCE_SECONDS)
    producer.close()
    consumer = KafkaConsumer(login.topic, group_id=group, auto_offset_reset="earliest", **_pure(login, Tokens()))
    try:
        # As in `pure/kafka_python.py`: it has to know the partitions before it joins.
        consumer.topics()
        while True:
            yield from [record.value for records in consumer.poll(100).values() for record in records] or [None]
    finally:
        consumer.close()


def _aiokafka(login: Login, group: str, values: list[bytes]) -> Iterator[bytes | None]:
    from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
    from aiokafka.abc import AbstractTokenProvider
    from aiokafka.conn import create_conn
    from aiokafka.errors import SaslAuthenticationFailed

    class Tokens(AbstractTokenProvider):
        async def token(self) -> str:
            return login.secret

    async def exchange() -> list[bytes]:
        settings, found = _pure(login, Tokens()), []
        # A client only logs why it could not connect; a single connection tells.
        host, port = login.address.split(":")
        try:
            (await create_conn(host, int(port), **{key: value for key, value in settings.items() if key != "bootstrap_servers"})).close()
        except SaslAuthenticationFailed as refusal:
            raise Refused(repr(refusal)) from None
        async with AIOKafkaProducer(enable_idempotence=True, **settings) as producer:
            await asyncio.gather(*[await producer.send(login.topic, value) for value in values])
        async with AIOKafkaConsumer(login.topic, group_id=group, auto_offset_reset="earliest", **settings) as consumer:
            while values[-1] not in found[-1:]:
                found.append((await consumer.getone()).value)
        return found

    yield from asyncio.run(asyncio.wait_for(exchange(), PATIENCE_SECONDS))


CLIENTS: dict[str, Client] = {"python": _confluent, "kcat": _kcat, "kafka-python": _kafka_python, "aiokafka": _aiokafka}
