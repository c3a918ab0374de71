"""One JVM that runs Kafka's perf tools for all servers, so that the client's code is already compiled when it is measured."""

import subprocess
from pathlib import Path

from . import paths, sampler
from .servers import KAFKA_FLAGS, kafka_java
from harness.process import Failure, await_line, start, stop

# The flags of the tools' start scripts.
FLAGS = ["-Xmx512M", *KAFKA_FLAGS[2:]]
SOURCE = Path(__file__).with_name("WarmTools.java")


class WarmClient:
    """The JVM starts on first use, and again after a failure."""

    def __init__(self) -> None:
        self._process: subprocess.Popen[bytes] | None = None
        # The loads that this JVM has been warmed for.
        self.warmed: set[object] = set()

    def run(self, command: list[str], timeout: float) -> tuple[str, dict[str, float]]:
        """Runs a main class with its arguments. Returns its output and CPU seconds."""
        log = paths.LOGS / "warm-client.log"
        log.write_text("")
        if self._process is None:
            self._process = start(kafka_java(str(SOURCE), flags=FLAGS), log, stdin=subprocess.PIPE, bufsize=0)
        assert self._process.stdin
        try:
            before = sampler.cpu(self._process.pid)
            self._process.stdin.write("\t".join(command).encode() + b"\n")
            await_line(self._process, log, "WarmTools: done", timeout)
            user, system = sampler.cpu(self._process.pid)
        except (Failure, OSError) as problem:
            self.close()
            raise Failure(f"{command[0]}: {problem}") from None
        return log.read_text(), {"user": user - before[0], "system": system - before[1]}

    def close(self) -> None:
        if self._process:
            with self._process:
                stop(self._process, 0)
        self._process = None
        self.warmed.clear()
