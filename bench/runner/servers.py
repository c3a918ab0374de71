"""The servers under load, each as its users start it.

What differs from the defaults: there is one node, but in `cluster.py`; deleted topics give their room back after a second instead of a
minute, because the next measurement needs it; a new consumer group starts without a delay; and Weir has 20,000 file descriptors at
most, whatever the machine would give.
"""

import base64
import os
import resource
from pathlib import Path

from . import paths
from .nisshi import Nisshi, NisshiMemory
from .row import BROKERS, DURABLE_FLOOR, ENCRYPTED, NISSHI, NISSHI_MEMORY, OTHER, REDIS
from harness import brokers, java, keys
from harness.process import Failure, await_line, free_ports, run, start, tail

# The flags of Kafka's published start script.
KAFKA_FLAGS = ["-Xmx1G", "-Xms1G", "-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20",
               "-XX:InitiatingHeapOccupancyPercent=35", "-XX:+ExplicitGCInvokesConcurrent"]

SETTINGS = {"log.segment.delete.delay.ms": "1000", "offsets.topic.replication.factor": "1", "group.initial.rebalance.delay.ms": "0"}
MAX_FILES = 20_000


def _with_tls(plain: str, encrypted: str) -> dict[str, str]:
    """The properties for a second listener, with TLS as each broker has it by default."""
    listeners = f"PLAINTEXT://{plain},SSL://{encrypted}"
    return {"listeners": listeners, "advertised.listeners": listeners, "ssl.keystore.type": "PEM",
            "ssl.keystore.location": str(keys.FOLDER / "broker.pem")}


def kafka_java(main: str, *arguments: str, flags: list[str]) -> list[str]:
    """A class of Kafka's jars, in a JVM with these flags."""
    libs = brokers.paths
    logging = f"-Dlog4j2.configurationFile={libs.SOURCES / 'kafka' / 'log4j2.xml'}"
    return [java.binary("java"), *flags, logging, "-cp", f"{libs.LIBS}/*", main, *arguments]


class Kafka(brokers.Kafka):
    """Apache Kafka with the flags of its own start script."""

    # The address of its listener with TLS, if it has one.
    tls = ""

    def fix_address(self, ports: list[int] | None = None) -> None:
        """Chooses the address before the start, for who must know it then."""
        self._ports = ports or free_ports(2)
        self.listens = f"127.0.0.1:{self._ports[0]}"

    def _properties(self, port: int, controller: int) -> dict[str, str]:
        # By default it deletes no files in its first 30 seconds.
        own = super()._properties(port, controller) | {"log.initial.task.delay.ms": "1000"}
        if self.tls:
            own |= _with_tls(f"127.0.0.1:{port}", self.tls)
            own["listeners"] += f",CONTROLLER://127.0.0.1:{controller}"
            own["listener.security.protocol.map"] = "PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT"
        return own

    def _java(self, properties: Path) -> list[str]:
        return kafka_java("kafka.Kafka", str(properties), flags=KAFKA_FLAGS)

    def _format(self, properties: Path) -> None:
        run(java.kafka("kafka.tools.StorageTool", "format", "-t", brokers.CLUSTER_ID, "-c", str(properties)),
            self.directory / "format.log", "formatting Kafka's data directory")


class Weir(brokers.Weir):
    """Weir as it is by default: an answer to acks=all comes after the sync."""

    # The address of its listener with TLS, if it has one.
    tls = ""

    def fix_address(self, ports: list[int] | None = None) -> None:
        """Chooses the address before the start, for who must know it then."""
        self.listens = f"127.0.0.1:{(ports or free_ports(1))[0]}"

    def command(self) -> list[str]:
        files = min(MAX_FILES, resource.getrlimit(resource.RLIMIT_NOFILE)[1])
        command = super().command()
        if self.tls:
            at = command.index("--listen")
            command[at:at + 2] = [word for key, value in _with_tls(command[at + 1], self.tls).items()
                                  for word in ("--set", f"{key}={value}") if key != "advertised.listeners"]
        return ["prlimit", f"--nofile={files}:{files}", *command]


class WeirOther(Weir):
    """Another build of Weir; the run sets its binary."""

    name = OTHER


class WeirCaching(Weir):
    """Weir with Kafka's trade: an answer comes when the data is in the page cache."""

    name = "weir-caching"


class WeirEncrypted(Weir):
    """Weir with its files encrypted, by a key that lies beside its data directory."""

    name = ENCRYPTED

    def command(self) -> list[str]:
        key = self.directory / "key"
        if not key.exists():
            key.touch(0o600)
            key.write_bytes(base64.b64encode(os.urandom(32)))
        return [*super().command(), "--set", f"weir.encryption.key.file={key}"]


class Floor(brokers.Broker):
    """The bare server: what this machine charges any broker."""

    name = "floor"
    flags: tuple[str, ...] = ()
    environment: dict[str, str] = {}
    good_exits = (0, -15)
    stop_seconds = 10

    def start(self) -> None:
        ready = self.directory / "ready"
        ready.unlink(missing_ok=True)
        self.data.mkdir(exist_ok=True)
        with open(ready, "wb") as output:
            self.process = start([str(paths.LOAD), "floor", "--listen", self.listens or "127.0.0.1:0",
                                  "--data-dir", str(self.data), *self.flags], self.log, stdout=output, env=os.environ | self.environment)
        try:
            line = await_line(self.process, ready, "floor ready", 10)
        except Failure as problem:
            raise Failure(f"{problem}\n{tail(self.log)}") from None
        self.listens = line.rpartition("kafka=")[2]


class DurableFloor(Floor):
    """The bare server with one synced write per round: what durability costs any broker."""

    name = DURABLE_FLOOR
    flags = ("--durable",)
    # Transparent huge pages for its buffers: a direct write then has fewer pages to pin.
    environment = {"GLIBC_TUNABLES": "glibc.malloc.hugetlb=1"}


class Redis(brokers.Broker):
    """Redis with Weir's guarantee: it syncs its append-only file before it replies."""

    name = REDIS
    good_exits = (0,)
    stop_seconds = 10

    def start(self) -> None:
        self.data.mkdir(exist_ok=True)
        self.log.unlink(missing_ok=True)
        port = free_ports(1)[0]
        self.process = start(["redis-server", "--bind", "127.0.0.1", "--port", str(port), "--dir", str(self.data),
                              "--appendonly", "yes", "--appendfsync", "always", "--save", ""], self.log)
        await_line(self.process, self.log, "Ready to accept connections", 30)
        self.listens = f"127.0.0.1:{port}"


def make(name: str, directory: Path, has_tls: bool = False) -> brokers.Broker:
    """A server, not started yet, with its data, logs and settings in a directory of its own."""
    settings = SETTINGS | ({"write.caching": "true"} if name == "weir-caching" else {})
    server = {"kafka": Kafka, "weir": Weir, OTHER: WeirOther, "weir-caching": WeirCaching, ENCRYPTED: WeirEncrypted,
              "floor": Floor, DURABLE_FLOOR: DurableFloor, REDIS: Redis, NISSHI: Nisshi, NISSHI_MEMORY: NisshiMemory}[name](directory, settings)
    if has_tls and name in BROKERS:
        keys.prepare()
        server.tls = f"127.0.0.1:{free_ports(1)[0]}"
    return server
