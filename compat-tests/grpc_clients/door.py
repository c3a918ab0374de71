"""The door itself, by the generated code: long streams, what is refused, limits, and the end of connections."""

import json
import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from io import BufferedReader
from pathlib import Path

import grpc
from grpc import StatusCode
from weir_kv import Client, Query, Transaction
from weir_kv import kv_pb2 as pb
from weir_kv.kv_pb2_grpc import KvStub

from harness.brokers import COMMON, Broker, Weir
from rig import SECONDS, refused

# More than a page has.
ROWS = 10_050
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + bytes([0, 0, 0, 4, 0, 0, 0, 0, 0])
DATA, HEADERS, RST_STREAM, PING, GOAWAY = 0, 1, 3, 6, 7


def streams(broker: Broker) -> str:
    """Searches go on over pages, and are computed where the rows are."""
    with Client(broker.bootstrap) as db:
        table, keys = db.table("many"), [f"{number:05}".encode() for number in range(ROWS)]
        for part in (keys[:5_000], keys[5_000:]):
            results = table.put_many((key, {"n": int(key), "odd": int(key) % 2}) for key in part)
            assert not (failures := {str(result) for result in results if not isinstance(result, str)}), failures
        assert [row.key for row in table.find()] == keys
        assert sorted(row.key for row in table.find(any_order=True)) == keys
        query = pb.Query(table="many")
        *_, last = db.stub.Find(pb.FindRequest(query=query, limit=2))
        [reply] = db.stub.Find(pb.FindRequest(query=query, limit=1, after=last.next))
        assert [row.key for row in reply.rows] == keys[2:3]
        summary = db.stub.Summarize(pb.SummarizeRequest(query=query, group="odd", max="n"))
        assert list(summary.columns) == ["odd", "count", "max(n)"]
        assert [json.loads(group) for group in summary.groups] == [[0, ROWS // 2, ROWS - 2], [1, ROWS // 2, ROWS - 1]]
        table.define("n")
        assert "looks up n" in db.stub.Explain(Query("n = 7").message("many")).plan
        assert db.stub.Get(pb.GetRequest(table="many", keys=keys[:1], written=True)).rows[0].written_ms > 0
    return f"{ROWS} rows"


def together(broker: Broker) -> str:
    """Transactions that want the same row lose nothing, and calls with one id count once."""
    def count(tx: Transaction) -> None:
        row = tx.get("counted", "n")
        tx.put("counted", "n", {"n": row.value["n"] + 1 if row else 1})

    with Client(broker.bootstrap) as db, ThreadPoolExecutor(3) as pool:
        list(pool.map(db.transaction, [count] * 12))
        assert [row.value for row in db.table("counted").find()] == [{"n": 12}]
    with grpc.insecure_channel(broker.bootstrap) as channel:
        stub, add = KvStub(channel), pb.RowWrite(table="once", key=b"n", add=1)
        each, whole = pb.WriteRequest(table="once", writes=[add]), pb.CommitRequest(writes=[add])
        written = [stub.Write(each, metadata=(("idempotency-key", "each"),)).results[0].revision for _ in range(2)]
        committed = [stub.Commit(whole, metadata=(("idempotency-key", "whole"),)).revisions[0] for _ in range(2)]
        assert written + committed == ["0:0", "0:0", "0:1", "0:1"], (written, committed)
    return "12 transactions"


def refusals(broker: Broker) -> str:
    """What cannot be done says why, and the connection goes on. A client with gRPC's own limits gets large rows."""
    with grpc.insecure_channel(broker.bootstrap) as channel:
        stub = KvStub(channel)

        def raw(method: str, message: bytes) -> object:
            call: grpc.UnaryUnaryMultiCallable[bytes, bytes] = channel.unary_unary(f"/weir.kv.v1.Kv/{method}")
            return call(message)

        def put(key: str, size: int) -> pb.WriteRequest:
            return pb.WriteRequest(table="refusals", writes=[pb.RowWrite(key=key.encode(), put_data=bytes(size))])

        refused(StatusCode.UNIMPLEMENTED, "weir proto", lambda: raw("Put", b""))
        refused(StatusCode.INVALID_ARGUMENT, "weir proto", lambda: raw("Get", b"\xff\xff"))
        refused(StatusCode.UNIMPLEMENTED, "compress", lambda: stub.Write(put("a", 9_000), compression=grpc.Compression.Gzip))
        refused(StatusCode.RESOURCE_EXHAUSTED, "split it", lambda: stub.Write(put("a", 18 << 20)))
        refused(StatusCode.INVALID_ARGUMENT, "10000 rows", lambda: stub.Get(pb.GetRequest(table="refusals", keys=[b"k"] * 10_001)))
        refused(StatusCode.INVALID_ARGUMENT, "FindReply", lambda: stub.Commit(pb.CommitRequest(searches=[b"{}"])))
        keys = "abcde"
        for call in [stub.Write.future(put(key, 1_000_000)) for key in keys]:
            assert call.result().results[0].revision
        assert len(stub.Get(pb.GetRequest(table="refusals", keys=[key.encode() for key in keys])).rows) == 3
        assert sum(len(reply.rows) for reply in stub.Find(pb.FindRequest(query=pb.Query(table="refusals")))) == len(keys)
        # More than a connection has at a time.
        for count in [stub.Count.future(pb.Query(table="refusals", prefix=b"z")) for _ in range(200)]:
            assert count.result().count == 0
    return "six refusals"


def frame(kind: int, flags: int, stream: int, body: bytes) -> bytes:
    """One of HTTP/2."""
    return len(body).to_bytes(3) + bytes([kind, flags]) + stream.to_bytes(4) + body


def head(method: str) -> bytes:
    """The headers of a call."""
    fields = {":method": "POST", ":scheme": "http", ":path": f"/weir.kv.v1.Kv/{method}", "content-type": "application/grpc"}
    return b"".join(bytes([0, len(name)]) + name.encode() + bytes([len(value)]) + value.encode() for name, value in fields.items())


def _kinds(frames: BufferedReader) -> Iterator[int]:
    """Of the frames that come, until the connection ends."""
    while first := frames.read(9):
        frames.read(int.from_bytes(first[:3]))
        yield first[3]


def resets(broker: Broker) -> str:
    """A client may give up all its calls many times over, but not without end."""
    watch = head("Watch")
    host, port = broker.bootstrap.split(":")
    with Client(broker.bootstrap) as db:
        db.table("resets").define()
    request = pb.WatchRequest(query=pb.Query(table="resets")).SerializeToString()
    message = len(request).to_bytes(5) + request
    given_up, most, ping = 0, 20_000, frame(PING, 0, 0, bytes(8))
    with socket.create_connection((host, int(port)), SECONDS) as client, client.makefile("rb") as frames, suppress(ConnectionError):
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        client.sendall(PREFACE)
        while given_up < most:
            calls = range(2 * given_up + 1, 2 * given_up + 200, 2)
            client.sendall(b"".join(frame(HEADERS, 4, call, watch) + frame(DATA, 1, call, message) for call in calls) + ping)
            if PING not in _kinds(frames):
                break
            client.sendall(b"".join(frame(RST_STREAM, 0, call, (8).to_bytes(4)) for call in calls))
            given_up += len(calls)
    assert 2_000 <= given_up < most, given_up
    return f"closed after {given_up}"


def ends(directory: Path) -> str:
    """A connection without calls is told to go, one with a watch stays; a stop ends that with a status."""
    with Weir(directory, COMMON | {"connections.max.idle.ms": "2000"}) as broker, Client(broker.bootstrap) as db:
        db.table("t").define()
        changes = db.stub.Watch(pb.WatchRequest(query=pb.Query(table="t")))
        assert next(changes).kind == pb.Change.KIND_PLACE
        host, port = broker.bootstrap.split(":")
        with socket.create_connection((host, int(port)), SECONDS) as idle, idle.makefile("rb") as frames:
            idle.sendall(PREFACE)
            kinds = list(_kinds(frames))
        assert GOAWAY in kinds, kinds
        db.table("t").put("a", {})
        assert next(change for change in changes if change.kind).row.key == b"a"
        stopped: str = broker.stop()
        refused(StatusCode.UNAVAILABLE, "resume after the last place", lambda: list(changes))
    with Weir(directory, COMMON | {"weir.doors": "kafka,http"}) as broker, Client(broker.bootstrap) as db:
        refused(StatusCode.UNAVAILABLE, "", lambda: db.table("t").get("a"))
    return stopped
