"""Runs the binary named by $WEIR_BIN in a temporary folder, on loopback ports."""

import http.client
import json
import os
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeVar

Json = Any
T = TypeVar("T")
TIMEOUT_SECONDS = 60
POLL_SECONDS = 0.05
KEY_FILE = "test.key"
AUTHORIZER = (
    "--set=authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "--set=super.users=User:ANONYMOUS",
)


def binary() -> str:
    if not os.environ.get("WEIR_BIN"):
        raise RuntimeError("set WEIR_BIN to the binary to test")
    return os.path.abspath(os.environ["WEIR_BIN"])


def wait_for(what: str, probe: Callable[[], T | None]) -> T:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not (result := probe()):
        if time.monotonic() > deadline:
            raise AssertionError(f"timed out waiting for {what}")
        time.sleep(POLL_SECONDS)
    return result


@dataclass
class Response:
    status: int
    headers: http.client.HTTPMessage
    text: str

    def json(self) -> Json:
        return json.loads(self.text)


def request(address: str, method: str, path: str, body: Json = None, headers: dict[str, str] | None = None) -> Response:
    with closing(http.client.HTTPConnection(address, timeout=TIMEOUT_SECONDS)) as connection:
        content = None if body is None else json.dumps(body).encode()
        connection.request(method, path, content, {"Content-Type": "application/json"} | (headers or {}))
        response = connection.getresponse()
        return Response(response.status, response.headers, response.read().decode(errors="replace"))


class Sandbox(ExitStack):
    """Owns a folder, ports and processes, and releases them all when it is closed."""

    def __init__(self) -> None:
        super().__init__()
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="weir-released-")))
        (self.folder / KEY_FILE).write_text(f"{1:064}\n")
        (self.folder / KEY_FILE).chmod(0o600)
        # The caller's profiles and variables stay out, and no command falls back to a broker on the default port.
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(self.folder), "WEIR_BOOTSTRAP": self.address()}

    def address(self) -> str:
        """Reserves a port. Linux gives it to no other program, but a server with SO_REUSEADDR can listen on it."""
        holder = self.enter_context(socket.socket())
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind(("127.0.0.1", 0))
        return f"127.0.0.1:{holder.getsockname()[1]}"

    def run(self, *command: str, stdin: str = "", check: bool = True, **variables: Any) -> subprocess.CompletedProcess[str]:
        environment = self.environment | variables
        result = subprocess.run(
            command, cwd=self.folder, env=environment, input=stdin, capture_output=True, text=True, timeout=TIMEOUT_SECONDS
        )
        if check and result.returncode != 0:
            raise AssertionError(f"{' '.join(command)} exited with {result.returncode}:\n{result.stderr}")
        return result

    def spawn(self, *command: str) -> tuple[subprocess.Popen[bytes], Path]:
        """Starts a process with its standard input open. Returns it with the file that receives its output."""
        with tempfile.NamedTemporaryFile(dir=self.folder, suffix=".out", delete=False) as output:
            process = subprocess.Popen(
                command, cwd=self.folder, env=self.environment, stdin=subprocess.PIPE, stdout=output, stderr=output, bufsize=0
            )
        self.enter_context(process)
        self.callback(process.kill)
        return process, Path(output.name)
