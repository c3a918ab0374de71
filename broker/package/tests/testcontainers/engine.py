"""The part of Docker's HTTP API that Testcontainers uses, for one container of one image at a time."""

import io
import json
import os
import re
import select
import socket
import struct
import subprocess
import tarfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from socketserver import BaseRequestHandler, ThreadingTCPServer
from typing import Any
from urllib.parse import parse_qsl, urlsplit

from ..container import Container

ID = "c0ffee00" * 8
HOST_NAME, ADDRESS = ID[:12], "127.0.0.2"
CREATED = "2026-01-01T00:00:00Z"
INFO = {"ApiVersion": "1.44", "Version": "28.0.0", "ServerVersion": "28.0.0", "OSType": "linux", "Os": "linux",
        "OperatingSystem": "test", "MemTotal": 1 << 30, "Labels": [], "Runtimes": {}, "IndexServerAddress": "http://127.0.0.1/"}


class Engine:
    """Runs the container in this process's network, and publishes its ports under other numbers."""

    def __init__(self, ending: ExitStack, folder: Path, image: Path, config: dict[str, Any]):
        self.ending, self.config, self.root, self.data = ending, config, folder / "root", folder / "data"
        subprocess.run(["cp", "-a", image, self.root], check=True)
        subprocess.run(["cp", "-a", image / "var/lib/weir", self.data], check=True)
        self.container: Container | None = None
        self.ports: dict[str, int] = {}
        self.commands: list[subprocess.CompletedProcess[str]] = []
        self.url = f"tcp://127.0.0.1:{self.serve(ThreadingHTTPServer, type('Handler', (Api,), {'engine': self}))}"

    def serve(self, kind: Any, handler: type) -> int:
        server = self.ending.enter_context(kind(("127.0.0.1", 0), handler))
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        self.ending.callback(server.shutdown)
        return int(server.server_address[1])

    def create(self, request: dict[str, Any]) -> None:
        given = {name: request[name] for name in ("Entrypoint", "Cmd", "Image", "Labels") if request.get(name)}
        self.config = self.config | given | {"Env": self.config["Env"] + request["Env"], "Hostname": HOST_NAME, "Tty": False}
        for name in request["ExposedPorts"]:
            port = int(name.removesuffix("/tcp"))
            self.ports[f"{port}/tcp"] = self.serve(ThreadingTCPServer, type("Handler", (Forwarder,), {"port": port}))

    def start(self) -> None:
        container = Container(self.root, self.config, self.data, network=os.getpid(), names=f"{ADDRESS} {HOST_NAME} kafka",
                              host_name=HOST_NAME, read_only=False)
        # A container ends with the thread that started it, which therefore must not be a request's.
        self.container = self.ending.enter_context(ThreadPoolExecutor(1)).submit(self.ending.enter_context, container).result()

    def copy(self, archive: bytes, folder: str) -> None:
        with tarfile.open(fileobj=io.BytesIO(archive)) as files:
            for entry in files:
                if content := files.extractfile(entry):
                    self.write(f"{folder}/{entry.name}", content.read(), entry.mode)

    def write(self, path: str, content: bytes, mode: int) -> None:
        """Creates a file atomically, because the container polls for its script."""
        partial, target = self.root / "partial", self.root / path.lstrip("/")
        partial.write_bytes(content)
        partial.chmod(mode)
        target.parent.mkdir(parents=True, exist_ok=True)
        partial.rename(target)

    def is_running(self) -> bool:
        return self.container is not None and self.container.process.poll() is None

    def log(self) -> str:
        return self.container.said() if self.container else ""

    def inspect(self) -> dict[str, Any]:
        running = self.is_running()
        healthy = self.container and running and "weir ready" in self.log() and self.container.health() == 0
        ports = {name: [{"HostIp": "0.0.0.0", "HostPort": str(port)}] for name, port in self.ports.items()}
        return {"Id": ID, "Name": "/kafka", "Config": self.config, "HostConfig": {"PortBindings": ports, "NetworkMode": "bridge"},
                "NetworkSettings": {"Ports": ports, "Networks": {"bridge": {"IPAddress": ADDRESS, "Gateway": "127.0.0.1"}}},
                "State": {"Status": "running" if running else "exited", "Running": running, "ExitCode": 0, "StartedAt": CREATED,
                          "FinishedAt": "0001-01-01T00:00:00Z", "Health": {"Status": "healthy" if healthy else "starting"}}}


class Api(BaseHTTPRequestHandler):
    engine: Engine

    def respond(self) -> None:
        url, body, engine = urlsplit(self.path), self.body(), self.engine
        query = dict(parse_qsl(url.query))
        match re.sub(r"^/v[\d.]+/", "/", url.path).split("/")[1:]:
            case ["_ping" | "version" | "info"]:
                self.reply(200, INFO)
            case ["networks"]:
                self.reply(200, [{"Name": "bridge"}])
            case ["images" | "containers", "json"]:
                self.reply(200, [])
            case ["images", *_, "json"]:
                self.reply(200, {"Id": ID, "Created": CREATED, "Os": "linux", "Config": engine.config})
            case ["containers", "create"]:
                engine.create(json.loads(body))
                self.reply(201, {"Id": ID})
            case ["containers", _, "start"]:
                engine.start()
                self.reply(204)
            case ["containers", _, "json"]:
                self.reply(200, engine.inspect())
            case ["containers", _, "archive"]:
                engine.copy(body, query["path"])
                self.reply(200)
            case ["containers", _, "logs"]:
                self.reply(200)
                with suppress(ConnectionError, FileNotFoundError):
                    self.send_log(query.get("follow") in ("1", "true"))
            case ["containers", _, "exec"] if engine.container:
                engine.commands.append(done := engine.container.run(*json.loads(body)["Cmd"], check=False))
                self.reply(201, {"Id": str(engine.commands.index(done))})
            case ["exec", _, "start"]:
                self.reply(200)
            case ["exec", number, "json"]:
                self.reply(200, {"Running": False, "ExitCode": engine.commands[int(number)].returncode})
            case _:
                self.reply(404, {"message": f"the test's engine lacks {self.command} {url.path}"})

    do_GET = do_HEAD = do_POST = do_PUT = do_DELETE = respond

    def body(self) -> bytes:
        if self.headers["Transfer-Encoding"] != "chunked":
            return self.rfile.read(int(self.headers["Content-Length"] or 0))
        chunks = []
        while chunk := self.rfile.read(int(self.rfile.readline(), 16) + 2)[:-2]:
            chunks.append(chunk)
        return b"".join(chunks)

    def reply(self, status: int, document: object = None) -> None:
        self.send_response_only(status)
        self.send_header("Api-Version", str(INFO["ApiVersion"]))
        self.end_headers()
        if document is not None and self.command != "HEAD":
            self.wfile.write(json.dumps(document).encode())

    def send_log(self, follow: bool) -> None:
        sent = 0
        while True:
            more = follow and self.engine.is_running()
            for line in re.findall(rb".*\n", self.engine.log().encode())[sent:]:
                self.wfile.write(struct.pack(">B3xI", 1, len(line)) + line)
                sent += 1
            if not more:
                return
            time.sleep(0.1)


class Forwarder(BaseRequestHandler):
    """A published port."""

    port: int

    def handle(self) -> None:
        with suppress(ConnectionError), socket.create_connection((ADDRESS, self.port)) as inside:
            other = {inside: self.request, self.request: inside}
            while data := (source := select.select(other, [], [])[0][0]).recv(1 << 16):
                other[source].sendall(data)
