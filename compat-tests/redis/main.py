"""The same commands and programs on Redis 7 and on Weir: `main.py WEIR [TEXT]…`, with Weir's address, and its binary in WEIR_BINARY. See README.md."""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path[:0] = [str(HERE.parent), str(HERE.parent / "python")]

import kills  # noqa: E402
import randoms  # noqa: E402
import scripts  # noqa: E402
import sharing  # noqa: E402
import waits  # noqa: E402
from common.checks import Checks, equal, true  # noqa: E402
from harness import process, redis_clients  # noqa: E402

# Ways in which a script is sent: version of the protocol, and whether a connection sends all it has at once.
WAYS = [(2, False), (3, False), (2, True)]
SEEDS = range(int(os.environ.get("WEIR_REDIS_SEEDS", "6")))
COMMANDS = 1_500
# Programs and benchmarks take a second or two.
SECONDS = 120


def main() -> None:
    """Starts Redis, and compares."""
    weir = sys.argv[1]
    [port] = process.free_ports(1)
    with tempfile.TemporaryDirectory() as folder:
        server = process.start(["redis-server", "--port", str(port), "--bind", "127.0.0.1", "--save", "", "--databases", "2000",
                                "--dir", folder], Path(folder) / "redis.log")
        try:
            process.await_line(server, Path(folder) / "redis.log", "Ready to accept connections", 30)
            _checks(f"127.0.0.1:{port}", weir).run(4, sys.argv[2:])
        finally:
            process.stop(server, 5)


def _checks(redis: str, weir: str) -> Checks:
    checks = Checks()
    for number, path in enumerate(sorted(scripts.FOLDER.glob("*.txt"))):
        checks.add(f"redis.{path.stem}", lambda path=path, number=number: _script(path, number, redis, weir))
    for seed in SEEDS:
        checks.add(f"redis.random_{seed}", lambda seed=seed: randoms.run(seed, COMMANDS, redis, weir, str(100 + seed)))
    for name, command in redis_clients.COMMANDS.items():
        checks.add(f"redis.{name}", lambda command=command: _program(command, redis, weir))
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


def _script(path: Path, number: int, redis: str, weir: str) -> str:
    """Every answer of a script, in each way of sending it."""
    lines, differences, problems = scripts.read(path), scripts.Differences(path.stem), []
    for way, (version, at_once) in enumerate(WAYS):
        database = str(30 + number * len(WAYS) + way)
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


def _benchmark(weir: str) -> str:
    """Redis' own load generator comes to its end."""
    host, port = weir.rsplit(":", 1)
    ended = subprocess.run(["redis-benchmark", "-h", host, "-p", port, "-n", "400", "-c", "10", "-P", "8", "--csv"],
                           capture_output=True, text=True, timeout=SECONDS, preexec_fn=process.die_with_parent)
    true(ended.returncode == 0 and "error" not in ended.stderr.lower(), f"it ended with {ended.returncode}: {ended.stderr}")
    lines = ended.stdout.splitlines()
    equal(21, len(lines), f"lines of {lines}")
    return "all its tests"


if __name__ == "__main__":
    main()
