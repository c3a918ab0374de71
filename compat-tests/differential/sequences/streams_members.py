"""Streams groups: static members, task offsets, client tags and topology descriptions."""

from .. import bodies, consumers
from ..schema import Message
from ..sequence import sequence
from ..talk import Talk
from .streams_groups import DESCRIBE, HEARTBEAT, Thread, describe, group, part, stateful, topology

UPDATE = "StreamsGroupTopologyDescriptionUpdate"
AWAY = -2


def _offsets(*entries: tuple[str, int, int]) -> list[Message]:
    return [{"SubtopologyId": name, "Partition": partition, "Offset": offset} for name, partition, offset in entries]


def _description(source: str, sink: int = 3, updater: int = 2) -> Message:
    """A source, a processor and a sink, and a global store; the arguments are node types."""
    nodes: list[Message] = [{"Name": "in", "NodeType": 1, "SourceTopics": [source], "Successors": ["count"]},
                            {"Name": "count", "NodeType": 2, "Stores": ["counts"], "Successors": ["out"]},
                            {"Name": "out", "NodeType": sink, "SinkTopic": "results"}]
    return {"Subtopologies": [{"SubtopologyId": "0", "Nodes": nodes}],
            "GlobalStores": [{"Source": nodes[0], "Processor": {"Name": "update", "NodeType": updater}}]}


@sequence("streams.static_member", api=HEARTBEAT)
def static_member(t: Talk) -> None:
    """An instance that returns gets its tasks back without a new epoch, unless it is another process."""
    shape = stateful(t, 2)
    name = group(t)
    first = Thread(t, name, "a", shape).join(InstanceId="i", ProcessId="p")
    first.acknowledge(InstanceId="i")
    second = Thread(t, name, "b", shape).join(InstanceId="i", ProcessId="p")
    for fields in ({"InstanceId": "other"}, {"InstanceId": "i", "MemberId": "b"}):
        for epoch in (first.epoch, -1, AWAY):
            t.send(HEARTBEAT, first.body(MemberEpoch=epoch) | fields)
    first.leave(MemberEpoch=AWAY, InstanceId="i")
    describe(t, name)
    second.join(InstanceId="i", ProcessId="p", RebalanceTimeoutMs=50_000)
    second.acknowledge(InstanceId="i")
    t.send(HEARTBEAT, first.body(MemberEpoch=second.epoch, InstanceId="i"))
    describe(t, name)
    second.leave(MemberEpoch=AWAY, InstanceId="i")
    second.join(InstanceId="i", ProcessId="other")
    second.acknowledge(InstanceId="i")
    describe(t, name)
    second.leave(InstanceId="i")
    describe(t, name)


@sequence("streams.static_endpoint")
def static_endpoint(t: Talk) -> None:
    """A static member's endpoint changes without a rebalance; a join without an endpoint removes it."""
    shape = stateful(t, 1)
    name = group(t)
    member = Thread(t, name, "a", shape).join(InstanceId="i", UserEndpoint={"Host": "first", "Port": 1})
    for fields in ({"UserEndpoint": {"Host": "second", "Port": 2}}, {}):
        member.acknowledge(InstanceId="i")
        member.leave(MemberEpoch=AWAY, InstanceId="i")
        member.join(InstanceId="i", **fields)
        describe(t, name)


@sequence("streams.static_commit")
def static_commit(t: Talk) -> None:
    topic = t.topic()
    shape, name = topology(part("0", topic.name)), group(t)
    Thread(t, name, "a", shape, compared=False).join(InstanceId="i").leave(MemberEpoch=AWAY, InstanceId="i")
    member = Thread(t, name, "b", shape, compared=False).join(InstanceId="i")
    for who in "ab":
        for epoch in (0, member.epoch, member.epoch + 1):
            t.send("OffsetCommit", bodies.commit(name, topic, {0: epoch}, generation=epoch, member=who, instance="i"))


@sequence("streams.task_offsets", api=HEARTBEAT)
def task_offsets(t: Talk) -> None:
    """Reported offsets are described, and a list that is absent keeps its last value."""
    shape = stateful(t, 2)
    name = group(t, task_offset_interval_ms=20_000, acceptable_recovery_lag=5)
    member = Thread(t, name, "a", shape).join()
    # Kafka describes the partitions of internal topics only after a second write.
    member.acknowledge(RackId="rack", TaskOffsets=_offsets(("0", 1, 7), ("0", 0, 5)))
    for fields in ({}, {"TaskEndOffsets": _offsets(("0", 1, 9), ("0", 1, 10))}, {"TaskEndOffsets": _offsets(("0", 1, 9))}, {"TaskOffsets": []},
                   {"TaskOffsets": _offsets(("9", 0, 1), ("0", 7, -1))}, {"WarmupTasks": [{"SubtopologyId": "0", "Partitions": [0]}]},
                   {"WarmupTasks": [{"SubtopologyId": "0", "Partitions": [7]}]}):
        member.acknowledge(**fields)
        describe(t, name)


@sequence("streams.local_state", cases={"0": 0, "1": 1})
def local_state(t: Talk, partition: int) -> None:
    """A task without an owner goes to the member that reports local state for it."""
    source, store = (t.topic(name, 2).name for name in ("source", "store"))
    shape = topology(part("0", source, StateChangelogTopics=[{"Name": store}]))
    name = group(t, initial_rebalance_delay_ms=2_000)
    members = [Thread(t, name, member, shape, compared=False).join(TaskOffsets=_offsets(("0", own, 100)))
               for member, own in (("a", partition), ("b", 1 - partition))]
    t.ask_until(lambda answer: not answer["Status"], HEARTBEAT, members[0].body())
    consumers.note(t, "targets", sorted((member["MemberId"], member["TargetAssignment"]["ActiveTasks"][0]["Partitions"])
                                        for member in t.ask(DESCRIBE, {"GroupIds": [name]})["Groups"][0]["Members"]))


@sequence("streams.client_tags", api=HEARTBEAT)
def client_tags(t: Talk) -> None:
    """From version 1 on, a member is told that it lacks a required tag."""
    shape = topology(part("0", t.topic().name))
    name = group(t)
    t.ask("IncrementalAlterConfigs", bodies.alter_config(bodies.GROUP, name, {"streams.rack.aware.assignment.tags": "zone,rack"}))
    t.settle()
    member = Thread(t, name, "a", shape).join()
    for keys in (["zone"], ["rack", "zone", "other"]):
        member.acknowledge(ClientTags=[{"Key": key, "Value": "1"} for key in keys])


@sequence("streams.topology_description", api=UPDATE)
def topology_description(t: Talk) -> None:
    """Without a plug-in that stores descriptions, none is accepted and none is returned."""
    source = t.topic().name
    name = group(t)
    Thread(t, name, "a", topology(part("0", source))).join()
    t.send(UPDATE, {"GroupId": name, "MemberId": "a", "TopologyDescription": _description(source)})
    for wanted in (False, True):
        t.send(DESCRIBE, {"GroupIds": [name, t.group("none")], "IncludeTopologyDescription": wanted})


@sequence("limits.topology_description", api=HEARTBEAT)
def stored_description(t: Talk) -> None:
    """With Kafka's in-memory plug-in: the first member of version 1 is asked, and a valid description is returned afterwards."""
    topic = t.topic()
    source, name = topic.name, group(t)
    member = Thread(t, name, "a", topology(part("0", source))).join()
    # Without an offset, the periodic cleanup could remove the group before DeleteGroups does.
    t.ask("OffsetCommit", bodies.commit(name, topic, {0: 0}, generation=member.epoch, member="a"))
    update = {"GroupId": name, "MemberId": "a", "TopologyDescription": _description(source)}
    for fields in ({"MemberId": ""}, {"MemberId": "b"}, {"GroupId": ""}, {"GroupId": t.group("none")}, {"TopologyEpoch": 1},
                   {"TopologyDescription": _description(source, sink=4)}, {"TopologyDescription": _description(source, updater=3)}, {}):
        t.send(UPDATE, update | fields)
        t.send(DESCRIBE, {"GroupIds": [name], "IncludeTopologyDescription": True})
    member.acknowledge()
    describe(t, name)
    member.leave()
    t.send("DeleteGroups", {"GroupsNames": [name]})
    member.join()
