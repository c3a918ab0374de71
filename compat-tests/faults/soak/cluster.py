"""The secured cluster with its Kafka clients, and the commands of its users."""

import base64
import http.client
import json
import ssl
import subprocess
import time
from contextlib import closing
from typing import Any

from harness.process import Failure

from ..machines import ADMIN_PORT, CLIENT_PORT, LoopDisk, host
from ..nodes import ANSWER_SECONDS, COMMAND_SECONDS, Node
from ..scene import PARTITIONS, Scene
from .installation import SIZE, USERS, Installation
from .report import Report

# The Kafka clients' topics keep every record. `bulk` is tiered too, but its records expire.
PLAIN, TIERED, BULK = ["three", "two"], "tiered", "bulk"
REPLICAS = {"three": 3, "two": 2, TIERED: 3}
TIERING = ["remote.storage.enable=true", "segment.ms=15000", "local.retention.ms=15000"]
# Each segment takes a descriptor, so the topics that only grow have few.
LARGE_SEGMENTS = f"segment.bytes={16 << 20}"
CONFIGS = {"three": [LARGE_SEGMENTS], "two": [LARGE_SEGMENTS, "min.insync.replicas=1"],
           TIERED: [*TIERING, "retention.ms=-1"], BULK: [*TIERING, "retention.ms=90000"]}
GRANTS = [
    ("streams", "read,write", *(f"topic:{it}" for it in CONFIGS), "topic:scratch*"),
    ("streams", "read", "group:*"),
    ("streams", "write", "transactional-id:*"),
    ("keeper", "read,describe-configs", "topic:*"),
    ("keeper", "describe,describe-configs", "cluster", "group:*"),
    ("keeper", "describe", "transactional-id:*"),
]
# Records a second, of each Kafka client.
RATE = 8


class SecuredNode(Node):
    disk_type = LoopDisk

    def configure(self, installation: Installation) -> None:
        self.settings |= installation.settings() | {
            "listeners": f"SASL_SSL://{self.listens}", "weir.admin.listen": f"{host(self.number)}:{ADMIN_PORT}", "log.dirs": str(self.data)}
        self._tls = ssl.create_default_context(cafile=installation.ca)
        self._login = base64.b64encode(f"admin:{installation.password('admin')}".encode()).decode()

    def command(self) -> list[str]:
        config = self.directory / "server.properties"
        config.write_text("".join(f"{name}={value}\n" for name, value in self.settings.items()))
        return [*self._inside, str(self.binary), "serve", "--config", str(config)]

    def get(self, path: str, port: int = CLIENT_PORT) -> bytes:
        with closing(http.client.HTTPSConnection(host(self.number), port, timeout=ANSWER_SECONDS, context=self._tls)) as connection:
            connection.request("GET", path, headers={"Authorization": f"Basic {self._login}"})
            return connection.getresponse().read()

    def metrics(self) -> dict[str, float]:
        """By name with labels."""
        lines = (it.rpartition(" ") for it in self.get("/metrics", ADMIN_PORT).decode().splitlines() if it.startswith("weir_"))
        return {name: float(value) for name, _, value in lines}


class Cluster(Scene):
    node_type = SecuredNode
    nodes: dict[int, SecuredNode]

    def __init__(self, installation: Installation, rate: float, report: Report):
        super().__init__(installation.directory, SIZE, True, REPLICAS, max(2, round(RATE * rate)))
        self.installation, self._report = installation, report
        self.cli = installation.binary
        self.addresses = [node.listens for node in self.nodes.values()]
        self._reported = 0
        for node in self.nodes.values():
            node.configure(installation)

    def set_up(self) -> None:
        """Starts the nodes, and creates users, ACLs and topics."""
        self.start_nodes()
        for node in self.nodes.values():
            node.await_ready()
        self.await_whole()
        for user in USERS:
            self.weir("user", "add", user, given=self.installation.password(user))
        for grant in GRANTS:
            self.weir("acl", "allow", *grant)
        for topic, configs in CONFIGS.items():
            self.create(topic, configs)

    def create(self, topic: str, configs: list[str]) -> None:
        self.weir("topic", "create", topic, "--if-not-exists", f"--partitions={PARTITIONS}", f"--replication-factor={REPLICAS.get(topic, 3)}",
                  *(f"--config={it}" for it in configs))

    def weir(self, *arguments: str, user: str = "admin", given: str = "") -> str:
        """Runs a client command that has to succeed, and returns its output."""
        return self.offline(*arguments, "-b", ",".join(self.addresses), "--command-config", str(self.installation.properties(user)), given=given)

    def query(self, *arguments: str, user: str = "admin") -> Any:
        return json.loads(self.weir(*arguments, "--output", "json", user=user))

    def offline(self, *arguments: str, given: str = "") -> str:
        """Like `weir`, for a command that needs no cluster."""
        name = f"weir {' '.join(arguments[:3])}"
        try:
            done = subprocess.run([str(self.cli), *arguments], input=given, capture_output=True, text=True, timeout=COMMAND_SECONDS)
        except subprocess.TimeoutExpired:
            self._report.fail(f"{name} hung for {COMMAND_SECONDS} s")
            raise Failure(f"{name} was killed") from None
        if done.returncode:
            raise Failure(f"{name}: exit code {done.returncode}: {done.stderr.strip()}\n{done.stdout[-2000:]}".strip())
        return done.stdout

    def watch(self, seconds: float = 0) -> None:
        """Records harm instead of ending the run, and restarts a broker or client that has exited, as systemd would."""
        time.sleep(seconds)
        for node in self.nodes.values():
            try:
                node.check_alive()
            except Failure as problem:
                self._report.fail(str(problem))
                time.sleep(2)
                node.launch()
        for client in list(self._clients.values()):
            self._take(client)
            try:
                client.check_alive()
            except Failure as problem:
                # During the final reads, a successor would produce again.
                if client.group != client.family or client.is_flushed:
                    raise
                self._report.fail(str(problem))
                self.replace_client(client.family)
        for anomaly in self.checker.found[self._reported:]:
            self._report.fail(f"{anomaly.name}: {anomaly.detail}")
        self._reported = len(self.checker.found)
