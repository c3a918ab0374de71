"""The three packages: at one broker, at three, and at one that stops."""

import hashlib
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from cases import CASES, Driver
from harness.brokers import COMMON, Broker, Weir
from harness.cluster import SETTINGS, Cluster
from harness.grpc_clients import NODE, PACKAGES, PYTHON
from harness.scattered import Scattered
from rig import SECONDS, weir

GENERATED = ("python/weir_kv/kv_pb2*", "typescript/src/generated/*", "go/kvpb/*")


def generated() -> str:
    """The generated code is of the file that the broker prints."""
    digest = hashlib.sha256(weir("proto").encode()).hexdigest()
    files = [path for pattern in GENERATED for path in PACKAGES.glob(pattern)]
    stale = [path.name for path in files if not path.read_text().endswith(f"SHA-256 {digest}\n")]
    assert len(files) == 7 and not stale, f"run kv-layer/clients/generate: {stale}"
    return f"{len(files)} files"


def alone(broker: Broker, driver: Driver) -> str:
    """All cases at one broker."""
    driver.connect(broker.bootstrap)
    for name, steps in CASES.items():
        driver.play(name, steps)
    return f"{len(CASES)} cases, {sum(map(len, CASES.values()))} steps"


def scattered(six: Scattered, driver: Driver) -> str:
    """All cases, without the steps that need a missing table, or a single partition (a watch after a revision)."""
    kept = {"searches": slice(1, None), "watches": slice(1, None), "ends": slice(6)}
    six.create(*(f"{driver.language}-{name}" for name in CASES if name != "bytes"))
    six.create(f"{driver.language}-bytes", f"{driver.language}-transactions-counters", values="bytes")
    six.disturb()
    driver.connect(six.entry.bootstrap)
    for name, steps in CASES.items():
        driver.play(name, steps[kept.get(name, slice(None))])
    return f"{len(CASES)} cases"


def examples(broker: Broker) -> str:
    """Those of the READMEs that are whole programs do what they show."""
    for language, kind, command in (("python", "python", [PYTHON, "-"]), ("typescript", "ts", ["node", "--input-type=module"])):
        [program] = re.findall(rf"```{kind}\n(.*?)```", (PACKAGES / language / "README.md").read_text(), re.DOTALL)
        ran = subprocess.run(command, input=program.replace("localhost:9092", broker.bootstrap), cwd=NODE, capture_output=True, text=True,
                             timeout=SECONDS)
        assert ran.returncode == 0 and re.search("age'?: 31.*age'?: 32", ran.stdout, re.DOTALL), ran
    return "two programs"


def cluster(directory: Path, drivers: list[Driver]) -> str:
    """All cases, each client at a node of its own. Partitions lie on two of three nodes, and HTTP is closed to clients."""
    settings = {"num.partitions": "3", "default.replication.factor": "2", "weir.doors": "kafka,grpc"}
    with Cluster("weir", directory, SETTINGS | settings) as three, ThreadPoolExecutor() as pool:
        return list(pool.map(alone, three.brokers.values(), drivers))[0]


def restarts(directory: Path, drivers: list[Driver]) -> str:
    """Watches miss nothing and tell nothing twice when their broker is stopped or killed."""
    with Weir(directory, COMMON) as broker:
        for driver in drivers:
            driver.connect(broker.bootstrap)
            driver.play("watched", [{"do": "define"}, {"do": "watch"}])
        for turn, end in enumerate((broker.stop, broker.kill)):
            end()
            broker.start()
            for driver in drivers:
                weir("kv", "put", f"{driver.language}-watched", f"k{turn}", "{}", "-b", broker.bootstrap)
                driver.play("watched", [{"do": "next", "gives": {"kind": "put", "row": {"key": f"k{turn}"}}}])
        for driver in drivers:
            driver.play("watched", [{"do": "unwatch"}])
    return "a stop and a kill"
