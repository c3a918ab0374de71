"""The suite of SQL databases: tables to and from SQLite, and Debian's PostgreSQL, PgBouncer and MariaDB.

The servers are unpacked, for to install them would start services. The checks in `databases/` start them.
"""

import os
import re
import shutil
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

from . import install, paths
from .brokers import COMMON, Broker, Weir
from .cluster import Cluster
from .process import Failure, run
from .suite import Run, Suite

SOURCES = paths.SOURCES / "databases"
UNPACKED = paths.TARGET / "databases"
SETTINGS = COMMON | {"log.cleaner.backoff.ms": "100"}
MARIADB = ["mariadb-server-core", "mariadb-client-core"]
# For so long another program's apt or dpkg may be in the way.
APT_SECONDS = 300


def _program(run: Run, group: str, bootstrap: str, variables: dict[str, str]) -> None:
    """Runs a group of checks. Of the machine's own variables none about a database or Weir's clients reaches it."""
    folder = run.directory / "databases" / group / "files"
    folder.mkdir(parents=True, exist_ok=True)
    own = {"WEIR_BOOTSTRAP": bootstrap, "XDG_CONFIG_HOME": str(folder), "PGPASSFILE": str(folder / "no-passwords"),
           "PYTHONPATH": str(paths.SOURCES / "exports")} | variables
    prefixes = ("PG", "MYSQL", "MARIADB", "WEIR_DATABASE_", "WEIR_COMMAND_CONFIG", "WEIR_PROFILE")
    foreign = [f"--unset={name}" for name in os.environ if name.startswith(prefixes)]
    run.program("databases", ["env", *foreign, *(f"{name}={value}" for name, value in own.items()), sys.executable, "-B",
                              str(SOURCES / "main.py"), str(Weir.binary.resolve()), str(UNPACKED), str(folder), group])


def _run(run: Run, _: Broker) -> None:
    """Apache Kafka has no tables, so there is nothing to ask of it."""
    if run.kind != "weir":
        return
    folder = run.directory / "databases"
    with Weir(folder / "alone", SETTINGS) as broker:
        _program(run, "alone", broker.bootstrap, {})
    if run.wants("databases.cluster"):
        with Cluster("weir", folder / "cluster") as cluster:
            nodes = ",".join(str(broker.process.pid) for broker in cluster.brokers.values() if broker.process)
            _program(run, "cluster", cluster.bootstrap(), {"WEIR_COMPAT_NODES": nodes})


def _asked(*command: str) -> str:
    """What one of apt's commands prints that change nothing, and so take no lock. They fail while another's packages are half installed."""
    done = subprocess.run(command, capture_output=True, text=True, timeout=APT_SECONDS, env=os.environ | {"LC_ALL": "C"})
    if done.returncode != 0:
        raise Failure(f"{' '.join(command)} failed:\n{done.stdout}{done.stderr}")
    return done.stdout


def _packages() -> list[str]:
    """The servers, their clients, and the libraries of theirs that this machine lacks, but for PostgreSQL's compiler."""
    version = re.search(r"Depends: postgresql-(\d+)", _asked("apt-cache", "depends", "postgresql"))
    if not version:
        raise Failure("apt does not know PostgreSQL; run apt-get update")
    programs = [f"postgresql-{version[1]}", f"postgresql-client-{version[1]}", "pgbouncer", *MARIADB]
    planned = _asked("apt-get", "install", "--simulate", "--no-install-recommends", *programs)
    libraries = re.findall(r"^Inst (lib\S+) \(", planned, re.MULTILINE)
    return programs + [name for name in libraries if not re.search("llvm|z3|perl", name)]


def _unpack() -> None:
    if not shutil.which("apt-get"):
        raise Failure("the suite databases takes PostgreSQL and MariaDB from Debian's packages; run it on Debian or Ubuntu")
    shutil.rmtree(UNPACKED, ignore_errors=True)
    UNPACKED.mkdir(parents=True)
    log = paths.TARGET / "databases-apt.log"

    end, is_updated = time.monotonic() + APT_SECONDS, False
    while True:
        try:
            run(["apt-get", "download", *_packages()], log, "fetching PostgreSQL and MariaDB", cwd=UNPACKED)
            break
        except Failure:
            if time.monotonic() > end:
                raise
        time.sleep(3)
        if not is_updated:
            # The lists of packages may be missing or old, and another may hold their lock.
            with suppress(Failure):
                run(["apt-get", "update"], log, "apt-get update")
                is_updated = True
    for package in UNPACKED.glob("*.deb"):
        run(["dpkg-deb", "-x", str(package), str(UNPACKED)], log, f"unpacking {package.name}")
        package.unlink()


def prepare() -> None:
    """Unpacks the servers."""
    if not shutil.which("openssl"):
        raise Failure("openssl is not installed; install your system's package openssl")
    install.when_changed("databases", [Path(__file__)], _unpack)


SUITES = [
    Suite("databases", "Tables in SQL databases: SQLite, PostgreSQL and MariaDB", lambda: "Debian's", prepare, body=_run,
          restarts=False),
]
