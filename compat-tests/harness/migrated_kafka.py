"""A Kafka that is migrated from ZooKeeper to KRaft, and what `weir adopt` says at each stage."""

import re
from contextlib import ExitStack
from pathlib import Path

from . import install, java, paths
from .backup import Tool, wait_until
from .brokers import COMMON, READY_SECONDS, Kafka, Weir
from .process import await_line, free_ports, run, start, stop

# The last minor release with ZooKeeper.
VERSION = "3.9.1"
LIBS = paths.TARGET / f"kafka-{VERSION}" / "libs"


def prepare() -> None:
    """Fetches its jars, which include ZooKeeper's."""
    pom = paths.SOURCES / "kafka" / "earlier.xml"
    install.when_changed(f"kafka-{VERSION}", [pom], lambda: install.copy_jars(pom, LIBS, f"-Dkafka.version={VERSION}"))


def _command(*words: str) -> list[str]:
    return [java.binary("java"), *java.SHORT_LIVED, "-Xmx512m", "-Dzookeeper.admin.enableServer=false",
            "-cp", f"{LIBS}/slf4j-simple-1.7.36.jar:{LIBS}/*", *words]


class _Node(Kafka):
    """A broker or controller that has only the settings it is given."""

    def __init__(self, directory: Path, port: int):
        super().__init__(directory, {})
        self._ports = [port, port]
        self.cluster_id = ""

    def _properties(self, port: int, controller: int) -> dict[str, str]:
        return self.settings | {"log.dirs": str(self.data)}

    def _java(self, properties: Path) -> list[str]:
        return _command("kafka.Kafka", str(properties))

    def _format(self, properties: Path) -> None:
        if self.cluster_id:
            run(_command("kafka.tools.StorageTool", "format", f"--cluster-id={self.cluster_id}", "-c", str(properties)),
                self.directory / "format.log", "formatting the controller's directory")

    def await_ready(self) -> None:
        assert self.process and self._ports
        started = "Kafka Server started" if "process.roles" in self.settings else "] started"
        await_line(self.process, self.log, started, READY_SECONDS)
        self.listens = f"127.0.0.1:{self._ports[0]}"

    def restart(self, settings: dict[str, str]) -> None:
        """Stops it if it runs, and starts it with these settings."""
        self.stop()
        self.settings = settings
        self.start()


def _everything(weir: Tool) -> list[object]:
    offsets = [(it["topic"], it["committed"]) for it in weir.json("group", "describe", "billing")[0]["offsets"]]
    return [weir.values("orders"), offsets, weir.run("config", "get", "retention.ms", "--topic=orders"), weir.json("user", "list")]


def moves_in(directory: Path) -> str:
    """It is refused while it uses ZooKeeper, and adopted after the migration is finalized."""
    zookeeper_port, port, controller_port = free_ports(3)
    broker, controller = _Node(directory / "broker", port), _Node(directory / "controller", controller_port)
    base = COMMON | {"listeners": f"PLAINTEXT://127.0.0.1:{port}", "controlled.shutdown.enable": "false"}
    zookeeper = {"zookeeper.connect": f"127.0.0.1:{zookeeper_port}", "zookeeper.connection.timeout.ms": "120000"}
    migrating = zookeeper | {"zookeeper.metadata.migration.enable": "true"}
    quorum = {
        "controller.quorum.voters": f"100@127.0.0.1:{controller_port}",
        "controller.listener.names": "CONTROLLER",
        "inter.broker.listener.name": "PLAINTEXT",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
    }
    of_controller = quorum | {"process.roles": "controller", "node.id": "100", "listeners": f"CONTROLLER://127.0.0.1:{controller_port}"}
    weir = Tool(f"127.0.0.1:{port}")

    def produce(value: str) -> None:
        wait_until("the broker has its metadata", lambda: "orders" in weir.run("topic", "list"))
        weir.run("produce", "orders", lines=f"{value}\n")

    with ExitStack() as running:
        (directory / "zoo.cfg").write_text(f"clientPortAddress=127.0.0.1\nclientPort={zookeeper_port}\ndataDir={directory}/zookeeper\n")
        server = _command("org.apache.zookeeper.server.ZooKeeperServerMain", str(directory / "zoo.cfg"))
        running.callback(stop, start(server, directory / "zookeeper.log"), 0)
        running.callback(controller.kill)
        running.callback(broker.kill)

        broker.restart(base | zookeeper | {"broker.id": "7"})
        wait_until("it is a broker of its cluster", lambda: weir.json("cluster")["brokers"])
        weir.run("topic", "create", "orders", "--config=retention.ms=999999999")
        produce("zookeeper")
        weir.run("group", "reset", "billing", "--topic=orders", "--to-offset=1", "--execute")
        Tool(weir.bootstrap, {"WEIR_NEW_PASSWORD": "ana-secret"}).run("user", "add", "ana")
        broker.stop()
        assert "ZooKeeper-based Kafka" in weir.run("adopt", broker.data, "--check", status=1)

        [controller.cluster_id] = re.findall(r"cluster\.id=(\S+)", (broker.data / "meta.properties").read_text())
        controller.restart(of_controller | migrating)
        broker.restart(base | migrating | quorum | {"broker.id": "7"})
        assert controller.process
        await_line(controller.process, controller.log, "Completed migration of metadata", READY_SECONDS)
        produce("migrating")
        broker.stop()
        assert "migration from ZooKeeper is not finalized" in weir.run("adopt", broker.data, "--check", status=1)

        broker.restart(base | quorum | {"process.roles": "broker", "node.id": "7"})
        controller.restart(of_controller)
        produce("kraft")
        expected = _everything(weir)
        broker.stop()
        controller.stop()
    assert "version=0" in (broker.data / "meta.properties").read_text()
    adopted = Weir(directory / "adopted", COMMON | {"node.id": "7"})
    found = weir.json("adopt", broker.data, "--from", controller.data, "--data-dir", adopted.data)
    assert (found["node_id"], found["users"], found["losses"]) == (7, 1, []), found
    with adopted:
        assert expected[0] == ["zookeeper", "migrating", "kraft"] and _everything(Tool(adopted.bootstrap)) == expected, expected
    return f"Apache Kafka {VERSION}"
