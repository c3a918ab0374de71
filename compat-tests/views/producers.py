"""Three clients with different default partitioners write the same keys to one topic, which then grows."""

import json
import os
import random
import subprocess
from collections import defaultdict
from collections.abc import Callable
from functools import partial
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import urlopen

from confluent_kafka import Producer
from harness import java, paths, views
from harness.brokers import COMMON, Broker, Weir
from harness.cluster import Cluster
from tool import SECONDS, call, rows, same

TOPIC = "orders"
KEYS = [f"order-{number}" for number in range(1000)]
# Written like the others, and deleted at the end.
DELETED = [f"deleted-{number}" for number in range(200)]
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]

# A codec, a key, and a value that is empty for a tombstone.
Line = tuple[str, str, str]


def on_one_broker() -> str:
    """The broker is killed before the topic grows."""
    with Weir(Path("producers").resolve(), COMMON) as broker:
        return _check([broker])


def on_three_brokers() -> str:
    """One broker is killed before the topic grows. Each broker answers a third of the lookups."""
    with Cluster("weir", Path("producers-cluster").resolve()) as cluster:
        return _check(list(cluster.brokers.values()))


def _check(brokers: list[Broker]) -> str:
    bootstrap = os.environ["WEIR_BOOTSTRAP"] = ",".join(broker.bootstrap for broker in brokers)
    clients: dict[str, Callable[[str, list[Line]], None]] = {
        "java": partial(_program, [java.binary("java"), *java.SHORT_LIVED, "-cp", f"{views.CLASSES}:{paths.LIBS}/*", "Produce"]),
        "librdkafka": _librdkafka,
        "sarama": partial(_program, [str(views.SARAMA)]),
    }
    chance, latest = random.Random(42), {}

    def write(client: str, keys: list[str], turn: int, deletes: list[str]) -> None:
        values = {key: {"client": client, "turn": turn, "key": key} for key in keys}
        lines = [(key, json.dumps(value)) for key, value in values.items()] + [(key, "") for key in deletes]
        clients[client](bootstrap, [(chance.choice(CODECS), key, value) for key, value in lines])
        latest.update(values | dict.fromkeys(deletes))

    call("topic", "create", TOPIC, "--partitions=3")
    call("view", "create", "early", "--from", TOPIC)
    for turn, client in enumerate(clients):
        write(client, (chance.sample(KEYS, 500) if turn else KEYS) + DELETED, turn, [])
    brokers[0].kill()
    brokers[0].start()
    call("topic", "add-partitions", TOPIC, "--total=6")
    for turn, client in enumerate(clients):
        write(client, chance.sample(KEYS, 300), len(clients) + turn, DELETED[turn::len(clients)])
    call("view", "create", "late", "--from", TOPIC, "--partitions=4")

    partitions = defaultdict(set)
    for line in call("consume", TOPIC, "--exit", "--format=%k %p\n").stdout.decode().splitlines():
        key, partition = line.split()
        partitions[key].add(partition)
    scattered = sum(len(partitions[key]) > 1 for key in KEYS)
    same(len(set().union(*partitions.values())), 6)
    assert scattered > len(KEYS) / 2, f"only {scattered} keys are in several partitions"

    for view in ("early", "late"):
        call("view", "wait", view, f"--max-wait={SECONDS}s")
        for number, (key, value) in enumerate(latest.items()):
            same((view, key, _get(brokers[number % len(brokers)], view, key)), (view, key, value))
        same(sorted(rows(view)), sorted(KEYS))
    return f"{len(KEYS)} of {len(KEYS)} keys, {scattered} of them in several partitions; {len(DELETED)} deleted"


def _program(command: list[str], bootstrap: str, lines: list[Line]) -> None:
    done = subprocess.run([*command, bootstrap, TOPIC], input="".join("\t".join(line) + "\n" for line in lines), text=True,
                          capture_output=True, timeout=SECONDS)
    assert done.returncode == 0, done.stderr[-1000:]


def _librdkafka(bootstrap: str, lines: list[Line]) -> None:
    results: list[object] = []
    for codec in CODECS:
        producer = Producer({"bootstrap.servers": bootstrap, "compression.type": codec})
        for _, key, value in (line for line in lines if line[0] == codec):
            producer.produce(TOPIC, key=key, value=value or None, on_delivery=lambda error, _: results.append(error))
        producer.flush(SECONDS)
    same(results, [None] * len(lines))


def _get(broker: Broker, view: str, key: str) -> object:
    try:
        with urlopen(f"http://{broker.bootstrap}/kv/{view}/{key}", timeout=SECONDS) as response:
            return json.load(response)
    except HTTPError as error:
        assert error.code == 404, f"{view}/{key}: {error.code} {error.read()!r}"
        return None
