"""Kafka's tools for several brokers, against three of them: what lacks replicas, who leads, how far each has come, who reads
where, what moves, and who leaves."""

import json
import re
import shutil
import time
from contextlib import ExitStack
from pathlib import Path

from . import install, java
from .brokers import CLUSTER_ID, COMMON, Broker, Kafka, Weir
from .process import Failure, reserved_ports, run, start, stop
from .suite import Run, Suite

NODES = (1, 2, 3)
TOPIC = "spread"
SECONDS = 120

# The lead moves when a tool asks for it, and not by itself; consumers read in their own rack.
SETTINGS = COMMON | {
    "auto.leader.rebalance.enable": "false",
    "offsets.topic.replication.factor": "3",
    "replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector",
}


class _KafkaMember(Kafka):
    """One of three: its data directory is made for its own id."""

    def _format(self, properties: Path) -> None:
        run(java.kafka("kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c", str(properties)),
            self.directory / "format.log", "formatting Kafka's data directory")


class Cluster:
    """Brokers that know each other."""

    def __init__(self, kind: str, directory: Path, common: dict[str, str] = SETTINGS, nodes: tuple[int, ...] = NODES):
        self.directory = directory
        directory.mkdir(parents=True, exist_ok=True)
        # Of each node the one for the others, and one for clients.
        self._reserved = ExitStack()
        ports = self._reserved.enter_context(reserved_ports(2 * len(nodes)))
        voters = ",".join(f"{node}@127.0.0.1:{port}" for node, port in zip(nodes, ports))
        self.brokers: dict[int, Broker] = {}
        for place, node in enumerate(nodes):
            settings = common | {"node.id": str(node), "controller.quorum.voters": voters, "broker.rack": f"rack-{node}"}
            if kind == "weir":
                secret = directory / "secret"
                secret.write_text("a secret of three brokers")
                secret.chmod(0o600)
                settings |= {"weir.cluster.secret.file": str(secret)}
                self.brokers[node] = Weir(directory / str(node), settings)
                self.brokers[node].listens = f"127.0.0.1:{ports[len(nodes) + place]}"
            else:
                broker = _KafkaMember(directory / str(node), settings)
                broker._ports = [ports[len(nodes) + place], ports[place]]
                self.brokers[node] = broker

    def __enter__(self) -> "Cluster":
        with ExitStack() as started:
            started.push(self._reserved)
            for broker in self.brokers.values():
                started.callback(broker.kill)
                broker.launch()
            for broker in self.brokers.values():
                broker.await_ready()
            self._started = started.pop_all()
        return self

    def __exit__(self, *problem) -> None:
        self._started.close()

    def bootstrap(self) -> str:
        """The addresses of those that run."""
        return ",".join(broker.bootstrap for broker in self.brokers.values() if broker.process)

    def tool(self, main: str, *arguments: str, command: tuple[str, ...] = ()) -> str:
        """What a tool of Kafka's prints. `command` is what has to stand before the brokers' addresses."""
        log = self.directory / f"{time.monotonic_ns()}.log"
        run(java.kafka(f"org.apache.kafka.tools.{main}", *command, "--bootstrap-server", self.bootstrap(), *arguments),
            log, main, SECONDS)
        return log.read_text()

    def topics(self, *arguments: str) -> str:
        """What kafka-topics prints."""
        return self.tool("TopicCommand", *arguments)

    def leader(self, topic: str = TOPIC) -> tuple[int, list[int], list[int]]:
        """The leader of a topic's partition, its replicas, and those in sync."""
        line = self.topics("--describe", "--topic", topic)
        found = re.search(r"Leader: (\S+)\s+Replicas: (\S+)\s+Isr: (\S+)", line)
        assert found, line
        leader, replicas, in_sync = found.groups()

        def numbers(text: str) -> list[int]:
            return [int(number) for number in text.split(",")]

        return int(leader) if leader != "none" else -1, numbers(replicas), numbers(in_sync)


def _await(what: str, look, pause: float = 0) -> None:
    """Waits until something is so."""
    end = time.monotonic() + SECONDS
    while not look():
        assert time.monotonic() < end, f"not so after {SECONDS} s: {what}"
        time.sleep(pause)


def _check(text: str, *wanted: str) -> None:
    for part in wanted:
        assert part in text, f"{part!r} is not in {text!r}"


def _leaders(cluster: Cluster) -> str:
    """A broker dies, and comes back: what lacks replicas is named, and the lead returns when it is asked for."""
    cluster.topics("--create", "--topic", TOPIC, "--partitions", "1", "--replication-factor", "3",
                   "--config", "min.insync.replicas=3")

    def lacking(which: str) -> str:
        return cluster.topics("--describe", f"--{which}-partitions")

    _, [preferred, *_], _ = cluster.leader()
    _await("all are in sync", lambda: len(cluster.leader()[2]) == 3)
    for which in ("under-replicated", "under-min-isr"):
        assert f"Topic: {TOPIC}" not in lacking(which)

    cluster.brokers[preferred].kill()
    _await("a replica is out of sync", lambda: len(cluster.leader()[2]) == 2)
    for which in ("under-replicated", "under-min-isr"):
        _check(lacking(which), f"Topic: {TOPIC}")
    assert cluster.leader()[0] not in (preferred, -1)

    cluster.brokers[preferred].start()
    _await("all are in sync again", lambda: len(cluster.leader()[2]) == 3)
    assert cluster.leader()[0] != preferred

    def elect() -> str:
        return cluster.tool("LeaderElectionCommand", "--election-type", "preferred", "--topic", TOPIC, "--partition", "0")

    _check(elect(), f"Successfully completed leader election (PREFERRED) for partitions {TOPIC}-0")
    assert cluster.leader()[0] == preferred
    _check(elect(), f"Valid replica already elected for partitions {TOPIC}-0")
    return f"the lead went back to {preferred}"


def _quorum(cluster: Cluster) -> str:
    """All nodes vote on the metadata, and follow it to its end."""
    status = cluster.tool("MetadataQuorumCommand", "describe", "--status")
    leader = re.search(r"LeaderId:\s+(\d+)", status)
    assert leader and int(leader[1]) in NODES, status
    [voters] = [line for line in status.splitlines() if line.startswith("CurrentVoters:")]
    assert [int(node) for node in re.findall(r'"id": (\d+)', voters)] == list(NODES), status

    def has_followed() -> bool:
        lines = cluster.tool("MetadataQuorumCommand", "describe", "--replication").splitlines()
        columns = next(line for line in lines if line.startswith("NodeId")).split()
        rows = [dict(zip(columns, line.split())) for line in lines if re.match(r"\d+\s", line)]
        assert sorted(int(row["NodeId"]) for row in rows) == list(NODES), lines
        assert sorted(row["Status"] for row in rows) == ["Follower", "Follower", "Leader"], lines
        # Kafka's leader writes all the time, and its followers are a little behind.
        return all(int(row["Lag"]) <= 2 for row in rows)

    _await("all have the metadata", has_followed)
    return f"{leader[1]} leads {len(NODES)} voters"


def _racks(cluster: Cluster) -> str:
    """A consumer in each rack reads all that there is, and what comes while it waits."""
    topic, half = "racks", 1_000
    cluster.topics("--create", "--topic", topic, "--partitions", "3", "--replication-factor", "3")

    def produce() -> None:
        cluster.tool("ProducerPerformance", "--topic", topic, "--num-records", str(half), "--record-size", "100",
                     "--throughput", "-1")

    produce()
    with ExitStack() as ends:
        outputs = []
        for node in NODES:
            output = cluster.directory / f"consumed-{node}"
            command = java.kafka("org.apache.kafka.tools.consumer.ConsoleConsumer", "--bootstrap-server",
                                 cluster.bootstrap(), "--topic", topic, "--from-beginning", "--command-property",
                                 f"client.rack=rack-{node}")
            with open(output, "wb") as file:
                ends.callback(stop, start(command, output.with_suffix(".log"), stdout=file), 0)
            outputs.append(output)
        # Between the records stand lines of the consumers' log.
        record = re.compile(rb"^[A-Z]{100}$", re.MULTILINE)

        def read() -> list[int]:
            return [len(record.findall(output.read_bytes())) for output in outputs]

        for count in (half, 2 * half):
            _await(f"each has {count} records", lambda: read() == [count] * len(NODES), pause=0.1)
            if count == half:
                produce()
    return f"{2 * half} records in each rack"


def _reassign(cluster: Cluster) -> str:
    """A move that is throttled is listed, and cancelled; one that is not takes the partition to another broker."""
    # Weir throttles no log below 16 MiB.
    topic, count, plan = "moved", 20_000, cluster.directory / "plan.json"
    cluster.topics("--create", "--topic", topic, "--replica-assignment", "1")
    cluster.tool("ProducerPerformance", "--topic", topic, "--num-records", str(count), "--record-size", "1000",
                 "--throughput", "-1")
    plan.write_text(json.dumps({"version": 1, "partitions": [{"topic": topic, "partition": 0, "replicas": [3]}]}))

    def reassign(*arguments: str) -> str:
        return cluster.tool("reassign.ReassignPartitionsCommand", *arguments)

    def by_plan(*arguments: str) -> str:
        return reassign(*arguments, "--reassignment-json-file", str(plan))

    _check(by_plan("--execute", "--throttle", "10000"), f"Successfully started partition reassignment for {topic}-0")
    _check(reassign("--list"), f"{topic}-0: replicas: 3,1. adding: 3. removing: 1.")
    _check(by_plan("--cancel"), f"Successfully cancelled partition reassignment for: {topic}-0")
    _await("it is where it was", lambda: cluster.leader(topic) == (1, [1], [1]))

    _check(by_plan("--execute"), f"Successfully started partition reassignment for {topic}-0")
    _await("it has moved", lambda: cluster.leader(topic) == (3, [3], [3]))
    _check(by_plan("--verify"), f"Reassignment of partition {topic}-0 is completed")
    _check(cluster.tool("GetOffsetShell", "--topic", topic), f"{topic}:0:{count}")
    return f"{count} records went from 1 to 3"


def _recreate(cluster: Cluster) -> str:
    """A group has no offsets for a recreated topic, whether or not its coordinator had a replica of the deleted one."""
    group, count = "recreated", 5
    topics = {f"recreated-{node}": node for node in NODES[:2]}

    def create() -> None:
        for topic, node in topics.items():
            cluster.topics("--create", "--topic", topic, "--replica-assignment", str(node))
            cluster.tool("ProducerPerformance", "--topic", topic, "--num-records", str(count), "--record-size", "100",
                         "--throughput", "-1")

    def consume() -> None:
        total = count * len(topics)
        output = cluster.tool("consumer.ConsoleConsumer", "--include", "recreated-.*", "--group", group, "--from-beginning",
                              "--max-messages", str(total), "--timeout-ms", "30000")
        _check(output, f"Processed a total of {total} messages")

    create()
    consume()
    offsets = cluster.tool("consumer.group.ConsumerGroupCommand", "--describe", "--group", group)
    assert all(re.search(rf"{topic}\s+0\s+{count}\s", offsets) for topic in topics), offsets
    cluster.topics("--delete", "--topic", "recreated-.*")
    create()
    consume()
    return "no record was skipped"


def _unregister(cluster: Cluster) -> str:
    """A broker that is gone is unregistered, and the next one with its id gets its replicas."""
    topic, gone = "kept", cluster.brokers[2]
    cluster.topics("--create", "--topic", topic, "--partitions", "1", "--replication-factor", "3")
    _await("all are in sync", lambda: len(cluster.leader(topic)[2]) == 3)
    gone.kill()

    def is_unregistered() -> bool:
        try:
            return "Broker 2 is no longer registered" in cluster.tool("ClusterTool", "--id", "2", command=("unregister",))
        except Failure:
            # Weir refuses for one that was heard a moment ago.
            return False

    _await("it is unregistered", is_unregistered)
    if isinstance(gone, Weir):
        # Kafka's would lose its vote on the metadata with its disk.
        shutil.rmtree(gone.data)
    gone.start()
    _await("all are in sync again", lambda: len(cluster.leader(topic)[2]) == 3)
    return "2 has left, and is back"


def _run(run: Run, _: Broker) -> None:
    checks = {"cluster.leaders": _leaders, "cluster.quorum": _quorum, "cluster.racks": _racks,
              "cluster.reassign": _reassign, "cluster.recreate": _recreate, "cluster.unregister": _unregister}
    if not any(map(run.wants, checks)):
        return
    with Cluster(run.kind, run.directory / "cluster") as cluster:
        for name, check in checks.items():
            run.check("cluster", name, lambda: check(cluster))


SUITES = [
    Suite("cluster", "Kafka's tools on three brokers", install.kafka_version, install.classes, body=_run, restarts=False),
]
