"""Saved measurements that nobody made, for tests of what is said of them."""

import json
from pathlib import Path
from typing import Any

from runner.results import MACHINE, NAME

OLD, NEW = "2026-01-01T00:00:00Z", "2026-01-02T00:00:00Z"


def load(requests: int, p99_ms: float = 1, cpu_seconds: float = 1) -> dict[str, Any]:
    """A second of requests of one record of 1 KB each."""
    return {"seconds": 1, "requests": requests, "records": requests, "payload_bytes": requests * 1000,
            "latency_ms": {"p50": p99_ms / 2, "p99": p99_ms, "max": p99_ms * 2},
            "broker": {"user": cpu_seconds, "system": 0, "rss_anon_peak": 10**7}}


def result(row: str, server: str, load: dict[str, Any], commit: str = "aaaaaaa", run: str = NEW) -> dict[str, Any]:
    """A line of saved results."""
    return {"run": run, "commit": commit, "row": row, "server": server, "round": 1, "time": 0.0, "load": load,
            "probes": {}}


def save(folder: Path, *results: dict[str, Any]) -> None:
    """Writes them as a run would."""
    (folder / NAME).write_text("".join(json.dumps(line) + "\n" for line in results))
    machine = {"cores": "2", "memory": "8 GB", "Apache Kafka": "4.3.0", "Weir": "0.1.0"}
    (folder / MACHINE).write_text(json.dumps(machine))
