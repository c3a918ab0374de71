"""The suites, and the order in which they share brokers.

All suites of one profile use one broker, some of them at a time. When it has stopped, `files` looks at what it wrote.
Restart checks of all suites share one more broker.
"""

import shutil
import sys
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from pathlib import Path

from . import (adopt, backup, brokers, cluster, compaction, console, controllers, databases, disks, engines, exports, figures,
               files, go, grpc_clients, install, java, javascript, kerberos, keys, link, logins, mirror, monitoring, paths,
               process, recordings, redis_clients, schemas, secured, sql, sql_differential, tables, views)
from .control import Control
from .parallel import run_tasks
from .suite import PREPARATION, RESTART, Run, Suite

# How often the aged topic of the request sequences grows; between, the broker restarts (`differential/aged.py`).
PHASES = 3

# The order of the broker profiles. Those of one stage overlap, as they mostly wait.
STAGES = [("matrix",), ("compaction", "limits", "tiered"), ("tools",), ("differential",), ("restart",), ("secured",)]


def _write_files(run: Run, broker: brokers.Broker) -> None:
    run.check("files", "files.write", lambda: files.write(broker), always=True)


def _check_files(run: Run, broker: brokers.Broker) -> None:
    run.check("files", "files.dump_log", lambda: files.check_dump(broker))
    run.check("files", "files.planted", lambda: files.check_planted(broker))
    run.check("files", "files.transplant", lambda: files.check_transplant(broker))


def _mirror(run: Run, broker: brokers.Broker) -> None:
    run.check("mirror", "mirror.topic", lambda: mirror.check(broker))


def _tools(run: Run, broker: brokers.Broker) -> None:
    run.program("tools", java.ours("tools", broker.bootstrap, str(run.options.records), str(broker.data),
                                   str(paths.ANSWERS), str(paths.TOOL_DIFFERENCES), heap="2g"))


def _prepare_python() -> None:
    install.libs()
    install.venv()


def _prepare_kcat() -> None:
    _prepare_python()
    install.kcat()


def _python(client: str):
    return lambda bootstrap: [str(paths.VENV / "bin" / "python"), "-B", str(paths.SOURCES / "python" / "main.py"),
                              client, bootstrap]


def _module(name: str, *arguments: str) -> list[str]:
    """The command line of a module of the request sequences."""
    python = str(paths.VENV / "bin" / "python")
    return ["env", f"PYTHONPATH={paths.SOURCES}", python, "-B", "-m", f"differential.{name}", *arguments]


def _age(run: Run, broker: brokers.Broker, check: str = "differential.aged") -> None:
    """Lets the broker lead a topic in several epochs, if sequences about it are asked for."""
    if not run.wants(check) and not any("aged" in text for text in run.options.filters):
        return
    for phase in range(PHASES):
        if phase > 0:
            broker.stop()
            broker.start()
        process.run(_module("aged", broker.bootstrap, str(phase)), run.directory / "aged.log", "preparing the aged topic")


def _differential(profile: str):
    def body(run: Run, broker: brokers.Broker) -> None:
        answers = recordings.FOLDER if run.options.uses_recordings else run.directory.parent
        run.program(profile, _module("suite", run.kind, broker.bootstrap, str(answers), profile))
    return body


def _prepare_python_and_java() -> None:
    _prepare_python()
    install.classes()


def _prepare_secured() -> None:
    _prepare_python_and_java()
    keys.prepare()


def _compaction(run: Run, broker: brokers.Broker) -> None:
    folder = run.directory.parent / "compaction" / run.kind
    folder.mkdir(parents=True, exist_ok=True)
    run.program("compaction", ["env", f"PYTHONPATH={paths.SOURCES}", *_python("compaction")(broker.bootstrap), str(folder)])


def _check_compaction(run: Run, broker: brokers.Broker) -> None:
    folder = run.directory.parent / "compaction" / run.kind
    run.check("compaction", "compaction.dump_log", lambda: compaction.check_dump(broker))
    run.check("compaction", "compaction.batches", lambda: compaction.check_batches(broker, folder))


def _old_java(version: str) -> Suite:
    return Suite(f"java-{version}", "Java kafka-clients", lambda: version, lambda: install.old_classes(version),
                 lambda bootstrap: java.ours("matrix", bootstrap, version=version))


SUITES = {suite.name: suite for suite in [
    Suite("java", "Java kafka-clients", install.kafka_version, install.classes,
          lambda bootstrap: java.ours("matrix", bootstrap)),
    *map(_old_java, paths.OLD_CLIENTS),
    Suite("python", "confluent-kafka-python", lambda: install.requirement("confluent-kafka"), _prepare_python,
          _python("confluent")),
    Suite("kafka-python", "kafka-python", lambda: install.requirement("kafka-python"), _prepare_python,
          _python("kafka-python")),
    Suite("aiokafka", "aiokafka", lambda: install.requirement("aiokafka"), _prepare_python, _python("aiokafka")),
    Suite("kcat", "kcat", lambda: "1.7.1 (Debian 12)", _prepare_kcat, _python("kcat")),
    Suite("rust", "rdkafka (Rust)", lambda: install.rust_version("rdkafka"), install.rust,
          lambda bootstrap: [str(paths.RUST / "debug" / "rdkafka-suite"), bootstrap]),
    *go.SUITES,
    *javascript.SUITES,
    Suite("streams", "Kafka Streams", install.kafka_version, install.classes,
          lambda bootstrap: java.ours("streams", bootstrap), profile=None),
    Suite("streams-protocol", "Kafka Streams, `group.protocol=streams`", install.kafka_version, install.classes,
          lambda bootstrap: java.ours("streams-protocol", bootstrap), profile=None),
    Suite("connect", "Kafka Connect, file source and sink", lambda: paths.CONNECT_VERSION, install.connect,
          lambda bootstrap: java.ours("connect", bootstrap, libs=paths.CONNECT_LIBS), profile=None),
    Suite("streams-eos", "Kafka Streams, `exactly_once_v2`", install.kafka_version, install.classes,
          lambda bootstrap: java.ours("streams-eos", bootstrap), profile=None),
    Suite("connect-eos", "Kafka Connect, an exactly-once source", lambda: paths.CONNECT_VERSION, install.connect,
          lambda bootstrap: java.ours("connect-eos", bootstrap, libs=paths.CONNECT_LIBS), profile=None),
    Suite("weir", "Weir's own tools", lambda: "this tree", install.libs,
          lambda bootstrap: [sys.executable, "-B", str(paths.SOURCES / "python" / "weir_tools" / "main.py"), bootstrap,
                             str(brokers.Weir.binary)],
          restarts=False),
    Suite("files", "DumpLogSegments, and Apache Kafka on our files", install.kafka_version, install.classes,
          body=_write_files, after=_check_files, restarts=False),
    # Its run on Apache Kafka mirrors to Weir.
    Suite("mirror", "MirrorMaker 2, from and to Apache Kafka", lambda: paths.CONNECT_VERSION, install.connect, body=_mirror,
          restarts=False, is_compared=True),
    Suite("compaction", "The log cleaner", install.kafka_version, _prepare_python_and_java, body=_compaction,
          after=_check_compaction, profile="compaction", restarts=False, is_compared=True),
    *engines.SUITES,
    *redis_clients.SUITES,
    *tables.SUITES,
    *grpc_clients.SUITES,
    *schemas.SUITES,
    *console.SUITES,
    *sql.SUITES, *sql_differential.SUITES,
    *exports.SUITES,
    *databases.SUITES,
    *views.SUITES,
    *cluster.SUITES,
    *figures.SUITES,
    *controllers.SUITES,
    *backup.SUITES,
    *adopt.SUITES,
    *link.SUITES,
    *disks.SUITES,
    *monitoring.SUITES,
    Suite("tools", "Kafka's command-line tools", install.kafka_version, install.classes, body=_tools,
          profile="tools", restarts=False, is_compared=True),
    Suite("limits", "Request sequences, little room", install.kafka_version, _prepare_python_and_java,
          body=_differential("limits"), profile="limits", restarts=False, is_compared=True),
    Suite("tiered", "Request sequences with tiered storage", install.kafka_version, _prepare_python_and_java,
          body=_differential("tiered"), profile="tiered", restarts=False, is_compared=True,
          before=partial(_age, check="differential.tiered.aged")),
    *logins.SUITES,
    *kerberos.SUITES,
    Suite("secured", "Request sequences with logins and ACLs", install.kafka_version, _prepare_secured,
          body=_differential("secured"), profile="secured", restarts=False, is_compared=True),
    Suite("differential", "Request sequences of our own", install.kafka_version, _prepare_python_and_java,
          body=_differential("differential"), profile="differential", restarts=False, is_compared=True, before=_age),
]}


def prepare(chosen: list[Suite], run: Run) -> list[Suite]:
    """Installs and builds; returns the suites that are ready, and reports the others as failed."""
    ready = []
    for suite in chosen:
        with run.guard(suite.name, name=PREPARATION):
            if run.options.uses_recordings and suite.name in recordings.PROFILES:
                recordings.verify()
            suite.prepare()
            ready.append(suite)
    return ready


def run_all(chosen: list[Suite], run: Run, stages: list[tuple[str, ...]] = STAGES) -> None:
    """Starts a broker for each profile that is needed and runs its suites."""
    run.directory.mkdir(parents=True)
    for stage in stages:
        run_tasks([partial(_run_profile, profile, members, run) for profile in stage
                   if (members := [suite for suite in chosen if _runs(suite, profile, run)])], run.options.jobs)


def _run_profile(profile: str, members: list[Suite], run: Run) -> None:
    with run.guard(*(suite.name for suite in members), name=f"(broker {profile})"):
        with secured.kinds(profile)[run.kind](run.directory / profile, brokers.PROFILES[profile]) as broker:
            for suite in members:
                if suite.before:
                    with run.timed(suite.name), run.guard(suite.name):
                        suite.before(run, broker)
            if profile == "restart":
                run_restarts(members, run, broker)
            else:
                # Suites with a body run their checks one by one and take longest, so they start first.
                ordered = sorted(members, key=lambda suite: suite.body is None)
                run_tasks([partial(suite.run, run, broker) for suite in ordered], run.options.jobs)
            run.check("broker", f"broker.stops_{profile}", broker.stop, always=True)
        for suite in members:
            if suite.after:
                with run.timed(suite.name), run.guard(suite.name):
                    suite.after(run, broker)


def save_recordings(directory: Path, inputs: dict[str, str], profiles: list[str]) -> None:
    """Replaces the checked-in recordings with Kafka's answers in a run's folder."""
    process.run(_module("recorded", str(directory), *profiles), directory / "recorded.log", "writing the recordings")
    recordings.write_manifest(inputs)


def _runs(suite: Suite, profile: str, run: Run) -> bool:
    """Whether a suite has something to do on a broker of this profile."""
    of_restarts = [text in RESTART or text.startswith(RESTART) for text in run.options.filters]
    if profile == "restart":
        return suite.restarts and (not of_restarts or any(of_restarts))
    return suite.profile == profile and (not of_restarts or not all(of_restarts))


def run_restarts(members: list[Suite], run: Run, broker: brokers.Broker) -> None:
    """Starts a few programs at a time, the whole applications first: a client that waits for the restart goes on producing, and
    would take the cores from those that it waits for."""
    control = Control(broker)
    coming = sorted(members, key=lambda suite: suite.profile is not None)
    futures: list[Future[None]] = []

    def alive(waiting: int) -> int:
        while coming and sum(not future.done() for future in futures) - waiting < run.options.jobs:
            suite = coming.pop(0)
            futures.append(pool.submit(run.restart_program, suite.name, suite.command(broker.bootstrap), control.address))
        return len(coming) + sum(not future.done() for future in futures)

    with ThreadPoolExecutor(len(members)) as pool:
        control.serve(alive)


def remove(directory) -> None:
    """Removes the files of a run."""
    shutil.rmtree(directory, ignore_errors=True)
    if not any(paths.RUNS.iterdir()):
        paths.RUNS.rmdir()
