"""The manifests for three brokers, Kubernetes' and compose's: their containers are started with what they say.

Neither Kubernetes nor an engine takes part. The three share a network that has only the loopback, so each has an address of
that, and listens there where its manifest says every address.
"""

import json
import os
import re
import subprocess
import sys
import tempfile
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import yaml

from . import secrets
from .brokers import PACKAGE, until
from .container import Container
from .image import built

MANIFESTS = PACKAGE / "kubernetes"
NAMESPACE = "shop"
# The oldest that the manifest is for, and the newest of which there are schemas.
KUBERNETES = ("1.28", "1.37")
USER = 1000


def address(node: int) -> str:
    """That of a container."""
    return f"127.0.0.{10 + node}"


def resource(file: str, kind: str) -> Any:
    """The only one of a kind in a manifest."""
    (found,) = (each for each in yaml.safe_load_all((MANIFESTS / file).read_text()) if each["kind"] == kind)
    return found


class Three(unittest.TestCase):
    """What the tests of both share."""

    def setUp(self) -> None:
        self.ending = self.enterContext(ExitStack())
        self.folder = Path(self.ending.enter_context(tempfile.TemporaryDirectory(prefix="weir-three-")))
        self.secrets = secrets.make(self.folder / "secrets", f"*.weir-nodes.{NAMESPACE}.svc", group=USER, days=20)
        # It holds the network, until its input ends.
        self.network = self.ending.enter_context(subprocess.Popen(
            ["unshare", "--net", "sh", "-c", "echo && cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        assert self.network.stdout
        self.network.stdout.readline()

    def start(self, node: int, environment: dict[str, str], secrets_at: str, names: list[str]) -> Container:
        """Starts a container on a volume as a cloud makes it; `names` are those of all three."""
        data = self.folder / f"data-{node}"
        if not data.exists():
            (data / "lost+found").mkdir(parents=True, mode=0o700)
            os.chown(data, 0, USER)
            data.chmod(0o2775)
        # What the image's defaults say.
        environment = {"KAFKA_WEIR_ADMIN_LISTEN": "0.0.0.0:9644"} | environment
        own = {name: re.sub(r"(?<=://):|^0\.0\.0\.0:", f"{address(node)}:", value) for name, value in environment.items()}
        hosts = "\n".join(f"{address(other)} {name}" for other, name in enumerate(names))
        _, root, config = built()
        container = Container(root, config, data, own, mounts={secrets_at: self.secrets}, network=self.network.pid, names=hosts)
        return self.ending.enter_context(container)

    def await_answer(self, container: Container, node: int, port: int, path: str) -> None:
        """Waits until a probe is content."""
        curl = ["nsenter", f"--target={self.network.pid}", "--net", "curl", "-sf", "--noproxy", "*", "--max-time", "3",
                f"http://{address(node)}:{port}{path}"]
        until(lambda: container.process.poll() is not None or not subprocess.run(curl, capture_output=True).returncode,
              container.said)
        self.assertIsNone(container.process.poll(), container.said())


class Compose(Three):
    """compose-cluster.yaml."""

    def test_three_are_a_cluster(self) -> None:
        services = yaml.safe_load((PACKAGE / "compose-cluster.yaml").read_text())["services"]
        (self.secrets / "cluster.secret").rename(self.secrets / "cluster")
        three = [self.start(node, service["environment"], "/run/secrets", list(services))
                 for node, service in enumerate(services.values())]
        for node, container in enumerate(three):
            self.await_answer(container, node, 9644, "/readyz")
        three[0].run("weir", "topic", "create", "orders")
        three[0].run("weir", "produce", "orders", text="hello\n")
        # Those on the host are told the ports that are published to them.
        told = json.loads(three[0].run("weir", "cluster", "-b", "weir-0:9092", "--output", "json").stdout)["brokers"]
        self.assertEqual([[f"127.0.0.1:{broker['port']}:9092"] for broker in told],
                         [service["ports"] for service in services.values()])
        self.assertEqual(three[0].stop(), 0)
        self.assertEqual(three[1].run("weir", "consume", "orders", "-e", "-f", "%s").stdout, "hello")


class Kubernetes(Three):
    """The folder kubernetes."""

    def setUp(self) -> None:
        super().setUp()
        self.set = resource("weir.yaml", "StatefulSet")["spec"]
        (self.spec,) = self.set["template"]["spec"]["containers"]
        self.hook = self.spec["lifecycle"]["preStop"]["exec"]["command"]
        self.names = [f"weir-{node}.{self.set['serviceName']}.{NAMESPACE}.svc" for node in range(self.set["replicas"])]

    def pod(self, node: int, settings: str) -> Container:
        """Starts a pod's container with the variables that the kubelet would give it."""
        fields = {"metadata.labels['apps.kubernetes.io/pod-index']": str(node), "metadata.namespace": NAMESPACE}
        config = resource(settings, "ConfigMap")
        self.assertEqual(self.spec["envFrom"], [{"configMapRef": {"name": config["metadata"]["name"]}}])
        variables: dict[str, str] = config["data"]
        for each in self.spec["env"]:
            variables[each["name"]] = (fields[each["valueFrom"]["fieldRef"]["fieldPath"]] if "valueFrom" in each
                                       else re.sub(r"\$\((\w+)\)", lambda name: variables[name[1]], each["value"]))
        mounts = {mount["name"]: mount["mountPath"] for mount in self.spec["volumeMounts"]}
        self.assertEqual({mounts["data"]}, set(built()[2]["Volumes"]))
        return self.start(node, variables, mounts["secrets"], self.names)

    def await_probes(self, pod: Container, node: int) -> None:
        ports = {port["name"]: port["containerPort"] for port in self.spec["ports"]}
        for probe in ("startupProbe", "livenessProbe", "readinessProbe"):
            asked = self.spec[probe]["httpGet"]
            self.await_answer(pod, node, ports[asked["port"]], asked["path"])

    def pods(self, settings: str) -> list[Container]:
        """All of them, ready."""
        pods = [self.pod(node, settings) for node in range(self.set["replicas"])]
        for node, pod in enumerate(pods):
            self.await_probes(pod, node)
        return pods

    def test_the_schemas_take_it(self) -> None:
        files = sorted(MANIFESTS.glob("*.yaml"))
        resources = sum(len(list(yaml.safe_load_all(file.read_text()))) for file in files)
        for version in KUBERNETES:
            done = subprocess.run([sys.executable, "-m", "kubernetes_validate", "--strict", "-k", version, *files],
                                  capture_output=True, text=True, check=False)
            # It only warns of a kind that it does not know.
            self.assertEqual((done.returncode, done.stdout.count(" passed ")), (0, resources), done.stdout + done.stderr)
        self.assertGreater(self.set["template"]["spec"]["terminationGracePeriodSeconds"], int(self.hook[-1]) + 10)

    def test_no_pod_is_stopped_while_it_is_needed(self) -> None:
        pods = self.pods("settings-open.yaml")
        pods[0].run("weir", "topic", "create", "orders", "--partitions", "3")
        pods[2].run(*self.hook)
        self.assertEqual(pods[2].stop(), 0)
        # At once, while the others still count on that one.
        refused = pods[1].run(*self.hook[:-2], check=False)
        self.assertIn("node 1 is needed by ", refused.stdout)
        self.assertEqual(refused.returncode, 1)
        pods[0].run("weir", "produce", "orders", "--partition", "0", text="hello\n")
        with ThreadPoolExecutor() as beside:
            hook = beside.submit(pods[1].run, *self.hook)
            self.assertRaises(TimeoutError, hook.result, 1)
            pods[2] = self.pod(2, "settings-open.yaml")
            hook.result()
        self.assertEqual(pods[1].stop(), 0)
        self.await_probes(pods[2], 2)
        pods[2].run("weir", "produce", "orders", "--partition", "0", text="again\n")
        self.assertEqual(pods[2].run("weir", "consume", "orders:0", "-e", "-f", "%s,").stdout, "hello,again,")

    def test_secured_pods_let_users_in_and_no_others(self) -> None:
        pods = self.pods("settings-secured.yaml")
        pods[0].run("weir", "topic", "create", "orders")
        pods[1].run("weir", "produce", "orders", text="hello\n")
        self.assertEqual(pods[2].run("weir", "consume", "orders", "-e", "-f", "%s").stdout, "hello")
        secrets.add_user(self.secrets, "nobody", "a-guess")
        refused = pods[0].run("weir", "topic", "list", "--command-config", "/run/secrets/weir/nobody.properties", check=False)
        self.assertEqual(refused.returncode, 1, refused.stdout)
        for pod in pods:
            self.assertNotIn("OPEN TO THE NETWORK", pod.said())

        found = json.loads(pods[0].run("weir", "doctor", "--output", "json", check=False).stdout)
        open_to_all = {"listener_open", "listener_anonymous", "nodes_unencrypted", "no_authorizer"}
        self.assertEqual(open_to_all & {finding["kind"] for finding in found["findings"]}, set())
        ending = {each["detail"]: each["subject"] for each in found["findings"] if each["kind"] == "certificate_ends"}
        self.assertEqual(ending, {"the certificate of listener CLIENTS expires within 20 days": "broker 0, broker 1, broker 2",
                                  "the certificate of listener WEIR-PEER expires within 20 days": "broker 0"})
        self.assertNotRegex(str(found["not_looked_at"]), "metrics|certificate|settings|process|clock of|host of broker 0")
        pods[0].run(*self.hook)
        self.assertEqual(pods[0].stop(), 0)
