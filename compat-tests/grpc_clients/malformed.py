"""What no client of gRPC would send, by hand: each gets a status or loses its connection, and the broker stays small and answers others.

`WEIR_GRPC_ROUNDS` says how many calls with changed bytes are made (300), `WEIR_GRPC_SEED` which (1).
"""

import os
import random
import re
import socket
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path

from grpc import StatusCode, UnaryUnaryMultiCallable, insecure_channel
from weir_kv import Client
from weir_kv import kv_pb2 as pb

from door import DATA, GOAWAY, HEADERS, PING, PREFACE, RST_STREAM, frame, head
from harness.brokers import COMMON, Weir
from rig import SECONDS, refused

SETTINGS, PUSH_PROMISE, WINDOW_UPDATE, CONTINUATION = 4, 5, 8, 9
END_STREAM, END_HEADERS = 1, 4
# The largest frame that a client may send without being told more.
FRAME = 16 << 10
MOST_CALLS = 128
# What 17 MiB may take to arrive.
LARGEST_DUE_SECONDS = 68
DEEP = 100_000
MOST_GROWTH = 150 << 20
ROUNDS = int(os.environ.get("WEIR_GRPC_ROUNDS", "300"))


def _connect(address: str, *sent: bytes) -> socket.socket:
    """A connection that has sent as much of these frames as the broker takes."""
    host, port = address.split(":")
    client = socket.create_connection((host, int(port)), SECONDS)
    with suppress(ConnectionError):
        client.sendall(PREFACE + b"".join(sent))
    return client


def _frames(client: socket.socket) -> Iterator[tuple[int, int]]:
    """The kind and the stream of those that come, until the connection ends. Nothing for `SECONDS` is an error."""
    with client, client.makefile("rb") as frames, suppress(ConnectionError):
        while len(first := frames.read(9)) == 9:
            frames.read(int.from_bytes(first[:3]))
            yield first[3], int.from_bytes(first[5:])


def _call(method: str, body: bytes, stream: int = 1, flags: int = END_STREAM) -> bytes:
    return frame(HEADERS, END_HEADERS, stream, head(method)) + frame(DATA, flags, stream, body)


def _frames_that_end_a_connection(address: str) -> None:
    begun, field = frame(HEADERS, 0, 1, head("Get")), b"\0\1a\x7f\x81\x3e" + b"b" * 8_064
    for name, sent in {
        "16 MiB for a frame": b"\xff\xff\xff" + frame(DATA, 0, 1, bytes(FRAME))[3:],
        "data of no stream": frame(DATA, 0, 0, b"x"),
        "more padding than data": frame(HEADERS, END_HEADERS, 1, head("Get")) + frame(DATA, 8, 1, b"\xff"),
        "a stream of the server": frame(HEADERS, END_HEADERS, 2, head("Get")),
        "a promise": frame(PUSH_PROMISE, END_HEADERS, 1, bytes(4)),
        "half a setting": frame(SETTINGS, 0, 0, bytes(3)),
        "a window above 2 GiB": frame(WINDOW_UPDATE, 0, 0, b"\x7f\xff\xff\xff"),
        "a header that no table has": frame(HEADERS, END_HEADERS, 1, b"\xff\xff\xff\x7f"),
        "a header of 256 MiB": frame(HEADERS, END_HEADERS, 1, b"\0\x7f\xff\xff\xff\x7f"),
        "headers without end": begun + frame(CONTINUATION, 0, 1, field) * 200,
        "empty headers without end": begun + frame(CONTINUATION, 0, 1, b"") * 20_000,
    }.items():
        try:
            list(_frames(_connect(address, sent)))
        except TimeoutError:
            raise AssertionError(f"the connection goes on after {name}") from None


def _calls_that_are_not_whole(address: str) -> None:
    """Each is answered by itself."""
    bodies = [b"", b"\0\0", b"\0\xff\xff\xff\xff", b"\0\0\0\0\x09abc", bytes(10), b"\x07" + bytes(4)]
    calls = [_call("Write", body, 2 * place + 1) for place, body in enumerate(bodies)]
    unanswered = set(range(1, 2 * len(calls), 2))
    for kind, stream in _frames(_connect(address, *calls)):
        unanswered -= {stream} if kind == HEADERS else set()
        if not unanswered:
            return
    raise AssertionError(f"no status for the streams {unanswered}")


def _silence(directory: Path) -> None:
    """A call that stops in the midst of its message is answered after `weir.frame.timeout.ms`, and not when the largest would be due."""
    with Weir(directory, COMMON | {"weir.frame.timeout.ms": "200"}) as broker:
        client = _connect(broker.bootstrap, _call("Write", b"\0\0\x10\0\0slow", flags=0))
        client.settimeout(LARGEST_DUE_SECONDS - 8)
        assert (HEADERS, 1) in _frames(client)


def _too_many_streams(address: str) -> None:
    request = pb.WatchRequest(query=pb.Query(table="t")).SerializeToString()
    calls = [_call("Watch", len(request).to_bytes(5) + request, stream) for stream in range(1, 4 * MOST_CALLS, 2)]
    ended = next(it for it in _frames(_connect(address, *calls)) if it[0] in (RST_STREAM, GOAWAY))
    assert ended == (RST_STREAM, 2 * MOST_CALLS + 1), ended


def _messages(address: str) -> None:
    """Whole calls, with nesting and lengths that would take a stack or the memory."""
    def query(where: str, *args: str) -> bytes:
        return pb.Query(table="t", where=where, args=args, scan=True).SerializeToString()

    # Fields of 2 bytes that take a hundred once they are read; groups of a field that nobody knows; lengths of 4 GiB and of 10 bytes.
    sent = [("Write", b"\x12\0" * 2_000_000), ("Commit", b"\x7b" * DEEP), ("Find", b"\x0a\xa0\x8d\x06" + b"\x7b" * DEEP),
            ("Get", b"\x0a\xff\xff\xff\xff\x0f"), ("Get", b"\x0a" + b"\xff" * 11), ("Get", b"\x0a\x01\xff"),
            ("Count", query("(" * DEEP + "n = 1" + ")" * DEEP)), ("Count", query("not " * DEEP + "n = 1")),
            ("Count", query("n = ?", "[" * DEEP + "]" * DEEP)),
            ("Commit", pb.CommitRequest(searches=[b"[" * DEEP]).SerializeToString())]
    with insecure_channel(address) as channel:
        for method, message in sent:
            call: UnaryUnaryMultiCallable[bytes, bytes] = channel.unary_unary(f"/weir.kv.v1.Kv/{method}")
            refused(StatusCode.INVALID_ARGUMENT, "", lambda: call(message, timeout=SECONDS))  # noqa: B023


def _changed(address: str, seed: int) -> None:
    """Sound calls with some bytes changed or cut off, each on a connection that then ends."""
    choose, query = random.Random(seed), pb.Query(table="t", where="n > ? and not (m = 'a')", args=["1"], scan=True)
    write = pb.RowWrite(table="t", key=b"k", merge_json='{"n":[1,{"m":null}]}', ttl_ms=1 << 30)
    requests = {"Get": pb.GetRequest(table="t", keys=[b"k"]), "Find": pb.FindRequest(query=query, order="n desc", limit=3, select="n"),
                "Summarize": pb.SummarizeRequest(query=query, group="m", sum="n"), "Write": pb.WriteRequest(table="t", writes=[write]),
                "Commit": pb.CommitRequest(reads=[pb.RowRead(table="t", key=b"r", revision="0:1")], writes=[write]), "Count": query}
    for _ in range(ROUNDS):
        method, request = choose.choice(list(requests.items()))
        message = request.SerializeToString()
        sent, is_whole = bytearray(_call(method, len(message).to_bytes(5) + message)), choose.random() < 0.6
        for _ in range(choose.randint(1, 3)):
            sent[choose.randrange(len(sent) - len(message) if is_whole else 0, len(sent))] = choose.choice([0, 0xff, choose.randrange(256)])
        client = _connect(address, bytes(sent if is_whole else sent[:choose.randrange(len(sent) * 2)]))
        if is_whole:
            assert (HEADERS, 1) in _frames(client), f"no answer to {bytes(sent)!r}"
        else:
            with suppress(OSError):
                client.shutdown(socket.SHUT_WR)
            list(_frames(client))


def _peak(broker: Weir) -> int:
    """The most memory that it has had, in bytes."""
    assert broker.process
    [kilobytes] = re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{broker.process.pid}/status").read_text())
    return int(kilobytes) << 10


def malformed(directory: Path) -> str:
    """All of that, beside connections that stop in the midst of a frame, or ask and never read."""
    seed = int(os.environ.get("WEIR_GRPC_SEED", "1"))
    _silence(directory / "silence")
    with Weir(directory / "others", COMMON) as broker, Client(broker.bootstrap) as db, ExitStack() as stalled:
        address, table = broker.bootstrap, db.table("t")
        table.put("stays", {"n": 7})
        before = _peak(broker)
        for sent in [frame(PING, 0, 0, bytes(8)) * 2_000, *(_call("Get", bytes(FRAME))[:cut] for cut in range(0, 200, 7))]:
            stalled.enter_context(_connect(address, sent))
        try:
            for send in (_frames_that_end_a_connection, _calls_that_are_not_whole, _too_many_streams, _messages):
                send(address)
            _changed(address, seed)
            row, grown = table.get("stays"), _peak(broker) - before
            assert row and row.value == {"n": 7} and grown < MOST_GROWTH, (row, grown)
            assert "panicked" not in broker.log.read_text(), broker.log
        except Exception as problem:
            problem.add_note(f"WEIR_GRPC_SEED={seed}")
            raise
    return f"{ROUNDS} changed calls of the seed {seed}; {grown >> 20} MiB more"
