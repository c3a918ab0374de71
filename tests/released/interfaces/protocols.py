"""Kafka API versions, Redis commands, the gRPC service, and the line that a broker prints when it is ready."""

import json
import re
from collections.abc import Iterator

from brokers import Broker
from harness import Sandbox

from . import kafka


def observe(sandbox: Sandbox) -> Iterator[str]:
    broker = Broker(sandbox).ready()
    # Telemetry APIs are advertised only if there is a subscription.
    broker.weir("config set --client-metrics all metrics=*")
    names = {api["key"]: api["name"] for api in broker.json("cluster --apis")["apis"]}
    for key, lowest, highest in kafka.api_versions(broker.address):
        yield from (f"kafka {names[key]} (key {key}): version {version}" for version in range(lowest, highest + 1))
    for name, arity, *_ in json.loads(broker.redis(["COMMAND"], "-2", "--json")):
        yield f"redis {name}: arity {arity}"
    yield from _grpc(broker.weir("proto").stdout)
    ready_line = re.findall(r"weir ready .*", broker.log.read_text())[0]
    for position, word in enumerate(ready_line.split(), 1):
        yield f"ready line word {position}: {word.partition('=')[0]}"


def _grpc(proto: str) -> Iterator[str]:
    scopes: list[str] = []
    for text, end in re.findall(r"([^{};]*)([{};])", re.sub(r"//.*", "", proto)):
        statement = " ".join(text.split())
        if end == "}":
            scopes.pop()
            continue
        yield f"grpc {', '.join(scopes) or 'file'}: {statement}"
        if end == "{":
            scopes.append(statement)
