"""Random blocked clients and writers on Redis and on Weir: the same clients have to be served, with the same elements."""

import random
import re
from collections.abc import Sequence
from contextlib import ExitStack

from common.checks import true
from grammar import Command, expand
from replies import Reply, TypedConnection, agree
from talk import encode

STEPS = 25
# `l`, `z` and `x` are keys that mostly have one type, `k` is any key, `v` a new value and `i` a new id.
BLOCKING = ["{BLPOP|BRPOP} l {|l|l l} 0", "BLMOVE l l {LEFT|RIGHT} {LEFT|RIGHT} 0", "BRPOPLPUSH l {l|k} 0",
            "BLMPOP 0 2 l l {LEFT|RIGHT} {|COUNT 2}", "{BZPOPMIN|BZPOPMAX} z {|z} 0", "BZMPOP 0 2 z z {MIN|MAX} {|COUNT 2}",
            "XREAD {|COUNT 1} BLOCK 0 STREAMS {x $|x i|x0 x1 $ $}",
            "XGROUP CREATE x0 g $ MKSTREAM; XREADGROUP GROUP g v {|COUNT 1} {|NOACK} BLOCK 0 STREAMS x0 >"]
WRITES = ["{RPUSH|LPUSH} l v {|v|v v}", "RPUSH l0 v; {DEL|LPOP|LLEN} l0", "ZADD z 1 v {|2 v}", "ZADD z0 1 v; DEL z0", "XADD x i f v",
          "XADD x0 i f v; XADD x0 i f v", "XADD x0 i f v; DEL x0", "{DEL|LPOP|EXISTS} k", "RPUSH other v v; RENAME other l",
          "{SET k v|XGROUP DESTROY x0 g|XPENDING x0 g}",
          # Redis 7.0 leaves a client blocked if a STORE replaces a key of another type. Weir serves it.
          "ZADD ranked 1 v; {DEL z0; ZUNIONSTORE z0 1 ranked|DEL l0; SORT ranked ALPHA STORE l0|COPY ranked z}"]
SCRIPT = b"for i = 1, #ARGV do redis.pcall(unpack(cjson.decode(ARGV[i]))) end"
KEYS = ["l0", "l1", "z0", "z1", "x0", "x1", "other", "ranked"]


class _Run:
    """One seed. Its keys are its own, because the clients of an earlier seed may still be queued."""

    def __init__(self, seed: int) -> None:
        self.choose, self._seed, self._counter = random.Random(seed), seed, 0

    def commands(self, form: str) -> list[Command]:
        return [[self._word(word).encode() for word in text.split()] for text in expand(form, self.choose).split(";")]

    def writes(self) -> list[Command]:
        """A pipeline, a transaction or a script."""
        commands = [command for form in self.choose.choices(WRITES, k=self.choose.randint(1, 3)) for command in self.commands(form)]
        arguments = [b'["%s"]' % b'","'.join(command) for command in commands]
        return self.choose.choice([commands, commands, [[b"MULTI"], *commands, [b"EXEC"]], [[b"EVAL", SCRIPT, b"0", *arguments]]])

    def _word(self, word: str) -> str:
        self._counter += 1
        if word in ("l", "z", "x", "k"):
            word = self.choose.choice(KEYS[:6]) if word == "k" or self.choose.random() < 0.03 else word + self.choose.choice("001")
        if word in KEYS:
            return f"{word}:{self._seed}"
        return {"v": f"v{self._counter}", "i": f"{self._counter}-0"}.get(word, word)


def compare(redis: str, weirs: Sequence[str], database: str, seeds: range) -> str:
    """Each client connects to a random one of Weir's nodes."""
    served = 0
    for seed in seeds:
        with ExitStack() as stack:
            served += _compare(_Run(seed), stack, redis, weirs, database, f"seed {seed}")
    return f"{served} blocked clients of {len(seeds)} seeds"


def _compare(run: _Run, stack: ExitStack, redis: str, weirs: Sequence[str], database: str, seed: str) -> int:
    def connect() -> list[TypedConnection]:
        version = run.choose.choice([2, 3])
        return [stack.enter_context(TypedConnection(address, version, database)) for address in (redis, run.choose.choice(weirs))]

    def check(command: Command, expected: Reply, found: Reply) -> None:
        true(agree(command, expected, found), f"{seed}, {b' '.join(command)!r}: Redis {expected!r}, Weir {found!r}")

    def send(commands: list[Command]) -> None:
        for replies in zip(commands, *(writer.ask_all(commands) for writer in writers)):
            check(*replies)

    writers, waiting, served = connect(), {}, 0
    for _ in range(STEPS):
        if run.choose.random() < 0.55:
            *setup, command = run.commands(run.choose.choice(BLOCKING))
            send(setup)
            clients = connect()
            waiting[clients[0].ask([b"CLIENT", b"ID"]).value] = command, clients
            for client in clients:
                # Both servers answer the first command after they have queued the client.
                client.send(encode([b"PING"]) + encode(command))
                client.answer()
        else:
            send(run.writes())
        blocked = re.findall(rb"\bid=(\d+) .* flags=b", writers[0].ask([b"CLIENT", b"LIST"]).value)
        for command, clients in [waiting.pop(number) for number in list(waiting) if number not in blocked]:
            try:
                check(command, *(client.answer() for client in clients))
            except TimeoutError:
                raise AssertionError(f"{seed}: only Redis has served {b' '.join(command)!r}") from None
            served += 1
    send([command for key in KEYS for command in run.commands(f"LRANGE {key} 0 -1; ZRANGE {key} 0 -1; XINFO GROUPS {key}")])
    return served
