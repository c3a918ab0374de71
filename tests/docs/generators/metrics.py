"""metrics.md, from the `/metrics` of a cluster and of a single broker with every feature in use."""

import re
import socket
import struct
from collections import defaultdict
from dataclasses import dataclass, field
from pathlib import Path

from brokers import Broker, cluster
from harness import Sandbox, request, wait_for
from interfaces import kafka, workload
from interfaces.metrics import CERTIFICATE

from .markdown import code, codes, document, link, section_of, sentence, table

RELEASES = Path(__file__).resolve().parents[2] / "released" / "releases"
INTRODUCTION = """
# Metrics reference

Every metric that a broker serves at `/metrics` on its admin listener. [Monitoring](../operating/monitoring.md) explains how to
scrape them and which ones to alert on. A metric of an optional feature, such as a cluster link, appears only while the feature
is in use. The label `dir` appears only on a broker with several log directories.
"""
# A metric goes under the title whose pattern matches the longest prefix of its name.
SECTIONS = {
    "Requests, limits and quotas": r"weir_(request|response|fetch|limit|quota)",
    "Connections": r"weir_(connection|accept|network|old_client)",
    "Security": r"weir_(handshakes|logins|tls|audit)",
    "Topics": r"weir_(topic|all_topics)",
    "Partitions": r"weir_(partitions|log_|stalls)",
    "Disks": r"weir_(disk|log_dir|flush|fsyncs|sync|ring|scrub)",
    "Compaction": r"weir_cleaner",
    "Tiered storage": r"weir_(remote|log_local)",
    "Consumer groups": r"weir_group",
    "Share groups": r"weir_share",
    "Transactions": r"weir_transaction",
    "Tables": r"weir_tables",
    "Views": r"weir_view",
    "Cluster links": r"weir_link",
    "Client metrics and traces": r"weir_(client|traces)",
    "Process": r"process_|weir_(build|memory)",
    "Kafka names": r"kafka_",
    "Other metrics": "",
}
CLUSTER = "Cluster only"
# Labels of which every scrape has all values.
ENUMERATED_LABELS = {"kind", "operation", "outcome", "quota", "state", "type"}


@dataclass
class Family:
    kind: str
    help: str
    has_samples: bool = False
    labels: dict[str, set[str]] = field(default_factory=lambda: defaultdict(set))


def page() -> str:
    with Sandbox() as sandbox:
        single = _single_broker(sandbox)
        nodes = cluster(sandbox, *workload.SMALL)
        nodes[0].weir("topic create orders --replication-factor 3")
        nodes[0].weir("produce orders", "record\n")
        families = _complete_scrape([single, *nodes])
        cluster_only = families.keys() - _scrape([single]).keys()
    sections: dict[str, list[tuple[str, ...]]] = {title: [] for title in (*SECTIONS, CLUSTER)}
    for name, family in sorted(families.items()):
        title = CLUSTER if name in cluster_only else section_of(name, SECTIONS)
        sections[title].append((code(name), family.kind, _labels(family), sentence(family.help)))
    sections = {title: rows for title, rows in sections.items() if rows}
    blocks = [INTRODUCTION, "\n".join(f"- {link(title)}" for title in sections)]
    for title, rows in sections.items():
        blocks += [f"## {title}", table(["Metric", "Type", "Labels", "Description"], rows)]
    return document(blocks)


def _single_broker(sandbox: Sandbox) -> Broker:
    """A metric that needs a setting or some activity gets it here."""
    (sandbox.folder / "broker.pem").write_text(sandbox.run(*CERTIFICATE.split()).stdout)
    settings = ["log.dirs=a,b", "ssl.keystore.type=PEM", "ssl.keystore.location=broker.pem"]
    settings += ["weir.traces.slow.ms=600000", f"weir.traces.endpoint=http://{sandbox.address()}"]
    settings += ["remote.log.storage.system.enable=true", "weir.remote.store=store", "weir.metrics.kafka.names.enable=true"]
    broker = Broker(sandbox, *workload.SMALL, *(f"--set={setting}" for setting in settings), tls=True).ready()
    workload.fill(broker)
    broker.weir(f"link create old --bootstrap {workload.link_source(broker)} --topics remote")
    broker.weir("config set --client-metrics all metrics=*")
    kafka.push_telemetry(broker.address)
    _act_as_old_client(broker.address)
    broker.weir("topic create tiered --config remote.storage.enable=true")
    # A table that skips one record and rejects another.
    broker.weir("topic create invalid --config cleanup.policy=compact")
    broker.weir("produce invalid -K :", "a:not JSON\n")
    broker.weir("topic alter invalid --set kv.enable=true --yes")
    broker.weir("kv stats invalid")
    broker.weir("produce invalid -K :", "b:not JSON\n", check=False)
    broker.weir("view create latest --from invalid --on-error skip")
    broker.weir("view wait latest")
    return broker


def _act_as_old_client(address: str) -> None:
    """Sends the headers of ApiVersions 1 and Produce 2, and waits for the broker to close the connection."""
    host, port = address.rsplit(":", 1)
    with socket.create_connection((host, int(port)), timeout=60) as connection:
        for key, version in ((18, 1), (0, 2)):
            connection.sendall(struct.pack(">ihhih", 10, key, version, 0, -1))
        while connection.recv(4096):
            pass


def _complete_scrape(brokers: list[Broker]) -> dict[str, Family]:
    """Waits for a sample of every metric: only samples show labels, and some are collected periodically."""
    listings = "".join(path.read_text() for path in RELEASES.glob("*/metrics.txt"))
    released = set(re.findall(r"(\w+): ", listings))
    families: dict[str, Family] = {}

    def missing() -> set[str]:
        families.update(_scrape(brokers))
        return (released | families.keys()) - {name for name, family in families.items() if family.has_samples}

    try:
        wait_for("a sample of every metric", lambda: not missing())
    except AssertionError:
        raise AssertionError(f"no sample of {sorted(missing())}: extend the workload in {__file__}") from None
    return families


def _scrape(brokers: list[Broker]) -> dict[str, Family]:
    families: dict[str, Family] = {}
    for broker in brokers:
        text = request(broker.admin, "GET", "/metrics").text
        for name, description, kind, samples in re.findall(r"# HELP (\w+) (.*)\n# TYPE \w+ (\w+)\n([^#]*)", text):
            family = families.setdefault(name, Family(kind, description))
            family.has_samples |= bool(samples.strip())
            for label, value in re.findall(r'(\w+)="((?:[^"\\]|\\.)*)"', samples):
                family.labels[label].add(value)
    return families


def _labels(family: Family) -> str:
    return ", ".join(
        code(name) + (f" ({codes(sorted(values))})" if name in ENUMERATED_LABELS else "")
        for name, values in sorted(family.labels.items())
        if name != "le"
    )
