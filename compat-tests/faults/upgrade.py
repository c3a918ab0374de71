"""Rolls three nodes from an earlier release to this one, back, and forth again, under clients that must see no error.

Then the cluster is finalized, and the earlier release has to be refused. See README.md.
"""

import argparse
import json
import os
import secrets
import shutil
import subprocess
import sys
import tarfile
import time
from collections.abc import Callable
from pathlib import Path

from harness import install, paths
from harness.process import Failure, await_line, reserved_ports, run, start, stop, tail

from . import load
from .checker import Checker
from .history import Kind

# The commits of the releases from which one node after the other can be upgraded, the newest first.
RELEASES = ["4b8d80b7", "7690576f", "ae8d843f"]
# Releases with the feature levels of this build. An upgrade from them has nothing to finalize.
SAME_LEVELS: set[str] = set()
# The release without `weir.version`. Its clusters store no quota before they are finalized.
UNVERSIONED = "ae8d843f"
NODES = (1, 2, 3)
PARTITIONS = [f"rolled-{index}" for index in range(3)]
SETTINGS = ["offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3", "group.initial.rebalance.delay.ms=500"]
PATIENCE = 120


class Cluster:
    """Nodes on the loopback, each of which may run another binary, and the clients that use them."""

    def __init__(self, directory: Path, ports: list[int], ours: Path):
        self.directory, self._ports, self._ours = directory, ports, ours
        self._processes: dict[int, subprocess.Popen[bytes]] = {}
        self.clients: list[load.Client] = []
        self.checker = Checker()
        self.errors: list[str] = []
        (directory / "secret").touch(0o600)
        (directory / "secret").write_text(secrets.token_urlsafe(32))

    def address(self, node: int, use: int = 0) -> str:
        """Of a node: 0 for clients, 1 for the other nodes, 2 for its metrics."""
        return f"127.0.0.1:{self._ports[3 * (node - 1) + use]}"

    def launch(self, node: int, binary: Path) -> Path:
        """Starts a node; its log."""
        log = self.directory / f"{node}.{time.time_ns()}.log"
        self._processes[node] = start([
            str(binary), "serve", "--node-id", str(node), "--data-dir", str(self.directory / str(node)),
            "--cluster", ",".join(f"{it}@{self.address(it, 1)}" for it in NODES), "--cluster-secret-file", str(self.directory / "secret"),
            "--listen", self.address(node), "--peer-listen", self.address(node, 1), "--admin-listen", self.address(node, 2),
            *(word for setting in SETTINGS for word in ("--set", setting)),
        ], log)
        return log

    def start(self, nodes: tuple[int, ...], binary: Path) -> None:
        """Starts nodes, and waits until any can be spared."""
        for node, log in [(node, self.launch(node, binary)) for node in nodes]:
            await_line(self._processes[node], log, "weir ready", PATIENCE)
        self.wait("the cluster is whole", lambda: [it for node in NODES for it in self._lacks(node)])

    def stop(self, node: int) -> None:
        """Stops a node in order."""
        if code := stop(self._processes.pop(node), PATIENCE):
            raise Failure(f"node {node} stopped with code {code}")

    def replace(self, node: int, binary: Path) -> None:
        """Has a node run another binary, and every client get on afterwards."""
        self.stop(node)
        self.start((node,), binary)
        self.await_progress()

    def await_progress(self) -> None:
        """Waits until every client has written and read each partition anew."""
        self._listen()
        for client in self.clients:
            client.mark()
        self.wait("clients get on", lambda: [it for client in self.clients for it in client.unread(PARTITIONS)])

    def refuses(self, node: int, binary: Path, words: str) -> None:
        """The binary has to end at once as this node, and say why."""
        log = self.launch(node, binary)
        process = self._processes[node]
        self.wait(f"node {node} ends", lambda: [] if process.poll() is not None else [tail(log)])
        _expect(process.returncode != 0, tail(log, 1), words)

    def tool(self, *arguments: str, node: int = 1, given: str = "") -> subprocess.CompletedProcess[str]:
        """A command of this release."""
        command = [str(self._ours), *arguments, "--bootstrap-server", self.address(node)]
        return subprocess.run(command, input=given, capture_output=True, text=True)

    def does(self, *arguments: str, given: str = "") -> str:
        """The same, which has to succeed; what it prints."""
        done = self.tool(*arguments, given=given)
        if done.returncode:
            raise Failure(f"weir {' '.join(arguments)}: {done.stderr}")
        return done.stdout

    def wait(self, what: str, lacks: Callable[[], list[str]]) -> None:
        """Until nothing is lacking."""
        end = time.monotonic() + PATIENCE
        while lacking := lacks():
            if time.monotonic() > end:
                raise Failure(f"not so after {PATIENCE} s: {what}: {'; '.join(lacking[:5])}")
            time.sleep(0.3)
            self._listen()

    def end(self) -> None:
        """Ends all that runs."""
        for client in self.clients:
            client.kill()
        for process in self._processes.values():
            stop(process, 0)

    def _listen(self) -> None:
        for client in self.clients:
            client.check_alive()
        for event in (event for client in self.clients for event in client.news()):
            self.checker.take(event)
            if event.kind == Kind.ERROR:
                self.errors.append(f"{event.who}: {event.text}")

    def _lacks(self, node: int) -> list[str]:
        done = self.tool("cluster", "status", "--output", "json", node=node)
        if not done.stdout:
            return [done.stderr]
        status = json.loads(done.stdout)
        return [str(it) for it in (*status["lacking"], *(it for it in status["nodes"] if it["needed_by"] or not it["lives"]))]


def _expect(has_failed: bool, said: str, words: str) -> None:
    if not has_failed or words not in said:
        raise Failure(f"a refusal with '{words}' was expected: {said}")
    print(f"  refused: {said.strip()}", flush=True)


def roll(cluster: Cluster, earlier: Path, ours: Path, options: argparse.Namespace, unversioned: bool) -> None:
    """The upgrade, with all that has to be refused on the way."""
    def refused(node: int, words: str, *arguments: str) -> None:
        done = cluster.tool(*arguments, node=node)
        _expect(done.returncode != 0, done.stderr, words)

    finalizes = not options.same_levels
    quota = ("quota", "set", "producer_byte_rate=100MB", "--default-user")
    columns = ("config", "set", "kv.columns=id bigint", "--topic", "made.0.1")
    cluster.start(NODES, earlier)
    cluster.does("topic", "create", "rolled", "--partitions", str(len(PARTITIONS)), "--replication-factor", "3")
    if unversioned:
        refused(1, "runs an earlier release", "cluster", "upgrade")
    bootstrap = ",".join(map(cluster.address, NODES))
    for family in options.clients:
        cluster.clients.append(load.Client(family, family, 1, cluster.directory, bootstrap, PARTITIONS, options.rate, options.transactions))
    cluster.await_progress()
    for step, binary in enumerate([ours, earlier] * options.rounds + [ours]):
        for node in NODES:
            begun = time.monotonic()
            cluster.replace(node, binary)
            # Each kind of node has to pass a change on to each kind of controller.
            cluster.does("topic", "create", f"made.{step}.{node}", "--partitions", "1")
            which = "this release" if binary == ours else "the earlier one"
            print(f"  node {node} runs {which} after {time.monotonic() - begun:.1f} s; {len(cluster.errors)} errors", flush=True)
            if unversioned and step == 0 and node == 1:
                refused(1, "weir cluster upgrade", *quota)
            if finalizes and step == 0 and node == 2:
                for asked in (1, 3):
                    refused(asked, "node 3 runs an earlier release", "cluster", "upgrade")
    if unversioned:
        refused(1, "weir cluster upgrade", *quota)
    if finalizes:
        refused(1, "weir cluster upgrade", *columns)
        raised = cluster.does("cluster", "upgrade").strip().replace("\n", "; ")
        print(f"  {raised}", flush=True)
        if "weir.version was raised" not in raised:
            raise Failure("weir.version was raised before the cluster was finalized")
        cluster.does(*quota)
        cluster.does(*columns)
        cluster.await_progress()
        cluster.stop(3)
        cluster.refuses(3, earlier, "newer release of Weir")
        cluster.start((3,), ours)
        cluster.refuses(4, earlier, "too old for this cluster")
    cluster.await_progress()
    for client in cluster.clients:
        client.flush()
    cluster.wait("producers end", lambda: [it.name for it in cluster.clients if not it.is_flushed])
    groups = [client.group for client in cluster.clients]
    cluster.wait("all is read", lambda: [it for it in groups if cluster.checker.unseen(it)])
    anomalies = [f"{it.name}: {it.detail}" for it in cluster.checker.verdict(groups)]
    counts = cluster.checker.counts
    print(f"  {counts[Kind.ACKNOWLEDGED]} records acknowledged, {counts[Kind.POLL]} read, {len(cluster.errors)} errors, {len(anomalies)} anomalies")
    if problems := cluster.errors + anomalies:
        raise Failure("\n".join(problems[:20]))


def pack(cluster: Cluster, earlier: Path, archive: Path) -> None:
    """Leaves a cluster's data as a release writes it, for `broker/tests/command/released_clusters.rs`."""
    cluster.start(NODES, earlier)
    cluster.does("topic", "create", "orders", "--partitions", "2", "--replication-factor", "3", "--config", "retention.ms=-1")
    cluster.does("produce", "orders", given="".join(f"{number}\n" for number in range(100)))
    cluster.does("group", "reset", "readers", "--topic", "orders", "--to-latest", "--execute")
    cluster.does("topic", "create", "users", "--partitions", "1", "--replication-factor", "3",
                 "--config", "cleanup.policy=compact", "--config", "kv.enable=true")
    cluster.does("kv", "put", "users", "ana", '{"city":"Oslo"}')
    with tarfile.open(archive, "w:gz") as packed:
        for node in NODES:
            cluster.stop(node)
        for node in NODES:
            packed.add(cluster.directory / str(node), str(node))


def _built(commit: str) -> Path:
    """The binary of a release, built from its commit once."""
    sources = paths.TARGET / "releases" / commit
    binary = sources / "target" / "release" / "weir"
    if not binary.exists():
        sources.mkdir(parents=True, exist_ok=True)
        log, archive = sources / "build.log", sources / "sources.tar"
        run(["git", "archive", "--output", str(archive), commit], log, f"reading {commit}", cwd=paths.PROJECT)
        run(["tar", "-xf", str(archive)], log, f"unpacking {commit}", cwd=sources)
        run(["cargo", "build", "--locked", "--release", "--bin", "weir"], log, f"building {commit}", 3600,
            cwd=sources, env=os.environ | {"CARGO_TARGET_DIR": str(sources / "target")})
    return binary


def main() -> int:
    """Upgrades from each release that was named, or from all."""
    parser = argparse.ArgumentParser(prog="python3 -m faults.upgrade", description=__doc__)
    parser.add_argument("earlier", nargs="*", default=RELEASES, help="binaries of earlier releases, or commits to build them from")
    parser.add_argument("--weir", type=Path, default=paths.WEIR, help="the binary of this release")
    parser.add_argument("--clients", nargs="+", choices=load.FAMILIES, default=load.FAMILIES)
    parser.add_argument("--rate", type=int, default=100, help="records a second, of each client")
    parser.add_argument("--rounds", type=int, default=1, help="how often the cluster goes forth and back before it stays")
    parser.add_argument("--transactions", action="store_true", help="clients read and write in transactions")
    parser.add_argument("--same-levels", action="store_true", help="the earlier binary has the same feature levels: finalize nothing")
    parser.add_argument("--unversioned", action="store_true", help="the earlier binary has no weir.version")
    parser.add_argument("--pack", type=Path, metavar="FILE", help="only leave a cluster's data of the earlier release there")
    options = parser.parse_args()
    same_levels = options.same_levels
    for name in options.earlier:
        options.same_levels = same_levels or name in SAME_LEVELS
        directory = paths.TARGET / "upgrade" / Path(name).name
        shutil.rmtree(directory, ignore_errors=True)
        directory.mkdir(parents=True)
        print(f"from {name}", flush=True)
        with reserved_ports(3 * (len(NODES) + 1)) as ports:
            cluster = Cluster(directory, ports, options.weir.resolve())
            try:
                earlier = Path(name).resolve() if Path(name).is_file() else _built(name)
                if options.pack:
                    pack(cluster, earlier, options.pack)
                    continue
                prepare = install.venv if options.clients == ["librdkafka"] else load.prepare
                prepare()
                roll(cluster, earlier, options.weir.resolve(), options, unversioned=options.unversioned or name == UNVERSIONED)
            except Failure as failure:
                print(f"FAIL: {failure}\nlogs are in {directory}", file=sys.stderr)
                return 1
            finally:
                cluster.end()
    return 0


if __name__ == "__main__":
    sys.exit(main())
