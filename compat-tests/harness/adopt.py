"""The suite of `weir adopt`: what Apache Kafka has served, Weir serves, to the clients that have outlived it."""

import hashlib
import os
import random
import shutil
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from . import earlier_kafka, install, java, migrated_kafka
from .backup import AUTHORIZER, Tool, wait_until
from .brokers import CLUSTER_ID, Broker, Kafka, Weir
from .cluster import Cluster
from .moving import NAMES, SETTINGS, SMALL, compare, everything, fill, overwrite, read_by
from .process import run, start, stop
from .suite import Run, Suite
from .tables import Program

KILLS = int(os.environ.get("WEIR_ADOPT_KILLS", "8"))


class _TwoDisks(Kafka):
    """With a second one among its `log.dirs`."""

    def __init__(self, directory: Path, settings: dict[str, str]):
        self.dirs = [directory / "data", directory / "more"]
        super().__init__(directory, settings | {"log.dirs": ",".join(map(str, self.dirs))})

    def _format(self, properties: Path) -> None:
        run(java.kafka("kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c", str(properties)),
            self.directory / "format.log", "formatting Kafka's data directories")


def _digests(dirs: list[Path]) -> dict[Path, str]:
    return {path: hashlib.sha256(path.read_bytes()).hexdigest() for top in dirs for path in top.rglob("*") if path.is_file()}


@contextmanager
def _paused(programs: list[Program]) -> Iterator[None]:
    """The last broker of a Kafka that stops tells of a cluster without brokers, and librdkafka then never connects again."""
    for program in programs:
        program.process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        for program in programs:
            program.process.send_signal(signal.SIGCONT)


def _kill_adoptions(words: list[object], data: Path, seconds: float) -> int:
    """Whenever it is killed, a directory is whole or does not start. Says how often it did not."""
    unfinished = 0
    for _ in range(KILLS):
        process = start([str(Weir.binary), *map(str, words), "--data-dir", str(data)], data.with_suffix(".log"))
        time.sleep(random.uniform(0, seconds))
        process.kill()
        stop(process, 0)
        meta = data / "weir.meta"
        if meta.exists() and meta.read_text().startswith("format"):
            Tool().run("log", "verify", data)
        elif meta.exists():
            unfinished += 1
            served = subprocess.run(Weir(data.parent, {}).command(), capture_output=True, timeout=60, check=False)
            assert served.returncode == 1, served
        shutil.rmtree(data, ignore_errors=True)
    return unfinished


def _node(directory: Path) -> str:
    """Kafka stops under producers, transactions and members, which go on with Weir. Afterwards it starts as it was."""
    settings = SETTINGS | AUTHORIZER | {"super.users": "User:ANONYMOUS"}
    with _TwoDisks(directory / "kafka", settings) as kafka, ExitStack() as programs:
        weir, new = Tool(kafka.bootstrap), Weir(directory / "weir", settings)
        adopt: list[object] = ["adopt", *kafka.dirs, "--config", kafka.directory / "server.properties"]

        def program(name: str, *words: object) -> Program:
            return programs.enter_context(Program(weir.client(*words), directory / f"{name}.txt"))

        fill(weir)
        assert "in use by Kafka" in weir.run(*adopt, "--check", status=1)
        echo = program("echo", "echo", "echo")
        classic = java.kafka("org.apache.kafka.tools.consumer.ConsoleConsumer", f"--bootstrap-server={kafka.bootstrap}", "--topic=echo",
                             "--group=classic", "--from-beginning", "--formatter-property=print.offset=true",
                             "--formatter-property=print.value=false")
        members = [program("member", "member", "member", "echo"), programs.enter_context(Program(classic, directory / "classic.txt"))]
        echo.tell("before\n")
        program("dead", "hold", "dead", "held", 15_000).lines(1)
        alive = program("alive", "hold", "alive", "held", 900_000)
        alive.lines(1)
        read_by(members, ["0"])
        expected = everything(weir)
        with _paused([echo, alive, members[0]]):
            kafka.stop()

        digests = _digests(kafka.dirs)
        checked = weir.json(*adopt, "--check")
        assert (checked["topics"], checked["users"], checked["losses"]) == (len(NAMES) + 2, 1, []), checked
        begun = time.monotonic()
        adopted = weir.json(*adopt, "--data-dir", new.data)
        seconds = time.monotonic() - begun
        assert adopted["cluster_id"] == CLUSTER_ID and adopted["written"]["shared_bytes"] > 0, adopted
        assert adopted["written"]["unverified_bytes"] > 0, adopted
        weir.run("log", "verify", new.data)
        new.listens = kafka.listens
        with new:
            compare(expected, weir)
            echo.tell("after\n")
            alive.tell("\n")
            assert (echo.lines(2), alive.lines(2)[1]) == (["0", "1"], "committed")
            read_by(members, ["0", "1"])
            wait_until("the other transaction has ended", lambda: weir.ask("read", "alive", "held")["records"])
            held, dead = weir.ask("read", "alive", "held"), weir.ask("read", "dead", "held")
            assert ([record[5] for record in held["records"]], held["offsets"], dead["offsets"]) == (["b'alive'"], {"held-0": 7}, {}), held
            overwrite(weir, 3)
            weir.run("topic", "delete", "orders", "--yes")
        programs.close()

        (directory / "killed").mkdir()
        unfinished = _kill_adoptions(adopt, directory / "killed" / "data", 1.2 * seconds)
        assert _digests(kafka.dirs) == digests, "Kafka's files have changed"
        kafka.start()
        compare(expected, weir)
    return f"{adopted['segments']} segments in {seconds:.1f} s; {unfinished} of {KILLS} that were killed were unfinished"


def _cluster(directory: Path) -> str:
    """Of three nodes one is behind, and the others are killed under transactions. Two empty nodes join what is made of them."""
    three = {"offsets.topic.replication.factor": "3", "transaction.state.log.replication.factor": "3"}
    with Cluster("kafka", directory / "kafka", SETTINGS | three | {"min.insync.replicas": "2"}) as kafka:
        weir = Tool(kafka.bootstrap())
        weir.run("topic", "create", "ledger", "input", "--partitions=3", "--replication-factor=3", "--config=min.insync.replicas=2", SMALL)
        with Program(weir.client("transfer", 1_000_000), directory / "transfer.txt") as bank:
            bank.lines(20)
            kafka.brokers[1].stop()
            bank.lines(len(bank.lines(0)) + 20)
            for broker in kafka.brokers.values():
                broker.kill()
            acknowledged = bank.lines(0)
    first, *others = [broker.data for broker in kafka.brokers.values()]
    assert "may contain newer records" in weir.run("adopt", first, "--data-dir", directory / "none", status=1)
    new = Cluster("weir", directory / "weir", SETTINGS | three)
    notes = weir.json("adopt", first, "--from", *others, "--data-dir", new.brokers[1].data)["notes"]
    assert any("node 1 is behind" in note for note in notes) and any("min.insync.replicas" in note for note in notes), notes
    with new:
        weir = Tool(new.bootstrap())
        # The next producer of that name ends what is open.
        weir.ask("transfer", 0)
        read = weir.ask("read", "bank", "ledger", "input")
        ledgers = [[record[4] for record in read["records"] if record[1] == partition] for partition in range(3)]
        assert ledgers == [ledgers[0]] * 3 and ledgers[0][:len(acknowledged)] == acknowledged, (ledgers, acknowledged)
        assert read["offsets"] == {"input-0": int(ledgers[0][-1]) + 1}, read["offsets"]
        weir.run("cluster", "replicate", "ledger", "input")
        wait_until("all have it", lambda: all(len(it["isr"]) == 3 for it in weir.json("topic", "describe", "ledger")[0]["partitions"]))
        new.brokers[1].kill()
        assert Tool(new.bootstrap()).ask("read", "bank", "ledger", "input") == read
    return f"{len(acknowledged)} transactions"


def _brokers(directory: Path) -> str:
    """Each of three nodes is adopted by itself, and the partitions get the replicas that they had."""
    settings = SETTINGS | {"offsets.topic.replication.factor": "3", "transaction.state.log.replication.factor": "3"}

    def partitions(weir: Tool) -> list[dict[str, list[int]]]:
        return [it for topic in weir.json("topic", "describe", "ledger", "input") for it in topic["partitions"]]

    # The last node of a quorum cannot hand anything over.
    with Cluster("kafka", directory / "kafka", settings | {"controlled.shutdown.enable": "false"}) as kafka:
        weir = Tool(kafka.bootstrap())
        weir.run("topic", "create", "ledger", "--partitions=3", "--replication-factor=3", "--config=min.insync.replicas=2", SMALL)
        weir.run("topic", "create", "input", "--partitions=3", "--replication-factor=2")
        weir.ask("transfer", 40)
        expected, replicas = weir.ask("read", "bank", "ledger", "input"), [it["replicas"] for it in partitions(weir)]
        for broker in kafka.brokers.values():
            broker.stop()

    def age(broker: Broker) -> tuple[int, int]:
        found = weir.json("adopt", broker.data, "--brokers=1,2,3", "--check")
        return found["metadata_epoch"], found["metadata_offset"]

    newest, new = max(kafka.brokers.values(), key=age), Cluster("weir", directory / "weir", settings)
    shares = [weir.json("adopt", broker.data, "--brokers=1,2,3", "--from", newest.data, "--data-dir", new.brokers[node].data)
              for node, broker in kafka.brokers.items()]
    assert len({it["fingerprint"] for it in shares}) == 1 and sum(it["partitions"] for it in shares) == len(replicas), shares
    with new:
        weir = Tool(new.bootstrap())
        wait_until("all have their replicas", lambda: [it["replicas"] for it in partitions(weir)
                                                       if len(it["isr"]) == len(it["replicas"])] == replicas)
        assert weir.ask("read", "bank", "ledger", "input") == expected
    return f"{[it['partitions'] for it in shares]} partitions on the brokers"


def _run(run: Run, broker: Broker) -> None:
    """Each check has brokers of its own."""
    if run.kind == "weir":
        run.check("adopt", "adopt.node", lambda: _node(run.directory / "adopt" / "node"))
        run.check("adopt", "adopt.cluster", lambda: _cluster(run.directory / "adopt" / "cluster"))
        run.check("adopt", "adopt.earlier", lambda: earlier_kafka.moves_in(run.directory / "adopt" / "earlier"))
        run.check("adopt", "adopt.migrated", lambda: migrated_kafka.moves_in(run.directory / "adopt" / "migrated"))
        run.check("adopt", "adopt.brokers", lambda: _brokers(run.directory / "adopt" / "brokers"))


def _prepare() -> None:
    install.venv()
    install.classes()
    earlier_kafka.prepare()
    migrated_kafka.prepare()


SUITES = [Suite("adopt", "Apache Kafka's directories, adopted", install.kafka_version, _prepare, body=_run, restarts=False)]
