"""Redis' own benchmark tool, against Redis and against Weir's Redis protocol."""

import csv
from typing import Any

from .. import paths
from ..arena import Arena
from ..row import Row
from ..sampler import Sampler
from .tools import PATIENCE_SECONDS
from harness.process import Failure, run, tail

KEYS = 100_000
VALUE_BYTES = 100
# The unmeasured run before each measurement has this fraction of its requests.
WARM_UP = 0.2


def set_keys(arena: Arena, name: str, row: Row) -> dict[str, Any]:
    """SET of random keys, without pipelining."""
    server = arena.server(name)
    requests = int(row.load["expected"] * arena.seconds)
    _benchmark(server.listens, row.load["connections"], int(requests * WARM_UP))
    with Sampler(server.process.pid) as sampler:
        found = _benchmark(server.listens, row.load["connections"], requests)
    return {"seconds": requests / float(found["rps"]), "requests": requests, "records": requests,
            "payload_bytes": requests * VALUE_BYTES, "client_cpu_seconds": sampler.client, "broker": sampler.broker,
            "latency_ms": {each: float(found[f"{each}_latency_ms"]) for each in ("p50", "p99", "max")}}


def _benchmark(address: str, connections: int, requests: int) -> dict[str, str]:
    """The tool exits with an error if a reply is one."""
    host, _, port = address.rpartition(":")
    output = paths.LOGS / "redis-benchmark.log"
    output.unlink(missing_ok=True)
    run(["redis-benchmark", *f"-h {host} -p {port} -t set -c {connections} -n {requests} -r {KEYS} -d {VALUE_BYTES} --csv".split()],
        output, "redis-benchmark", PATIENCE_SECONDS)
    for found in csv.DictReader(line for line in output.read_text().splitlines() if line.startswith('"')):
        return found
    raise Failure(f"redis-benchmark printed no result:\n{tail(output)}")
