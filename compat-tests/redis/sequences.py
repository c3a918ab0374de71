"""Sends the same random command sequences to Redis and Weir and compares every reply: see README.md.

Alone, it counts the differences between two running servers, and overwrites their database 200:
`sequences.py REDIS WEIR[,WEIR…] [--seeds FIRST END] [--families lists,keys] [--trace]`
"""

import argparse
import random
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field

from grammar import FAMILIES, Command, Episode
from replies import Reply, TypedConnection, agree

COMMANDS_PER_SEED = 150
READ_BY_TYPE = {b"string": [b"GET"], b"list": [b"LRANGE", b"0", b"-1"], b"set": [b"SMEMBERS"], b"hash": [b"HGETALL"],
                b"zset": [b"ZRANGE", b"0", b"-1", b"WITHSCORES"], b"stream": [b"XRANGE", b"-", b"+"]}


@dataclass
class Outcome:
    """Counts of replies: `same`, `unknown` commands, `refused` by Weir alone, `other error`, and `different`."""

    counts: Counter[str] = field(default_factory=Counter)
    # The first example for each command and verdict.
    examples: dict[tuple[bytes, str], str] = field(default_factory=dict)

    def note(self, verdict: str, command: Command, example: str) -> None:
        """Counts a reply that is not Redis'."""
        self.counts[verdict] += 1
        self.examples.setdefault((command[0], verdict), f"{verdict}: {example}")


def compare(redis: str, weirs: Sequence[str], database: str, seeds: range, families: Sequence[str], trace: bool = False) -> Outcome:
    """Runs one episode per seed. Odd seeds use RESP3. Each pipeline goes to a random one of Weir's nodes."""
    outcome = Outcome()
    for seed in seeds:
        choose = random.Random(seed)
        with ExitStack() as stack:
            original, *nodes = (stack.enter_context(TypedConnection(address, 2 + seed % 2, database)) for address in (redis, *weirs))
            known = {name.value.upper() for name in nodes[0].ask([b"COMMAND", b"LIST"]).value}
            for connection in (original, nodes[0]):
                _empty(connection)
            for pipeline in _pipelines(choose, families, original):
                for command in pipeline:
                    if command[0] not in known:
                        outcome.note("unknown", command, command[0].decode())
                pipeline = [command for command in pipeline if command[0] in known]
                replies = zip(pipeline, original.ask_all(pipeline), choose.choice(nodes).ask_all(pipeline))
                if not _judge(_unpacked(replies), seed, outcome, trace):
                    break
    return outcome


def check(redis: str, weirs: Sequence[str], database: str, seeds: range) -> str:
    """Fails unless all replies are the same."""
    outcome = compare(redis, weirs, database, seeds, list(FAMILIES))
    if outcome.examples:
        raise AssertionError("\n".join([str(dict(outcome.counts)), *outcome.examples.values()]))
    return f"{outcome.counts['same']} replies of {len(seeds)} seeds"


def _empty(connection: TypedConnection) -> None:
    connection.ask([b"DEL", b"names", *(key.value for key in connection.ask([b"KEYS", b"*"]).value)])


def _pipelines(choose: random.Random, families: Sequence[str], original: TypedConnection) -> Iterator[list[Command]]:
    """An episode, and then reads of all that it has left."""
    yield from Episode(choose, families).pipelines(COMMANDS_PER_SEED)
    reads = [[b"KEYS", b"*"]]
    for key in sorted(key.value for key in original.ask([b"KEYS", b"*"]).value):
        name, *arguments = READ_BY_TYPE[original.ask([b"TYPE", key]).value]
        reads += [[b"PEXPIRETIME", key], [name, key, *arguments]]
    yield reads


def _unpacked(replies: Iterator[tuple[Command, Reply, Reply]]) -> Iterator[tuple[Command, Reply, Reply]]:
    """Replaces the reply to EXEC with those of its commands."""
    queued: list[Command] = []
    for command, expected, found in replies:
        if command == [b"EXEC"] and all(isinstance(it.value, list) and len(it.value) == len(queued) for it in (expected, found)):
            yield from zip(queued, expected.value, found.value)
        elif expected == found == Reply("+", b"QUEUED"):
            queued.append(command)
        else:
            queued = [] if command == [b"MULTI"] else queued
            yield command, expected, found


def _judge(replies: Iterator[tuple[Command, Reply, Reply]], seed: int, outcome: Outcome, trace: bool) -> bool:
    """Counts replies. Returns False at the first after which the servers may have different data."""
    for command, expected, found in replies:
        text = " ".join(repr(word[:20])[2:-1] or '""' for word in command)
        if trace:
            print(f"{text} -> {found!r}")
        if agree(command, expected, found):
            outcome.counts["same"] += 1
            continue
        verdict = "different" if found.kind != "-" else "other error" if expected.kind == "-" else "refused"
        outcome.note(verdict, command, f"seed {seed}, {text}\n    Redis {expected!r}\n    Weir  {found!r}")
        if verdict != "other error":
            return False
    return True


def main() -> None:
    """Prints one example of each difference, and the counts."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("redis")
    parser.add_argument("weir")
    parser.add_argument("--seeds", type=int, nargs=2, default=[0, 200])
    parser.add_argument("--families", default=",".join(FAMILIES))
    parser.add_argument("--trace", action="store_true", help="print every command and Weir's reply")
    given = parser.parse_args()
    outcome = compare(given.redis, given.weir.split(","), "200", range(*given.seeds), given.families.split(","), given.trace)
    print(*sorted(outcome.examples.values()), dict(outcome.counts), sep="\n")
    raise SystemExit(bool(outcome.examples))


if __name__ == "__main__":
    main()
