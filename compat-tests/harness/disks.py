"""The suite of several `log.dirs`: partitions move under Kafka's tools, load and kills; disks of its own making fail and hang. Needs root."""

import base64
import json
import os
import random
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any
from urllib.request import urlopen

from . import install, java
from .backup import REPLICATED, SECONDS, SETTINGS, TABLE, Tool, wait_until
from .brokers import Broker, Weir
from .cluster import Cluster
from .process import run
from .suite import Run, Suite
from .tables import Program

KILLS = int(os.environ.get("WEIR_DISKS_KILLS", "3"))
PARTITIONS = 4
RATE = "replica.alter.log.dirs.io.max.bytes.per.second"


def _with_dirs(broker: Broker, *further: Path) -> None:
    broker.settings = broker.settings | {"log.dirs": ",".join(map(str, [broker.data, *further]))}


def _tool(broker: Broker, main: str, *words: object) -> str:
    log = broker.directory / f"{time.monotonic_ns()}.log"
    run(java.kafka(f"org.apache.kafka.tools.{main}", "--bootstrap-server", broker.bootstrap, *map(str, words)), log, main, SECONDS)
    return log.read_text()


def _log_dirs(broker: Broker) -> dict[str, Any]:
    """What kafka-log-dirs says of node 1, by directory."""
    lines = _tool(broker, "LogDirsCommand", "--describe", "--broker-list", 1).splitlines()
    return {it["logDir"]: it for it in json.loads(next(line for line in lines if line.startswith("{")))["brokers"][0]["logDirs"]}


def _plan(broker: Broker, places: dict[tuple[str, int], Path]) -> list[object]:
    plan = broker.directory / "plan.json"
    moved = [{"topic": topic, "partition": index, "replicas": [1], "log_dirs": [str(to)]} for (topic, index), to in places.items()]
    plan.write_text(json.dumps({"version": 1, "partitions": moved}))
    return ["reassign.ReassignPartitionsCommand", "--reassignment-json-file", plan]


def _gauge(broker: Weir, name: str) -> dict[str, float]:
    """Its values, by directory."""
    admin = dict(word.split("=", 1) for word in broker.ready.read_text().split() if "=" in word)["admin"]
    with urlopen(f"http://{admin.removeprefix('http://')}/metrics", timeout=SECONDS) as answer:
        lines = [line for line in answer.read().decode().splitlines() if line.startswith(f'{name}{{dir="')]
    return {line.split('"')[1]: float(line.split()[-1]) for line in lines}


@contextmanager
def _counting(weir: Tool, topic: str, output: Path) -> Iterator[Program]:
    """A producer that sees no error, and whose records are all there in the end, once each and in order."""
    with Program(weir.client("count", topic, PARTITIONS), output) as counter:
        counter.lines(20)
        yield counter
        _goes_on(counter)
        counter.tell("\n")
        assert counter.process.wait(SECONDS) == 0, counter.log.read_text()
    _has_all(weir, topic, len(counter.lines(0)))


def _goes_on(counter: Program) -> None:
    counter.lines(len(counter.lines(0)) + 5)


def _has_all(weir: Tool, topic: str, count: int) -> None:
    read = [line.split() for line in weir.run("consume", topic, "-e", "-f", "%p %s\\n").splitlines()]
    for index in range(PARTITIONS):
        numbers = [int(number) for partition, number in read if int(partition) == index]
        assert numbers == list(range(count)), f"{topic}-{index} has {len(numbers)} of {count}"


def _system(*words: object) -> None:
    done = subprocess.run(list(map(str, words)), capture_output=True, text=True, timeout=SECONDS, check=False)
    assert done.returncode == 0, f"{words}: {done.stderr}"


@contextmanager
def _disk(image: Path, at: Path, megabytes: int = 400) -> Iterator[Path]:
    """An ext4 in a file, which becomes read-only at an error."""
    at.mkdir(parents=True, exist_ok=True)
    _system("mkfs.ext4", "-q", "-m", 0, image, f"{megabytes}M")
    _system("mount", "-o", "loop,errors=remount-ro", image, at)
    try:
        yield at
    finally:
        _system("umount", "-l", at)
        image.unlink()


def _break(at: Path) -> None:
    """Has the filesystem meet an error, as of its device."""
    device = next(words[0] for line in Path("/proc/mounts").read_text().splitlines() if (words := line.split())[1] == str(at))
    Path(f"/sys/fs/ext4/{Path(device).name}/trigger_fs_error").write_text("1")


def _moves(directory: Path) -> str:
    """An encrypted node empties a directory under load and kills: of records, of a table, and of its groups' offsets."""
    broker, key = Weir(directory, SETTINGS | {"node.id": "1"}), directory / "key"
    key.write_bytes(base64.b64encode(os.urandom(32)))
    key.chmod(0o600)
    broker.settings["weir.encryption.key.file"] = str(key)
    second, third = directory / "second", directory / "third"
    _with_dirs(broker, second, third)
    with broker:
        weir = Tool(broker.bootstrap)
        weir.run("topic", "create", "load", f"--partitions={PARTITIONS}", "--config=internal.segment.bytes=20000")
        weir.run("topic", "create", "users", *TABLE)
        weir.run("produce", "users", "-K:", lines='ada:{"born":1815}\n')
        weir.run("consume", "users", "-e", "--group=readers")
        offsets, rows = weir.json("group", "describe", "readers")[0]["offsets"], weir.rows("users")
        assert min(_gauge(broker, "weir_log_dir_partitions").values()) >= 1
        assert "not in log.dirs" in weir.run("config", "set", "cordoned.log.dirs=/nowhere", "--broker=1", status=1)
        weir.run("config", "set", f"cordoned.log.dirs={broker.data},{second}", "--broker=1")
        wished = {(path.name.rpartition("-")[0], int(path.name.rpartition("-")[2])): third
                  for top in (broker.data, second) for path in top.glob("*-[0-9]") if "metadata" not in path.name}
        with _counting(weir, "load", directory / "count.txt") as counter:
            _tool(broker, *_plan(broker, wished), "--execute", "--replica-alter-log-dirs-throttle", 100)
            assert any(it["isFuture"] for it in _log_dirs(broker)[str(third)]["partitions"])
            weir.run("config", "set", f"{RATE}=2000000", "--broker=1")
            for _ in range(KILLS):
                broker.kill()
                broker.start()
                time.sleep(random.uniform(0, 0.3))
            wait_until("all have moved", lambda: not any(_gauge(broker, "weir_log_dir_arriving_partitions").values()))
            told = _tool(broker, *_plan(broker, wished), "--verify")
            assert told.count("completed successfully") == len(wished), told
        assert (weir.json("group", "describe", "readers")[0]["offsets"], weir.rows("users")) == (offsets, rows)
    assert "load-0" in weir.run("log", "verify", third, "--key-file", key)
    assert "0" * 999 in weir.run("log", "dump", third / "load-0", "--records", "--key-file", key)
    assert all(b"0" * 999 not in path.read_bytes() for path in third.glob("load-*/*.log"))
    weir.run("log", "decrypt", broker.data, "--key-file", key)
    del broker.settings["weir.encryption.key.file"]
    _with_dirs(broker, third)
    with broker:
        _has_all(weir, "load", len(counter.lines(0)))
        assert list(_gauge(broker, "weir_disk_free_bytes")) == [str(broker.data), str(third)]
    return f"{len(wished)} partitions, {KILLS} kills, {PARTITIONS * len(counter.lines(0))} records"


def _failure(directory: Path) -> str:
    """A disk of one of three nodes breaks under load, is missed at a start, and is replaced. In the end that node is needed."""
    cluster, at = Cluster("weir", directory, REPLICATED), directory / "mount"
    one = cluster.brokers[1]
    assert isinstance(one, Weir)
    _with_dirs(one, at)
    with ExitStack() as disks:
        disks.enter_context(_disk(directory / "old.image", at))
        with cluster:
            weir = Tool(cluster.bootstrap())
            weir.run("config", "set", f"cordoned.log.dirs={one.data}", "--broker=1")
            weir.run("topic", "create", "load", f"--partitions={PARTITIONS}", "--replication-factor=3")
            with _counting(weir, "load", directory / "count.txt") as counter:
                assert len(list(at.glob("load-*"))) == PARTITIONS
                _break(at)
                wait_until("it is offline", lambda: _gauge(one, "weir_log_dir_offline")[str(at)])
                _goes_on(counter)
                assert "KafkaStorageException" in _log_dirs(one)[str(at)]["error"]
                assert "disk_offline" in weir.run("cluster", "health", "--output=json", status=1)
                one.stop()
                disks.close()
                one.start()
                assert _gauge(one, "weir_log_dir_offline")[str(at)] and not list(at.iterdir())
                one.stop()
                assert "is offline" in weir.run("log", "repair", "--accept-loss", one.data, status=1)
                disks.enter_context(_disk(directory / "new.image", at))
                weir.run("log", "replace-dir", "--accept-loss", one.data, at)
                one.start()
                wait_until("they are made anew", lambda: len(list(at.glob("load-?"))) == PARTITIONS)
                weir.run("cluster", "status", "--spare", 2, "--wait", SECONDS)
                cluster.brokers[2].kill()
    return f"{PARTITIONS * len(counter.lines(0))} records"


def _hang(directory: Path) -> str:
    """A disk stops answering: the filesystem that has its image is frozen. The others go on, before it is given up and after."""
    broker = Weir(directory, SETTINGS | {"node.id": "1", "log.dir.failure.timeout.ms": "10000"})
    with _disk(directory / "outer.image", directory / "outer", 500) as outer, _disk(outer / "image", directory / "mount") as at:
        _with_dirs(broker, directory / "sound", at)
        with broker:
            weir = Tool(broker.bootstrap)
            for topic, count, cordoned in (("load", PARTITIONS, at), ("stuck", 1, f"{broker.data},{directory / 'sound'}")):
                weir.run("config", "set", f"cordoned.log.dirs={cordoned}", "--broker=1")
                weir.run("topic", "create", topic, f"--partitions={count}")
            weir.run("produce", "stuck", lines="before\n")
            with _counting(weir, "load", directory / "count.txt") as counter:
                _system("fsfreeze", "--freeze", outer)
                try:
                    with Program(weir.client("count", "stuck", 1), directory / "stuck.txt") as stuck:
                        before = len(counter.lines(0))
                        wait_until("it is given up", lambda: time.sleep(0.05) or _gauge(broker, "weir_log_dir_offline")[str(at)])
                        meanwhile = len(counter.lines(0)) - before
                        _goes_on(counter)
                        assert meanwhile > 5 and not stuck.lines(0), meanwhile
                    weir.run("topic", "create", "after")
                    weir.run("produce", "after", lines="served\n")
                finally:
                    _system("fsfreeze", "--unfreeze", outer)
        with broker:
            assert weir.values("stuck")[0] == "before"
    return f"{meanwhile} rounds of writes on the others while it hung"


def _blocked_writes(directory: Path) -> str:
    """Writes block on a frozen filesystem, under more producers than the broker has connection threads. Other clients go on."""
    broker = Weir(directory, SETTINGS | {"node.id": "1", "log.dir.failure.timeout.ms": "600000"})
    stuck_partitions = 4 * max(4, os.cpu_count() or 1)
    with _disk(directory / "image", directory / "mount") as at:
        _with_dirs(broker, at)
        with broker:
            weir = Tool(broker.bootstrap)
            for topic, count, cordoned in (("load", PARTITIONS, at), ("stuck", stuck_partitions, broker.data)):
                weir.run("config", "set", f"cordoned.log.dirs={cordoned}", "--broker=1")
                weir.run("topic", "create", topic, f"--partitions={count}")
            with _counting(weir, "load", directory / "count.txt") as counter, ThreadPoolExecutor(stuck_partitions) as producers:
                _system("fsfreeze", "--freeze", at)
                try:
                    writes = [producers.submit(weir.run, "produce", "stuck", f"--partition={index}", f"--timeout={SECONDS}", lines="late\n")
                              for index in range(stuck_partitions)]
                    wait_until("it is noticed", lambda: "a log directory is not responding" in broker.log.read_text())
                    _goes_on(counter)
                    # New connections are spread over all threads.
                    for _ in range(stuck_partitions):
                        weir.run("topic", "describe", "load")
                    assert _gauge(broker, "weir_log_dir_offline")[str(at)] == 0 and not any(it.done() for it in writes)
                finally:
                    _system("fsfreeze", "--unfreeze", at)
                for write in writes:
                    write.result()
            assert weir.values("stuck") == ["late"] * stuck_partitions
    return f"{stuck_partitions} producers waited for it"


def _only_disk_hangs(directory: Path) -> str:
    """The only disk of a cluster node is frozen under many producers. The node still answers, and the other nodes take over."""
    cluster, partitions = Cluster("weir", directory, REPLICATED), 12 * max(4, os.cpu_count() or 1)
    one = cluster.brokers[1]
    with _disk(directory / "image", one.data) as at, cluster, ThreadPoolExecutor(partitions) as producers:
        weir = Tool(cluster.bootstrap())
        weir.run("topic", "create", "stuck", f"--partitions={partitions}", "--replication-factor=3")
        weir.run("topic", "create", "idle", "--partitions=3", "--replication-factor=3")
        weir.run("cluster", "status", "--spare", 1, "--wait", SECONDS)
        _system("fsfreeze", "--freeze", at)
        try:
            writes = [producers.submit(weir.run, "produce", "stuck", f"--partition={index}", f"--timeout={SECONDS}", lines="late\n")
                      for index in range(partitions)]
            wait_until("it is noticed", lambda: "a log directory is not responding" in one.log.read_text())
            # New connections are spread over all threads.
            for _ in range(partitions):
                assert "stuck" in Tool(one.bootstrap).run("topic", "list")
            listed = subprocess.check_output(["kcat", "-L", "-J", "-t", "idle", "-b", one.bootstrap], timeout=SECONDS)
            assert json.loads(listed)["controllerid"] in (2, 3), "admin clients are sent to the node whose disk hangs"
            # The node leads one of these, on which no write hangs.
            for index in range(3):
                Tool(one.bootstrap).run("produce", "idle", f"--partition={index}", f"--timeout={SECONDS}", lines="meanwhile\n")
        finally:
            _system("fsfreeze", "--unfreeze", at)
        for write in writes:
            write.result()
        assert (weir.values("stuck"), weir.values("idle")) == (["late"] * partitions, ["meanwhile"] * 3)
    return f"{partitions} producers"


def _run(run: Run, broker: Broker) -> None:
    """Each check has brokers of its own."""
    if run.kind == "weir":
        top = run.directory.resolve() / "disks"
        run.check("disks", "disks.moves", lambda: _moves(top / "moves"))
        run.check("disks", "disks.failure", lambda: _failure(top / "failure"))
        run.check("disks", "disks.hang", lambda: _hang(top / "hang"))
        run.check("disks", "disks.blocked_writes", lambda: _blocked_writes(top / "blocked_writes"))
        run.check("disks", "disks.only_disk_hangs", lambda: _only_disk_hangs(top / "only_disk"))


def _prepare() -> None:
    install.venv()
    install.classes()


SUITES = [Suite("disks", "Several disks, with Kafka's tools", install.kafka_version, _prepare, body=_run, restarts=False)]
