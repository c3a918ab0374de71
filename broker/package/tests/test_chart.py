"""The Helm chart: rendered by helm, checked against Kubernetes' API types, and its pods started without Kubernetes."""

import json
import re
import shutil
import subprocess
from typing import Any

import manifests
import yaml

from .brokers import PACKAGE, until
from .pods import NAMESPACE, ZONE, Pods, address, of_kind

OPERATOR_KINDS = ("ServiceMonitor", "PrometheusRule")
EXTERNAL = {"enabled": True, "addresses": [f"weir-{node}.example.com:9094" for node in range(4)]}
MONITORING = {"serviceMonitor": True, "credentialsSecretName": "scraper", "prometheusRule": True, "dashboard": True,
              "labels": {"release": "prometheus"}}


def helm(values: dict[str, Any], release: str = "weir") -> subprocess.CompletedProcess[str]:
    command = [manifests.HELM, "template", release, str(manifests.CHART), "--namespace", NAMESPACE, "--values", "-"]
    return subprocess.run(command, input=json.dumps(values), capture_output=True, text=True, check=False)


def render(values: dict[str, Any], release: str = "weir") -> list[Any]:
    done = helm(values, release)
    assert done.returncode == 0, done.stderr
    return [each for each in yaml.safe_load_all(done.stdout) if each]


class Rendered(Pods):
    """Without brokers."""

    def test_the_plain_manifests_are_current(self) -> None:
        self.assertEqual({path.name for path in (PACKAGE / "kubernetes").iterdir()}, set(manifests.FILES))
        for name in manifests.FILES:
            self.assertEqual((PACKAGE / "kubernetes" / name).read_text(), manifests.render(name), "run manifests.py")

    def test_helm_lints_it_and_its_version_is_the_brokers(self) -> None:
        subprocess.run([manifests.HELM, "lint", "--strict", manifests.CHART], check=True, capture_output=True)
        version = yaml.safe_load((manifests.CHART / "Chart.yaml").read_text())["version"]
        self.assertIn(f'\nversion = "{version}"\n', (PACKAGE.parents[1] / "Cargo.toml").read_text())

    def test_every_option_gives_valid_resources(self) -> None:
        everything = render({
            "image": {"repository": "registry.example.com/weir", "tag": "1.0", "pullSecrets": ["registry"]},
            "replicas": 4, "voters": 5, "controllers": {"enabled": True, "storage": {"className": "small"}},
            "storage": {"size": "1Ti", "className": "fast"}, "security": {"secretName": "own", "tlsSecretName": "tls"},
            "extraEnv": [{"name": "WEIR_LOG", "value": "debug"}], "extraVolumes": [{"name": "more", "emptyDir": {}}],
            "extraVolumeMounts": [{"name": "more", "mountPath": "/more"}], "podAnnotations": {"team": "data"},
            "placement": {"antiAffinity": "preferred", "whenUnsatisfiable": "DoNotSchedule", "rackLabel": ZONE,
                          "nodeSelector": {"disk": "nvme"}, "tolerations": [{"key": "kafka", "operator": "Exists"}],
                          "priorityClassName": "high"},
            "external": EXTERNAL | {"annotations": {"dns": "{host}"}, "loadBalancerSourceRanges": ["10.0.0.0/8"]},
            "rollout": {"waitSeconds": 900}, "monitoring": MONITORING}, "events")
        small = render({
            "replicas": 1, "voters": 1, "security": {"enabled": False}, "placement": {"antiAffinity": "none"},
            "external": {"enabled": True, "type": "NodePort", "addresses": ["192.0.2.1:30092"], "allowPlaintext": True},
            "podDisruptionBudget": False, "monitoring": {"serviceMonitor": True}})
        self.validate([each for each in everything + small if each["kind"] not in OPERATOR_KINDS])

        sets, services = of_kind(everything, "StatefulSet"), of_kind(everything, "Service")
        self.assertEqual({name: each["spec"]["replicas"] for name, each in sets.items()}, {"events": 4, "events-controller": 5})
        for name, each in sets.items():
            pod = each["spec"]["template"]
            self.assertEqual(services[each["spec"]["serviceName"]]["spec"]["selector"], pod["metadata"]["labels"])
            budget = of_kind(everything, "PodDisruptionBudget")[name]["spec"]
            self.assertEqual(budget, {"maxUnavailable": 1, "selector": {"matchLabels": pod["metadata"]["labels"]}})
            self.assertEqual(pod["spec"]["containers"][0]["image"], "registry.example.com/weir:1.0")
            self.assertEqual(pod["spec"]["containers"][0]["lifecycle"]["preStop"]["exec"]["command"][-1], "900")
            self.assertEqual(pod["spec"]["terminationGracePeriodSeconds"], 930)
        self.assertEqual(services["events-3-external"]["metadata"]["annotations"], {"dns": "weir-3.example.com"})
        self.assertEqual(services["events-3-external"]["spec"]["selector"], {"statefulset.kubernetes.io/pod-name": "events-3"})
        self.assertEqual(of_kind(small, "Service")["weir-0-external"]["spec"]["ports"][0]["nodePort"], 30092)
        self.assertEqual(of_kind(small, "PodDisruptionBudget"), {})
        self.assertEqual(of_kind(everything, "PrometheusRule")["events"]["spec"],
                         yaml.safe_load((PACKAGE / "monitoring/alerts.yml").read_text()))
        self.assertEqual(of_kind(everything, "ConfigMap")["events-dashboard"]["data"]["weir.json"],
                         (PACKAGE / "monitoring/dashboard.json").read_text())

    def test_identity_values_reach_the_pods_as_text_and_change_nothing_else(self) -> None:
        labels = {"azure.workload.identity/use": "true", "cost-centre": "010", "no": "null", "size": "1e3", "empty": ""}
        annotations = {"note": 'a: "b" # {{ .Release.Name }}\n---\n<ü>\\', "port": "9644"}
        base = {"replicas": 4, "controllers": {"enabled": True}, "external": EXTERNAL, "rollout": {"restartOnChange": False}}
        resources = render(base | {"serviceAccountName": "123", "podLabels": labels, "podAnnotations": annotations})
        self.validate(resources)
        for name in ("weir", "weir-controller"):
            pod = of_kind(resources, "StatefulSet")[name]["spec"]["template"]
            self.assertEqual(pod["spec"].pop("serviceAccountName"), "123")
            self.assertEqual(pod["metadata"].pop("annotations"), annotations)
            self.assertEqual({key: pod["metadata"]["labels"].pop(key) for key in labels}, labels)
        self.assertEqual(resources, render(base))

    def test_values_of_an_earlier_chart_still_render(self) -> None:
        # `helm upgrade --reuse-values` replaces the chart's defaults with those of the installed release.
        chart = shutil.copytree(manifests.CHART, self.folder / "chart")
        values = yaml.safe_load((chart / "values.yaml").read_text())
        del values["serviceAccountName"], values["podLabels"], values["security"]["kerberosSecretName"]
        (chart / "values.yaml").write_text(yaml.safe_dump(values))
        rendered = subprocess.check_output([manifests.HELM, "template", "weir", chart, "--namespace", NAMESPACE], text=True)
        self.assertEqual(rendered, helm({}).stdout)

    def test_changed_settings_restart_the_pods(self) -> None:
        def template(values: dict[str, Any]) -> Any:
            return of_kind(render(values), "StatefulSet")["weir"]["spec"]["template"]

        self.assertNotEqual(template({}), template({"config": {"num.partitions": 2}}))
        self.assertEqual(template({}), template({"replicas": 6}))

    def test_wrong_values_are_refused(self) -> None:
        wrong: list[tuple[dict[str, Any], str]] = [
            ({"replica": 5}, "replica"), ({"voters": 2}, "voters"), ({"storage": {"size": "50 GB"}}, "size"),
            ({"config": {"node.id": 7}}, "node.id"), ({"security": {"mechanisms": ["PLAIN"]}}, "mechanisms"),
            ({"replicas": 2}, "at least voters"), ({"voters": 1}, "standalone"),
            ({"serviceAccountName": "a\nhostNetwork: true"}, "serviceAccountName"),
            ({"podLabels": {"azure.workload.identity/use": True}}, "string"), ({"podLabels": {"team": "a b"}}, "team"),
            ({"podLabels": {"app.kubernetes.io/name": "kafka"}}, "cannot set app.kubernetes.io/name"),
            ({"podLabels": {"apps.kubernetes.io/pod-index": "0"}}, "cannot set apps.kubernetes.io/pod-index"),
            ({"podLabels": {"statefulset.kubernetes.io/pod-name": "weir-0"}}, "cannot set statefulset"),
            ({"external": EXTERNAL}, "one HOST:PORT per broker"),
            ({"replicas": 4, "external": EXTERNAL, "security": {"enabled": False}}, "allowPlaintext"),
            ({"security": {"enabled": False, "kerberosSecretName": "keys"}}, "needs security.enabled"),
            ({"monitoring": {"serviceMonitor": True}}, "credentialsSecretName")]
        for values, reason in wrong:
            done = helm(values)
            self.assertNotEqual(done.returncode, 0, values)
            self.assertIn(reason, done.stderr)


class Running(Pods):
    """With brokers."""

    def test_four_brokers_with_racks_certificates_and_external_clients(self) -> None:
        tls = self.folder / "tls"
        tls.mkdir()
        key, certificate = re.split(r"(?=-----BEGIN CERTIFICATE)", (self.secrets / "broker.pem").read_text())
        (self.secrets / "broker.pem").unlink()
        for name, text in {"tls.key": key, "tls.crt": certificate, "ca.crt": (self.secrets / "ca.pem").read_text(),
                           "users": 'ana="anas-password"'}.items():
            (tls / name).write_text(text)
        resources = render({
            "replicas": 4, "security": {"tlsSecretName": "tls"}, "placement": {"rackLabel": ZONE}, "external": EXTERNAL,
            # The admin listener is on a loopback address here, where it would be open by default.
            "config": {"num.partitions": 4, "log.retention.ms": 86400000000, "auto.create.topics.enable": False,
                       "weir.admin.listener.name": "CLIENTS"},
            "extraEnv": [{"name": "KAFKA_WEIR_INITIAL_USERS", "valueFrom": {"secretKeyRef": {"name": "tls", "key": "users"}}}],
            "monitoring": MONITORING})
        pods = self.apply(resources, tls=tls)

        def brokers() -> list[tuple[str, str]]:
            told = json.loads(pods[3].run("weir", "cluster", "-b", "weir-0.example.com:9094", "--output", "json").stdout)
            return [(f"{broker['host']}:{broker['port']}", broker["rack"]) for broker in told["brokers"]]

        until(lambda: brokers() == [(f"weir-{node}.example.com:9094", f"zone-{node % 3}") for node in range(4)], brokers)
        pods[3].run("weir", "topic", "create", "orders")
        for partition in range(4):
            pods[0].run("weir", "produce", "orders", "--partition", str(partition), text="a\n")
        self.assertEqual(pods[1].run("weir", "consume", "orders", "-e", "-f", "%s").stdout, "aaaa")
        retention = pods[0].run("weir", "config", "get", "retention.ms", "--topic", "orders", "--output", "json")
        self.assertIn("86400000000", retention.stdout)
        self.assertIn("ana", pods[0].run("weir", "user", "list").stdout)
        for pod in pods.values():
            self.assertNotRegex(pod.said(), "OPEN TO THE NETWORK|has no effect")

        # As Prometheus would.
        (endpoint,) = of_kind(resources, "ServiceMonitor")["weir"]["spec"]["endpoints"]
        name, authority = endpoint["tlsConfig"]["serverName"], tls / endpoint["tlsConfig"]["ca"]["secret"]["key"]
        scrape = ("--cacert", authority, "--resolve", f"{name}:9644:{address(3)}", f"{endpoint['scheme']}://{name}:9644/metrics")
        login = "admin:" + (self.secrets / "admin.password").read_text().strip()
        self.assertIn("weir_partitions_out_of_service", self.curl("--user", login, *scrape).stdout)
        self.assertNotEqual(self.curl(*scrape).returncode, 0)
        pods[3].run(*self.hook(3))
        self.assertEqual(pods[3].stop(), 0)

    def test_separate_controllers(self) -> None:
        pods = self.apply(render({"controllers": {"enabled": True}}))
        pods[0].run("weir", "topic", "create", "orders")
        pods[1].run("weir", "produce", "orders", text="hello\n")
        told = json.loads(pods[2].run("weir", "cluster", "--output", "json").stdout)["brokers"]
        self.assertEqual([broker["id"] for broker in told], [0, 1, 2])
        for pod in pods.values():
            self.assertNotIn("OPEN TO THE NETWORK", pod.said())
        pods[1000].run(*self.hook(1000))
        self.assertEqual(pods[1000].stop(), 0)
        refused = pods[1001].run(*self.hook(1001)[:-2], check=False)
        self.assertIn("node 1001 is needed by ", refused.stdout)
        pods[0].run("weir", "topic", "create", "returns")
        self.assertEqual(pods[2].run("weir", "consume", "orders", "-e", "-f", "%s").stdout, "hello")

    def test_one_broker(self) -> None:
        (pod,) = self.apply(render({"replicas": 1, "voters": 1})).values()
        pod.run("weir", "topic", "create", "orders")
        pod.run("weir", "produce", "orders", text="hello\n")
        self.assertEqual(pod.run("weir", "consume", "orders", "-e", "-f", "%s").stdout, "hello")
