"""What the checks share: a broker's registry over HTTP, its command line, and a producer that tells what became of a value."""

import base64
import json
import ssl
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any
from urllib.error import HTTPError
from urllib.request import HTTPSHandler, ProxyHandler, Request, build_opener

from confluent_kafka import KafkaError, Message, Producer

from harness.brokers import Broker, Weir

SECONDS = 120


@dataclass
class Site:
    """An address that speaks HTTP, and how somebody comes there."""

    url: str
    headers: dict[str, str] = field(default_factory=dict)
    tls: ssl.SSLContext | None = None

    def ask(self, method: str, path: str, body: object = None) -> tuple[int, Any]:
        """The status, and the answer: parsed, where it is JSON."""
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        request = Request(self.url + path, data, {"Content-Type": "application/json"} | self.headers, method=method)
        try:
            answer = build_opener(ProxyHandler({}), HTTPSHandler(context=self.tls)).open(request, timeout=SECONDS)
        except HTTPError as refusal:
            answer = refusal
        with answer:
            text = answer.read()
        return answer.status, json.loads(text) if "json" in answer.headers.get("Content-Type", "") else text

    def done(self, method: str, path: str, body: object = None) -> Any:
        """The answer to what has to succeed."""
        status, answer = self.ask(method, path, body)
        assert status < 300, f"{method} {path}: {status} {answer}"
        return answer

    def register(self, subject: str, schema: object, kind: str = "AVRO") -> int:
        """The id of a schema."""
        return int(self.done("POST", f"/subjects/{subject}/versions", {"schema": json.dumps(schema), "schemaType": kind})["id"])


def registry(broker: Broker) -> Site:
    """The admin listener of a broker that runs."""
    words = (broker.directory / "ready").read_text().split()
    return Site("http://" + next(word for word in words if word.startswith("admin=")).removeprefix("admin="))


def basic(user: str, password: str) -> dict[str, str]:
    """The header of a login."""
    return {"Authorization": "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()}


def weir(broker: Broker, *arguments: str, given: str = "") -> str:
    """What a command prints."""
    ran = subprocess.run([str(Weir.binary), *arguments, "-b", broker.bootstrap], input=given, capture_output=True, text=True,
                         timeout=SECONDS)
    assert ran.returncode == 0, f"weir {arguments}: {ran.stderr}"
    return ran.stdout


def checked_topic(broker: Broker, name: str, *more: str) -> None:
    """Makes a topic that takes only what fits a schema."""
    weir(broker, "topic", "create", name, "--partitions=1", "--config=weir.schema.validation=true", *more)


def record(*fields: str) -> dict[str, object]:
    """A record of Avro whose fields are numbers with defaults."""
    return {"type": "record", "name": "R", "fields": [{"name": name, "type": "int", "default": 0} for name in fields]}


def framed(schema: int, payload: bytes) -> bytes:
    """A value in the wire format."""
    return b"\0" + schema.to_bytes(4, "big") + payload


class Sender:
    """A producer of librdkafka."""

    def __init__(self, bootstrap: str, **settings: str):
        self.producer = Producer({"bootstrap.servers": bootstrap, "linger.ms": "0", "log_level": "0"} | settings)

    def takes(self, topic: str, value: bytes | None) -> bool:
        """Whether a value is taken. The only refusal is INVALID_RECORD."""
        told: list[KafkaError | None] = []

        def tell(error: KafkaError | None, _: Message) -> None:
            told.append(error)

        self.producer.produce(topic, value, b"key", on_delivery=tell)
        self.producer.flush(SECONDS)
        [error] = told
        assert error is None or error.code() == KafkaError.INVALID_RECORD, error
        return error is None


def until(what: str, look: Callable[[], object]) -> None:
    """Waits until something is so."""
    end = time.monotonic() + SECONDS
    while not look():
        assert time.monotonic() < end, f"not so after {SECONDS} s: {what}"
        time.sleep(0.02)
