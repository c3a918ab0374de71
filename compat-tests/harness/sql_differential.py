"""The suite that sends the same SQL queries to Weir and to Debian's PostgreSQL. Its binary has the feature sql."""

import os
import subprocess
import sys

from . import databases, sql
from .brokers import COMMON, Broker, Weir
from .suite import Run, Suite

SOURCES = sql.SOURCES / "differential"


def _compare(broker: Broker) -> str:
    seeds = ["--seeds", "0", os.environ.get("WEIR_SQL_QUERIES", "1500")]
    return _with_postgres("main.py", broker.bootstrap, "--load", str(Weir.binary), *seeds)


def _compare_imported(broker: Broker) -> str:
    tables = os.environ.get("WEIR_SQL_TABLES", "24" if os.environ.get("WEIR_TEST_SIZE") == "full" else "")
    size = ["--seeds", "0", tables] if tables else ["--per-column", "2"]
    return _with_postgres("imported.py", str(Weir.binary), broker.bootstrap, *size)


def _with_postgres(program: str, *arguments: str) -> str:
    command = [str(sql.PYTHON), "-B", str(SOURCES / program), *arguments]
    done = subprocess.run([sys.executable, "-B", str(SOURCES / "with_postgres.py"), *command], capture_output=True, text=True)
    assert done.returncode == 0, done.stdout[-4000:] + done.stderr[-2000:]
    return done.stdout.strip()


def _run(run: Run, _: Broker) -> None:
    if run.kind == "weir":
        with Weir(run.directory / "sql-differential", COMMON) as broker:
            run.check("sql_differential", "sql_differential.queries", lambda: _compare(broker))
            run.check("sql_differential", "sql_differential.imported", lambda: _compare_imported(broker))


def _prepare() -> None:
    sql.SUITES[0].prepare()
    databases.prepare()


SUITES = [Suite("sql_differential", "SQL beside PostgreSQL", lambda: "Debian's", _prepare, body=_run, restarts=False, is_by_hand=True)]
