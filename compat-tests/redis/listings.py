"""`CLIENT LIST` and `PUBSUB`, with clients on different brokers."""

import signal
import subprocess
from collections.abc import Sequence
from contextlib import ExitStack

from common.checks import PATIENCE_SECONDS, equal, eventually
from harness import process, redis_clients
from harness.brokers import Broker
from talk import Connection

# Other checks use the same Redis, so patterns and names select what belongs to this one.
QUERIES = ["PUBSUB CHANNELS @[ab]", "PUBSUB channels @none", "PUBSUB NUMSUB", "PUBSUB NUMSUB @a @none @b @a", "PUBSUB", "PUBSUB x",
           "PUBSUB NUMPAT x", "PUBSUB CHANNELS a b", "CLIENT LIST x", "CLIENT LIST ID", "CLIENT LIST ID x", "CLIENT LIST ID 0",
           "CLIENT LIST TYPE x", "CLIENT LIST TYPE replica"]
FIELDS = ("name", "flags", "db", "sub", "psub", "resp", "user")


def _observe(addresses: Sequence[str], version: int, prefix: str, is_shared: bool) -> list:
    def ask(client: Connection, *commands: str) -> list:
        return client.ask_all([command.replace("@", prefix).encode().split() for command in commands])

    def clients(listed: bytes) -> list:
        lines = [dict(field.split("=", 1) for field in line.split()) for line in listed.decode().removeprefix("txt:").splitlines()]
        equal(len(lines), len({line["id"] for line in lines}), "distinct ids")
        return sorted([line[field] for field in FIELDS] for line in lines if line["name"].startswith(prefix))

    with ExitStack() as stack:
        asker, *others = (stack.enter_context(Connection(it, version, "210")) for it in [addresses[0], *addresses])
        ids = [ask(client, "CLIENT ID", f"CLIENT SETNAME @{number}", "SUBSCRIBE @a", "PSUBSCRIBE @*")[0]
               for number, client in enumerate(others)]
        ask(others[2], "SUBSCRIBE @b", "SUBSCRIBE @c", "PSUBSCRIBE @?")
        seen = ask(asker, "CLIENT SETNAME @asker", *QUERIES)
        seen[1].sort()
        if not is_shared:
            count, channels = ask(asker, "PUBSUB NUMPAT", "PUBSUB CHANNELS")
            equal((2, 3), (count, len(channels)), "patterns and channels")
        options = ["", "TYPE normal", "TYPE pubsub", f"ID {ids[1]} {ids[2]}"]
        seen += map(clients, ask(asker, "CLIENT INFO", *(f"CLIENT LIST {it}" for it in options)))
        *replies, listed = ask(asker, "MULTI", "SET @k 1", "PUBSUB NUMSUB @a", "CLIENT LIST TYPE pubsub", "EXEC")[-1]
        seen += [replies, clients(listed)]
        ask(others[1], "RESET")
        seen += [ask(asker, "PUBSUB NUMSUB @a"), clients(*ask(asker, "CLIENT LIST"))]
        for client in others:
            client.close()
        eventually("closed clients are gone", lambda: len(clients(*ask(asker, "CLIENT LIST"))) == 1)
        eventually("their channels are gone", lambda: ask(asker, "PUBSUB CHANNELS @*") == [[]])
    return seen


def compare(redis: str, weirs: Sequence[str]) -> str:
    """The replies equal Redis', in RESP2 and RESP3."""
    for version in (2, 3):
        prefix = f"listed-{len(set(weirs))}-{version}-"
        for expected, found in zip(_observe([redis] * 3, version, prefix, True), _observe(weirs, version, prefix, False), strict=True):
            equal(expected, found, f"a reply in RESP{version}")
    return "Redis' replies"


def libraries(redis: str, weirs: Sequence[str]) -> str:
    """Socket.IO servers and BullMQ workers find each other."""
    for addresses in ([redis] * 3, weirs):
        ended = subprocess.run(["node", str(redis_clients.TARGET / "js" / "listings.js"), *addresses], capture_output=True,
                               text=True, timeout=PATIENCE_SECONDS, preexec_fn=process.die_with_parent)
        equal(["sockets 3,3,3", "broadcast hello,hello,hello", "acknowledged 0,1,2", "workers 3"], ended.stdout.splitlines(),
              f"the output on {addresses}, after {ended.stderr[-2000:]}")
    return "Socket.IO and BullMQ"


def with_failed_nodes(brokers: Sequence[Broker]) -> str:
    """A paused or dead broker's clients are omitted, and so are the connections between brokers."""
    with ExitStack() as stack:
        asker, *others = (stack.enter_context(Connection(it.bootstrap)) for it in [brokers[0], *brokers])
        for client in others:
            client.ask([b"SUBSCRIBE", b"c"])

        def counts() -> tuple[int, int]:
            return asker.ask([b"PUBSUB", b"NUMSUB", b"c"])[1], len(asker.ask([b"CLIENT", b"LIST"]).splitlines())

        eventually("all are listed", lambda: counts() == (3, 4))
        brokers[2].process.send_signal(signal.SIGSTOP)
        eventually("the paused broker is omitted", lambda: counts() == (2, 3))
        brokers[2].kill()
        equal((2, 3), counts(), "subscribers and clients without the dead broker")
    return "a pause and a kill"
