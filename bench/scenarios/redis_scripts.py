"""Measures the server's CPU time for Lua scripts and BullMQ jobs, against Redis. Needs redis-server, redis-tools and npm."""

import argparse
import operator
import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

from one_table import RELEASE, process_cpu, serve
from side_by_side import Side, measure

JS = Path(__file__).resolve().parents[2] / "compat-tests/redis/clients/js"
SCRIPTS = {
    "`return 1`": "return 1",
    "Rate limiter": "local count = redis.call('incr', KEYS[1]) "
                    "if count == 1 then redis.call('pexpire', KEYS[1], ARGV[1]) end "
                    "return {count, redis.call('pttl', KEYS[1])}",
}


def output(*command: object) -> str:
    """Runs a program, which must succeed."""
    return subprocess.run([str(word) for word in command], check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


@contextmanager
def redis(folder: Path, *settings: str) -> Iterator[tuple[int, int]]:
    """Starts Redis, and yields its port and process id."""
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    command = ["redis-server", "--bind", "127.0.0.1", "--port", str(port), "--dir", tempfile.mkdtemp(dir=folder), *settings]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as process:
        try:
            while subprocess.run(["redis-cli", "-p", str(port), "ping"], capture_output=True).returncode != 0:
                if process.poll() is not None:
                    raise SystemExit(f"{' '.join(command)} has failed")
                time.sleep(0.1)
            yield port, process.pid
        finally:
            process.kill()


@contextmanager
def weir(binary: Path, folder: Path, caching: str) -> Iterator[tuple[int, int]]:
    """Starts a broker with this value of `write.caching`, and yields its port and process id."""
    with serve(binary, Path(tempfile.mkdtemp(dir=folder))) as broker:
        settings = ["cleanup.policy=compact", "kv.enable=true", "kv.value=bytes", f"write.caching={caching}"]
        broker.run("topic", "create", "redis", *(f"--config={setting}" for setting in settings))
        yield int(broker.address.rpartition(":")[2]), broker.pid


def call_script(source: str, port: int, calls: int, clients: int) -> str:
    """Calls a script on random keys; an error reply fails the run. Returns the first value of its reply for a fixed key."""
    digest = output("redis-cli", "-p", port, "script", "load", source)
    subprocess.run(["redis-benchmark", "-p", str(port), "-n", str(calls), "-c", str(clients), "-r", "10000",
                    "evalsha", digest, "1", "key:__rand_int__", "3600000"], check=True, capture_output=True)
    return output("redis-cli", "-p", port, "evalsha", digest, 1, "fixed", 3600000).split()[0]


def main() -> None:
    """Starts the four servers and measures them in turn."""
    parser = argparse.ArgumentParser(prog="bench/run.py redis-scripts", description=__doc__)
    parser.add_argument("--weir", type=Path, default=RELEASE)
    parser.add_argument("--calls", type=int, default=10_000)
    parser.add_argument("--jobs", type=int, default=1_000)
    parser.add_argument("--clients", type=int, nargs="+", default=[1, 16])
    parser.add_argument("--runs", type=int, default=3)
    options = parser.parse_args()
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        shutil.copytree(JS, folder / "js")
        output("npm", "ci", "--prefix", folder / "js", "--ignore-scripts", "--no-audit", "--no-fund")
        servers = {
            "Weir": stack.enter_context(weir(options.weir, folder, "false")),
            "Redis, fsync": stack.enter_context(redis(folder, "--appendonly", "yes", "--appendfsync", "always")),
            "Weir, no fsync": stack.enter_context(weir(options.weir, folder, "true")),
            "Redis": stack.enter_context(redis(folder)),
        }
        loads = {name: (partial(call_script, source), options.calls) for name, source in SCRIPTS.items()}
        loads["BullMQ job"] = partial(output, "node", folder / "js/bullmq_load.js"), options.jobs
        print(f"| CPU µs | Clients | {' | '.join(servers)} | Ratio, fsync | Ratio, no fsync | Ratio, defaults |")
        print("|---|" + "---:|" * 8)
        for name, (load, count) in loads.items():
            for clients in options.clients:
                sides: dict[str, Side] = {server: (partial(load, port, count, clients), partial(process_cpu, pid))
                                          for server, (port, pid) in servers.items()}
                costs = [seconds / count * 1e6 for seconds in measure(name, sides, options.runs, operator.eq).values()]
                ratios = [costs[0] / costs[1], costs[2] / costs[3], costs[0] / costs[3]]
                print(f"| {name} | {clients} | {' | '.join(f'{figure:.1f}' for figure in costs + ratios)} |", flush=True)


if __name__ == "__main__":
    main()
