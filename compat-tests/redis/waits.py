"""What no script of commands can say: typed lines, limits, and what takes connections to three addresses at the same time."""

import os
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from typing import Any

from common.checks import equal, true
from talk import Connection, encode

DATABASE = "8"
JOBS = 60


def _ask(connection: Connection, command: str) -> Any:
    return connection.ask(command.encode().split())


def _begin(connection: Connection, command: str) -> None:
    """Sends a command that waits. What came before it is answered meanwhile."""
    connection.send(encode([b"PING"]) + encode(command.encode().split()))
    equal("PONG", connection.answer(), "the answer before")


def typed(address: str) -> str:
    """Lines are commands, but none of an HTTP request is."""
    with Connection(address) as weir:
        weir.send(b"PING\r\nSET typed 'a b'\nappend typed \"\\x21\\n\"\r\n\r\nGET typed\r\n")
        equal(["PONG", "OK", 5, b"a b!\n"], [weir.answer() for _ in range(4)], "answers")
    for request in (b"PING / HTTP/1.1\r\n", b"PING\r\nPOST / HTTP/1.1\r\n", b"PING\r\nHost: here\r\n"):
        with Connection(address) as weir:
            weir.send(request + b"\r\nDEL typed\r\n")
            while (answer := weir.answer()) == "PONG":
                pass
            equal("ERR Protocol error: HTTP request on a Redis connection", answer, "the answer")
    with Connection(address) as weir:
        equal(1, _ask(weir, "EXISTS typed"), "the key that the requests had named")
    return "four lines, three requests"


def limits(address: str) -> str:
    """As many keys as the manual says go together, and one command that writes too much writes nothing."""
    keys = [b"%d" % number for number in range(10_000)]
    with Connection(address, database="9") as weir:
        equal(1, _ask(weir, "SADD set a"), "members")
        equal(1, weir.ask([b"MSETNX", *(word for key in keys for word in (key, b"v"))]), "the answer")
        equal(len(keys), weir.ask([b"DEL", *keys]), "keys")
        equal(len(keys), weir.ask([b"SADD", b"set", *keys]), "new members")
        too_much = [word for key in keys[:20] for word in (key, b"v" * 900_000)]
        true(weir.ask([b"MSET", *too_much]).startswith("ERR command or transaction too large"), "18 MB of strings are refused")
        equal(0, weir.ask([b"EXISTS", *keys[:20]]), "keys")
    return f"{len(keys)} keys"


def elements(addresses: list[str]) -> str:
    """Who waits gets what comes, and each element goes to one."""
    key = uuid.uuid4().hex

    def work(address: str) -> list[int]:
        with Connection(address, database=DATABASE) as worker:
            return [int(job) for job in iter(lambda: _ask(worker, f"BRPOP {key}none {key} 0")[1], b"end")]

    with Connection(addresses[0], database=DATABASE) as one, Connection(addresses[1], database=DATABASE) as other:
        equal([], _ask(one, f"BLPOP {key} 0.02"), "after its time")
        _begin(one, f"BZPOPMIN {key}z 0")
        one.send(encode([b"ECHO", b"behind"]))
        _ask(other, f"ZADD {key}z 2 b 1 a")
        equal([[f"{key}z".encode(), b"a", b"1"], b"behind"], [one.answer(), one.answer()], "answers")
        _ask(other, f"XADD {key}x 1-1 old entry")
        _begin(one, f"XREAD BLOCK 0 STREAMS {key}x $")
        _ask(other, f"XADD {key}x 2-1 a b")
        equal([[f"{key}x".encode(), [[b"2-1", [b"a", b"b"]]]]], one.answer(), "the new entry")
        with ThreadPoolExecutor(len(addresses)) as pool:
            taken = pool.map(work, addresses)
            # The node that runs it has not been sent the script.
            digest = other.ask([b"SCRIPT", b"LOAD", b"return redis.call('lpush', KEYS[1], ARGV[1]) -- " + key.encode()]).decode()
            pushed = [_ask(other, f"EVALSHA {digest} 1 {key} {job}") for job in range(JOBS)]
            _ask(other, f"LPUSH {key}" + " end" * len(addresses))
            equal(list(range(JOBS)), sorted(job for jobs in taken for job in jobs), f"jobs, after {pushed}")
    beside_a_script(addresses[0])
    return f"{JOBS} jobs, each taken once"


def channels(addresses: list[str]) -> str:
    """Messages come in their order, and only of what was done."""
    name = uuid.uuid4().hex.encode()
    with (Connection(addresses[0], 2, DATABASE) as one, Connection(addresses[1], 3, DATABASE) as other,
          Connection(addresses[2], 2, DATABASE) as sender):
        equal([b"subscribe", name, 1], one.ask([b"SUBSCRIBE", name]), "the answer")
        equal([b"psubscribe", name + b"*", 1], other.ask([b"PSUBSCRIBE", name + b"*"]), "the answer")
        true(_ask(one, "GET k").startswith("ERR Can't execute 'get'"), "who listens does nothing else")
        equal([[b"pong", b""], None], [_ask(one, "PING"), _ask(other, "GET none")], "answers")
        sender.ask_all([[b"PUBLISH", name, b"1"], [b"EVAL", b"redis.call('publish', ARGV[1], 'never') error('no')", b"0", name],
                        [b"MULTI"], [b"SET", name, b"v"], [b"PUBLISH", name, b"2"], [b"EXEC"]])
        for text in (b"1", b"2"):
            equal([b"message", name, text], one.answer(), "a message")
            equal([b"pmessage", name + b"*", name, text], other.answer(), "a message")
        equal([[b"unsubscribe", name, 0], b"v"], one.ask_all([[b"UNSUBSCRIBE"], [b"GET", name]]), "answers")
    return "by name and by pattern"


def beside_a_script(address: str) -> None:
    """A script that ends only once all other connections were answered does end. One of them shares its thread."""
    key = uuid.uuid4().hex
    with ExitStack() as stack:
        one, *others = (stack.enter_context(Connection(address, database=DATABASE)) for _ in range(2 * (os.cpu_count() or 1) + 1))
        _ask(one, f"SET {key} 0")
        script = b"repeat until redis.call('get', KEYS[1]) == '1' return 'ended'"
        one.send(encode([b"EVAL", script, b"1", key.encode()]))
        equal(["PONG"] * len(others), [_ask(other, "PING") for other in others], "answers")
        _ask(others[0], f"SET {key} 1")
        equal(b"ended", one.answer(), "the script's answer")


def watching(addresses: list[str]) -> None:
    """A change of one element, by another node, is one of its key."""
    key = uuid.uuid4().hex
    with Connection(addresses[0], database=DATABASE) as one, Connection(addresses[1], database=DATABASE) as other:
        _ask(other, f"HSET {key} f 1")
        for meanwhile, expected in (("PING", [1]), (f"HSET {key} f 2", [])):
            _ask(one, f"WATCH {key}")
            _ask(other, meanwhile)
            equal(expected, [_ask(one, command) for command in ("MULTI", f"HLEN {key}", "EXEC")][-1], f"after {meanwhile}")
