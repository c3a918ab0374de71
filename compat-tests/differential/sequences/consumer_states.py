"""Each state of a group of the consumer protocol, and what every request gets in it."""

from .. import bodies, consumers
from ..bodies import Topic
from ..consumers import AWAY, DESCRIBE, HEARTBEAT, Consumer, describe
from ..sequence import sequence
from ..talk import Talk

STATES = ("empty", "assigning", "reconciling", "stable", "away")


def enter(t: Talk, state: str) -> tuple[Consumer, Topic]:
    """A group in some state that has committed offsets, and its first member. That has an epoch behind it, and partition 0 since then."""
    group, topic = consumers.group(t, 15_000 if state == "assigning" else 0), t.topic(partitions=3)
    first = Consumer(t, group, "a", "i", compared=False).join(topic)
    t.ask("OffsetCommit", bodies.commit(group, topic, {0: 5}, generation=first.epoch, member="a"))
    second = Consumer(t, group, "b", compared=False).join(topic)
    first.beat()
    if state in ("stable", "away", "empty"):
        consumers.converge(first, second)
    if state == "empty":
        second.leave()
    if state in ("away", "empty"):
        t.ask(HEARTBEAT, first.body(MemberEpoch=AWAY if state == "away" else -1))
    first.compared = True
    return first, topic


def _versions(t: Talk, api: str) -> range:
    first, last = t.versions(api)
    return range(first, last + 1)


@sequence("consumer_state.looks", cases=STATES)
def looks(t: Talk, state: str) -> None:
    """What only reads, at every version."""
    member, topic = enter(t, state)
    for version in _versions(t, DESCRIBE):
        t.send(DESCRIBE, {"GroupIds": [member.group]}, version)
    for version in _versions(t, "DescribeGroups"):
        t.send("DescribeGroups", {"Groups": [member.group]}, version)
    for version in _versions(t, "ListGroups"):
        t.send("ListGroups", {}, version)
    for states, types in ((["assigning", "STABLE"], []), (["Reconciling", "Empty"], ["Consumer"]), ([], ["classic"])):
        t.send("ListGroups", {"StatesFilter": states, "TypesFilter": types})
    for version in _versions(t, "OffsetFetch"):
        t.send("OffsetFetch", bodies.committed(member.group, topic), version)
    for version in (9, 10):
        for name in ("a", "nobody", "", None):
            for epoch in (member.epoch, member.epoch - 1, member.epoch + 1, -1):
                body = bodies.committed(member.group, topic)
                body["Groups"][0] |= {"MemberId": name, "MemberEpoch": epoch}
                t.send("OffsetFetch", body, version)


@sequence("consumer_state.commit", cases=STATES)
def commit(t: Talk, state: str) -> None:
    """An earlier epoch is good for the partitions that the member has had since then."""
    member, topic = enter(t, state)
    for version in _versions(t, "OffsetCommit"):
        for name, epoch in (("a", member.epoch), ("", -1), ("nobody", member.epoch)):
            t.send("OffsetCommit", bodies.commit(member.group, topic, {0: version}, generation=epoch, member=name), version)
    for version in (9, 10):
        for name in "ab":
            for epoch in range(-2, member.epoch + 2):
                for offsets in ({0: 20}, {2: 22}, {0: 30, 2: 32}):
                    t.send("OffsetCommit", bodies.commit(member.group, topic, offsets, generation=epoch, member=name,
                                                         instance="other"), version)
    t.send("OffsetFetch", bodies.committed(member.group, None))


@sequence("consumer_state.delete", cases=STATES)
def delete(t: Talk, state: str) -> None:
    member, topic = enter(t, state)
    unread = t.topic("unread")
    t.send("OffsetDelete", {"GroupId": member.group, "Topics": [
        {"Name": each.name, "Partitions": [{"PartitionIndex": 0}]} for each in (topic, unread)]})
    t.send("OffsetFetch", bodies.committed(member.group, None))
    for version in _versions(t, "DeleteGroups"):
        t.send("DeleteGroups", {"GroupsNames": [member.group]}, version)
    describe(t, member.group)
    Consumer(t, member.group, "c").join(topic)


@sequence("consumer_state.heartbeat", api=HEARTBEAT, cases=STATES)
def heartbeat(t: Talk, state: str) -> None:
    member, topic = enter(t, state)
    for fields in ({"MemberId": "nobody", "InstanceId": None}, {"MemberId": "nobody"}, {"MemberEpoch": 99}, {"InstanceId": None}):
        t.send(HEARTBEAT, member.body(**fields))
    member.acknowledge()
    Consumer(t, member.group, "c", "i").join(topic)
    Consumer(t, member.group, "b").join(topic)
    member.leave()
    describe(t, member.group)


@sequence("consumer_state.classic_requests", cases=STATES)
def classic_requests(t: Talk, state: str) -> None:
    """A member of the new protocol is unknown to the classic one, but can be removed by it."""
    member, _ = enter(t, state)
    for name, instance in (("a", None), ("a", "i"), ("b", "i"), ("a", "other"), ("nobody", None)):
        t.send("Heartbeat", bodies.heartbeat(member.group, member.epoch, name, instance))
        t.send("SyncGroup", bodies.sync(member.group, member.epoch, name, instance=instance))
    for version in _versions(t, "LeaveGroup"):
        t.send("LeaveGroup", bodies.leave(member.group, "nobody"), version)
    t.send("LeaveGroup", {"GroupId": member.group, "Members": [
        {"MemberId": name, "GroupInstanceId": instance} for name, instance in (("b", "i"), ("", "other"), ("", "i"), ("a", None))]})
    describe(t, member.group)
    t.send("LeaveGroup", bodies.leave(member.group, "b"), 0)
    describe(t, member.group)
