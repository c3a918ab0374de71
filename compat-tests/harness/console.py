"""The suite of the console: its views in Debian's Chromium, on brokers that the checks start themselves."""

import shutil

from . import install, paths
from .brokers import Broker, Weir
from .process import Failure, reserved_ports
from .suite import Run, Suite

CHECKS = paths.TARGET / "console"
PAGES = paths.PROJECT / "broker" / "gateways" / "src" / "console" / "pages"
# Chromium without its windows: a page costs a fraction, and it needs no GTK.
CHROMIUM = "chromium-headless-shell"


def _prepare() -> None:
    if not shutil.which("openssl"):
        raise Failure("openssl is not installed; the console's checks make a certificate with it")
    install.debian(CHROMIUM)
    install.npm("console", paths.SOURCES / "console", CHECKS)


def _run(run: Run, _: Broker) -> None:
    """Apache Kafka has no console, so there is nothing to ask of it."""
    if run.kind != "weir":
        return
    programs = [f"WEIR_BINARY={Weir.binary}", f"WEIR_CHROMIUM={shutil.which(CHROMIUM)}"]
    with reserved_ports(3) as ports:
        run.program("console", ["env", *programs, "node", str(CHECKS / "main.js"), str(PAGES), ",".join(map(str, ports))])


SUITES = [
    Suite("console", "The console, in Chromium", lambda: "this tree", _prepare, body=_run, restarts=False),
]
