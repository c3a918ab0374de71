"""settings.md, from a running broker and the table of settings that is compiled into it.

The broker supplies the descriptions. The table supplies what `weir config list` does not show: types, valid values, update
modes, and the settings that are listed only once they are set.
"""

import re
import subprocess
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

from brokers import Broker
from harness import Sandbox

from .markdown import code, codes, document, link, section_of, sentence, table

PROJECT = Path(__file__).resolve().parents[3]
INTRODUCTION = """
# Settings reference

Every setting that Weir recognizes. [Configuration](../operating/configuration.md) explains how to set them and what happens
at each limit. `weir config list --broker ID --all` shows the values in effect on a running broker.
"""
UPDATE_MODES = """
The column *Update* uses Kafka's terms:

- `read-only`: set at startup; a change needs a restart.
- `per-broker`: can also be changed on a running broker with `weir config set --broker ID`.
- `cluster-wide`: the same, or for all brokers with `weir config set --all-brokers`.
"""
# A broker setting goes under the title whose pattern matches the longest prefix of its name.
BROKER_SECTIONS = {
    "Listeners and connections": r"advertised\.|listener|socket\.|connections?\.|max\.connection"
    r"|weir\.(admin\.listen|console|doors|http\.|schema\.|handshake|max\.handshakes)",
    "Requests and quotas": r"queued\.|fetch\.|max\.(incremental|request)|(controller\.)?quota\."
    r"|weir\.(frame|max\.(request|response|connection|pipelined|cold|fetch|decompressed|uncommitted))",
    "Cluster and replication": r"node\.|broker\.|controller\.|process\.|replica\.|leader\.|follower\.|auto\.leader"
    r"|(security\.)?inter\.broker|weir\.(cluster|peer|install)\.",
    "Topics and their defaults": r"log\.|compression\.|message\.|min\.insync|num\.partitions|default\.|auto\.create|delete\."
    r"|weir\.max\.(partitions|config)",
    "Disks and durability": r"log\.(dir|flush)|cordoned\.|write\.caching|replica\.alter|weir\.(log|scrub|encryption)\.",
    "Compaction": r"log\.cleaner\.",
    "Consumer groups and offsets": r"group\.|offsets?\.|weir\.(group\.|max\.(group|member|offsets))",
    "Share groups": r"(group\.|weir\.max\.)?share\.",
    "Streams groups": r"group\.streams\.",
    "Transactions and idempotence": r"transaction|producer\.|weir\.max\.(transaction|producer)",
    "Tables and SQL": r"weir\.(tables|sql)\.",
    "TLS": r"ssl\.",
    "Authentication": r"sasl\.|delegation\.|principal\.|connection\.failed|connections\.max\.reauth"
    r"|weir\.(admin\.(user|password)|max\.(users|delegation))",
    "Authorization and audit": r"authorizer\.|allow\.everyone|super\.|weir\.(audit\.|max\.acls)",
    "Client metrics and traces": r"telemetry\.|weir\.(traces\.|metrics\.|max\.client)",
    "Other broker settings": "",
}
OTHER_SCOPES = {
    "topic": (
        "Topic settings",
        "Set these with `weir topic create --config` or `weir config set --topic NAME`. Where the broker has a corresponding\n"
        "setting, such as `log.retention.ms` for `retention.ms`, its value is the default.",
    ),
    "group": (
        "Group settings",
        "Set these with `weir config set --group NAME`. Where the broker has a setting of the same name with the prefix\n"
        "`group.`, its value is the default.",
    ),
    "client-metrics": ("Client metrics subscriptions", "Set these with `weir config set --client-metrics NAME`."),
}
UNSUPPORTED = "Ignored and rejected settings"
# Defaults that the broker derives. The table has Kafka's.
DERIVED_DEFAULTS = {
    "default.replication.factor": "`3`; `1` with fewer than three brokers",
    "sasl.enabled.mechanisms": "`SCRAM-SHA-256,SCRAM-SHA-512`",
    "socket.listen.backlog.size": "`1024`",
    "socket.receive.buffer.bytes": "`-1`",
}
UNITS = {
    r"\.ms$": (("d", 86_400_000), ("h", 3_600_000), ("min", 60_000), ("s", 1000)),
    r"\.bytes|\.(buffer|receive)\.size$": (("GiB", 2**30), ("MiB", 2**20), ("KiB", 2**10)),
}


@dataclass(frozen=True)
class Setting:
    """A row of definitions.tsv."""

    scope: str
    name: str
    kind: str
    default: str
    update: str
    check: str
    support: str
    description: str = ""

    @property
    def resource(self) -> str:
        return "broker" if self.scope == "retired" else self.scope.removesuffix("-internal")


def page() -> str:
    settings = sorted(_described(_read_table()), key=lambda it: (it.name, it.resource))
    served = [it for it in settings if it.support == "served"]
    sections = {
        title: [it for it in served if it.resource == "broker" and section_of(it.name, BROKER_SECTIONS) == title]
        for title in BROKER_SECTIONS
    }
    sections = {title: members for title, members in sections.items() if members}
    contents = [f"- {link('Broker settings')}", *(f"  - {link(title)}" for title in sections)]
    contents += [f"- {link(title)}" for title in (*(title for title, _ in OTHER_SCOPES.values()), UNSUPPORTED)]
    blocks = [INTRODUCTION, "\n".join(contents), "## Broker settings", UPDATE_MODES]
    for title, members in sections.items():
        rows = [(code(it.name), _type(it), _default(it), it.update, sentence(it.description)) for it in members]
        blocks += [f"### {title}", table(["Setting", "Type", "Default", "Update", "Description"], rows)]
    for resource, (title, text) in OTHER_SCOPES.items():
        cells = [(code(it.name), _type(it), _default(it), sentence(it.description)) for it in served if it.resource == resource]
        blocks += [f"## {title}", text, table(["Setting", "Type", "Default", "Description"], cells)]
    return document([*blocks, *_unsupported([it for it in settings if it.support != "served"])])


def _read_table() -> list[Setting]:
    (path,) = subprocess.check_output(["git", "ls-files", "*/definitions.tsv"], cwd=PROJECT, text=True).splitlines()
    lines = (PROJECT / path).read_text(encoding="utf-8").splitlines()
    return [Setting(*line.split("\t")) for line in lines if line and not line.startswith("#")]


def _described(settings: list[Setting]) -> list[Setting]:
    # The table names the reason for ignoring a setting; the broker words it, but lists these settings only if they are set.
    unlisted = [it for it in settings if it.scope in ("retired", "broker-internal") and it.support.startswith("ignored")]
    with Sandbox() as sandbox:
        broker = Broker(sandbox, *(f"--set={it.name}={'1' if it.default == 'null' else it.default}" for it in unlisted)).ready()
        broker.weir("topic create example")
        reported = {
            (resource, entry["name"]): entry
            for resource, name in {"broker": "1", **dict.fromkeys(OTHER_SCOPES, "example")}.items()
            for entry in broker.json(f"config list --all --docs --{resource} {name}")
        }
    described = []
    for it in settings:
        if entry := reported.pop((it.resource, it.name), None):
            # The table has Kafka's update modes, but Weir cannot change its listeners at runtime.
            it = replace(it, description=entry["documentation"], update="read-only" if entry["read_only"] else it.update)
        described.append(it)
    assert not reported, f"the binary has settings that this checkout lacks: {sorted(reported)}"
    missing = [it.name for it in described if not it.description]
    assert not missing, f"settings without a description: {missing}"
    return described


def _unsupported(settings: list[Setting]) -> Iterator[str]:
    yield f"## {UNSUPPORTED}"
    yield "Weir recognizes these Kafka settings, so that an existing `server.properties` can be reused, but does not use them."
    for title, support in (("Rejected", "refused"), ("Ignored", "ignored")):
        by_reason = defaultdict(list)
        for it in settings:
            if it.support.startswith(support):
                by_reason[it.description].append(code(it.name) + ("" if it.resource == "broker" else f" ({it.resource})"))
        yield f"### {title}"
        yield table(["Settings", "Reason"], [(", ".join(names), sentence(reason)) for reason, names in by_reason.items()])


def _type(setting: Setting) -> str:
    """The type, and the valid values if they are a range or a list."""
    kind, (check, *values) = setting.kind.lower(), setting.check.split(" ")
    if check.startswith("one-of"):
        return f"one of {codes(values)}"
    if check.startswith("any-of"):
        return f"list of {codes(values)}"
    if not (bounds := re.fullmatch(r"(?:(.+)\|)?(.*)\.\.(.*)", check)):
        return kind
    exception, low, high = bounds.groups()
    valid = f"{low} to {high}" if low and high else f"≥ {low}" if low else f"≤ {high}"
    return f"{kind}, {valid}" + (f" or {exception}" if exception else "")


def _default(setting: Setting) -> str:
    if setting.name in DERIVED_DEFAULTS:
        return DERIVED_DEFAULTS[setting.name]
    if setting.default in ("null", ""):
        return "unset" if setting.default else "empty"
    number = int(setting.default) if setting.default.isdigit() else 0
    units = [unit for pattern, units in UNITS.items() if re.search(pattern, setting.name) for unit in units]
    readable = [f" ({number // size} {unit})" for unit, size in units if number and number % size == 0]
    return code(setting.default) + "".join(readable[:1])
