"""The same commands and programs on Redis 7 and on Weir: `main.py WEIR [TEXT]…`, with Weir's address, and its binary in WEIR_BINARY. See README.md."""

import os
import subprocess
import sys
import tempfile
from collections.abc import Callable
from functools import partial
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path[:0] = [str(HERE.parent), str(HERE.parent / "python")]

import blocked  # noqa: E402
import failover  # noqa: E402
import flushes  # noqa: E402
import kills  # noqa: E402
import listings  # noqa: E402
import randoms  # noqa: E402
import scripts  # noqa: E402
import sequences  # noqa: E402
import sharing  # noqa: E402
import waits  # noqa: E402
import workers  # noqa: E402
from common.checks import Checks, equal, true  # noqa: E402
from harness import process, redis_clients, scattered  # noqa: E402
from harness.brokers import Broker, Weir  # noqa: E402
from harness.cluster import Cluster  # noqa: E402

# Ways in which a script is sent: version of the protocol, and whether a connection sends all it has at once.
WAYS = [(2, False), (3, False), (2, True)]
SEEDS = range(int(os.environ.get("WEIR_REDIS_SEEDS", "6")))
COMMANDS = 1_500
# Programs and benchmarks take a second or two on one broker, and up to a minute or two while replicas move.
SECONDS = 300


def main() -> None:
    """Starts Redis, and compares."""
    weir = sys.argv[1]
    [port] = process.free_ports(1)
    with tempfile.TemporaryDirectory() as folder:
        server = process.start(["redis-server", "--port", str(port), "--bind", "127.0.0.1", "--save", "", "--databases", "2000",
                                "--hz", "500", "--dir", folder], Path(folder) / "redis.log")
        try:
            process.await_line(server, Path(folder) / "redis.log", "Ready to accept connections", 30)
            if mode := os.environ.get(scattered.VARIABLE):
                _scattered_checks(f"127.0.0.1:{port}", mode).run(1, sys.argv[2:])
            else:
                _checks(f"127.0.0.1:{port}", weir).run(4, sys.argv[2:])
        finally:
            process.stop(server, 5)


def _checks(redis: str, weir: str) -> Checks:
    checks = Checks()
    for number, path in enumerate(sorted(scripts.FOLDER.glob("*.txt"))):
        checks.add(f"redis.{path.stem}", lambda path=path, number=number: _script(path, number, redis, weir))
    for seed in SEEDS:
        checks.add(f"redis.random_{seed}", lambda seed=seed: randoms.run(seed, COMMANDS, redis, weir, str(100 + seed)))
    checks.add("redis.sequences", lambda: sequences.check(redis, [weir], "200", range(20 * len(SEEDS))))
    checks.add("redis.blocked", lambda: blocked.compare(redis, [weir], "202", range(10 * len(SEEDS))))
    checks.add("redis.sequences_cluster", lambda: _on_three_nodes(
        lambda brokers: sequences.check(redis, _addresses(brokers), "201", range(5 * len(SEEDS))),
        lambda brokers: blocked.compare(redis, _addresses(brokers), "203", range(3 * len(SEEDS)))))
    checks.add("redis.groups_and_flushes", lambda: _on_one_node(
        lambda brokers: flushes.run(_addresses(brokers)), workers.run, workers.beside_producers))
    checks.add("redis.groups_and_flushes_cluster", lambda: _on_three_nodes(
        lambda brokers: flushes.run(_addresses(brokers)), workers.run, workers.blocked_during_failover))
    for name, command in redis_clients.COMMANDS.items():
        checks.add(f"redis.{name}", lambda command=command: _program(command, redis, weir))
    checks.add("redis.listings", lambda: listings.compare(redis, [weir] * 3))
    checks.add("redis.listings_cluster", lambda: _on_three_nodes(
        lambda brokers: listings.compare(redis, _addresses(brokers)),
        lambda brokers: listings.libraries(redis, _addresses(brokers)), listings.with_failed_nodes))
    checks.add("redis.failover_replies", failover.replies)
    checks.add("redis.failover_too_few_replicas", failover.too_few_replicas)
    for library in failover.PROGRAMS:
        checks.add(f"redis.failover_{library}", partial(failover.workers, library))
    checks.add("redis.benchmark", lambda: _benchmark(weir))
    checks.add("redis.typed", lambda: waits.typed(weir))
    checks.add("redis.limits", lambda: waits.limits(weir))
    checks.add("redis.waiting", lambda: waits.elements([weir] * 3))
    checks.add("redis.channels", lambda: waits.channels([weir] * 3))
    checks.add("redis.imported", lambda: sharing.imported(weir))
    checks.add("redis.readers", sharing.readers)
    checks.add("redis.killed", lambda: kills.alone(redis, SEEDS[::3]))
    checks.add("redis.cluster", lambda: kills.in_cluster(redis))
    return checks


def _scattered_checks(redis: str, mode: str) -> Checks:
    """The checks that use only strings, each on six brokers of its own."""
    Weir.binary, checks = Path(os.environ["WEIR_BINARY"]), Checks()

    def add(name: str, databases: list[int], check: Callable[[str], str]) -> None:
        def body(six: scattered.Scattered) -> str:
            six.create(*(f"redis-{number}" if number else "redis" for number in databases), values="bytes")
            six.disturb()
            return check(six.entry.bootstrap)

        directory = Path(os.environ["WEIR_COMPAT_DIRECTORY"]) / f"redis.{name}"
        checks.add(f"redis.{name}", lambda: scattered.Scattered(directory, mode).run(body))

    for number, path in enumerate(sorted(scripts.FOLDER.glob("*.txt"))):
        if path.stem not in ("types", "with_lua"):
            add(path.stem, _databases(number), partial(_script, path, number, redis))
    for seed in SEEDS:
        add(f"random_{seed}", [100 + seed], partial(randoms.run, seed, COMMANDS, redis, database=str(100 + seed)))
    for name, database in {"redis_py": 21, "ioredis": 22, "jedis": 23, "redis_rs": 24, "redis_cli": 25}.items():
        add(name, [database], partial(_program, redis_clients.COMMANDS[name], redis))
    add("django", [27, 28], partial(_program, redis_clients.COMMANDS["django"], redis))
    add("benchmark", [0], partial(_benchmark, tests=("ping_mbulk", "set", "get", "incr", "mset")))
    add("typed", [0], waits.typed)
    add("channels", [int(waits.DATABASE)], lambda weir: waits.channels([weir] * 3))
    return checks


def _on_one_node(*checks: Callable[[list[Broker]], str]) -> str:
    Weir.binary = Path(os.environ.get("WEIR_BINARY", Weir.binary))
    with tempfile.TemporaryDirectory() as folder, Weir(Path(folder), {}) as broker:
        return "; ".join(check([broker]) for check in checks)


def _on_three_nodes(*checks: Callable[[list[Broker]], str]) -> str:
    Weir.binary = Path(os.environ.get("WEIR_BINARY", Weir.binary))
    with tempfile.TemporaryDirectory() as folder, Cluster("weir", Path(folder)) as cluster:
        return "; ".join(check(list(cluster.brokers.values())) for check in checks)


def _addresses(brokers: list[Broker]) -> list[str]:
    return [broker.bootstrap for broker in brokers]


def _databases(script: int) -> list[int]:
    """One for each way of sending the script."""
    return [30 + script * len(WAYS) + way for way in range(len(WAYS))]


def _script(path: Path, number: int, redis: str, weir: str) -> str:
    """Every answer of a script, in each way of sending it."""
    lines, differences, problems = scripts.read(path), scripts.Differences(path.stem), []
    for database, (version, at_once) in zip(map(str, _databases(number)), WAYS):
        expected, found = (scripts.run(address, lines, database, version, at_once) for address in (redis, weir))
        compared = map(differences.compare, lines, expected, found)
        problems += [f"{problem} (RESP {version}{', at once' if at_once else ''})" for problem in compared if problem]
    equal([], problems, f"{len(problems)} answers differ")
    equal([], differences.unneeded(), "entries of differences.txt that no answer needs")
    return f"{len(lines)} answers, in {len(WAYS)} ways"


def _program(command: list[str], redis: str, weir: str) -> str:
    """What a client's program prints."""
    outputs = []
    for address in (redis, weir):
        host, port = address.rsplit(":", 1)
        words = [word.format(host=host, port=port) for word in command]
        ended = subprocess.run(words, capture_output=True, text=True, timeout=SECONDS, preexec_fn=process.die_with_parent)
        true(ended.returncode == 0, f"on {address} it ended with {ended.returncode}: {ended.stderr[-2000:]} {ended.stdout[-500:]}")
        outputs.append(ended.stdout.splitlines())
    for expected, found in zip(*outputs):
        equal(expected, found, "a line")
    equal(len(outputs[0]), len(outputs[1]), "lines")
    true(len(outputs[0]) > 3, f"it says something: {outputs[0]}")
    return f"{len(outputs[0])} lines"


def _benchmark(weir: str, tests: tuple[str, ...] = ()) -> str:
    """Redis' own load generator comes to its end."""
    host, port = weir.rsplit(":", 1)
    chosen = ["-t", ",".join(tests)] if tests else []
    ended = subprocess.run(["redis-benchmark", "-h", host, "-p", port, "-n", "400", "-c", "10", "-P", "8", "--csv", *chosen],
                           capture_output=True, text=True, timeout=SECONDS, preexec_fn=process.die_with_parent)
    true(ended.returncode == 0 and "error" not in ended.stderr.lower(), f"it ended with {ended.returncode}: {ended.stderr}")
    lines = ended.stdout.splitlines()
    equal(1 + (len(tests) or 20), len(lines), f"lines of {lines}")
    return ", ".join(tests) or "all its tests"


if __name__ == "__main__":
    main()
