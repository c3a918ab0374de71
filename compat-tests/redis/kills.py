"""Commands at random on collections, with Redis' answers as the truth, while Weir is killed in between: alone, and as a cluster."""

import json
import os
import random
import tempfile
import time
from collections.abc import Sequence
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

import waits
from common.checks import equal, true
from harness.brokers import Weir
from harness.cluster import Cluster
from talk import Connection, Error

# A capital letter alone is a key that mostly has that type. Small letters are as in _word.
FORMS = """HSET H m v m v|HSETNX H m v|HDEL H m m|HGET H m|HMGET H m m|HGETALL H|HLEN H|HEXISTS H m|HINCRBY H m n|HSTRLEN H m|HKEYS H|
LPUSH L m m m|RPUSH L m m m m|RPUSH L m m m|LPUSHX L m|LPOP L|RPOP L c|LRANGE L n n|LINDEX L n|LSET L n v|LREM L n m|LTRIM L 1 -2|LLEN L|
LINSERT L BEFORE m v|LINSERT L AFTER m m|LPOS L m RANK -1 COUNT c|LPOS L m|LMOVE L L LEFT RIGHT|RPOPLPUSH L L|
SADD S m m m|SREM S m|SCARD S|SISMEMBER S m|SMISMEMBER S m m|SMEMBERS S|SMOVE S S m|SINTER S S|SDIFF S S|SUNIONSTORE S S S|
ZADD Z f m f m f m|ZADD Z f m f m|ZADD Z GT CH f m|ZADD Z NX INCR f m|ZINCRBY Z f m|ZREM Z m|ZSCORE Z m|ZRANK Z m|ZREVRANK Z m|ZCARD Z|
ZRANGE Z n n WITHSCORES|ZREVRANGE Z n n|ZRANGEBYSCORE Z b b LIMIT c n|ZRANGE Z b b BYSCORE REV LIMIT c n|ZCOUNT Z b b|ZPOPMIN Z|ZPOPMAX Z c|
ZREMRANGEBYRANK Z c c|ZREMRANGEBYSCORE Z (2 3|XADD X i m v|XADD X i m v m v|XADD X MAXLEN 90 i m v|XLEN X|XRANGE X - + COUNT c|XREVRANGE X + -|
XREAD COUNT c STREAMS X X 0 5|TYPE K|EXISTS K K|GET K|MGET K K|SETNX K v|PERSIST K|EXPIRE K 5000000 NX""".replace("\n", "").split("|")
SELDOM = ["DEL K", "SET K v", "RENAME K K", "RENAMENX K K", "EXPIRE K -1", "DBSIZE", "KEYS *"]
UNORDERED = (b"SMEMBERS", b"SINTER", b"SDIFF", b"KEYS", b"HKEYS", b"HGETALL")
WHOLE = ["HGETALL K", "LRANGE K 0 -1", "SMEMBERS K", "ZRANGE K 0 -1 WITHSCORES", "XRANGE K - +", "GET K"]
KEYS = [f"{kind}\0{number}" for kind in "HLSZX" for number in range(2)]
COMMANDS = 1_500
PATIENCE = 120


def _word(choose: random.Random, word: str, number: int) -> str:
    match word:
        case "H" | "L" | "S" | "Z" | "X" | "K":
            return choose.choice(KEYS if word == "K" or choose.random() < 0.02 else [f"{word}\0{it}" for it in "0001"])
        case "m":
            # Long ones fill pages soon, and the longest are found by their digests.
            member = choose.randrange(80)
            return f"m{member}" + "-" * [0, 0, 100, 300][member % 4]
        case "v":
            return choose.choice(["", "7", "text", "\0"])
        case "n":
            return str(choose.choice([0, 1, -1, choose.randrange(-60, 60)]))
        case "c":
            return str(choose.randrange(1, 4))
        case "f":
            return str(choose.randrange(-20, 20) / 4 + 0.0)
        case "b":
            return choose.choice(["-inf", "+inf", "0", "(0", "2.5", "(-3"])
        case "i":
            return f"{number // 3 + 1}-*"
        case _:
            return word


def _plain(words: list[bytes], answer: Any) -> Any:
    if words[0] == b"HGETALL" and isinstance(answer, list):
        return sorted(zip(answer[::2], answer[1::2]))
    return sorted(answer) if words[0] in UNORDERED and isinstance(answer, list) else answer


def _compare(redis: str, weir: str, database: str, seed: int, numbers: range) -> None:
    """All that both have, then so many commands, then all again."""
    choose = random.Random(f"{seed} {numbers}")
    whole = [form.replace("K", key).encode().split() for form in WHOLE for key in KEYS]
    forms = [choose.choice(SELDOM if choose.random() < 0.01 else FORMS) for _ in numbers]
    sent = whole + [[_word(choose, word, number).encode() for word in form.split()] for number, form in zip(numbers, forms)] + whole
    version = 2 + seed % 2
    with Connection(redis, version, database) as one, Connection(weir, version, database) as other:
        while sent:
            count = choose.choice([1, 5, 100])
            group, sent = sent[:count], sent[count:]
            for words, expected, found in zip(group, one.ask_all(group), other.ask_all(group)):
                equal(_plain(words, expected), _plain(words, found), f"seed {seed} in {numbers}: {b' '.join(words)!r}")


def _records(broker: Weir, topic: str) -> int:
    """How many rows a table has, whatever they are."""
    with closing(HTTPConnection(broker.bootstrap, timeout=PATIENCE)) as http:
        http.request("GET", f"/kv/{topic}?count")
        return int(json.load(http.getresponse())["count"])


def _leave(address: str) -> None:
    """Two large collections go, and one of their keys is used again."""
    members = [b"%d" % number for number in range(3_000)]
    with Connection(address, database="7") as weir:
        answers = weir.ask_all([[b"SADD", b"a", *members], [b"RPUSH", b"b", *members], [b"SADD", b"stays", b"x"], [b"PEXPIRE", b"b", b"1"],
                                [b"DEL", b"a"], [b"SADD", b"a", b"new"], [b"SMEMBERS", b"a"], [b"SISMEMBER", b"a", b"7"]])
        equal([3_000, 3_000, 1, 1, 1, 1, [b"new"], 0], answers, "answers")


def _await_sweeping(broker: Weir) -> None:
    end = time.monotonic() + PATIENCE
    with Connection(broker.bootstrap, database="7") as weir:
        equal([b"x"], weir.ask([b"SMEMBERS", b"stays"]), "what stays")
        # The table's mark, and of two sets the head, the owner and an element.
        while (left := _records(broker, "redis-7")) != 7:
            true(time.monotonic() < end, f"{left} records are left")
            time.sleep(0.1)
        equal([[b"new"], [b"x"], 2], weir.ask_all([[b"SMEMBERS", b"a"], [b"SMEMBERS", b"stays"], [b"DBSIZE"]]), "what stays")


def alone(redis: str, seeds: Sequence[int]) -> str:
    """What was answered is there after a kill, and what collections had left behind goes."""
    Weir.binary = Path(os.environ.get("WEIR_BINARY", Weir.binary))
    with tempfile.TemporaryDirectory() as folder, Weir(Path(folder), {}) as broker:
        for seed in seeds:
            _compare(redis, broker.bootstrap, str(1_000 + seed), seed, range(COMMANDS))
        _leave(broker.bootstrap)
        broker.kill()
        broker.start()
        for seed in seeds:
            _compare(redis, broker.bootstrap, str(1_000 + seed), seed, range(COMMANDS, 2 * COMMANDS))
        _await_sweeping(broker)
    return f"{2 * COMMANDS} commands of each of the seeds {list(seeds)}"


def in_cluster(redis: str) -> str:
    """Any node answers, also once one is gone."""
    Weir.binary = Path(os.environ.get("WEIR_BINARY", Weir.binary))
    with tempfile.TemporaryDirectory() as folder, Cluster("weir", Path(folder)) as cluster:
        nodes = [broker.bootstrap for broker in cluster.brokers.values()]
        for place, node in enumerate(nodes):
            _compare(redis, node, "99", 0, range(200 * place, 200 * place + 200))
            turned = nodes[place:] + nodes[:place]
            waits.elements(turned)
            waits.channels(turned)
            waits.watching(turned)
        next(iter(cluster.brokers.values())).kill()
        end = time.monotonic() + PATIENCE
        with Connection(nodes[1], database="99") as weir:
            while isinstance(answer := weir.ask([b"DEL", b"none"]), Error):
                true(time.monotonic() < end, f"it still answers {answer}")
        _compare(redis, nodes[1], "99", 0, range(600, 800))
    return "three nodes, then two"
