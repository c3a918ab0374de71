"""The container image: built twice, unpacked, started as an engine would."""

import json
import os
import subprocess
import tempfile
import unittest
from pathlib import Path
from typing import Any

import image

from . import secrets
from .brokers import PACKAGE
from .container import Container
from .image import build, built

# As the compose files of Apache Kafka's own image have it, and what Kubernetes sets where a service is called kafka.
AS_FOR_KAFKA = {
    "CLUSTER_ID": "4L6g3nShT-eMCtK--X86sw",
    "KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT_HOST://localhost:9092,PLAINTEXT://broker:19092",
    "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
    "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@broker:29093",
    "KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS": "0",
    "KAFKA_HEAP_OPTS": "-Xmx1G",
    "KAFKA_INTER_BROKER_LISTENER_NAME": "PLAINTEXT",
    "KAFKA_LISTENERS": "CONTROLLER://:29093,PLAINTEXT_HOST://:9092,PLAINTEXT://:19092",
    "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT",
    "KAFKA_LOG_DIRS": "/var/lib/weir/kraft-combined-logs",
    "KAFKA_NODE_ID": "1",
    "KAFKA_NUM_PARTITIONS": "3",
    "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": "1",
    "KAFKA_PORT": "tcp://10.0.0.1:9092",
    "KAFKA_PROCESS_ROLES": "broker,controller",
}


def compose_environment() -> dict[str, str]:
    """The variables of compose.yaml, which are its lines `      KAFKA_X: value`."""
    lines = (PACKAGE / "compose.yaml").read_text().splitlines()
    return dict(line.strip().split(": ", 1) for line in lines if line.startswith("      KAFKA_"))


class Image(unittest.TestCase):
    """One image for all tests."""

    folder: tempfile.TemporaryDirectory[str]
    archive: Path
    root: Path
    config: dict[str, Any]

    @classmethod
    def setUpClass(cls) -> None:
        cls.folder = tempfile.TemporaryDirectory(prefix="weir-image-")
        cls.addClassCleanup(cls.folder.cleanup)
        cls.archive, cls.root, cls.config = built()

    def container(self, environment: dict[str, str] | None = None, command: list[str] | None = None,
                  mounts: dict[str, Path] | None = None) -> Container:
        """A container with a volume of this test's own, as an engine makes it from the image's folder."""
        data = Path(self.folder.name) / self.id().rsplit(".", 1)[1]
        if not data.exists():
            data.mkdir()
            owner = (self.root / "var/lib/weir").stat()
            os.chown(data, owner.st_uid, owner.st_gid)
        return Container(self.root, self.config | ({"Cmd": command} if command else {}), data, environment, mounts=mounts)

    def test_records_outlive_the_container(self) -> None:
        with self.container() as first:
            first.await_health()
            self.assertNotEqual(Path(f"/proc/{first.first()}").stat().st_uid, 0)
            first.run("weir", "topic", "create", "greetings")
            first.run("weir", "produce", "greetings", text="hello\n")
            self.assertEqual(first.stop(), 0, first.said())
        with self.container() as second:
            second.await_health()
            self.assertEqual(second.run("weir", "consume", "greetings", "-e", "-f", "%s\n").stdout, "hello\n")

    def test_settings_of_ones_own_keep_data_and_addresses(self) -> None:
        with self.container() as container:
            container.await_health()
            container.run("weir", "topic", "create", "greetings")
            self.assertEqual(container.stop(), 0, container.said())
        settings = self.root / "etc/weir/server.properties"
        shipped = settings.read_text()
        settings.write_text("num.partitions=3\n")
        try:
            for command in (None, ["serve", "--set", "log.retention.hours=1"]):
                with self.container(command=command) as container:
                    container.await_health()
                    self.assertIn("kafka=0.0.0.0:9092 admin=0.0.0.0:9644", container.said())
                    self.assertIn("greetings", container.run("weir", "topic", "list").stdout)
                    self.assertEqual(container.run("weir", "config", "get", "num.partitions", "--broker", "1").stdout, "3\n")
                    self.assertEqual(container.stop(), 0, container.said())
        finally:
            settings.write_text(shipped)

    def test_is_unhealthy_when_it_does_not_answer(self) -> None:
        with self.container({"KAFKA_WEIR_ADMIN_LISTEN": "127.0.0.1:9645"}) as container:
            while "weir ready" not in container.said():
                self.assertIsNone(container.process.poll(), container.said())
            self.assertEqual(container.health(), 1)

    def test_takes_what_is_set_for_kafka(self) -> None:
        with self.container(AS_FOR_KAFKA) as container:
            container.await_health()
            container.run("weir", "topic", "create", "orders")
            (orders,) = json.loads(container.run("weir", "topic", "list", "--output", "json").stdout)
            self.assertEqual(orders["partitions"], 3)

    def test_compose_file_starts(self) -> None:
        variables = compose_environment()
        self.assertIn("KAFKA_LISTENERS", variables)
        with self.container(variables) as container:
            container.await_health()
            container.run("weir", "topic", "create", "greetings")
            container.run("weir", "produce", "greetings", text="hello\n")

    def test_with_tls_and_users(self) -> None:
        lines = (PACKAGE / "image/secured.env").read_text().splitlines()
        variables = dict(line.split("=", 1) for line in lines if not line.startswith("#"))
        folder = secrets.make(Path(self.folder.name) / "secrets", "localhost", group=int(self.config["User"]))
        secrets.add_user(folder, "ana", "anas-password")
        as_ana = ("--command-config", "/run/secrets/weir/ana.properties")
        with self.container(variables, mounts={"/run/secrets/weir": folder}) as container:
            container.await_health()
            container.run("weir", "topic", "create", "greetings")
            container.run("weir", "produce", "greetings", text="hello\n")
            self.assertEqual(container.run("weir", "topic", "list", *as_ana, check=False).returncode, 1)
            container.run("weir", "user", "add", "ana", text="anas-password\n")
            container.run("weir", "acl", "allow", "ana", "read", "topic:greetings")
            self.assertEqual(container.run("weir", "consume", "greetings", "-e", "-f", "%s", *as_ana).stdout, "hello")
            self.assertEqual(container.run("weir", "produce", "greetings", *as_ana, text="no\n", check=False).returncode, 1)
            self.assertNotIn("OPEN TO THE NETWORK", container.said())
            self.assertNotIn((folder / "admin.password").read_text().strip(), container.said())

    def test_same_input_same_bytes(self) -> None:
        again = Path(self.folder.name) / "again.tar"
        build(again)
        self.assertEqual(again.read_bytes(), self.archive.read_bytes())

    def test_other_tools_read_it(self) -> None:
        shown = subprocess.run(["skopeo", "inspect", f"docker-archive:{self.archive}"], check=True, stdout=subprocess.PIPE)
        self.assertEqual(json.loads(shown.stdout)["Os"], "linux")

    def test_has_no_shell(self) -> None:
        self.assertEqual(os.listdir(self.root / "usr/bin"), ["weir"])

    def test_dockerfile_says_the_same(self) -> None:
        _, _, plain, variant, default = (PACKAGE / "Dockerfile").read_text().replace("\\\n", " ").split("\nFROM ")
        self.assertEqual(default, "weir\n")
        self.assert_instructions_match(plain, self.config)
        self.assert_instructions_match(plain + variant, image.config("", "", 0, "", testcontainers=True)["config"])

    def assert_instructions_match(self, text: str, config: dict[str, Any]) -> None:
        said = dict(line.split(None, 1) for line in text.splitlines() if line)
        self.assertEqual(said["USER"], config["User"])
        self.assertEqual(said["WORKDIR"], config["WorkingDir"])
        self.assertEqual(json.loads(said["ENTRYPOINT"]), config["Entrypoint"])
        self.assertEqual(json.loads(said["CMD"]), config["Cmd"])
        self.assertEqual(said["STOPSIGNAL"], config["StopSignal"])
        self.assertEqual(said["ENV"].split(), config["Env"])
        self.assertEqual({f"{port}/tcp" for port in said["EXPOSE"].split()}, set(config["ExposedPorts"]))
        self.assertEqual({said["VOLUME"]}, set(config["Volumes"]))
        self.assertEqual(["CMD", *json.loads(said["HEALTHCHECK"].partition(" CMD ")[2])], config["Healthcheck"]["Test"])
