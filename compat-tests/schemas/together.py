"""Three brokers: ids while all register at once and the topic's leader is killed, and what is answered by whom."""

import json
import os
import re
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness.brokers import Weir
from harness.cluster import NODES, SETTINGS, Cluster
from rig import Sender, checked_topic, framed, record, registry, until, weir

# So many schemas are registered before, and as many after, each kill.
SCHEMAS = int(os.environ.get("WEIR_SCHEMAS", "60"))
KILLS = int(os.environ.get("WEIR_SCHEMAS_KILLS", "1"))
WRITERS = 6


def cluster(directory: Path) -> str:
    """No id is given twice or left out, and what one node has answered the next one knows."""
    with Cluster("weir", directory, SETTINGS) as three:
        sites = {node: registry(broker) for node, broker in three.brokers.items()}
        given: dict[str, int] = {}

        def write(name: str, turn: int) -> None:
            # One that is killed under a request leaves it to the next.
            for node in (NODES * 2)[turn % len(NODES):]:
                try:
                    given.setdefault(name, sites[node].register("shared" if turn % 2 else name, record(name)))
                    shown = sites[node % len(NODES) + 1].done("GET", f"/schemas/ids/{given[name]}")
                except OSError:
                    continue
                assert json.loads(shown["schema"]) == record(name), shown
                return
            raise AssertionError(f"nobody has answered for {name}")

        for kill in range(KILLS):
            with ThreadPoolExecutor(WRITERS) as pool:
                before = len(given)
                written = [pool.submit(write, f"s{kill}_{turn}", turn) for turn in range(2 * SCHEMAS)]
                until("half are registered", lambda: len(given) >= before + SCHEMAS or all(it.done() for it in written))
                leader = _leader(three)
                three.brokers[leader].kill()
                for one in written:
                    one.result()
            three.brokers[leader].start()
            sites[leader] = registry(three.brokers[leader])
        assert sorted(given.values()) == list(range(1, 2 * SCHEMAS * KILLS + 1)), sorted(given.values())
        for site in sites.values():
            assert {json.loads(it["schema"])["fields"][0]["name"]: it["id"] for it in site.done("GET", "/schemas")} == given
            assert site.done("GET", "/subjects/shared/versions") == list(range(1, SCHEMAS * KILLS + 1))

        # Whichever node leads the topic, two of three schemas come from another.
        checked_topic(three.brokers[1], "checked")
        sender = Sender(three.bootstrap())
        for turn in range(3 * len(NODES)):
            schema = sites[NODES[turn % len(NODES)]].register("checked-value", record(f"c{turn}"))
            assert sender.takes("checked", framed(schema, b"\2")) and not sender.takes("checked", framed(schema + 1, b"\2"))
    return f"{len(given)} ids by {WRITERS} writers, {KILLS} leaders killed"


def growth(directory: Path) -> str:
    """The topic that a broker has made alone gets its replicas when that becomes one of three."""
    with Weir(directory / "1", SETTINGS | {"node.id": "1"}) as first:
        schema = registry(first).register("early", record())
    with Cluster("weir", directory, SETTINGS) as three:

        def is_everywhere() -> bool:
            [described] = json.loads(weir(three.brokers[1], "topic", "describe", "_schemas", "--output", "json"))
            return len(described["partitions"][0]["isr"]) == len(NODES)

        until("all have the topic", is_everywhere)
        site = registry(three.brokers[2])
        assert (site.register("early", record()), site.register("late", record("a"))) == (schema, schema + 1)
    return f"from 1 replica to {len(NODES)}"


def too_few_replicas(directory: Path) -> str:
    """Below `min.insync.replicas` a schema is refused and not stored."""
    with Cluster("weir", directory, SETTINGS) as three:
        registry(three.brokers[1]).register("early", record())
        weir(three.brokers[1], "config", "set", "min.insync.replicas=3", "--topic", "_schemas")
        leader = three.brokers[_leader(three)]

        def await_in_sync(count: int) -> None:
            describe = ("topic", "describe", "_schemas", "--output", "json")
            until(f"{count} replicas are in sync", lambda: len(json.loads(weir(leader, *describe))[0]["partitions"][0]["isr"]) == count)

        await_in_sync(3)
        follower = next(broker for broker in three.brokers.values() if broker is not leader)
        follower.kill()
        await_in_sync(2)
        status, answer = registry(leader).ask("POST", "/subjects/late/versions", {"schema": json.dumps(record("a"))})
        assert status >= 500 and "NOT_ENOUGH_REPLICAS" in str(answer), (status, answer)
        assert registry(leader).done("GET", "/subjects") == ["early"]
        follower.start()
        await_in_sync(3)
        assert registry(leader).register("late", record("a")) == 2
    return f"status {status}, nothing stored"


def _leader(three: Cluster) -> int:
    found = re.search(r'"leader": ?(\d+)', weir(three.brokers[1], "topic", "describe", "_schemas", "--output", "json"))
    assert found
    return int(found[1])
