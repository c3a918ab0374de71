"""Brokers with tiered storage in a folder, `store`, beside their data directory."""

import os
import shutil
from pathlib import Path

from . import brokers, install, java, paths
from .process import run

PROFILE = "tiered"
PLUGIN = paths.TARGET / "tiered-plugin"
# Kafka ships no storage plugin. LocalTieredStorage is one of its test fixtures.
PLUGIN_SETTINGS = {
    "remote.log.storage.manager.class.name": "org.apache.kafka.server.log.remote.storage.LocalTieredStorage",
    "remote.log.metadata.manager.listener.name": "PLAINTEXT",
    "rlmm.config.remote.log.metadata.topic.replication.factor": "1",
    "rlmm.config.remote.log.metadata.topic.min.isr": "1",
    "rlmm.config.remote.log.metadata.topic.num.partitions": "1",
    "log.initial.task.delay.ms": "100",
}


def plugin_settings(store: Path) -> dict[str, str]:
    """What Kafka needs in place of `weir.remote.store`."""
    return PLUGIN_SETTINGS | {"rsm.config.dir": str(store)}


def with_plugin(command: list[str]) -> list[str]:
    """Adds the plugin to the class path of a Java command, and downloads it if necessary."""
    def download() -> None:
        shutil.rmtree(PLUGIN, ignore_errors=True)
        for artifact in ("kafka-storage", "kafka-clients"):
            run([java.binary("mvn"), "-q", "-B", install.DEPENDENCY_PLUGIN.removesuffix("-dependencies"),
                 f"-Dartifact=org.apache.kafka:{artifact}:{install.kafka_version()}:jar:test-fixtures", f"-DoutputDirectory={PLUGIN}"],
                paths.TARGET / "tiered-maven.log", f"fetching the test fixtures of {artifact} with Maven", cwd=paths.TARGET)

    install.when_changed("tiered-plugin", [paths.SOURCES / "kafka" / "pom.xml"], download)
    place = command.index("-cp") + 1
    return [*command[:place], f"{command[place]}{os.pathsep}{PLUGIN}/*", *command[place + 1:]]


class Kafka(brokers.Kafka):
    """Apache Kafka with LocalTieredStorage."""

    def _properties(self, port: int, controller: int) -> dict[str, str]:
        return super()._properties(port, controller) | plugin_settings(self.directory / "store")

    def _java(self, properties: Path) -> list[str]:
        return with_plugin(super()._java(properties))


class Weir(brokers.Weir):
    """Weir with a folder as its store."""

    def command(self) -> list[str]:
        store = self.directory / "store"
        store.mkdir(exist_ok=True)
        return [*super().command(), "--set", f"weir.remote.store={store}"]


BROKERS = {"kafka": Kafka, "weir": Weir}
