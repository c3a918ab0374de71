"""Alerts and dashboard, evaluated by a Prometheus that scrapes a broker by itself and a cluster of three."""

import json
import os
import re
import tempfile
import unittest
from contextlib import ExitStack
from pathlib import Path
from typing import Any
from urllib.error import HTTPError, URLError
from urllib.parse import urlencode
from urllib.request import ProxyHandler, build_opener

import yaml

from . import secrets
from .brokers import PACKAGE, PROJECT, SECONDS, Broker, free_ports, start, until

PROMETHEUS = Path(os.environ.get("WEIR_PROMETHEUS", PROJECT / "target/tools/prometheus/usr/bin/prometheus"))
ALERTS = PACKAGE / "monitoring/alerts.yml"
DASHBOARD = json.loads((PACKAGE / "monitoring/dashboard.json").read_text())
ALONE, CLUSTER = "weir-alone", "weir-cluster"
# The rows of the dashboard and the groups of alerts that are not for every broker.
JOBS = {"Cluster": [CLUSTER], "weir-cluster": [CLUSTER], "TLS and authentication": [ALONE], "weir-secured": [ALONE],
        "Tiered storage": [ALONE], "weir-tiered": [ALONE]}
# They tell of the machine that the test runs on, or take the first seconds of a cluster for a trend.
BY_CHANCE = {"WeirDiskLow", "WeirDiskFillsUp", "WeirProduceSlow", "WeirRequestsFail", "WeirElectionsGoOn",
             "WeirReplicaFallsBehind", "WeirGroupFallsBehind"}
SELECTOR = re.compile(r"\b(?:weir_\w+|process_\w+|up)\b(?:\{[^}]*\})?")


def panels() -> list[tuple[str, dict[str, str]]]:
    """Each query of the dashboard, with the title of its row."""
    row, found = "", []
    for panel in DASHBOARD["panels"]:
        row = panel["title"] if panel["type"] == "row" else row
        found += [(row, target) for target in panel.get("targets", [])]
    return found


def labels_of(query: str) -> set[str]:
    """The labels that a query selects or groups by."""
    grouped = {name.strip() for names in re.findall(r"\bby \(([^)]*)\)", query) for name in names.split(",")}
    return grouped | set(re.findall(r'(\w+)(?:=|!=|=~|!~)"', query))


class Monitoring(unittest.TestCase):
    """One story, for the brokers and Prometheus take seconds to start."""

    def setUp(self) -> None:
        ending = self.enterContext(ExitStack())
        folder = Path(ending.enter_context(tempfile.TemporaryDirectory(prefix="weir-monitoring-")))
        self.port, *peers = free_ports(4)
        nodes = ",".join(f"{node}@127.0.0.1:{port}" for node, port in enumerate(peers))
        few = ["--set", "offsets.topic.num.partitions=1", "--set", "share.coordinator.state.topic.num.partitions=1"]
        # Its second listener has TLS and logins.
        secured = {"KAFKA_LISTENERS": "PLAINTEXT://127.0.0.1:0,SASL_SSL://127.0.0.1:0",
                   "KAFKA_SASL_ENABLED_MECHANISMS": "SCRAM-SHA-512", "KAFKA_SSL_KEYSTORE_TYPE": "PEM",
                   "KAFKA_SSL_KEYSTORE_LOCATION": f"{secrets.make(folder / 'secrets', 'localhost')}/broker.pem"}
        self.store = folder / "store"
        tiered = ["--set", "remote.log.storage.system.enable=true", "--set", f"weir.remote.store={self.store}",
                  "--set", "remote.log.manager.task.interval.ms=100"]
        self.alone = Broker(ending, folder / "alone", *few, *tiered, environment=secured)
        self.nodes = [Broker(ending, folder / str(node), "--node-id", str(node), "--cluster", nodes, *few)
                      for node in range(3)]
        jobs = [{"job_name": job, "static_configs": [{"targets": [broker.address("admin") for broker in brokers]}]}
                for job, brokers in ((ALONE, [self.alone]), (CLUSTER, self.nodes))]
        settings = {"global": {"scrape_interval": "1s", "evaluation_interval": "1s"}, "rule_files": [str(ALERTS)],
                    "scrape_configs": jobs}
        (folder / "prometheus.yml").write_text(yaml.safe_dump(settings))
        self.log = folder / "prometheus.log"
        start(ending, self.log, PROMETHEUS, f"--config.file={folder}/prometheus.yml", f"--storage.tsdb.path={folder}/tsdb",
              f"--web.listen-address=127.0.0.1:{self.port}", environment={})
        for broker in (self.alone, self.nodes[0]):
            broker.tool("topic", "create", "orders", "--partitions", "3")
            broker.tool("topic", "alter", "orders", "--set", f"min.insync.replicas={1 if broker is self.alone else 3}")
            broker.tool("produce", "orders", text="one\ntwo\n")
            broker.tool("group", "reset", "billing", "--topic", "orders", "--to-earliest", "--execute")
            broker.tool("group", "reset", "workers", "--share", "--topic", "orders", "--to-earliest", "--execute")
        self.alone.tool("topic", "create", "history", "-c", "remote.storage.enable=true", "-c", "local.retention.bytes=0")
        until(self.is_ready, self.log.read_text)

    def is_ready(self) -> bool:
        try:
            return bool(self.query("up"))
        except (URLError, AssertionError):
            return False

    def ask(self, path: str, **parameters: str) -> Any:
        url = f"http://127.0.0.1:{self.port}/api/v1/{path}?{urlencode(parameters)}"
        try:
            with build_opener(ProxyHandler({})).open(url, timeout=SECONDS) as answer:
                return json.load(answer)["data"]
        except HTTPError as refusal:
            with refusal:
                raise AssertionError(f"{parameters}: {refusal.read().decode()}") from None

    def query(self, query: str, job: str | None = None) -> list[dict[str, str]]:
        """The labels of each series that a query gives, of one job or of all."""
        found = [series["metric"] for series in self.ask("query", query=query)["result"]]
        return [labels for labels in found if job is None or labels.get("job") == job]

    def check(self, query: str, job: str, legend: set[str], within: str | None = None) -> None:
        """The query gives something, each of its selectors does, and they have all labels that are named."""
        until(lambda: self.query(query, within), lambda: f"{query} gives nothing for {job}")
        for labels in self.query(query, within):
            self.assertLessEqual(legend, labels.keys(), query)
        for selector in SELECTOR.findall(query):
            series = self.query(selector, job)
            self.assertTrue(series, f"{job} has no {selector}")
            self.assertLessEqual(labels_of(query), series[0].keys(), query)

    def raised(self, job: str) -> set[str]:
        """The alerts whose condition holds, also those that wait for their time."""
        alerts = [alert["labels"] for alert in self.ask("alerts")["alerts"]]
        return {labels["alertname"] for labels in alerts if labels["job"] == job} - BY_CHANCE

    def test_queries_find_their_series_and_alerts_their_faults(self) -> None:
        self.each_panel_shows_something()
        self.each_alert_measures_something()
        until(lambda: not self.raised(ALONE) | self.raised(CLUSTER), lambda: self.ask("alerts"))

        self.nodes[2].process.kill()
        one = {"WeirDown", "WeirPeerDisconnected", "WeirPartitionsUnderReplicated", "WeirPartitionsUnderMinIsr"}
        until(lambda: self.raised(CLUSTER) == one, lambda: self.raised(CLUSTER))
        self.nodes[1].process.kill()
        two = {"WeirNoController", "WeirPartitionsWithoutLeader"}
        until(lambda: self.raised(CLUSTER) >= two, lambda: self.raised(CLUSTER))

        self.assertEqual(self.raised(ALONE), set())
        self.store.rename(self.store.with_name("away"))
        self.alone.tool("produce", "history", text="one\n")
        until(lambda: "WeirRemoteStorageFails" in self.raised(ALONE), lambda: self.raised(ALONE))

        rules = [rule for group in self.ask("rules")["groups"] for rule in group["rules"]]
        self.assertEqual([rule for rule in rules if rule["health"] != "ok"], [])
        self.assertNotIn("error expanding template", json.dumps(rules))

    def each_panel_shows_something(self) -> None:
        self.assertGreater(len(panels()), 30)
        for row, target in panels():
            for job in JOBS.get(row, [ALONE, CLUSTER]):
                query = target["expr"].replace("$job", job).replace("$instance", ".*").replace("$__rate_interval", "1m")
                # A panel leaves out what stands at 0, as all may here.
                query = query.removesuffix(" > 0")
                self.check(query, job, set(re.findall(r"\{\{(\w+)\}\}", target.get("legendFormat", ""))))
        for variable in DASHBOARD["templating"]["list"][1:]:
            selector, label = variable["query"].removeprefix("label_values(").removesuffix(")").rsplit(", ", 1)
            self.check(selector.replace("$job", CLUSTER), CLUSTER, {label})

    def each_alert_measures_something(self) -> None:
        for group in yaml.safe_load(ALERTS.read_text())["groups"]:
            for rule in group["rules"]:
                measured, comparison, _ = rule["expr"].rsplit(" ", 2)
                self.assertIn(comparison, ("<", ">", "==", "!="), rule["alert"])
                for job in JOBS.get(group["name"], [ALONE, CLUSTER]):
                    self.check(measured, job, set(re.findall(r"\$labels\.(\w+)", str(rule["annotations"]))), within=job)
