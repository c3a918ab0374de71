"""One medium and the servers that have their data on it. All run at the same time; only one is loaded at a time."""

import shutil
import time
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path

from . import media, paths, sampler, servers
from .cluster import NODES, Cluster, is_running, members, pids
from .media import Medium
from .probes import Probes
from .rehearsal import LIMIT_SECONDS, Rehearsals
from .row import HOSTS, SHORT_SECONDS
from .warm import warm
from .warm_client import WarmClient
from harness.brokers import Broker
from harness.process import Failure

# Deleted topics go after a second. A measurement starts when at most this much of them is left.
KEPT = 500 * 10**6
ROOM_SECONDS = 30
# Less is not a valid measurement.
LEAST = 200 * 10**6
# Servers are quiet when together they use less than so many cores; that is waited for so long.
QUIET_CORES = 0.25
QUIET_SECONDS = 2


@dataclass
class Arena:
    """`with` makes the medium's directory, and at the end stops the servers and removes their data."""

    medium: Medium
    is_quick: bool
    seconds: float
    # Medians so far, for a load that depends on another row's result: (row, server, metric) to a figure.
    median: object = None
    # Whether each server is three brokers.
    is_cluster: bool = False
    # Whether Kafka and Weir have a listener with TLS besides.
    has_tls: bool = False
    # The limit of Kafka's warm-up for a load, per broker.
    warm_up_seconds: float = LIMIT_SECONDS
    servers: dict[str, Broker | Cluster] = field(default_factory=dict)
    probes: Probes = None
    rehearsals: Rehearsals = None
    count: int = 0
    client: WarmClient = field(default_factory=WarmClient)
    # The latest rate of each server and load from the warm client, which sizes the next run.
    rates: dict[tuple, float] = field(default_factory=dict)
    rehearsed: set[tuple] = field(default_factory=set)
    _exit: ExitStack = field(default_factory=ExitStack)

    def __enter__(self):
        self._exit.enter_context(self.medium.opened())
        self.probes = Probes(self.medium, min(1, self.seconds / 4))
        self.rehearsals = Rehearsals(0 if self.is_quick else self.warm_up_seconds, self.short_seconds)
        self._exit.callback(self.client.close)
        return self

    def __exit__(self, *_) -> None:
        for server in self.servers.values():
            server.kill()
        self._exit.close()

    @property
    def short_seconds(self) -> float:
        """The length of a discarded run."""
        return min(self.seconds, SHORT_SECONDS)

    def server(self, name: str, say=print, needs_warming: bool = True) -> Broker | Cluster:
        """A running server; the first time it is started and warmed."""
        name = HOSTS.get(name, name)
        if name not in self.servers:
            server = Cluster(name, self.directory(name)) if self.is_cluster else servers.make(name, self.directory(name), self.has_tls)
            server.start()
            self.servers[name] = server
            if needs_warming:
                say(f"{self.medium.name}: {warm(server, self.is_quick, self.medium.room(), self.short_seconds)}")
            self.settle(name)
        return self.servers[name]

    def settle(self, name: str) -> str:
        """Waits until what a server has deleted has given its room back; says so where it does not."""
        name = HOSTS.get(name, name)
        if name not in self.servers:
            return ""
        brokers = members(self.servers[name])
        end = time.monotonic() + ROOM_SECONDS
        # Only the loads' topics count, not what a server keeps for itself, such as a journal.
        while (kept := sum(media.size(folder) for broker in brokers for folder in broker.data.glob("bench-*"))) > KEPT:
            if time.monotonic() > end:
                return f"{name} still has {kept / media.GB:.1f} GB, {ROOM_SECONDS} s after its topic was deleted"
            time.sleep(0.1)
        return ""

    def await_quiet(self) -> None:
        """A JVM goes on compiling after its load, on the cores that the next one needs."""
        running = [pid for server in self.servers.values() if is_running(server) for pid in pids(server)]
        end = time.monotonic() + QUIET_SECONDS
        while running and time.monotonic() < end:
            if sum(sampler.cores(running, 0.2)) < QUIET_CORES:
                return

    def recover(self, name: str) -> None:
        """Waits until a discarded run has left nothing that would disturb the measurement."""
        self.settle(name)
        self.await_quiet()
        self.medium.ballast.fill()

    def keep_logs(self, name: str) -> None:
        """Copies what a server has logged to where it outlives the run."""
        name = HOSTS.get(name, name)
        for number, broker in enumerate(members(self.servers[name]) if name in self.servers else [], 1):
            shutil.copy(broker.log, paths.LOGS / f"{name}-{number}.log")

    def discard(self, name: str) -> None:
        """Ends a server and removes its data; who needs it again gets a new one."""
        server = self.servers.pop(name)
        server.kill()
        shutil.rmtree(server.data)

    def restart_dead(self, say=print) -> None:
        """A server that has died under a load comes back for the next ones."""
        for name, server in list(self.servers.items()):
            if not is_running(server):
                say(f"{name} exited unexpectedly; restarting it")
                server.kill()
                server.start()

    def own(self, name: str) -> Broker:
        """A server that is not started, for one measurement that starts and ends it itself."""
        return servers.make(name, self.directory(name))

    def directory(self, name: str) -> Path:
        """A directory that nobody had before."""
        self.count += 1
        return self.medium.directory / f"{name}-{self.count}"

    def max_bytes(self) -> int:
        """How many bytes of payload a measurement may count; its warming comes on top."""
        found = self.medium.max_measured()
        if found < LEAST:
            room = f"{max(self.medium.room(), 0) / media.GB:.1f} GB"
            raise Failure(f"not enough free space on the {self.medium.name}: {room}")
        return found // len(NODES) if self.is_cluster else found
