"""Kafka Connect in standalone mode, with Debezium's PostgreSQL connector and the JSON converter's defaults."""

from contextlib import ExitStack
from pathlib import Path

from harness import java, process, views
from servers import PASSWORD, Postgres
from tool import until

CONVERTER = "org.apache.kafka.connect.json.JsonConverter"


class Worker:
    """Runs one connector for each entry of `connectors`, whose name is also its topic prefix and replication slot."""

    def __init__(self, stack: ExitStack, bootstrap: str, database: Postgres, connectors: dict[str, dict[str, str]]) -> None:
        files = [_properties("worker", {
            "bootstrap.servers": bootstrap, "key.converter": CONVERTER, "value.converter": CONVERTER,
            "offset.storage.file.filename": "connect.offsets", "listeners": "http://127.0.0.1:0",
            "plugin.path": str(views.DEBEZIUM.parent), "plugin.discovery": "service_load",
        })]
        for name, settings in connectors.items():
            files.append(_properties(name, {
                "name": name, "topic.prefix": name, "slot.name": name, "plugin.name": "pgoutput",
                "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
                "database.hostname": "127.0.0.1", "database.port": str(database.port), "database.dbname": "postgres",
                "database.user": "ana", "database.password": PASSWORD,
            } | settings))
        self._log = Path("connect.log").resolve()
        self._process = process.start(java.kafka("org.apache.kafka.connect.cli.ConnectStandalone", *files), self._log)
        stack.callback(process.stop, self._process, 0)
        # A slot is active once its connector has finished the snapshot.
        streaming = "select count(*) from pg_stat_replication where state = 'streaming'"
        until("Debezium is streaming", lambda: self.check() or database.one(streaming) == str(len(connectors)), pause=0.5)

    def check(self) -> None:
        """Fails if the worker or one of its tasks has died."""
        is_alive = self._process.poll() is None and "unrecoverable exception" not in self._log.read_text()
        assert is_alive, f"Kafka Connect failed:\n{process.tail(self._log)}"


def _properties(name: str, settings: dict[str, str]) -> str:
    path = Path(f"{name}.properties")
    path.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return str(path)
