"""One test per configuration in this folder. They write /etc/hosts and use fixed ports: run them with `tests.throwaway`."""

import os
import tempfile
import unittest
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import yaml

from ..brokers import SECONDS, until
from ..throwaway import MARK
from .client import TOPIC, Client
from .nodes import Running, expand, hosts, start_kafka, start_weir

KAFKA_LIBS = os.environ.get("WEIR_KAFKA_LIBS")
KEYS = {"nodes", "listeners", "settings", "topic", "data", "log", "refusal", "kafka"}
LISTENER_KEYS = {"at", "protocol", "brokers", "admits", "refuses", "denies"}


class Setups(unittest.TestCase):
    """Its tests are added below."""

    def check(self, setup: dict[str, Any]) -> None:
        self.assertIn(MARK, os.environ, "run this with `python3 -m tests.throwaway`")
        self.assertLessEqual(set(setup), KEYS)
        running = self.start(setup)
        if "refusal" in setup:
            self.assertNotEqual(running[0].process.wait(SECONDS), 0)
            self.assertIn(setup["refusal"], running[0].log.read_text())
            return
        for node in running:
            until(lambda: node.ready in node.log.read_text() or any(it.process.poll() is not None for it in running),
                  node.log.read_text)
            for other in running:
                self.assertIsNone(other.process.poll(), other.log.read_text()[-4000:])
        self.check_clients(setup)
        if not KAFKA_LIBS:
            self.assertIn(setup.get("log", ""), running[-1].log.read_text())
            if "data" in setup:
                self.assertTrue(any(any(node.root.glob(f"{setup['data'].lstrip('/')}/{TOPIC}-*")) for node in running))

    def start(self, setup: dict[str, Any]) -> list[Running]:
        ending = self.enterContext(ExitStack())
        folder = Path(ending.enter_context(tempfile.TemporaryDirectory(prefix="weir-setup-")))
        nodes = expand(setup["nodes"])
        Path("/etc/hosts").write_text("127.0.0.1 localhost\n" + hosts(nodes))
        if KAFKA_LIBS:
            return [start_kafka(ending, folder / node.host, node, KAFKA_LIBS) for node in nodes]
        return [start_weir(ending, folder / node.host, node, hosts(nodes)) for node in nodes]

    def check_clients(self, setup: dict[str, Any]) -> None:
        admin = None
        for listener in setup["listeners"]:
            self.assertLessEqual(set(listener), LISTENER_KEYS)

            def client(login: str) -> Client:
                return Client(listener["at"], listener.get("protocol", "PLAINTEXT"), login)

            admitted = [client(login) for login in listener.get("admits", ["anonymous"])]
            admitted[0].await_brokers(listener.get("brokers", [listener["at"]]))
            if not admin:
                admin = admitted[0]
                self.assertEqual(admin.create_topic(), setup.get("topic", [1, 1]))
                expected, found = setup.get("settings", {}), admin.settings()
                self.assertEqual({name: found[name] for name in expected}, expected)
            for each in admitted:
                each.round_trip()
            for login in listener.get("refuses", []):
                self.assertFalse(client(login).is_admitted(), f"{login} at {listener['at']}")
            for login, principal in listener.get("denies", {}).items():
                self.assertIsNone(client(login).produce(), login)
                admin.allow_writes(principal)
                until(lambda: client(login).produce() is not None, lambda: f"{login} is not {principal}")


for file in sorted(Path(__file__).parent.glob("*.yaml")):
    for name, setup in yaml.safe_load(file.read_text()).items():
        if name.startswith("x-"):
            continue
        is_for_kafka = setup.get("kafka", True) and "refusal" not in setup and "ids" not in setup["nodes"][0]
        if is_for_kafka or not KAFKA_LIBS:
            setattr(Setups, f"test_{file.stem}_{name.replace('-', '_')}", lambda self, setup=setup: self.check(setup))
