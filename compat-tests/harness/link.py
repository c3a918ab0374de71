"""The suite of `weir link`: a cluster is followed under load while brokers of both sides die, and the copy takes over."""

import os
import random
import re
import shutil
import signal
import struct
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Any
from urllib.request import urlopen

from . import dump_log, install, java
from .backup import AUTHORIZER, TABLE, Tool, wait_until
from .brokers import Broker, Kafka, Weir
from .cluster import Cluster
from .moving import COMPACTED, NAMES, SETTINGS, SMALL, compare, everything, fill, overwrite, read_by
from .suite import Run, Suite
from .tables import Program

# Of Weir's brokers in each check. Kafka is killed once for each four.
KILLS = int(os.environ.get("WEIR_LINK_KILLS", "4"))
THREE = {"offsets.topic.replication.factor": "3", "transaction.state.log.replication.factor": "3", "default.replication.factor": "3"}
PASSWORD = "not for any log"


def _status(weir: Tool, link: str = "prod") -> Any:
    return weir.json("link", "status", link)


def _problems(weir: Tool, link: str = "prod") -> dict[str, str]:
    return {topic["name"]: topic["problem"] for topic in _status(weir, link)["topics"] if topic["problem"]}


def _await_copied(weir: Tool, link: str = "prod") -> None:
    def is_copied() -> bool:
        status = _status(weir, link)
        topics = [] if any("from an earlier check" in obstacle for obstacle in status["obstacles"]) else status["topics"]
        return bool(topics) and all(topic["lag"] == 0 and not topic["problem"] for topic in topics)

    wait_until("all is copied", is_copied)


def _batches(data: Path, partition: str) -> list[bytes]:
    """Those of a partition that have records, without their leader epochs."""
    log, batches, at = b"".join(path.read_bytes() for path in sorted((data / partition).glob("*.log"))), [], 0
    while at < len(log):
        batch = log[at:at + 12 + struct.unpack_from(">i", log, at + 8)[0]]
        batches += [batch[:12] + batch[16:]] if any(batch[57:61]) else []
        at += len(batch)
    return batches


def _metrics(broker: Broker) -> str:
    admin = re.search(r"admin=(\S+)", (broker.directory / "ready").read_text())
    assert admin
    with urlopen(f"http://{admin[1].removeprefix('http://')}/metrics") as answer:
        return str(answer.read().decode())


def _restart(broker: Broker) -> None:
    time.sleep(random.uniform(0, 0.5))
    broker.kill()
    broker.start()


def _kill_under_transactions(old: Tool, source: Broker, copies: list[Broker]) -> None:
    for turn in range(KILLS):
        # A new one each time: librdkafka may hang once it has lost its only broker.
        with Program(old.client("transfer", 1_000_000), source.directory / "bank.txt") as bank:
            bank.lines(3)
            _restart(copies[turn % len(copies)])
            if turn % 4 == 1:
                _restart(source)
    # The next producer of that name ends what is open.
    old.ask("transfer", 0)


def _console_consumer(bootstrap: str) -> list[str]:
    return java.kafka("org.apache.kafka.tools.consumer.ConsoleConsumer", f"--bootstrap-server={bootstrap}", "--topic=echo",
                      "--group=classic", "--from-beginning", "--formatter-property=print.offset=true",
                      "--formatter-property=print.value=false")


def _from_kafka(directory: Path) -> str:
    """Kafka is followed under Java's and librdkafka's producers and through kills. Its clients go on with Weir."""
    rights = AUTHORIZER | {"super.users": "User:ANONYMOUS"}
    # Weir's own retention would delete most of it.
    here = SETTINGS | rights | {"log.retention.ms": "1000", "log.retention.check.interval.ms": "100"}
    # Else a kill brings back Kafka's deleted records.
    there = SETTINGS | rights | {"log.flush.start.offset.checkpoint.interval.ms": "100", "log.initial.task.delay.ms": "100"}
    with Kafka(directory / "kafka", there) as kafka, Weir(directory / "weir", here) as new, ExitStack() as programs:
        old, weir = Tool(kafka.bootstrap), Tool(new.bootstrap)

        def program(name: str, command: list[str]) -> Program:
            return programs.enter_context(Program(command, directory / f"{name}.txt"))

        fill(old)
        # More than the transactions commit of it.
        old.run("produce", "input", lines="record\n" * 10_000)
        old.run("topic", "create", "java", "not-this", "--partitions=2")
        old.run("acl", "allow", "gone", "read", "topic:ledger")
        made = weir.json("link", "create", "prod", "--bootstrap", kafka.bootstrap, "--topics=*,!not-*", "--groups=*")
        assert len(made["topics"]) == len(NAMES) + 3 and not made["safe_to_switch"], made
        assert "weir link promote prod" in weir.run("produce", "orders", lines="refused\n", status=1)
        assert "promote it first" in weir.run("link", "delete", "prod", status=1)

        program("java", java.kafka("org.apache.kafka.tools.ProducerPerformance", "--topic=java", "--num-records=100000000",
                                   "--record-size=100", "--throughput=500", "--command-property", f"bootstrap.servers={kafka.bootstrap}"))
        wait_until("Java writes", lambda: weir.json("topic", "describe", "java")[0]["partitions"][0]["latest"])
        _kill_under_transactions(old, kafka, [new])
        old.run("topic", "add-partitions", "codecs", "--total=5")
        old.run("config", "set", "min.compaction.lag.ms=1", "--topic=latest")
        old.run("acl", "remove", "--user=gone", "--yes")
        overwrite(old, 3)
        programs.close()

        old.run("produce", "echo", lines="before\n")
        members = [program("member", old.client("member", "member", "echo")), program("classic", _console_consumer(kafka.bootstrap))]
        read_by(members, ["0"])
        assert "members at the source" in weir.run("link", "promote", "prod", "--wait=1", status=1)
        for member in members:
            member.process.terminate()
        wait_until("they have left", lambda: all(group["state"] == "Empty" for group in old.json("group", "list")))
        programs.close()
        promoted = weir.json("link", "promote", "prod", "--wait=120")
        assert promoted["promoted"] and promoted["safe_to_switch"], promoted

        expected = everything(old)
        compare({what: expected[what] for what in [*NAMES, "of transactions", "topics", "offsets", "rules"]}, weir)
        assert weir.run("config", "get", "min.compaction.lag.ms", "--topic=latest").strip() == "1"
        whole = [f"{topic}-{index}" for topic, count in (("ledger", 3), ("codecs", 5), ("java", 2)) for index in range(count)]
        copied = [_batches(new.data, partition) for partition in whole]
        assert copied == [_batches(kafka.data, partition) for partition in whole], "the batches are not Kafka's"

        echo = program("echo", weir.client("echo", "echo"))
        echo.tell("after\n")
        assert echo.lines(1) == ["1"]
        read_by([program("member", weir.client("member", "member", "echo")), program("classic", _console_consumer(new.bootstrap))], ["1"])
        assert weir.ask("transfer", 2).split() == ["0", "1"]
        programs.close()
        weir.run("link", "delete", "prod")
        assert weir.json("link", "list") == []
    weir.run("log", "verify", new.data)
    files = dump_log.find([path for path in new.data.iterdir() if path.name.rsplit("-", 1)[0] in NAMES])
    # The tool takes the time of a batch that the cleaner has emptied for -1, and then finds the index wrong.
    report = dump_log.dump([path for path in files if (path.parent.name, path.suffix) != ("latest-0", ".timeindex")], True)
    assert not report.problems, report.problems
    return f"{sum(map(len, copied))} batches compared; {report.summary()}"


def _disaster(directory: Path) -> str:
    """A cluster follows a broker through failovers, takes over when that is lost, and is followed by it in turn."""
    with Weir(directory / "first", SETTINGS) as first, Cluster("weir", directory / "second", SETTINGS | THREE) as second:
        old, new = Tool(first.bootstrap), Tool(second.bootstrap())
        old.run("topic", "create", "ledger", "input", "held", "tail", "--partitions=3", SMALL)
        old.run("topic", "create", "users", *TABLE)
        old.run("kv", "put", "users", "ann", '{"age":1}')
        new.run("link", "create", "prod", "--bootstrap", first.bootstrap, "--topics=*", "--groups=*")
        _kill_under_transactions(old, first, list(second.brokers.values()))
        _await_copied(new)
        assert new.rows("users") == {"ann": {"age": 1}}
        old.run("kv", "put", "users", "ann", '{"age":2}')
        wait_until("the row is there", lambda: new.rows("users") == {"ann": {"age": 2}})
        assert "weir link promote prod" in new.run("kv", "put", "users", "bob", "{}", status=1)

        with Program(old.client("hold", "open", "held", 900_000), directory / "held.txt") as held:
            held.lines(1)
            wait_until("it is seen", lambda: "a transaction is open at the source: held" in _status(new)["obstacles"])
        read = old.ask("read", "bank", "ledger", "input")
        first.kill()
        assert "--yes" in new.run("link", "promote", "prod", "--force", status=2)
        new.run("link", "promote", "prod", "--force", "--yes")
        # The source's offset for `input` lies beyond that topic's end.
        assert new.ask("read", "bank", "ledger", "input") == read | {"offsets": {"input-0": 0}}
        new.run("produce", "held", "--partition=0", lines="behind the aborted one\n")
        assert [record[2] for record in new.ask("read", "none", "held")["records"]] == [2]
        new.run("kv", "put", "users", "bob", "{}")
        new.run("produce", "tail", "--partition=0", lines="here\n")
        new.ask("transfer", 3)

        first.start()
        old.run("produce", "tail", "--partition=0", lines="never copied\n")
        old.run("transaction", "abort", "open", "--yes")
        old.run("link", "create", "back", "--bootstrap", second.bootstrap(), "--topics=*", "--groups=*")
        assert all("--take-over" in problem for problem in _problems(old, "back").values())
        old.run("link", "alter", "back", "--take-over")
        wait_until("they have stopped", lambda: sorted(name for name, problem in _problems(old, "back").items()
                                                       if "mirrored again" in problem) == ["held", "tail"])
        assert old.values("tail") == ["never copied"]
        old.run("topic", "delete", "held", "tail", "--yes")
        old.run("link", "promote", "back", "--wait=120")
        names = ["ledger", "input", "held", "tail", "users"]
        assert old.ask("read", "none", *names) == new.ask("read", "none", *names) and old.rows("users") == new.rows("users")
    return f"{len(read['records'])} records"


def _promotions(directory: Path) -> str:
    """A broker dies at some moment of each promotion, or its command does. No topic takes writes before its transaction is aborted."""
    topics = [f"moved-{turn}" for turn in range(KILLS)]
    with Weir(directory / "source", SETTINGS) as source, Cluster("weir", directory / "copy", SETTINGS | THREE) as copy:
        old, new = Tool(source.bootstrap), Tool(copy.bootstrap())
        old.run("topic", "create", *topics, "--partitions=3")
        for turn, topic in enumerate(topics):
            old.run("produce", topic, "--partition=0", lines="committed\n")
            new.run("link", "create", topic, "--bootstrap", source.bootstrap, "--topics", topic)
            with Program(old.client("hold", topic, topic, 900_000), directory / "held.txt") as held:
                held.lines(1)
            wait_until("it is seen", lambda: f"a transaction is open at the source: {topic}" in _status(new, topic)["obstacles"])
            promote = ["link", "promote", topic, "--force", "--yes"]
            with Program([str(Weir.binary), *promote, "-b", new.bootstrap], directory / "promote.txt") as command:
                time.sleep(random.uniform(0, 0.6))
                if turn % 2:
                    command.process.kill()
                victim = random.choice(list(copy.brokers.values()))
                victim.kill()
                victim.start()
            new.run(*promote, "--timeout=100")
            new.run("produce", topic, "--partition=0", lines="behind the marker\n")
            assert [record[2] for record in new.ask("read", "none", topic)["records"]] == [0, 3]
            new.run("link", "delete", topic)
    return f"{KILLS} promotions"


def _troubles(directory: Path) -> str:
    """A source with a login; a rate; a source that is cut back, topics made anew, and tombstones that may be gone."""
    secret = directory / "password"
    directory.mkdir(parents=True)
    secret.write_text(PASSWORD)
    secured = {"listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT", "weir.admin.user": "ann", "weir.admin.password.file": str(secret)}
    logins = {name: directory / f"{name}.properties" for name in ("right", "wrong")}
    for login, password in zip(logins.values(), (PASSWORD, "another")):
        login.write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\nsasl.username=ann\nsasl.password={password}\n")
    with _Secured(directory / "source", SETTINGS | secured) as source, Weir(directory / "copy", SETTINGS) as copy:
        old, weir = Tool(source.bootstrap, {"WEIR_COMMAND_CONFIG": str(logins["right"])}), Tool(copy.bootstrap)
        create = ["link", "create", "prod", "--topics=*", "--bootstrap"]
        assert "authentication failed" in weir.run(*create, source.bootstrap, "--source-config", logins["wrong"], status=1)
        assert "this same cluster" in weir.run(*create, copy.bootstrap, status=1)
        assert weir.json("link", "list") == []

        old.run("topic", "create", "slow", "cut", "anew")
        old.run("produce", "cut", lines="stays\n")
        for _ in range(3):
            old.run("produce", "slow", lines="x" * 100_000 + "\n")
        weir.run(*create, source.bootstrap, "--source-config", logins["right"], "--max-rate=100")
        wait_until("the first has come", lambda: weir.values("slow"))
        time.sleep(1)
        assert len(weir.values("slow")) == 1 and 'weir_link_lag_offsets{link="prod",topic="slow"} 2' in _metrics(copy)
        assert "link none does not exist" in weir.run("topic", "create", "marked", "--config=weir.link=none", status=1)
        weir.run("link", "alter", "prod", "--max-rate=0")
        _await_copied(weir)
        _is_not_spliced(old, weir, None)
        _is_not_spliced(old, weir, copy)
        _doubts(old, weir)

        source.stop()
        shutil.copytree(source.data, directory / "earlier")
        source.start()
        old.run("produce", "cut", lines="is lost\n")
        _await_copied(weir)
        copy.stop()
        source.stop()
        shutil.rmtree(source.data)
        shutil.move(directory / "earlier", source.data)
        source.start()
        old.run("produce", "cut", lines="takes its offset\nand one more\n")
        old.run("topic", "delete", "anew", "--yes")
        old.run("topic", "create", "anew")
        old.run("produce", "anew", lines="of another topic\n")
        copy.start()
        wait_until("both are noticed", lambda: sum("mirrored again" in problem for problem in _problems(weir).values()) == 2)
        assert "truncated" in _problems(weir)["cut"] and "recreated" in _problems(weir)["anew"]
        assert (weir.values("cut"), weir.values("anew")) == (["stays", "is lost"], [])
        assert 'weir_link_problems{link="prod"} 2' in _metrics(copy)
        weir.run("topic", "delete", "cut", "anew", "--yes")
        _await_copied(weir)
        assert (weir.values("cut"), weir.values("anew")) == (old.values("cut"), ["of another topic"])
    assert PASSWORD not in copy.log.read_text() + weir.run("log", "dump", copy.data / "__cluster_metadata-0")
    return "noticed"


def _is_not_spliced(old: Tool, weir: Tool, stalled: Broker | None) -> None:
    """A topic is made anew, with a record where the copy ends, while the link pauses for its rate or that broker stalls."""
    old.run("topic", "create", "paused")
    weir.run("link", "alter", "prod", f"--max-rate={0 if stalled else 30_000}")
    old.run("produce", "paused", lines="x" * 100_000 + "\n")
    _await_copied(weir)
    if stalled:
        stalled.process.send_signal(signal.SIGSTOP)
        # The fetch that is under way gets an empty answer.
        time.sleep(0.8)
    old.run("topic", "delete", "paused", "--yes")
    old.run("topic", "create", "paused")
    for _ in range(2):
        old.run("produce", "paused", lines="of another topic\n")
    old.run("produce", "slow", lines="behind the pause\n")
    if stalled:
        stalled.process.send_signal(signal.SIGCONT)
    wait_until("the link goes on", lambda: weir.values("slow") == old.values("slow"))
    wait_until("it is noticed", lambda: "recreated" in _problems(weir).get("paused", ""))
    assert len(weir.values("paused")) == 1
    weir.run("link", "alter", "prod", "--max-rate=0")
    old.run("topic", "delete", "paused", "--yes")
    # Else a look that began before would make it here once more.
    wait_until("it is missed", lambda: "deleted at the source" in _problems(weir).get("paused", ""))
    weir.run("topic", "delete", "paused", "--yes")
    _await_copied(weir)


def _doubts(old: Tool, weir: Tool) -> None:
    """A compacted topic whose note is of two days ago stands in the way of a promotion, until that is accepted."""
    old.run("topic", "create", "keyed", *COMPACTED)
    _await_copied(weir)
    wait_until("it has a note", lambda: "weir.link.whole" in weir.run("config", "list", "--topic=keyed"))
    old.run("produce", "keyed", "-K:", lines="key:since\n")

    def is_doubted() -> bool:
        # Each time: a renewal may have been under way.
        weir.run("config", "set", f"weir.link.whole={int(time.time() - 2 * 86_400) * 1000}/0/86400000", "--topic=keyed")
        return "deletions may have been missed: keyed" in _status(weir)["obstacles"]

    wait_until("it is doubted", is_doubted)
    old.run("produce", "keyed", "-K:", lines="other:goes on\n")
    wait_until("it is still copied", lambda: len(weir.values("keyed")) == 2)
    weir.run(*_problems(weir)["keyed"].split("`")[1].split()[1:])
    _await_copied(weir)


class _Secured(Weir):
    """Its listener wants a login."""

    def command(self) -> list[str]:
        command = super().command()
        at = command.index("--listen")
        command[at:at + 2] = ["--set", f"listeners=PLAINTEXT://{command[at + 1]}"]
        return command


def _run(run: Run, broker: Broker) -> None:
    """Each check has brokers of its own."""
    if run.kind == "weir":
        run.check("link", "link.kafka", lambda: _from_kafka(run.directory / "link" / "kafka"))
        run.check("link", "link.disaster", lambda: _disaster(run.directory / "link" / "disaster"))
        run.check("link", "link.promotions", lambda: _promotions(run.directory / "link" / "promotions"))
        run.check("link", "link.troubles", lambda: _troubles(run.directory / "link" / "troubles"))


def _prepare() -> None:
    install.venv()
    install.classes()


SUITES = [Suite("link", "Apache Kafka, followed by a link", install.kafka_version, _prepare, body=_run, restarts=False)]
