"""Each library starts the image through `engine`, prints the bootstrap address and waits. The test produces and consumes there.

Runs in `throwaway`, where the libraries cannot fall back to a real engine. `prepare.sh` installs them beforehand.
"""

import os
import re
import sys
import tempfile
import unittest
from contextlib import ExitStack
from pathlib import Path

from confluent_kafka import Consumer, Producer

from ..brokers import PROJECT, SECONDS, start, until
from ..image import built
from ..throwaway import MARK
from .engine import ADDRESS, Engine

HERE = Path(__file__).parent
LIBRARIES = PROJECT / "target/testcontainers"
IMAGE = "weir-testcontainers:0.1.0"
# Some modules read the tag as Confluent's version, and refuse KRaft below 7.
KRAFT_IMAGE = "weir-testcontainers:8.0.0"


class Modules(unittest.TestCase):
    def setUp(self) -> None:
        self.assertTrue(MARK in os.environ, "run it with `python3 -m tests.throwaway`")
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.ending = self.enterContext(ExitStack())
        self.engine = Engine(self.ending, self.folder, *built("--testcontainers")[1:])

    def library(self, *command: str | Path) -> str:
        """Returns the bootstrap address that the library reports."""
        log = self.folder / "library.log"
        process = start(self.ending, log, *command, environment={
            "PATH": os.environ["PATH"], "HOME": str(self.folder), "NODE_PATH": str(LIBRARIES / "node_modules"),
            "DOCKER_HOST": self.engine.url, "TESTCONTAINERS_HOST_OVERRIDE": "127.0.0.1",
            "TESTCONTAINERS_CONNECTION_MODE": "docker_host", "TESTCONTAINERS_RYUK_DISABLED": "true",
            "TESTCONTAINERS_CHECKS_DISABLE": "true"})

        def logs() -> str:
            return log.read_text() + self.engine.log()

        def address() -> list[str]:
            self.assertIsNone(process.poll(), logs())
            return re.findall(r"(?m)^bootstrap (\S+)\n", log.read_text())

        return until(address, logs)[0]

    def java(self, kind: str, image: str = IMAGE) -> str:
        return self.library("java", "-XX:TieredStopAtLevel=1", f"-Duser.home={self.folder}", "-cp",
                            f"{LIBRARIES}:{LIBRARIES}/jars/*", "Start", kind, image)

    def produce_and_consume(self, bootstrap: str, login: dict[str, str] | None = None) -> None:
        settings = {"bootstrap.servers": bootstrap} | (login or {})
        producer = Producer(settings | {"transactional.id": "writer"})
        (broker,) = producer.list_topics(timeout=SECONDS).brokers.values()
        self.assertEqual(f"{broker.host}:{broker.port}", bootstrap.removeprefix("PLAINTEXT://"))
        producer.init_transactions(SECONDS)
        producer.begin_transaction()
        producer.produce("greetings", b"hello")
        producer.commit_transaction(SECONDS)
        consumer = Consumer(settings | {"group.id": "readers", "auto.offset.reset": "earliest"})
        self.addCleanup(consumer.close)
        consumer.subscribe(["greetings"])
        self.assertEqual([record.value() for record in consumer.consume(1, SECONDS)], [b"hello"])
        self.assertNotRegex(self.engine.log(), "not found|Permission denied|No such file|ERROR")

    def test_java(self) -> None:
        self.produce_and_consume(self.java("apache"))

    def test_java_with_sasl_and_another_listener(self) -> None:
        login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "ana", "sasl.password": "pw"}
        self.produce_and_consume(self.java("customized"), login)
        assert self.engine.container
        self.assertEqual(self.engine.container.run("weir", "-b", "kafka:19092", "consume", "greetings", "-c1").stdout, "hello\n")

    def test_java_confluent(self) -> None:
        self.produce_and_consume(self.java("confluent"))

    def test_java_deprecated(self) -> None:
        self.produce_and_consume(self.java("deprecated"))

    def test_java_deprecated_with_kraft(self) -> None:
        self.produce_and_consume(self.java("deprecated-kraft", KRAFT_IMAGE))

    def test_python(self) -> None:
        self.produce_and_consume(self.library(sys.executable, HERE / "start.py", IMAGE))

    def test_python_with_kraft(self) -> None:
        self.produce_and_consume(self.library(sys.executable, HERE / "start.py", KRAFT_IMAGE, "kraft"))

    def test_node(self) -> None:
        self.produce_and_consume(self.library("node", HERE / "start.js", IMAGE))

    def test_node_with_kraft(self) -> None:
        self.produce_and_consume(self.library("node", HERE / "start.js", KRAFT_IMAGE))

    def test_go(self) -> None:
        self.produce_and_consume(self.library(LIBRARIES / "start-go", IMAGE))

    def test_settings_of_dotnet(self) -> None:
        """Without the library. It differs in its empty hosts, and in a comma after the last advertised listener."""
        settings = {"LISTENERS": "PLAINTEXT://:9092,BROKER://:9093,CONTROLLER://:9094", "BROKER_ID": 1, "NODE_ID": 1,
                    "LISTENER_SECURITY_PROTOCOL_MAP": "BROKER:PLAINTEXT,CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
                    "ADVERTISED_LISTENERS": f"PLAINTEXT://127.0.0.1:9092,BROKER://{ADDRESS}:9093,",
                    "INTER_BROKER_LISTENER_NAME": "BROKER", "CONTROLLER_QUORUM_VOTERS": "1@localhost:9094",
                    "CONTROLLER_LISTENER_NAMES": "CONTROLLER", "PROCESS_ROLES": "broker,controller"}
        self.run_image(*(f"KAFKA_{name}={value}" for name, value in settings.items())).await_health()
        self.produce_and_consume("127.0.0.1:9092")

    def run_image(self, *variables: str):
        self.engine.create({"Env": list(variables), "ExposedPorts": {}})
        self.engine.start()
        return self.engine.container

    def test_default_command_stops_cleanly(self) -> None:
        container = self.run_image()
        container.await_health()
        self.assertIn("not supported", container.run("kafka-storage", "format", "--add-scram", "x", check=False).stdout)
        self.assertEqual(container.stop(), 0, container.said())

    def test_invalid_setting_ends_the_container(self) -> None:
        container = self.run_image("KAFKA_NUM_PARTITIONS=many")
        self.assertNotEqual(container.process.wait(SECONDS), 0)
        self.assertIn("num.partitions", container.said())
        self.assertNotIn("RUNNING", container.said())

    def test_has_the_licence_of_busybox(self) -> None:
        share = self.engine.root / "usr/share"
        self.assertIn("common-licenses/GPL-2", (share / "doc/busybox-static/copyright").read_text())
        self.assertIn("GNU GENERAL PUBLIC LICENSE", (share / "common-licenses/GPL-2").read_text())
        self.assertIn("apt-get source busybox=", (share / "doc/weir/SOURCES").read_text())
