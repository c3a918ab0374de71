"""Containers on one loopback network, and a stand-in for the kubelet that starts the pods of rendered manifests."""

import os
import re
import shutil
import subprocess
import sys
import tempfile
import unittest
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import yaml

from . import secrets
from .brokers import until
from .container import Container
from .image import built

NAMESPACE = "shop"
# The oldest that the manifests are for, and the newest of which there are schemas.
KUBERNETES = ("1.28", "1.37")
USER = 1000
ZONE = "topology.kubernetes.io/zone"


def address(node: int) -> str:
    """That of a container."""
    return f"127.0.{node // 1000}.{10 + node % 1000}"


def of_kind(resources: list[Any], kind: str) -> dict[str, Any]:
    """Resources by name."""
    return {each["metadata"]["name"]: each for each in resources if each["kind"] == kind}


class Containers(unittest.TestCase):
    """A network of its own, in which each container listens on its own address where its manifest says every address."""

    has_own_network = True

    def setUp(self) -> None:
        self.ending = self.enterContext(ExitStack())
        self.folder = Path(self.ending.enter_context(tempfile.TemporaryDirectory(prefix="weir-three-")))
        hosts = (f"{name}.{NAMESPACE}.svc" for name in ("weir", "*.weir-nodes", "*.weir-controller-nodes"))
        self.secrets = secrets.make(self.folder / "secrets", *hosts, "*.example.com", group=USER, days=20)
        # It holds the network, until its input ends.
        self.network = self.ending.enter_context(subprocess.Popen(
            ["unshare", *(["--net"] if self.has_own_network else []), "sh", "-c", "echo && cat"],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        assert self.network.stdout
        self.network.stdout.readline()

    def start(self, node: int, environment: dict[str, str], mounts: dict[str, Path], names: dict[str, int],
              volumes: dict[str, Path] | None = None) -> Container:
        """Starts a container on a volume as a cloud makes it; `names` are the host names of all nodes."""
        data = self.folder / f"data-{node}"
        if not data.exists():
            (data / "lost+found").mkdir(parents=True, mode=0o700)
            os.chown(data, 0, USER)
            data.chmod(0o2775)
        # What the image's defaults say.
        environment = {"KAFKA_WEIR_ADMIN_LISTEN": "0.0.0.0:9644"} | environment
        own = {name: re.sub(r"(?<=://):|^0\.0\.0\.0:(?=9093|9644)", f"{address(node)}:", value)
               for name, value in environment.items()}
        hosts = "\n".join(f"{address(other)} {name}" for name, other in names.items())
        _, root, config = built()
        container = Container(root, config, data, own, mounts=mounts, volumes=volumes, network=self.network.pid, names=hosts)
        return self.ending.enter_context(container)

    def curl(self, *arguments: str | Path) -> subprocess.CompletedProcess[str]:
        """Runs curl in the containers' network."""
        command = ["nsenter", f"--target={self.network.pid}", "--net", "curl", "-sf", "--noproxy", "*", "--max-time", "10"]
        return subprocess.run([*command, *arguments], capture_output=True, text=True, check=False)

    def await_answer(self, container: Container, node: int, port: int, path: str) -> None:
        """Waits until a probe is content."""
        url = f"http://{address(node)}:{port}{path}"
        until(lambda: container.process.poll() is not None or not self.curl(url).returncode, container.said)
        self.assertIsNone(container.process.poll(), container.said())


class Pods(Containers):
    """Starts the pods of the StatefulSets among some resources."""

    def apply(self, resources: list[Any], **more_secrets: Path) -> dict[int, Container]:
        """Starts all pods, and returns them by node id when their probes succeed. A Secret is a folder."""
        self.resources, self.secret_folders = resources, {"weir": self.secrets} | more_secrets
        self.sets: dict[int, Any] = {}
        self.names = {f"weir.{NAMESPACE}.svc": 0}
        for name, each in of_kind(resources, "StatefulSet").items():
            first = each["spec"].get("ordinals", {}).get("start", 0)
            for node in range(first, first + each["spec"]["replicas"]):
                self.sets[node] = each["spec"]
                self.names[f"{name}-{node}.{each['spec']['serviceName']}.{NAMESPACE}.svc"] = node
                self.names[f"{name}-{node}.example.com"] = node
        pods = {node: self.pod(node) for node in self.sets}
        for node, pod in pods.items():
            self.await_probes(pod, node)
        return pods

    def container(self, node: int) -> Any:
        (container,) = self.sets[node]["template"]["spec"]["containers"]
        return container

    def hook(self, node: int) -> list[str]:
        command: list[str] = self.container(node)["lifecycle"]["preStop"]["exec"]["command"]
        return command

    def pod(self, node: int) -> Container:
        """Starts a pod's container with the variables and volumes that the kubelet would give it."""
        container = self.container(node)
        fields = {"metadata.labels['apps.kubernetes.io/pod-index']": str(node), "metadata.namespace": NAMESPACE,
                  f"metadata.labels['{ZONE}']": f"zone-{node % 3}"}
        (source,) = container["envFrom"]
        variables: dict[str, str] = dict(of_kind(self.resources, "ConfigMap")[source["configMapRef"]["name"]]["data"])
        for each in container["env"]:
            if "value" in each:
                variables[each["name"]] = re.sub(r"\$\((\w+)\)", lambda name: variables[name[1]], each["value"])
            elif secret := each["valueFrom"].get("secretKeyRef"):
                variables[each["name"]] = (self.secret_folders[secret["name"]] / secret["key"]).read_text()
            else:
                variables[each["name"]] = fields[each["valueFrom"]["fieldRef"]["fieldPath"]]
        if f",{node}@" not in "," + variables.get("KAFKA_CONTROLLER_QUORUM_VOTERS", ""):
            # It has to find out its own peer address, so it keeps listening on every address, on a port of its own.
            for name in {"KAFKA_WEIR_PEER_LISTEN", "KAFKA_ADVERTISED_LISTENERS"} & set(variables):
                variables[name] = variables[name].replace(":9093", f":{9100 + node}")
        paths = {mount["name"]: mount["mountPath"] for mount in container["volumeMounts"]}
        self.assertEqual({paths["data"]}, set(built()[2]["Volumes"]))
        mounts, volumes = {}, {}
        for volume in self.sets[node]["template"]["spec"]["volumes"]:
            if "secret" in volume:
                mounts[paths[volume["name"]]] = self.secret_folders[volume["secret"]["secretName"]]
                continue
            folder = Path(tempfile.mkdtemp(dir=self.folder))
            folder.chmod(0o777)
            (volumes if "emptyDir" in volume else mounts)[paths[volume["name"]]] = folder
            for secret in (each["secret"] for each in volume.get("projected", {}).get("sources", [])):
                for item in secret["items"]:
                    shutil.copyfile(self.secret_folders[secret["name"]] / item["key"], folder / item["path"])
        return self.start(node, variables, mounts, self.names, volumes)

    def await_probes(self, pod: Container, node: int) -> None:
        container = self.container(node)
        ports = {port["name"]: port["containerPort"] for port in container["ports"]}
        for probe in ("startupProbe", "livenessProbe", "readinessProbe"):
            asked = container[probe]["httpGet"]
            self.await_answer(pod, node, ports[asked["port"]], asked["path"])

    def validate(self, resources: list[Any]) -> None:
        """Checks resources against Kubernetes' API types."""
        file = self.folder / "resources.yaml"
        file.write_text(yaml.safe_dump_all(resources))
        for version in KUBERNETES:
            done = subprocess.run([sys.executable, "-m", "kubernetes_validate", "--strict", "-k", version, file],
                                  capture_output=True, text=True, check=False)
            # It only warns of a kind that it does not know.
            self.assertEqual((done.returncode, done.stdout.count(" passed ")), (0, len(resources)), done.stdout + done.stderr)
