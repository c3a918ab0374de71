"""The earliest Apache Kafka that `weir adopt` takes, and that it moves in by both ways."""

import os
from pathlib import Path

from . import install, java, paths
from .backup import AUTHORIZER, Tool, wait_until
from .brokers import CLUSTER_ID, Kafka, Weir
from .moving import COMPACTED, SETTINGS, overwrite
from .process import run

VERSION = os.environ.get("WEIR_EARLIER_KAFKA", "3.3.2")
LIBS = paths.TARGET / f"kafka-{VERSION}" / "libs"
NAMES = ["codecs", "latest", "ledger", "input"]


class _Earlier(Kafka):
    def _java(self, properties: Path) -> list[str]:
        return _command("kafka.Kafka", str(properties))

    def _format(self, properties: Path) -> None:
        run(_command("kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c", str(properties)),
            self.directory / "format.log", "formatting Kafka's data directory")


def _command(*words: str) -> list[str]:
    """The binding for the log comes first: some releases bring one that says nothing."""
    return [java.binary("java"), *java.SHORT_LIVED, "-Xmx1g", "-cp", f"{LIBS}/slf4j-simple-1.7.36.jar:{LIBS}/*", *words]


def prepare() -> None:
    """Fetches its jars."""
    pom = paths.SOURCES / "kafka" / "earlier.xml"
    install.when_changed(f"kafka-{VERSION}", [pom], lambda: install.copy_jars(pom, LIBS, f"-Dkafka.version={VERSION}"))


def _everything(weir: Tool) -> list[object]:
    """The cleaner may be at work: of the compacted topic the last record of each key counts."""
    read = weir.ask("read", "bank", *NAMES)
    records = {(it[0], it[1], it[4] if it[0] == "latest" else it[2]): it for it in read["records"]}
    return [records, read["offsets"], weir.json("acl", "list"), weir.run("config", "get", "cleanup.policy", "--topic=latest")]


def moves_in(directory: Path) -> str:
    """It is followed by a link, then stopped and adopted."""
    settings = SETTINGS | AUTHORIZER | {"super.users": "User:ANONYMOUS"}
    # With snapshots of its metadata.
    theirs = settings | {"log.segment.bytes": "4000", "metadata.log.max.record.bytes.between.snapshots": "1000"}
    with _Earlier(directory / "kafka", theirs) as kafka, Weir(directory / "linked", settings) as linked:
        old, weir = Tool(kafka.bootstrap), Tool(linked.bootstrap)
        wait_until("it is a broker of its cluster", lambda: old.json("cluster")["brokers"])
        old.run("topic", "create", "ledger", "input", "--partitions=3")
        old.run("topic", "create", "codecs", "--partitions=3", "--config=segment.bytes=1048576")
        old.run("topic", "create", "latest", *COMPACTED)
        old.run("acl", "allow", "shop", "write", "topic:ledger")
        old.run("produce", "input", "--partition=0", lines="record\n" * 20)
        old.ask("transfer", 20)
        old.ask("fill", "codecs", 0)
        overwrite(old, 3)
        weir.run("link", "create", "prod", "--bootstrap", kafka.bootstrap, "--topics=*", "--groups=*")
        weir.run("link", "promote", "prod", "--wait=120")
        expected = _everything(old)
        assert _everything(weir) == expected, "the link has left something out"
    adopted = Weir(directory / "adopted", settings)
    assert Tool().json("adopt", kafka.data, "--data-dir", adopted.data)["losses"] == []
    with adopted:
        weir = Tool(adopted.bootstrap)
        assert _everything(weir) == expected, "the adoption has left something out"
        assert weir.ask("transfer", 2).split() == ["0", "1"]
    return f"Apache Kafka {VERSION}"
