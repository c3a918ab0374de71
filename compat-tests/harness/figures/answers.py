"""The expected answers of Kafka's describe requests, the `weir` commands and the console. What is unknown must be null."""

import json
from typing import Any

from ..replicated import leaders
from .workload import NODES, ROWS, Figures, Workload


def kafka(six: Workload) -> Figures:
    """Every broker describes all partitions alike, and lists only its own replicas, groups and transactions."""
    parts, running, offline = six.partitions(), six.running(), six.offline()
    yield "topics", {key for key in parts if key[0] not in six.tables and not key[0].startswith("__")}, set(six.ends)
    yield "partitions without a leader", {key for key, it in parts.items() if it["LeaderId"] not in running}, offline
    expected = {key: (it["LeaderId"], it["ReplicaNodes"], set(it["ReplicaNodes"]) & set(running))
                for key, it in parts.items() if key not in offline}
    groups, transactions = [], []
    for node in running:
        topics = six.ask(node, "DescribeTopicPartitions", 0, ResponsePartitionLimit=2000, Cursor=None)["Topics"]
        for api, found in (("Metadata", six.partitions(node)), ("DescribeTopicPartitions", _by_partition(topics))):
            yield f"{api} of {node}", {key: (it["LeaderId"], it["ReplicaNodes"], set(it["IsrNodes"]))
                                       for key, it in found.items() if key not in offline}, expected
        brokers = six.ask(node, "DescribeCluster", 0)["Brokers"]
        yield f"DescribeCluster of {node}", sorted(it["BrokerId"] for it in brokers), running
        topics = [topic for it in six.ask(node, "DescribeLogDirs", 4, Topics=None)["Results"] for topic in it["Topics"]]
        sizes = {key: (it["PartitionSize"], it["OffsetLag"]) for key, it in _by_partition(topics).items()}
        yield f"DescribeLogDirs of {node}", sizes, {
            key: (six.size(node, key), 0) for key, it in parts.items() if node in it["ReplicaNodes"]}
        groups += [it["GroupId"] for it in six.ask(node, "ListGroups", 5)["Groups"]]
        transactions += [it["TransactionalId"] for it in six.ask(node, "ListTransactions", 0)["TransactionStates"]]
    yield "ListGroups", sorted(groups), sorted(_groups(six))
    yield "ListTransactions", transactions, ["open"]


def commands(six: Workload) -> Figures:
    """These also cover ListOffsets, OffsetFetch, DescribeShareGroupOffsets and the requests that describe groups."""
    parts, offline, topics = six.partitions(), six.offline(), _topics(six)
    yield _like("cluster", six.json("cluster"), {
        "topics": len({topic for topic, _ in parts}), "partitions": len(parts), "partitions_without_leader": len(offline),
        "partitions_not_in_sync": sum(len(it["IsrNodes"]) < len(it["ReplicaNodes"]) for it in parts.values())})
    yield _like("cluster status", six.json("cluster status"), {
        "controller": leaders.await_leader(six, leaders.Controller()), "nodes": _nodes(six)})
    findings = six.json("cluster health")["findings"]
    named = {(it["topic"], index) for it in findings for index in it.get("partitions") or ()}
    yield "partitions in cluster health", named, {key for key, it in parts.items() if _is_impaired(six, it)}
    if not offline:
        yield "cluster health", [it["kind"] for it in findings], ["view_stopped"] * bool(six.tables)
    yield _like("topic list", _by_name(six.json("topic list")), topics)
    for topic in six.json(f"topic describe {' '.join(topics)}"):
        yield _like(f"topic describe {topic['name']}", topic["partitions"], _partitions(six, topic["name"], "earliest", "latest"))
    groups = _groups(six)
    yield "group list", [(it["name"], it["coordinator"]) for it in six.json("group list")], [
        (name, leaders.await_leader(six, leaders.Group(name))) for name in sorted(groups)]
    yield _like("group describe", _by_name(six.json(f"group describe {' '.join(groups)}")), groups)
    yield _like("transaction describe", six.json("transaction describe open"), [
        {"state": "Ongoing", "partitions": [{"topic": "orders", "partition": 1}]}])
    yield _like("link status", six.json("link status old")["topics"], [{"name": "mirror", "partitions": 6, "lag": 0}])
    if six.tables:
        yield _like("remote status", six.json("remote status")["topics"], [
            {"partition_count": 6, "local_bytes": 0, "remote_bytes": six.remote_bytes(), "not_uploaded_offsets": 0}])
        yield _like("view list", _by_name(six.json("view list")), _views(six))
        for node in six.running():
            stats = json.loads(six.weir("kv stats users --output json", address=six.brokers[node].bootstrap, check=False))
            yield _like(f"kv stats at {node}", stats, {"rows": ROWS, "invalid": 1})


def console(six: Workload) -> Figures:
    """Every broker's console shows the whole cluster."""
    parts, offline, topics, groups, nodes = six.partitions(), six.offline(), _topics(six), _groups(six), _nodes(six)
    visible = [key for key in parts if not key[0].startswith("__")]
    for name, topic in topics.items():
        is_known = offline.isdisjoint(six.of(name))
        topic["records"] = sum(six.ends[key] - six.starts.get(key, 0) for key in six.of(name)) if is_known else None
    pages = {f"topic?name={name}": {"partitions": _partitions(six, name, "begin", "end")} for name in topics}
    pages |= {f"group?name={name}": group for name, group in groups.items()}
    pages["cluster"] = {"topics": len(topics) + len(six.tables), "partitions": len(visible), "nodes": nodes,
                        "remote": {"bytes": six.remote_bytes(), "lag_bytes": 0} if six.of("cold") else None}
    if offline:
        pages["cluster"] |= {"bytes": None, "per_second": None}
    elif not six.tables:
        # Only now is the cluster idle: views write checkpoints.
        pages["cluster"] |= {"bytes": sum(it["bytes"] for it in topics.values()), "per_second": 0, "problems": 0}
    lists = {"topics": topics, "views": _views(six),
             "groups": {name: {"state": it["state"], "lag": it["lag"]} for name, it in groups.items()}}
    for node in six.running():
        for path, expected in (pages | lists).items():
            page = json.loads(six.get(node, f"console/api/{path}"))
            found = _by_name(page.get("rows", page.get("views"))) if path in lists else page
            yield _like(f"console {path} at {node}", found, expected)


def _nodes(six: Workload) -> list[dict]:
    parts = six.partitions().values()
    return [{"id": node, "lives": node in six.running(), "leads": sum(it["LeaderId"] == node for it in parts),
             "replicas": sum(node in it["ReplicaNodes"] for it in parts)} for node in NODES]


def _topics(six: Workload) -> dict[str, dict]:
    parts, offline = six.partitions(), six.offline()
    return {topic: {"partitions": len(keys), "impaired": sum(_is_impaired(six, parts[key]) for key in keys),
                    "bytes": sum(six.size(parts[key]["LeaderId"], key) for key in keys) if offline.isdisjoint(keys) else None}
            for topic, index in six.ends if index == 0 and (keys := six.of(topic))}


def _partitions(six: Workload, topic: str, start: str, end: str) -> list[dict]:
    parts, offline = six.partitions(), six.offline()
    return [dict.fromkeys(("leader", start, end, "bytes")) if key in offline else
            {"leader": parts[key]["LeaderId"], "replicas": parts[key]["ReplicaNodes"], start: six.starts.get(key, 0),
             end: six.ends[key], "bytes": six.size(parts[key]["LeaderId"], key)} for key in six.of(topic)]


def _groups(six: Workload) -> dict[str, dict]:
    offline = six.offline()
    groups: dict[str, dict] = {name: {"state": "Stable", "lag": None, "members": [{}]} for name in ("classic", "modern")}
    for name, offsets in (six.groups | six.shares).items():
        rows = [{"lag": None} if key in offline else {"committed": offset, "latest": six.ends[key], "lag": six.ends[key] - offset}
                for key, offset in sorted(offsets.items())]
        lag = sum(it["lag"] for it in rows) if offline.isdisjoint(offsets) else None
        groups[name] = {"state": "Empty", "lag": lag, "members": [], "offsets": rows}
    return groups


def _views(six: Workload) -> dict[str, dict]:
    views = {"latest": {"state": "running", "lag_offsets": 0, "skipped": 1},
             "halted": {"state": "stopped", "lag_offsets": six.written("strict")}}
    return views if six.tables else {}


def _is_impaired(six: Workload, partition: dict) -> bool:
    return not set(partition["ReplicaNodes"]) <= set(six.running())


def _by_partition(topics: list[dict]) -> dict:
    return {(topic["Name"], part["PartitionIndex"]): part for topic in topics for part in topic["Partitions"]}


def _by_name(rows: list[dict]) -> dict:
    return {row["name"]: row for row in rows}


def _like(name: str, found: Any, expected: Any) -> tuple[str, object, object]:
    return name, _project(found, expected), expected


def _project(found: Any, expected: Any) -> Any:
    """Drops the fields that `expected` lacks."""
    if isinstance(found, dict) and isinstance(expected, dict):
        return {key: _project(found.get(key), value) for key, value in expected.items()}
    if isinstance(found, list) and isinstance(expected, list) and len(found) == len(expected):
        return list(map(_project, found, expected))
    return found
