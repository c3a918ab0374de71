"""MirrorMaker 2 from the broker under test to a fresh one of the other kind: records, groups' offsets and topics' settings.
So Kafka's column is the way to Weir, as docs/migrating/mirrormaker.md has it, and Weir's the way back.

A topic of Weir's has a setting besides that Kafka does not know. It must not be copied: Kafka refuses all settings of a
topic if it does not know one.
"""

import json
import subprocess
import time

from . import java, paths
from .brokers import PROFILES, Broker, Kafka, Weir
from .process import start, stop, tail

TOPIC = "mirrored"
GROUP = "mirrored-group"
# It has read all.
READY_GROUP = "mirrored-group-at-the-end"
RECORDS = 500
COMMITTED = 100
SETTINGS = {"retention.ms": "7200000", "max.message.bytes": "2000000"}
OWN_SETTINGS = {"write.caching": "true"}
SECONDS = 300.0


def check(broker: Broker) -> str:
    """Mirrors a topic and a group, and looks for both on the other side."""
    settings = SETTINGS | (OWN_SETTINGS if isinstance(broker, Weir) else {})
    configs = [f"--config={name}={value}" for name, value in settings.items()]
    _weir(broker, "topic", "create", TOPIC, "--partitions", "1", *configs)
    _weir(broker, "produce", TOPIC, input="".join(f"{number}\n" for number in range(RECORDS)))
    _weir(broker, "group", "reset", GROUP, "--topic", TOPIC, "--to-offset", str(COMMITTED), "--execute")
    _weir(broker, "group", "reset", READY_GROUP, "--topic", TOPIC, "--to-latest", "--execute")
    log = broker.directory / "mirror-maker.log"
    other = Kafka if isinstance(broker, Weir) else Weir
    with other(broker.directory / "mirror-target", PROFILES["matrix"]) as target:
        properties = broker.directory / "mirror-maker.properties"
        properties.write_text("".join(f"{key}={value}\n" for key, value in _properties(broker, target).items()))
        process = start(java.kafka("org.apache.kafka.connect.mirror.MirrorMaker", str(properties), libs=paths.CONNECT_LIBS), log)
        try:
            _await("settings", lambda: _settings(target), lambda found: SETTINGS.items() <= found.items(), log)
            _await("records", lambda: _ends(target), lambda ends: sum(ends) == RECORDS, log)
            # The group goes on at the last offset that MirrorMaker knows on both sides, at or before its own.
            _await("offsets", lambda: _committed(target, GROUP), any, log)
            _await("end", lambda: _committed(target, READY_GROUP), lambda found: found == [RECORDS], log)
            if not all(0 < offset <= COMMITTED for offset in _committed(target, GROUP)):
                raise AssertionError(f"a group that has read {COMMITTED} goes on at {_committed(target, GROUP)}")
            found = _settings(target)
        finally:
            stop(process, 60)
    # Without an authorizer there are no ACLs, which is no error.
    errors = [line for line in log.read_text().splitlines() if " ERROR " in line and "Acl" in line]
    if errors:
        raise AssertionError(f"{len(errors)} errors about ACLs: {errors[0]}")
    return f"{RECORDS} records, two groups, and of {len(settings)} settings " + ", ".join(sorted(found.keys() & settings.keys()))


def _properties(source: Broker, target: Broker) -> dict[str, str]:
    factors = [f"{name}.replication.factor" for name in (
        "replication", "checkpoints.topic", "heartbeats.topic", "offset-syncs.topic", "offset.storage", "status.storage",
        "config.storage")]
    return {
        "clusters": "source, target",
        "source.bootstrap.servers": source.bootstrap,
        "target.bootstrap.servers": target.bootstrap,
        "source->target.enabled": "true",
        "target->source.enabled": "false",
        "source->target.topics": TOPIC,
        "source->target.groups": f"{GROUP},{READY_GROUP}",
        # The topics keep their names.
        "replication.policy.class": "org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
        "refresh.topics.interval.seconds": "1",
        "refresh.groups.interval.seconds": "1",
        "sync.topic.configs.interval.seconds": "1",
        "sync.topic.acls.interval.seconds": "1",
        "sync.group.offsets.enabled": "true",
        "sync.group.offsets.interval.seconds": "1",
        "emit.checkpoints.interval.seconds": "1",
        "offset.lag.max": "0",
        "replication.factor": "1",
    } | dict.fromkeys(factors[1:], "1")


def _weir(broker: Broker, *arguments: str, input: str = "") -> str:
    """What one of Weir's tools says, which speaks to either broker."""
    done = subprocess.run([str(Weir.binary), *arguments, "-b", broker.bootstrap], input=input, text=True,
                          capture_output=True, timeout=SECONDS)
    if done.returncode != 0:
        raise AssertionError(f"weir {' '.join(arguments)}: {done.stderr.strip()}")
    return done.stdout


def _settings(broker: Broker) -> dict[str, str]:
    listed = json.loads(_weir(broker, "config", "list", "--topic", TOPIC, "--output", "json"))
    return {setting["name"]: setting["value"] for setting in listed}


def _ends(broker: Broker) -> list[int]:
    described = json.loads(_weir(broker, "topic", "describe", TOPIC, "--output", "json"))
    topic = described[0] if isinstance(described, list) else described
    # Null: it has no leader yet.
    return [partition["latest"] or 0 for partition in topic["partitions"]]


def _committed(broker: Broker, name: str) -> list[int]:
    described = json.loads(_weir(broker, "group", "describe", name, "--output", "json"))
    group = described[0] if isinstance(described, list) else described
    return [offset["committed"] or 0 for offset in group["offsets"]]


def _await(what: str, ask, is_good, log) -> None:
    """Asks until what was mirrored is there."""
    end = time.monotonic() + SECONDS
    found: object = None
    while time.monotonic() < end:
        try:
            found = ask()
            if is_good(found):
                return
        except AssertionError as problem:
            # It is not there yet.
            found = problem
        time.sleep(0.5)
    raise AssertionError(f"the {what} were not mirrored in {SECONDS:.0f} s, last: {found}; {tail(log)}")
