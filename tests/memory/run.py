#!/usr/bin/env python3
"""Checks that a broker stays within its memory: `run.py WEIR [SCENARIO...]`. Needs Linux.

The total is set with weir.memory.bytes, which needs no privileges. Memory is the anonymous part of the resident set:
the kernel can reclaim the mapped segments.
"""

import contextlib
import json
import re
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from http.client import HTTPConnection
from itertools import islice
from pathlib import Path

MIB = 1 << 20
TIMEOUT = 900
VALUE = "x" * 1_000_000
TABLE = "-c cleanup.policy=compact -c kv.enable=true"
HTTP2_DATA, HTTP2_HEADERS, HTTP2_RST_STREAM, HTTP2_SETTINGS, HTTP2_WINDOW_UPDATE = 0, 1, 3, 4, 8
# Each is a pipeline whose working set or reply is far larger than the request.
AMPLIFIERS = [
    ["SORT_RO m GET w*"],
    ["SORT_RO m BY w* ALPHA"],
    ["SORT m GET w* STORE copy"],
    ["MGET" + " w1" * 30],
    ["HMGET h" + " f" * 2000],
    ["HRANDFIELD h -2000 WITHVALUES"],
    ["SRANDMEMBER s -2000"],
    ["LCS a a"],
    ["MULTI", "SET k v", "MGET" + " w1" * 30, "EXEC"],
    ["EVAL for\ti=1,900\tdo\tredis.call('rpush','l',redis.call('get','w1'))end 0"],
    ["EVAL local\tt={}for\ti=1,900\tdo\tt[i]=i..redis.call('get','w1')end 0"],
]


def http2_frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
    return len(payload).to_bytes(3) + bytes([kind, flags]) + stream.to_bytes(4) + payload


def await_http2_frame(connection: socket.socket, kind: int) -> None:
    def read(count: int) -> bytes:
        data = b""
        while len(data) < count:
            data += (piece := connection.recv(count - len(data)))
            assert piece, "the broker closed the connection"
        return data

    while True:
        head = read(9)
        read(int.from_bytes(head[:3]))
        if head[3] == kind:
            return


class Broker:
    def __init__(self, process: subprocess.Popen[str]) -> None:
        self.process, self.port, self.now, self.peak = process, 0, 0, 0
        threading.Thread(target=self.watch, daemon=True).start()

    def watch(self) -> None:
        with contextlib.suppress(OSError):
            while found := re.search(r"RssAnon:\s+(\d+)", Path(f"/proc/{self.process.pid}/status").read_text()):
                self.now = int(found[1]) >> 10
                self.peak = max(self.peak, self.now)
                if self.peak > 2048:
                    self.process.kill()
                time.sleep(0.01)

    def await_ready(self) -> None:
        assert self.process.stdout
        found = re.search(r"kafka=127.0.0.1:(\d+)", self.process.stdout.readline())
        assert found, "the broker did not start"
        self.port = int(found[1])

    def cli(self, command: str, text: str = "") -> int:
        words = [sys.argv[1], *command.split(), "-b", f"127.0.0.1:{self.port}"]
        done = subprocess.run(words, input=text, text=True, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, timeout=TIMEOUT)
        assert done.returncode == 0, f"{command}: {done.stderr}"
        return done.returncode

    def connect_http(self) -> HTTPConnection:
        return HTTPConnection("127.0.0.1", self.port, timeout=TIMEOUT)

    def http(self, method: str, path: str, body: str = "", pause: float = 0) -> int:
        with contextlib.closing(self.connect_http()) as connection:
            connection.request(method, path, body)
            time.sleep(pause)
            response = connection.getresponse()
            while response.read(MIB):
                pass
            return response.status

    def send(self, request: str) -> socket.socket:
        """Returns the connection without reading the response."""
        connection = socket.create_connection(("127.0.0.1", self.port), TIMEOUT)
        connection.sendall(request.encode())
        return connection

    def call_grpc(self, method: str, message: bytes) -> socket.socket:
        """Returns the call's connection without reading the response."""
        headers = {":method": "POST", ":scheme": "http", ":path": f"/weir.kv.v1.Kv/{method}", "content-type": "application/grpc"}
        literals = "".join(f"\0{chr(len(name))}{name}{chr(len(value))}{value}" for name, value in headers.items())
        connection = self.send("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        end_headers, end_stream = 4, 1
        connection.sendall(
            http2_frame(HTTP2_SETTINGS, 0, 0, b"")
            + http2_frame(HTTP2_HEADERS, end_headers, 1, literals.encode())
            + http2_frame(HTTP2_DATA, end_stream, 1, len(message).to_bytes(5) + message)
        )
        return connection

    def await_memory(self, max_mib: int) -> None:
        deadline = time.monotonic() + 120
        while self.now > max_mib:
            assert time.monotonic() < deadline, f"the idle broker keeps {self.now} MiB"
            time.sleep(0.1)

    def redis(self, commands: list[str], pause: float = 0) -> list[str]:
        """The first line of each reply."""
        with socket.create_connection(("127.0.0.1", self.port), TIMEOUT) as connection, connection.makefile("rb") as replies:

            def reply() -> str:
                line = replies.readline().decode().strip()
                assert line, "the broker closed the connection"
                if line[0] == "$" and line != "$-1":
                    replies.read(int(line[1:]) + 2)
                for _ in range(int(line[1:]) if line[0] == "*" else 0):
                    reply()
                return line

            split = [command.split(" ") for command in commands]
            connection.sendall("".join(f"*{len(it)}\r\n" + "".join(f"${len(w)}\r\n{w}\r\n" for w in it) for it in split).encode())
            time.sleep(pause)
            return [reply() for _ in commands]


@contextlib.contextmanager
def serve(max_mib: int, *options: str) -> Iterator[Broker]:
    with tempfile.TemporaryDirectory() as data:
        words = [sys.argv[1], "serve", "--data-dir", data, "--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0"]
        words += ["--log", "error", f"--set=weir.memory.bytes={1024 * MIB}", *options]
        with subprocess.Popen(words, stdout=subprocess.PIPE, text=True) as process:
            broker = Broker(process)
            try:
                yield broker
            finally:
                process.kill()
                print(f"  peak {broker.peak} MiB, allowed {max_mib}")
        assert broker.peak <= max_mib


def at_once(*tasks: Callable[[], object]) -> list[object]:
    with ThreadPoolExecutor(len(tasks)) as pool:
        return list(pool.map(lambda task: task(), tasks))


def fill_redis(broker: Broker) -> None:
    commands = [
        f"SET w1 {VALUE}",
        "RPUSH m" + " 1" * 2000,
        f"HSET h f {VALUE}",
        f"SADD s {VALUE[:100_000]}",
        f"SET a {VALUE[:11_000]}",
    ]
    assert broker.redis(commands) == ["+OK", ":2000", ":1", ":1", "+OK"]


def amplify(broker: Broker, commands: list[str]) -> str:
    reply = broker.redis(commands, pause=0.05)[-1]
    assert reply[0] != "-" or re.search("memory|MiB|5 seconds", reply), reply
    return reply.split()[0]


def redis() -> None:
    with serve(300) as broker:
        broker.await_ready()
        fill_redis(broker)
        at_once(*[partial(amplify, broker, commands) for commands in AMPLIFIERS * 3])
        for commands in (
            ["MULTI", "SET lost 1", "LCS a a", "EXEC"],
            ["EVAL redis.call('set','lost',1)redis.pcall('lcs','a','a') 0"],
        ):
            assert (amplify(broker, commands), broker.redis(["GET lost"])) == ("-OOM", ["$-1"]), "nothing is applied"
        assert broker.redis(["MGET" + " w1" * 30]) == ["*30"], "the memory is released"


def multi_get() -> None:
    with serve(200) as broker:
        broker.await_ready()
        assert broker.http("PUT", "/kv/t/k", json.dumps({"v": VALUE[:200_000]})) == 200
        keys = json.dumps({"get": ["k"] * 25})
        assert set(at_once(*[partial(broker.http, "POST", "/kv/t", keys, pause=1)] * 100)) == {200}
        # Connections that stay open keep nothing of their responses.
        with contextlib.ExitStack() as idle:
            for _ in range(80):
                connection = idle.enter_context(contextlib.closing(broker.connect_http()))
                connection.request("POST", "/kv/t", keys)
                assert len(connection.getresponse().read()) > 25 * 200_000


def forwarding() -> None:
    with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as two:
        options = [f"--cluster=1@127.0.0.1:{one.getsockname()[1]},2@127.0.0.1:{two.getsockname()[1]}"]
    with serve(300, "--node-id=1", *options) as first, serve(300, "--node-id=2", *options) as second:
        at_once(first.await_ready, second.await_ready)
        first.cli(f"topic create redis -p 1 -r 1 {TABLE} -c kv.value=bytes")
        fill_redis(first)
        for broker in (first, second):
            assert set(broker.redis(["GET w1"] * 250)) == {"$1000000"}


def streams() -> None:
    """Clients that read get all their rows while others do not read, and the memory is returned after all have left."""
    rows = 3
    with serve(250, f"--set=weir.memory.bytes={512 * MIB}") as broker:
        broker.await_ready()
        broker.cli(f"topic create t -p 1 {TABLE}")
        broker.cli("produce t -K :", "".join(f'{n}:{{"v":"{VALUE[:900_000]}"}}\n' for n in range(rows)))
        assert broker.http("GET", "/kv/t?count") == 200
        before, queries = broker.now, ["all", "watch&current"]

        def read(query: str) -> None:
            with contextlib.closing(broker.connect_http()) as connection:
                connection.request("GET", f"/kv/t?{query}")
                large = (line.removeprefix(b"data: ") for line in connection.getresponse() if len(line) > 900_000)
                assert [json.loads(line)["key"] for line in islice(large, rows)] == [str(n) for n in range(rows)]

        with contextlib.ExitStack() as stalled:
            for query in queries * 125:
                stalled.enter_context(broker.send(f"GET /kv/t?{query} HTTP/1.1\r\nHost: localhost\r\n\r\n"))
            at_once(*[partial(read, query) for query in queries])
        broker.await_memory(before + 25)


def grpc_streams() -> None:
    """gRPC calls that are not read end, so that other clients get their rows."""
    with serve(250, f"--set=weir.memory.bytes={512 * MIB}") as broker:
        broker.await_ready()
        broker.cli(f"topic create t -p 1 {TABLE}")
        broker.cli("produce t -K :", "".join(f'{n}:{{"v":"{VALUE[:900_000]}"}}\n' for n in range(3)))
        assert broker.http("GET", "/kv/t?count") == 200
        before, query = broker.now, b"\x0a\x03\x0a\x01t"
        # A watch of the current rows, and a search in any order.
        calls = [("Watch", query + b"\x10\x01"), ("Find", query + b"\x30\x01")]
        with contextlib.ExitStack() as stack:
            stalled = [stack.enter_context(broker.call_grpc(*call)) for call in calls * 125]
            assert broker.http("GET", "/kv/t?all") == 200
            for connection in stalled:
                # The broker has begun each response. It sends no more than the initial flow-control window.
                await_http2_frame(connection, HTTP2_DATA)
            assert broker.http("GET", "/kv/t?all") == 200
            first = stalled[0]
            for stream in (0, 1):
                first.sendall(http2_frame(HTTP2_WINDOW_UPDATE, 0, stream, (1 << 30).to_bytes(4)))
            await_http2_frame(first, HTTP2_RST_STREAM)
        broker.await_memory(before + 25)


def subscribers() -> None:
    """Redis subscribers that do not read cost no copy of a message."""
    with serve(100) as broker, contextlib.ExitStack() as stack:
        broker.await_ready()
        subscribe = "*2\r\n$9\r\nSUBSCRIBE\r\n$1\r\nc\r\n"
        replies = [stack.enter_context(stack.enter_context(broker.send(subscribe)).makefile("rb")) for _ in range(250)]
        for reply in replies:
            assert reply.read(30).endswith(b":1\r\n")
        for payload in (VALUE, "small", VALUE[:30_000]):
            assert broker.redis([f"PUBLISH c {payload}"]) == [":250"]
            message = f"*3\r\n$7\r\nmessage\r\n$1\r\nc\r\n${len(payload)}\r\n{payload}\r\n".encode()
            assert replies[-1].read(len(message)) == message


def everything() -> None:
    """Tiering, compaction, groups, views, indexes, history, Redis and SQL, while keys fill the memory of the tables."""
    settings = ["remote.log.storage.system.enable=true", "remote.log.manager.task.interval.ms=200", "log.cleaner.backoff.ms=200"]
    settings += ["log.retention.check.interval.ms=200", "log.segment.delete.delay.ms=200", f"log.segment.bytes={32 * MIB}"]
    with (
        tempfile.TemporaryDirectory() as store,
        serve(1024, *[f"--set={it}" for it in [*settings, f"weir.remote.store={store}"]]) as broker,
    ):
        broker.await_ready()
        fill_redis(broker)
        tiered = "-c remote.storage.enable=true -c local.retention.bytes=1"
        broker.cli(f"topic create tiered -p 4 {tiered}")
        broker.cli(f"topic create compacted -p 1 {tiered} -c cleanup.policy=compact")
        broker.cli(f"topic create orders -p 1 {TABLE} -c min.compaction.lag.ms=3600000")
        broker.cli(f"topic create keys -p 1 {TABLE} -c kv.value=bytes -c min.compaction.lag.ms=3600000")
        broker.cli("topic create events -p 1")
        orders = "".join(f'{n}:{{"shop":{n % 1000},"cents":{n},"body":"w{n}"}}\n' for n in range(20_000))
        for topic in ("orders", "events"):
            broker.cli(f"produce {topic} -K :", orders)
        for index in ("shop", "cents:unique", "body:text"):
            broker.cli(f"kv add-index orders {index}")
        broker.cli("view create sales --from events --group-by shop --sum cents")
        broker.cli("view wait sales")
        for million in range(9):
            broker.cli("produce keys -K :", "".join(f"{million}{n}:1\n" for n in range(1_000_000)))
        while broker.http("GET", "/kv/keys?count") in (503, 504):
            time.sleep(1)
        print(f"  {broker.peak} MiB with 9 million keys")
        large = "".join(f"{n}:{VALUE[:100_000]}\n" for n in range(1000))
        reads = ["orders?limit=1", "orders?where=shop=7", "orders?where=body+matches+'w7'", "orders?group=cents", "sales?limit=9"]
        required: list[Callable[[], object]] = [partial(broker.http, "GET", f"/kv/{read}") for read in reads]
        required += [partial(broker.http, "POST", "/kv/redis", json.dumps({"get": ["w1"] * 9}), pause=1)] * 8
        others: list[Callable[[], object]] = [
            partial(broker.cli, "produce tiered -K :", large),
            partial(broker.cli, "produce compacted -K :", large),
            partial(broker.cli, "consume tiered --exit"),
            partial(broker.cli, "consume compacted --exit --group g"),
            partial(broker.http, "GET", "/kv/keys?count&as_of=0:8000000"),
            partial(broker.http, "POST", "/sql", "SELECT a.body FROM orders a, orders b ORDER BY a.cents * b.cents"),
            *[partial(amplify, broker, commands) for commands in AMPLIFIERS * 2],
        ]
        for number in range(3):
            results = at_once(
                *required,
                partial(broker.http, "PUT", f"/kv/orders/new{number}", json.dumps({"shop": 1, "cents": ~number})),
                *others,
            )
            print(" ", dict(Counter(results)))
            assert set(results[: len(required) + 1]) == {200}, results
        assert sum(file.stat().st_size for file in Path(store).rglob("*")) > 100 * MIB, "segments were uploaded"


if __name__ == "__main__":
    functions = (redis, multi_get, forwarding, streams, grpc_streams, subscribers, everything)
    scenarios = {scenario.__name__: scenario for scenario in functions}
    for name in sys.argv[2:] or scenarios:
        print(name, flush=True)
        scenarios[name]()
