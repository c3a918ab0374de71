"""Kafka's tools with `--bootstrap-controller`, against three controllers, a fourth that replaces one of them, and a broker."""

import re
from contextlib import ExitStack
from pathlib import Path

from . import install, java
from .brokers import Broker, Weir
from .process import reserved_ports, run
from .suite import Run, Suite

LISTED = (1, 2, 3)
SPARE = 4
BROKER = 5
SECONDS = 120
CONFIGS = "org.apache.kafka.tools.ConfigCommand"


class _Node(Weir):
    """It starts from a properties file, which `add-controller` reads too."""

    @property
    def properties(self) -> Path:
        """That file."""
        return self.directory / "server.properties"

    def command(self) -> list[str]:
        settings = self.settings | {"log.dirs": str(self.data), "weir.admin.listen": "127.0.0.1:0"}
        self.properties.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        return [str(self.binary), "serve", "--config", str(self.properties)]


class _Cluster:
    """The nodes, while `stack` is open."""

    def __init__(self, directory: Path, stack: ExitStack):
        self.directory = directory
        directory.mkdir(parents=True, exist_ok=True)
        ports = stack.enter_context(reserved_ports(BROKER))
        self.addresses = {node: f"127.0.0.1:{port}" for node, port in enumerate(ports, 1)}
        secret = directory / "secret"
        secret.write_text("a secret of five nodes")
        secret.chmod(0o600)
        self.nodes: dict[int, _Node] = {}
        for node, address in self.addresses.items():
            role, listener = ("broker", "PLAINTEXT") if node == BROKER else ("controller", "CONTROLLER")
            self.nodes[node] = _Node(directory / str(node), {
                "node.id": str(node),
                "process.roles": role,
                "listeners": f"{listener}://{address}",
                "controller.listener.names": "CONTROLLER",
                "controller.quorum.bootstrap.servers": ",".join(self.addresses[listed] for listed in LISTED),
                "weir.cluster.secret.file": str(secret),
            })
            stack.callback(self.nodes[node].kill)
            self.nodes[node].launch()
        for started in self.nodes.values():
            started.await_ready()

    def tool(self, main: str, *arguments: str, command: tuple[str, ...] = ()) -> str:
        """What a tool prints. `command` is what has to stand before the controller's address."""
        log = self.directory / "tool.log"
        log.unlink(missing_ok=True)
        run(java.kafka(main, *command, "--bootstrap-controller", self.addresses[2], *arguments), log, main, SECONDS)
        return log.read_text()

    def quorum(self, *arguments: str) -> str:
        """What kafka-metadata-quorum prints."""
        return self.tool("org.apache.kafka.tools.MetadataQuorumCommand", *arguments)

    def voters(self) -> dict[int, str]:
        """The voters' directory ids."""
        [line] = [line for line in self.quorum("describe", "--status").splitlines() if line.startswith("CurrentVoters:")]
        return {int(node): directory for node, directory in re.findall(r'"id": (\d+), "directoryId": "(\S+)"', line)}


def _tools(cluster: _Cluster) -> str:
    """The controllers are listed, and features and settings are read and changed."""
    endpoints = cluster.tool("org.apache.kafka.tools.ClusterTool", command=("list-endpoints",))
    assert re.findall(r"^(\d+)\s.*controller", endpoints, re.MULTILINE) == ["1", "2", "3", "4"], endpoints
    features = cluster.tool("org.apache.kafka.tools.FeatureCommand", "describe")
    assert "metadata.version" in features, features
    entity = ("--entity-type", "brokers", "--entity-default")
    cluster.tool(CONFIGS, "--alter", "--add-config", "log.retention.ms=1234567", *entity)
    settings = cluster.tool(CONFIGS, "--describe", "--all", "--entity-type", "brokers", "--entity-name", "3")
    assert "log.retention.ms=1234567" in settings and "process.roles=controller" in settings, settings
    return "four controllers answer"


def _voters(cluster: _Cluster) -> str:
    """One controller is added, and another one removed."""
    added = cluster.quorum("--command-config", str(cluster.nodes[SPARE].properties), "add-controller")
    voters = cluster.voters()
    assert list(voters) == [*LISTED, SPARE] and voters[SPARE] in added, (added, voters)
    cluster.quorum("remove-controller", "--controller-id", "1", f"--controller-directory-id={voters[1]}")
    cluster.nodes[1].kill()
    assert list(cluster.voters()) == [2, 3, SPARE]
    return f"{SPARE} votes in place of 1"


def _run(run: Run, _: Broker) -> None:
    checks = {"controllers.tools": _tools, "controllers.voters": _voters}
    # Kafka's nodes would need their directories formatted for a dynamic quorum.
    if run.kind != "weir" or not any(map(run.wants, checks)):
        return
    with ExitStack() as stack:
        cluster = _Cluster(run.directory / "controllers", stack)
        for name, check in checks.items():
            run.check("controllers", name, lambda: check(cluster))


SUITES = [
    Suite("controllers", "Kafka's tools on dedicated controllers", install.kafka_version, install.classes, body=_run,
          restarts=False),
]
