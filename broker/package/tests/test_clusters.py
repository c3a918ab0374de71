"""The manifests for three brokers, Kubernetes' and compose's: their containers are started with what they say.

Neither Kubernetes nor an engine takes part. The three share a network that has only the loopback, so each has an address of
that, and listens there where its manifest says every address.
"""

import json
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import yaml

from . import secrets
from .brokers import PACKAGE
from .pods import Containers, Pods, of_kind


def manifests(*files: str) -> list[Any]:
    """The resources in files of the folder kubernetes."""
    return [each for file in files for each in yaml.safe_load_all((PACKAGE / "kubernetes" / file).read_text())]


class Compose(Containers):
    """compose-cluster.yaml."""

    def test_three_are_a_cluster(self) -> None:
        services = yaml.safe_load((PACKAGE / "compose-cluster.yaml").read_text())["services"]
        (self.secrets / "cluster.secret").rename(self.secrets / "cluster")
        names = {name: node for node, name in enumerate(services)}
        three = [self.start(node, service["environment"], {"/run/secrets": self.secrets}, names)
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


class Kubernetes(Pods):
    """The folder kubernetes."""

    def test_the_schemas_take_it(self) -> None:
        resources = manifests("weir.yaml", "settings-open.yaml", "settings-secured.yaml")
        self.validate(resources)
        pod = of_kind(resources, "StatefulSet")["weir"]["spec"]["template"]["spec"]
        wait = pod["containers"][0]["lifecycle"]["preStop"]["exec"]["command"][-1]
        self.assertGreater(pod["terminationGracePeriodSeconds"], int(wait) + 10)

    def test_no_pod_is_stopped_while_it_is_needed(self) -> None:
        pods = self.apply(manifests("weir.yaml", "settings-open.yaml"))
        pods[0].run("weir", "topic", "create", "orders", "--partitions", "3")
        pods[2].run(*self.hook(2))
        self.assertEqual(pods[2].stop(), 0)
        # At once, while the others still count on that one.
        refused = pods[1].run(*self.hook(1)[:-2], check=False)
        self.assertIn("node 1 is needed by ", refused.stdout)
        self.assertEqual(refused.returncode, 1)
        pods[0].run("weir", "produce", "orders", "--partition", "0", text="hello\n")
        with ThreadPoolExecutor() as beside:
            hook = beside.submit(pods[1].run, *self.hook(1))
            self.assertRaises(TimeoutError, hook.result, 1)
            pods[2] = self.pod(2)
            hook.result()
        self.assertEqual(pods[1].stop(), 0)
        self.await_probes(pods[2], 2)
        pods[2].run("weir", "produce", "orders", "--partition", "0", text="again\n")
        self.assertEqual(pods[2].run("weir", "consume", "orders:0", "-e", "-f", "%s,").stdout, "hello,again,")

    def test_secured_pods_let_users_in_and_no_others(self) -> None:
        pods = self.apply(manifests("weir.yaml", "settings-secured.yaml"))
        pods[0].run("weir", "topic", "create", "orders")
        pods[1].run("weir", "produce", "orders", text="hello\n")
        self.assertEqual(pods[2].run("weir", "consume", "orders", "-e", "-f", "%s").stdout, "hello")
        # The root filesystem is read-only, but /tmp is not.
        pods[0].run("weir", "kv", "put", "users", "ana", '{"age":31}')
        pods[0].run("weir", "kv", "export", "users", "/tmp/users.jsonl")
        secrets.add_user(self.secrets, "nobody", "a-guess")
        refused = pods[0].run("weir", "topic", "list", "--command-config", "/run/secrets/weir/nobody.properties", check=False)
        self.assertEqual(refused.returncode, 1, refused.stdout)
        for pod in pods.values():
            self.assertNotIn("OPEN TO THE NETWORK", pod.said())

        found = json.loads(pods[0].run("weir", "doctor", "--output", "json", check=False).stdout)
        open_to_all = {"listener_open", "listener_anonymous", "nodes_unencrypted", "no_authorizer"}
        self.assertEqual(open_to_all & {finding["kind"] for finding in found["findings"]}, set())
        ending = {each["detail"]: each["subject"] for each in found["findings"] if each["kind"] == "certificate_ends"}
        self.assertEqual(ending, {"the certificate of listener CLIENTS expires within 20 days": "broker 0, broker 1, broker 2",
                                  "the certificate of listener CONTROLLER expires within 20 days": "broker 0",
                                  "the certificate of listener WEIR-PEER expires within 20 days": "broker 0"})
        self.assertNotRegex(str(found["not_looked_at"]), "metrics|certificate|settings|process|clock of|host of broker 0")
        pods[0].run(*self.hook(0))
        self.assertEqual(pods[0].stop(), 0)
