"""The suite of exports: tables to files and back, with DuckDB, pyarrow, pandas and moto; and the shell in a terminal.

Its checks are in `exports/`, and run with their own Python. Each group of them is told the brokers that it needs.
"""

import os
import shutil
import sys
from pathlib import Path

from . import iceberg, install, moto, paths
from .brokers import COMMON, Broker, Weir
from .cluster import Cluster
from .process import Failure, reserved_ports, run
from .suite import Run, Suite

SOURCES = paths.SOURCES / "exports"
VENV = paths.TARGET / "exports"
# The cleaner does not wait long.
SETTINGS = COMMON | {"log.cleaner.backoff.ms": "100"}
PASSWORD = "a-made-up-password"


class _Secured(Weir):
    """With TLS, logins and rules. `admin.properties` and `ana.properties` are for its first user, and for one who is not made yet."""

    def command(self) -> list[str]:
        folder = self.directory
        run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2",
             "-subj", "/CN=localhost", "-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE",
             "-keyout", str(folder / "key.pem"), "-out", str(folder / "certificate.pem")], folder / "openssl.log", "making a key")
        (folder / "broker.pem").write_text((folder / "key.pem").read_text() + (folder / "certificate.pem").read_text())
        (folder / "password").write_text(PASSWORD)
        (folder / "server.properties").write_text(
            f"listeners=SASL_SSL://{self.listens}\nssl.keystore.type=PEM\nssl.keystore.location={folder / 'broker.pem'}\n"
            "sasl.enabled.mechanisms=SCRAM-SHA-512\nauthorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n")
        for user in ("admin", "ana"):
            (folder / f"{user}.properties").write_text(
                f"security.protocol=SASL_SSL\nssl.truststore.type=PEM\nssl.truststore.location={folder / 'certificate.pem'}\n"
                f"sasl.mechanism=SCRAM-SHA-512\nsasl.username={user}\nsasl.password={PASSWORD}\n")
        return [str(self.binary), "serve", "--config", str(folder / "server.properties"), "--data-dir", str(self.data),
                "--admin-listen", "127.0.0.1:0", "--admin-user", "admin", "--admin-password-file", str(folder / "password")]


def _program(run: Run, group: str, bootstrap: str, folder: Path, variables: dict[str, str]) -> None:
    """Runs a group of checks. Of the machine's own variables none about AWS or Weir reaches it."""
    folder.mkdir(parents=True, exist_ok=True)
    # pyarrow would else ask a cloud's metadata service for its region.
    own = {"WEIR_BOOTSTRAP": bootstrap, "XDG_CONFIG_HOME": str(folder), "XDG_STATE_HOME": str(folder),
           "AWS_EC2_METADATA_DISABLED": "true", "PYTHONPYCACHEPREFIX": str(VENV / "compiled")} | variables
    foreign = [f"--unset={name}" for name in os.environ if name.startswith(("AWS_", "WEIR_COMMAND_CONFIG", "WEIR_PROFILE"))]
    run.program("exports", ["env", *foreign, *(f"{name}={value}" for name, value in own.items()), str(VENV / "bin" / "python"),
                            str(SOURCES / "main.py"), str(Weir.binary.resolve()), str(folder), group])


def _run(run: Run, _: Broker) -> None:
    """Apache Kafka has no tables, so there is nothing to ask of it."""
    if run.kind != "weir":
        return
    folder = run.directory / "exports"
    with Weir(folder / "alone", SETTINGS) as broker, moto.bucket(folder, "tables") as store:
        of_iceberg = ["iceberg" in text for text in run.options.filters]
        if not of_iceberg or not all(of_iceberg):
            _program(run, "alone", broker.bootstrap, folder / "alone" / "files", store)
        if any(of_iceberg) or run.wants("exports.iceberg"):
            _program(run, "iceberg", broker.bootstrap, folder / "alone" / "iceberg", store | iceberg.variables())
    if run.wants("exports.cluster"):
        with Cluster("weir", folder / "cluster") as cluster:
            nodes = ",".join(str(broker.process.pid) for broker in cluster.brokers.values() if broker.process)
            _program(run, "cluster", cluster.bootstrap(), folder / "cluster" / "files", {"WEIR_COMPAT_NODES": nodes})
    if run.wants("exports.secured"):
        secured = _Secured(folder / "secured", {})
        with reserved_ports(1) as [port]:
            secured.listens = f"127.0.0.1:{port}"
            with secured:
                _program(run, "secured", f"127.0.0.1:{port}", secured.directory, {})


def _prepare() -> None:
    requirements = SOURCES / "requirements.txt"

    def create() -> None:
        shutil.rmtree(VENV, ignore_errors=True)
        log = paths.TARGET / "exports-pip.log"
        run([sys.executable, "-m", "venv", str(VENV)], log, "making a Python environment")
        run([str(VENV / "bin" / "pip"), "install", "-q", "--no-compile", "-r", str(requirements)], log,
            "installing DuckDB, pyarrow and pandas")

    if not shutil.which("openssl"):
        raise Failure("openssl is not installed; install your system's package openssl")
    install.when_changed("exports", [requirements], create)
    moto.prepare()
    iceberg.prepare(VENV / "bin" / "pip")


SUITES = [
    Suite("exports", "Tables as files: DuckDB, pyarrow, pandas and moto; the shell", lambda: "this tree", _prepare, body=_run,
          restarts=False),
]
