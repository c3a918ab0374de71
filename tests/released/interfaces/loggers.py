"""The loggers that the manual names, and that a logger's level controls the messages below it."""

import json
from collections.abc import Iterator

from brokers import Broker
from harness import Sandbox

from . import workload

# Loggers that write during `_activity`, before the response that ends it.
ACTIVE = ["broker"]
# The prefixes of the log targets that each logger covers.
TARGETS = {"broker": ("broker", "node", "weir_"), "broker::node": ("node",)}


def observe(sandbox: Sandbox) -> Iterator[str]:
    broker = Broker(sandbox, "--log-format=json", *workload.SMALL).ready()
    loggers = broker.json("config list --all --loggers 1")
    yield from (f"logger root: default {it['value']}" for it in loggers if it["name"] == "root")
    yield from (f"log line: field {field}" for field in _messages(broker)[0])
    for number, logger in enumerate(ACTIVE):
        for level, others in (("TRACE", "FATAL"), ("FATAL", "DEBUG")):
            broker.weir(f"config set --loggers 1 root={others} {logger}={level}")
            start = len(_messages(broker))
            _activity(broker, f"{level}-{number}")
            logged = any(it["target"].startswith(TARGETS[logger]) for it in _messages(broker)[start:])
            yield f"logger {logger} at {level}, root at {others}: {'logs' if logged else 'silent'}"
        broker.weir(f"config set --loggers 1 --unset {logger}")
    broker.stop()
    for logger, targets in TARGETS.items():
        started = Broker(sandbox, f"--data-dir={logger}", "--log-format=json", f"--log=off,{logger}=trace").ready()
        started.stop()
        if {it["target"].startswith(targets) for it in _messages(started)} == {True}:
            yield f"logger {logger} alone in --log: logs, and no other does"


def _activity(broker: Broker, name: str) -> None:
    broker.weir(f"topic create {name}")
    broker.weir(f"produce {name}", "record\n")
    broker.weir(f"consume {name} --group {name} --count 1")
    broker.weir(f"topic delete {name} --yes")


def _messages(broker: Broker) -> list[dict[str, str]]:
    complete_lines = broker.log.read_text().split("\n")[:-1]
    return [json.loads(line) for line in complete_lines if line.startswith("{")]
