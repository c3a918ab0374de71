"""Settings with their defaults, as DescribeConfigs reports them."""

import json
import re
from collections.abc import Iterator

from brokers import Broker
from harness import Sandbox

RESOURCES = {"broker": "1", "topic": "orders", "group": "billing", "client-metrics": "all"}
# These defaults follow the machine's memory.
DERIVED = re.compile(r"weir\.(.*memory\.bytes|max\.(groups|producer\.ids|fetch\.session\..*|(offsets|share\.state)\.bytes))")


def observe(sandbox: Sandbox) -> Iterator[str]:
    broker = Broker(sandbox).ready()
    broker.weir("topic create orders")
    for resource, name in RESOURCES.items():
        for setting in broker.json(f"config list --all --{resource} {name}"):
            label = f"{resource} {setting['name']}"
            if setting["source"] != "default" or DERIVED.fullmatch(setting["name"]):
                yield f"{label}: exists"
            else:
                yield f"{label}: default {json.dumps(setting['value'])}"
            if not setting["read_only"]:
                yield f"{label}: dynamic"
            if setting["sensitive"]:
                yield f"{label}: sensitive"
