"""Brokers and clusters in a sandbox."""

import json
import shlex
import subprocess

from harness import KEY_FILE, TIMEOUT_SECONDS, Json, Sandbox, binary, request, wait_for


class Broker:
    def __init__(self, sandbox: Sandbox, *options: str, node_id: int = 1, tls: bool = False) -> None:
        self.sandbox, self.address, self.admin = sandbox, sandbox.address(), sandbox.address()
        listen = f"--set=listeners=PLAINTEXT://{self.address},SSL://{sandbox.address()}" if tls else f"--listen={self.address}"
        self.process, self.log = sandbox.spawn(
            binary(), "serve", "--stop-with-stdin", f"--node-id={node_id}", listen, f"--admin-listen={self.admin}", *options
        )

    def ready(self) -> "Broker":
        wait_for("the broker to become ready", self._is_ready)
        return self

    def stop(self) -> None:
        self.process.terminate()
        assert self.process.wait(TIMEOUT_SECONDS) == 0, self.log.read_text()[-2000:]

    def weir(self, line: str, stdin: str = "", check: bool = True) -> subprocess.CompletedProcess[str]:
        variables = {"WEIR_BOOTSTRAP": self.address, "WEIR_NEW_PASSWORD": "only-for-this-test"}
        return self.sandbox.run(binary(), *shlex.split(line), stdin=stdin, check=check, **variables)

    def json(self, line: str) -> Json:
        return json.loads(self.weir(f"{line} --output json").stdout)

    def redis(self, commands: list[str], *options: str) -> str:
        return self.sandbox.run("redis-cli", "-u", f"redis://{self.address}", *options, stdin="\n".join(commands)).stdout

    def _is_ready(self) -> bool:
        output = self.log.read_text(errors="replace")
        assert self.process.poll() is None, f"the broker exited:\n{output[-2000:]}"
        return "weir ready " in output and request(self.admin, "GET", "/readyz").status == 200


def cluster(sandbox: Sandbox, *options: str) -> list[Broker]:
    """Starts three nodes with their data in `cluster/`, and waits until they are ready."""
    members = ",".join(f"{node}@{sandbox.address()}" for node in (1, 2, 3))
    options += (f"--cluster={members}", f"--cluster-secret-file={KEY_FILE}")
    nodes = [Broker(sandbox, f"--data-dir=cluster/{node}", *options, node_id=node) for node in (1, 2, 3)]
    return [node.ready() for node in nodes]
