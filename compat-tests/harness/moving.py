"""What the suites `adopt` and `link` move from Kafka to Weir, and how it is compared."""

import os
from typing import Any

from .backup import Tool, wait_until
from .brokers import CLIENTS
from .tables import Program

TOPICS = int(os.environ.get("WEIR_MOVED_TOPICS", "8"))
# Records have times long past, and a member outlives the change of its broker.
SETTINGS = CLIENTS | {"log.cleaner.backoff.ms": "100", "log.retention.ms": "-1", "group.consumer.session.timeout.ms": "120000",
                      "group.consumer.max.session.timeout.ms": "120000"}
SMALL = "--config=internal.segment.bytes=4000"
COMPACTED = ["--config=cleanup.policy=compact", "--config=min.cleanable.dirty.ratio=0"]
NAMES = ["orders", "codecs", "latest", "ledger", "input", *(f"topic-{number}" for number in range(TOPICS))]


def everything(weir: Tool) -> dict[str, Any]:
    """All that has to come along."""
    # A Kafka that has just started does not lead all yet.
    wait_until("all are led", lambda: all(None not in (it["earliest"], it["latest"])
                                          for topic in weir.json("topic", "describe", *NAMES) for it in topic["partitions"]))
    topics = weir.json("topic", "describe", *NAMES)
    # The group `dead` has only the offsets of a transaction that times out. After the abort it is empty, and may be gone at any time.
    groups = sorted(group["name"] for group in weir.json("group", "list") if group["name"] != "dead")
    read = weir.ask("read", "bank", *NAMES)
    return {
        # The cleaner may be at work: of a compacted topic the last record of each key counts.
        **{name: {(it[1], it[4] if name == "latest" else it[2]): it for it in read["records"] if it[0] == name} for name in NAMES},
        "of transactions": read["offsets"],
        "topics": [[(it["earliest"], it["latest"]) for it in topic["partitions"]] for topic in topics],
        "ids": [topic["id"] for topic in topics],
        "settings": [[(it["name"], it["value"]) for it in weir.json("config", "list", of)] for of in ("--topic=latest", "--group=bank")],
        "groups": groups,
        "offsets": [[(it["topic"], it["partition"], it["committed"]) for it in group["offsets"]]
                    for group in weir.json("group", "describe", *(name for name in groups if name.startswith("topic-")))],
        "rules": weir.json("acl", "list"),
        "quotas": weir.json("quota", "list"),
        "users": weir.json("user", "list"),
    }


def compare(expected: dict[str, Any], weir: Tool) -> None:
    """Of all that is expected."""
    found = everything(weir)
    for what, wanted in expected.items():
        assert found[what] == wanted, f"{what}: {str(wanted)[:2000]} came as {str(found[what])[:2000]}"


def overwrite(weir: Tool, turns: int) -> None:
    """Writes keys of `latest` anew, until the cleaner has been there."""
    for turn in range(turns):
        weir.run("produce", "latest", "-K:", lines="".join(f"k{number}:{turn:0100}\n" for number in range(30)))
    wait_until("it is compacted", lambda: len(weir.values("latest")) <= 60)


def fill(weir: Tool) -> None:
    """Topics that are cleaned, shortened, compressed and written in transactions; groups, a rule, a quota and a user."""
    weir.run("topic", "create", "orders", "ledger", "--partitions=3", SMALL)
    weir.run("topic", "create", "latest", *COMPACTED, SMALL)
    weir.run("topic", "create", "codecs", "--partitions=3")
    weir.run("topic", "create", "input", "echo", "held", "gone")
    weir.run("topic", "delete", "gone", "--yes")
    weir.run("acl", "allow", "shop", "write", "topic:orders*")
    weir.run("quota", "set", "producer_byte_rate=10MB", "--user=shop")
    weir.run("user", "add", "shop", lines="a password\n")
    weir.run("config", "set", "consumer.session.timeout.ms=120000", "--group=bank")
    weir.ask("spread", TOPICS)
    weir.ask("transfer", 40)
    weir.ask("fill", "codecs", 0)
    for first in range(0, 600, 100):
        weir.run("produce", "orders", "-K:", lines="".join(f"{number}:{number:050}\n" for number in range(first, first + 100)))
    weir.ask("forget", "orders", 100)
    overwrite(weir, 6)


def read_by(members: list[Program], offsets: list[str]) -> None:
    """Each has printed these, once, among the lines of its log."""
    def printed() -> list[list[str]]:
        return [[line.removeprefix("Offset:") for line in one.lines(0) if line.startswith("Offset:")] for one in members]

    wait_until("the members have read", lambda: all(len(found) >= len(offsets) for found in printed()))
    assert printed() == [offsets] * len(members), printed()
