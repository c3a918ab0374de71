"""Traces of slow requests, at a collector on the loopback that decodes them with OpenTelemetry's own schema."""

import ssl
import subprocess
import tempfile
import threading
import time
import unittest
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.request import ProxyHandler, build_opener

from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest
from opentelemetry.proto.trace.v1.trace_pb2 import Span, Status

from . import secrets
from .brokers import BINARY, SECONDS, Broker, until

ALL = ("--set", "weir.traces.slow.ms=0", "--set", "weir.traces.per.second=1000")


class Collector(ThreadingHTTPServer):
    """Keeps what it is sent. It answers with `status`, once it `may_answer`."""

    def __init__(self, ending: ExitStack, tls: ssl.SSLContext | None = None):
        super().__init__(("127.0.0.1", 0), Taker)
        self.taken: list[tuple[Taker, ExportTraceServiceRequest]] = []
        self.status, self.may_answer = 200, threading.Event()
        self.may_answer.set()
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        self.address = f"{'https://localhost' if tls else 'http://127.0.0.1'}:{self.server_port}"
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()
        for end in (self.server_close, self.shutdown, self.may_answer.set):
            ending.callback(end)

    def spans(self, name: str | None = None) -> list[Span]:
        """Those of a name, or all."""
        scopes = [scope for _, request in self.taken for each in request.resource_spans for scope in each.scope_spans]
        return [span for scope in scopes for span in scope.spans if name in (None, span.name)]


class Taker(BaseHTTPRequestHandler):
    """One request to a `Collector`."""

    server: Collector

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        self.server.taken.append((self, ExportTraceServiceRequest.FromString(body)))
        self.server.may_answer.wait()
        self.send_response(self.server.status)
        self.end_headers()

    def log_message(self, format: str, *args: Any) -> None:
        pass


def attributes(of: Any) -> dict[str, str | int]:
    """Those of a span or a resource."""
    return {each.key: getattr(each.value, each.value.WhichOneof("value")) for each in of.attributes}


def counted(broker: Broker, outcome: str) -> int:
    """`weir_traces_total` of an outcome."""
    with build_opener(ProxyHandler({})).open(f"http://{broker.address('admin')}/metrics", timeout=SECONDS) as answer:
        return int(answer.read().decode().partition(f'weir_traces_total{{outcome="{outcome}"}} ')[2].split()[0])


class Traces(unittest.TestCase):
    """A broker and a collector for each test."""

    def setUp(self) -> None:
        self.ending = self.enterContext(ExitStack())
        self.folder = Path(self.ending.enter_context(tempfile.TemporaryDirectory(prefix="weir-traces-")))

    def test_a_request_is_a_span_with_its_phases(self) -> None:
        collector, begin = Collector(self.ending), time.time_ns()
        broker = Broker(self.ending, self.folder / "broker", *ALL, environment={
            "OTEL_EXPORTER_OTLP_ENDPOINT": collector.address, "OTEL_EXPORTER_OTLP_HEADERS": "authorization=Bearer%20key",
            "OTEL_SERVICE_NAME": "orders", "OTEL_RESOURCE_ATTRIBUTES": "deployment.environment.name=test"})
        broker.tool("topic", "create", "t")
        self.assertRaises(AssertionError, broker.tool, "topic", "create", "t")
        broker.tool("produce", "t", text="hello\n")
        produce = until(lambda: collector.spans("Produce"), broker.said)[-1]

        taker, request = collector.taken[0]
        self.assertEqual((taker.path, taker.headers["Content-Type"], taker.headers["Authorization"]),
                         ("/v1/traces", "application/x-protobuf", "Bearer key"))
        resource = {"service.name": "orders", "service.instance.id": "1", "deployment.environment.name": "test"}
        self.assertLessEqual(resource.items(), attributes(request.resource_spans[0].resource).items())
        said = {"messaging.client.id": "weir", "client.address": "127.0.0.1", "user.name": "User:ANONYMOUS"}
        self.assertLessEqual(said.items(), attributes(produce).items())
        self.assertEqual((produce.kind, len(produce.trace_id), produce.parent_span_id), (Span.SPAN_KIND_SERVER, 16, b""))
        self.assertTrue(begin < produce.start_time_unix_nano < produce.end_time_unix_nano < time.time_ns())

        phases = [span for span in collector.spans() if span.parent_span_id == produce.span_id]
        # The sync may be over before the handler is.
        self.assertIn([span.name for span in phases], (["queue", "handle", "turn", "wait"], ["queue", "handle"]))
        self.assertEqual({span.trace_id for span in phases}, {produce.trace_id})
        self.assertEqual([span.start_time_unix_nano for span in phases] + [produce.end_time_unix_nano],
                         [produce.start_time_unix_nano] + [span.end_time_unix_nano for span in phases])
        self.assertEqual([span.status.code for span in collector.spans("CreateTopics")],
                         [Status.STATUS_CODE_UNSET, Status.STATUS_CODE_ERROR])
        self.assertNotIn(b"hello", b"".join(request.SerializeToString() for _, request in collector.taken))

    def test_a_collector_that_hangs_or_refuses_holds_nobody_up(self) -> None:
        collector = Collector(self.ending)
        collector.may_answer.clear()
        broker = Broker(self.ending, self.folder / "broker", *ALL, "--set", f"weir.traces.endpoint={collector.address}",
                        environment={"OTEL_EXPORTER_OTLP_TIMEOUT": "3600000"})
        broker.tool("topic", "create", "t")
        until(lambda: collector.taken, broker.said)
        broker.tool("produce", "t", text="hello\n")
        self.assertEqual(broker.tool("consume", "t", "-e", "-f", "%s"), "hello")

        collector.status = 503
        collector.may_answer.set()
        until(lambda: counted(broker, "failed"), broker.said)
        collector.status = 200
        until(lambda: broker.tool("topic", "list") and counted(broker, "sent"), broker.said)
        self.assertEqual((broker.said().count("collector returned 503"), broker.said().count("is reachable again")), (1, 1))

    def test_over_tls_to_a_collector_that_is_trusted(self) -> None:
        own, other = secrets.make(self.folder / "own", "localhost"), secrets.make(self.folder / "other", "localhost")
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(own / "broker.pem")
        tls.load_verify_locations(own / "ca.pem")
        tls.verify_mode = ssl.CERT_REQUIRED
        collector = Collector(self.ending, tls)
        for authority, outcome in ((other, "failed"), (own, "sent")):
            self.assertEqual(collector.taken, [])
            broker = Broker(self.ending, self.folder / outcome, *ALL, environment={
                "OTEL_EXPORTER_OTLP_ENDPOINT": collector.address, "OTEL_EXPORTER_OTLP_CERTIFICATE": f"{authority}/ca.pem",
                "OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE": f"{own}/broker.pem",
                "OTEL_EXPORTER_OTLP_CLIENT_KEY": f"{own}/broker.pem"})
            broker.tool("topic", "list")
            until(lambda: counted(broker, outcome), broker.said)
        self.assertTrue(collector.spans("Metadata"))

    def test_what_cannot_be_sent_stops_the_start(self) -> None:
        collector = Collector(self.ending)
        variables = {"OTEL_EXPORTER_OTLP_ENDPOINT": collector.address, "OTEL_EXPORTER_OTLP_PROTOCOL": "grpc"}
        done = subprocess.run([BINARY, "serve", f"--ephemeral={self.folder}", *ALL], env=variables, capture_output=True,
                              text=True, timeout=SECONDS, check=False)
        self.assertEqual(done.returncode, 1)
        self.assertIn("set it to http/protobuf", done.stderr)
