"""Runs `monitoring/`, which starts its own Kafka, Weir and Prometheus."""

import os
import shutil
from functools import partial
from pathlib import Path

from . import install, java, paths, process
from .brokers import Broker, Weir
from .suite import Run, Suite

# The last release of the agent on Maven Central.
EXPORTER_VERSION = "1.0.1"
FOLDER = paths.TARGET / "monitoring"
AGENT = FOLDER / f"jmx_prometheus_javaagent-{EXPORTER_VERSION}.jar"
PROMETHEUS = FOLDER / "usr/bin/prometheus"


def _download() -> None:
    shutil.rmtree(FOLDER, ignore_errors=True)
    FOLDER.mkdir()
    run = partial(process.run, log=paths.TARGET / "monitoring.log", what="fetching the JMX exporter and Prometheus", cwd=FOLDER)
    run([java.binary("mvn"), "-q", "-B", install.DEPENDENCY_PLUGIN.removesuffix("-dependencies"),
         f"-Dartifact=io.prometheus.jmx:jmx_prometheus_javaagent:{EXPORTER_VERSION}", f"-DoutputDirectory={FOLDER}"])
    if os.geteuid() == 0:
        run(["apt-get", "update"])
    # Installing the package would start a service.
    run(["apt-get", "download", "prometheus"])
    run(["dpkg-deb", "-x", str(next(FOLDER.glob("*.deb"))), "."])


def _prepare() -> None:
    install.libs()
    install.venv()
    install.when_changed("monitoring", [Path(__file__)], _download)


def _compare(run: Run, check: str) -> str:
    directory = run.directory / f"monitoring-{check}"
    log = directory.with_suffix(".log")
    process.run([str(paths.VENV / "bin" / "python"), "-B", "-m", "monitoring", check, str(Weir.binary.resolve()), str(directory)],
                log, "comparing the metrics", cwd=paths.SOURCES)
    return process.tail(log, 1)


def _run(run: Run, _: Broker) -> None:
    if run.kind == "weir":
        for check in "traffic", "replicas":
            run.check("monitoring", f"monitoring.{check}", partial(_compare, run, check))


SUITES = [Suite("monitoring", "Prometheus and the JMX exporter", lambda: EXPORTER_VERSION, _prepare, body=_run, restarts=False)]
