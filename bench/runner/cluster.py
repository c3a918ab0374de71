"""Three brokers of one kind, to be used where a single server is."""

import secrets
from pathlib import Path

from . import servers
from harness.brokers import Broker
from harness.process import free_ports

NODES = (1, 2, 3)
SETTINGS = {"min.insync.replicas": "2", "offsets.topic.replication.factor": "3"}


class Cluster:
    """Each is a broker and votes on the metadata."""

    def __init__(self, name: str, directory: Path):
        self.name = name
        self.data = directory
        self.brokers = {node: servers.make(name, directory / str(node)) for node in NODES}
        ports = free_ports(2 * len(NODES))
        for_clients, for_nodes = ports[:len(NODES)], ports[len(NODES):]
        settings = SETTINGS | {
            "controller.quorum.voters": ",".join(f"{node}@127.0.0.1:{port}" for node, port in zip(NODES, for_nodes))}
        if name != "kafka":
            secret = directory / "secret"
            secret.touch(0o600)
            secret.write_text(secrets.token_hex())
            settings["weir.cluster.secret.file"] = str(secret)
            # The catch-up workload measures copying to a third broker, which a tie-breaker would have filled already.
            settings["weir.tie.breakers.enable"] = "false"
        for (node, broker), *own in zip(self.brokers.items(), for_clients, for_nodes):
            broker.settings = broker.settings | settings | {"node.id": str(node)}
            broker.fix_address(own)
        self.listens = self.brokers[NODES[0]].listens

    def start(self) -> None:
        """Starts them, and waits until all serve: none does without the others."""
        try:
            for broker in self.brokers.values():
                broker.launch()
            for broker in self.brokers.values():
                broker.await_ready()
        except BaseException:
            self.kill()
            raise

    def kill(self) -> None:
        """Ends all at once."""
        for broker in self.brokers.values():
            broker.kill()


def members(server: Broker | Cluster) -> list[Broker]:
    """The brokers of a cluster, or the one that a server is."""
    return list(server.brokers.values()) if isinstance(server, Cluster) else [server]


def pids(server: Broker | Cluster) -> list[int]:
    """Their processes."""
    return [broker.process.pid for broker in members(server) if broker.process]


def is_running(server: Broker | Cluster) -> bool:
    """Whether all of them live."""
    return all(broker.process and broker.process.poll() is None for broker in members(server))
