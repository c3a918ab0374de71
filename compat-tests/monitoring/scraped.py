"""Brokers and the Prometheus that scrapes them."""

import json
import re
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import urlencode
from urllib.request import urlopen

from differential import aged, schema
from differential.talk import Talk
from harness import monitoring, paths, process
from harness.brokers import Broker, Kafka, Weir

SECONDS = 180
RULES = Path(__file__).with_name("exporter.yml")
# Values by their labels, written as `name=value,…` without the job.
Values = dict[str, float]


def export(broker: Broker, port: int) -> None:
    """Makes a broker that has not started yet serve Kafka's metrics. Weir uses its admin listener instead of `port`."""
    if isinstance(broker, Kafka):
        broker.java_options = (f"-javaagent:{monitoring.AGENT}=127.0.0.1:{port}:{RULES}",)
    else:
        broker.settings = broker.settings | {"weir.metrics.kafka.names.enable": "true"}


def target(broker: Broker, port: int) -> str:
    return re.findall(r"admin=(\S+)", broker.ready.read_text())[0] if isinstance(broker, Weir) else f"127.0.0.1:{port}"


def connect(broker: Broker) -> Talk:
    return aged._talk(broker.name, broker.bootstrap, schema.load(paths.LIBS))


def wait_for(what: str, condition: Callable[[], object]) -> None:
    end = time.monotonic() + SECONDS
    while not condition():
        assert time.monotonic() < end, f"timed out waiting for {what}"
        time.sleep(0.5)


class Prometheus:
    def __init__(self, address: str):
        self.address = address

    def query(self, expression: str) -> Values:
        with urlopen(f"http://{self.address}/api/v1/query?{urlencode({'query': expression})}", timeout=SECONDS) as response:
            result = json.load(response)["data"]["result"]
        return {",".join(f"{name}={value}" for name, value in sorted(series["metric"].items()) if name != "job"):
                float(series["value"][1]) for series in result}

    def sum(self, expression: str) -> float | None:
        return self.query(f"sum({expression})").get("")

    def await_scrape(self, brokers: int = 1) -> None:
        """Waits until exactly this many brokers are up, according to scrapes that begin after this call."""
        fresh = f"up and timestamp(up) > {time.time()}"
        wait_for("a scrape", lambda: self.sum(fresh) == brokers == self.sum("up"))


@contextmanager
def prometheus(directory: Path, targets: list[str]) -> Iterator[Prometheus]:
    """The targets are the instances 1, 2 and so on."""
    static = [{"targets": [address], "labels": {"instance": str(node)}} for node, address in enumerate(targets, 1)]
    config, log = directory / "prometheus.yml", directory / "prometheus.log"
    config.write_text(json.dumps({"scrape_configs": [{"job_name": "brokers", "scrape_interval": "5s", "static_configs": static}]}))
    with process.reserved_ports(1) as [port]:
        server = process.start([str(monitoring.PROMETHEUS), f"--config.file={config}", f"--web.listen-address=127.0.0.1:{port}",
                                f"--storage.tsdb.path={directory / 'tsdb'}"], log)
        try:
            process.await_line(server, log, "Server is ready", SECONDS)
            yield Prometheus(f"127.0.0.1:{port}")
        finally:
            process.stop(server, 0)
