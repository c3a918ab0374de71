"""Nisshi (formerly Tansu), another Kafka-compatible broker: an optional peer that is built from crates.io when a run names it."""

import subprocess
import tempfile

from . import paths
from .row import NISSHI, NISSHI_MEMORY
from harness import brokers
from harness.process import Failure, await_line, free_ports, start

VERSION = "0.8.1"
ROOT = paths.TARGET / f"nisshi-{VERSION}"
BINARY = ROOT / "bin" / "nisshi"
# Crates for what no row uses: schemas, TLS, HTTP, PostgreSQL, telemetry export and the other subcommands. Optimizing them only
# lengthens the build.
UNOPTIMIZED = ("apache-avro", "aws-lc-rs", "aws-lc-sys", "clap_builder", "fake", "fancy-regex", "h2", "hyper", "hyper-util",
               "jsonschema", "nisshi-cat", "nisshi-generator", "nisshi-perf", "nisshi-proxy", "nisshi-topic", "opentelemetry-otlp",
               "opentelemetry-proto", "protobuf", "protobuf-json-mapping", "protobuf-parse", "psl", "rama-http", "rama-http-headers",
               "rama-http-types", "rama-json", "rama-ua", "referencing", "reqwest", "rhai", "rhai-rand", "rustls", "rustls-webpki",
               "tokio-postgres")


def install() -> None:
    """Builds the pinned version, unless it is there."""
    if BINARY.is_file():
        return
    print(f"building Nisshi {VERSION}", flush=True)
    with tempfile.TemporaryDirectory(prefix="nisshi-build-", dir=paths.TARGET) as build:
        command = ["cargo", "install", "nisshi", "--version", VERSION, "--locked", "--no-default-features",
                   "--features", "libsql,dynostore", "--root", str(ROOT), "--target-dir", build,
                   *(f"--config=profile.release.package.{crate}.opt-level=0" for crate in UNOPTIMIZED)]
        if subprocess.run(command, stdin=subprocess.DEVNULL).returncode != 0:
            raise Failure(f"cargo could not build Nisshi {VERSION}; see its output above, or leave Nisshi out of --servers")


class Nisshi(brokers.Broker):
    """With its SQLite engine, which acknowledges before it syncs."""

    name = NISSHI
    good_exits = (0,)
    stop_seconds = 10
    # The path is relative to the working directory.
    engine = "sqlite://nisshi.db"

    def start(self) -> None:
        self.data.mkdir(exist_ok=True)
        self.log.unlink(missing_ok=True)
        self.listens = f"127.0.0.1:{free_ports(1)[0]}"
        url = f"tcp://{self.listens}"
        # It takes settings, such as a telemetry endpoint, from its environment and from the nearest `.env` file. Both are empty.
        (self.data / ".env").touch()
        self.process = start([str(BINARY), "broker", "--listener-url", url, "--advertised-listener-url", url,
                              "--storage-engine", self.engine], self.log, cwd=self.data, env={})
        await_line(self.process, self.log, "ready in", 60)


class NisshiMemory(Nisshi):
    """With its default engine, which writes no files."""

    name = NISSHI_MEMORY
    engine = "memory://nisshi/"
