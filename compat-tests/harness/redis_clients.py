"""The suite of Redis' clients: Redis itself and redis-cli from Debian's packages, the clients from their registries."""

import shutil
import sys

from . import install, java, paths, scattered
from .brokers import Broker, Weir
from .process import Failure, run
from .suite import Run, Suite

SOURCES = paths.SOURCES / "redis"
CLIENTS = SOURCES / "clients"
TARGET = paths.TARGET / "redis"
PYTHON = TARGET / "venv" / "bin" / "python"

# Each is run on Redis and on Weir, and has to print the same.
COMMANDS = {
    "redis_py": [str(PYTHON), "-B", str(CLIENTS / "program.py"), "{host}", "{port}"],
    "ioredis": ["node", str(TARGET / "js" / "program.js"), "{host}", "{port}"],
    "jedis": ["java", *java.SHORT_LIVED, "-cp", f"{TARGET / 'jars'}/*:{TARGET / 'classes'}", "Program", "{host}", "{port}"],
    "redis_rs": [str(TARGET / "rust" / "debug" / "weir-compat-redis"), "{host}", "{port}"],
    "redis_cli": ["sh", str(CLIENTS / "program.sh"), "{host}", "{port}"],
    "celery": [str(PYTHON), "-B", str(CLIENTS / "celery_program.py"), "{host}", "{port}"],
    "django": [str(PYTHON), "-B", str(CLIENTS / "django_program.py"), "{host}", "{port}"],
    "sidekiq": ["ruby", str(CLIENTS / "sidekiq_program.rb"), "{host}", "{port}"],
    "bullmq": ["node", str(TARGET / "js" / "bullmq_program.js"), "{host}", "{port}"],
}


def _prepare() -> None:
    for command in ("redis-server", "redis-cli", "redis-benchmark", "sidekiq", "node", "npm"):
        if not shutil.which(command):
            raise Failure(f"{command} is not installed: see Debian's packages redis-server, redis-tools and ruby-sidekiq")
    TARGET.mkdir(parents=True, exist_ok=True)
    requirements, pom = CLIENTS / "requirements.txt", CLIENTS / "java" / "pom.xml"
    program, rust = CLIENTS / "java" / "Program.java", CLIENTS / "rust"
    install.when_changed("redis-python", [requirements], lambda: _python(requirements))
    install.npm("redis-js", CLIENTS / "js", TARGET / "js")
    install.when_changed("redis-java", [pom, program], lambda: _java(pom, program))
    install.when_changed("redis-rust", [rust / "Cargo.lock", *sorted(rust.rglob("*.rs"))], lambda: _rust(rust))


def _python(requirements) -> None:
    venv = TARGET / "venv"
    shutil.rmtree(venv, ignore_errors=True)
    run([sys.executable, "-m", "venv", str(venv)], TARGET / "pip.log", "making a Python environment")
    run([str(PYTHON), "-m", "pip", "install", "-q", "-r", str(requirements)], TARGET / "pip.log", "installing redis-py")


def _java(pom, program) -> None:
    jars, classes = TARGET / "jars", TARGET / "classes"
    shutil.rmtree(jars, ignore_errors=True)
    run([java.binary("mvn"), "-q", "-B", "-f", str(pom), install.DEPENDENCY_PLUGIN, f"-DoutputDirectory={jars}"],
        TARGET / "maven.log", "fetching jedis with Maven")
    run([java.binary("javac"), "-d", str(classes), "-cp", f"{jars}/*", str(program)], TARGET / "javac.log", "compiling the program for jedis")


def _rust(folder) -> None:
    run(["cargo", "build", "--locked", "--manifest-path", str(folder / "Cargo.toml"), "--target-dir", str(TARGET / "rust")],
        TARGET / "cargo.log", "compiling the program for the crate redis")


def _run(pass_: Run, broker: Broker) -> None:
    """It compares with Redis, so there is nothing to ask of Apache Kafka."""
    if pass_.kind == "weir":
        pass_.program("redis", ["env", f"WEIR_BINARY={Weir.binary}", sys.executable, "-B", str(SOURCES / "main.py"), broker.bootstrap])


def _run_scattered(pass_: Run, mode: str) -> None:
    pass_.program(f"redis+{mode}", ["env", f"WEIR_BINARY={Weir.binary}", f"{scattered.VARIABLE}={mode}", sys.executable, "-B",
                                    str(SOURCES / "main.py"), ""])


NOT_SCATTERED = {
    "collections need a single partition": "types, with_lua, celery, sidekiq, bullmq, limits, waiting, imported, killed, cluster, "
                                           "sequences, blocked",
    "it configures its own broker": "readers, sequences_cluster, groups_and_flushes, groups_and_flushes_cluster, listings_cluster, "
                                    "failover_*",
    "it uses no table": "listings",
}

SUITES = [
    Suite("redis", "Redis' clients and commands", lambda: "7.0 (Debian 12)", _prepare, body=_run, profile="tools", restarts=False,
          scattered=_run_scattered, not_scattered=NOT_SCATTERED),
]
