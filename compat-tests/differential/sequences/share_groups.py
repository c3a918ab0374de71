"""Share groups (KIP-932) as their coordinator has them: members, epochs, assignments, offsets, and what other requests get."""

from typing import Any

from .. import bodies, consumers, shares
from ..bodies import Topic
from ..consumers import note
from ..sequence import sequence
from ..shares import ACCEPT, ALTER, DELETE, DESCRIBE, HEARTBEAT, OFFSETS, REJECT, RELEASE, Member, Session, altering, deleting, describe
from ..shares import offsets_of
from ..talk import Talk
from ..transactional import Transactional


@sequence("share_group.come_and_go", api=HEARTBEAT)
def come_and_go(t: Talk) -> None:
    """A partition is assigned when its state is there, and to both members."""
    topic = t.topic()
    group = shares.group(t, heartbeat_interval_ms="7000")
    first = Member(t, group, "a").join(topic, RackId="rack").await_partitions()
    second = Member(t, group, "b").join(topic)
    for step in (first.beat, second.beat, first.beat, first.leave, second.beat, second.leave, second.leave):
        describe(t, group)
        step()
    Member(t, group, "c").join(topic)


@sequence("share_group.invalid", api=HEARTBEAT)
def invalid(t: Talk) -> None:
    """None of these leaves a group behind, but for the last one."""
    group = t.group()
    faults: list[dict[str, Any]] = [
        {"GroupId": ""}, {"GroupId": " "}, {"MemberId": ""}, {"MemberId": " "}, {"MemberId": "m" * 37}, {"RackId": ""}, {"RackId": " "},
        {"SubscribedTopicNames": None}, {"SubscribedTopicNames": []}, {"MemberEpoch": 1}, {"MemberEpoch": -1}, {"MemberEpoch": -2},
        {"MemberEpoch": -1, "MemberId": ""}]
    for fields in faults:
        t.send(HEARTBEAT, Member(t, group, "a").body(SubscribedTopicNames=[t.name("none")]) | fields)
    describe(t, group)
    Member(t, group, "m" * 36).join(SubscribedTopicNames=[t.name("none"), ""])
    describe(t, group)


@sequence("share_group.subscription", api=HEARTBEAT)
def subscription(t: Talk) -> None:
    one, other = t.topic("one", 2), t.topic("other", 3)
    member = Member(t, shares.group(t), "a").join(one, one).await_partitions(2)
    for names, count in (([one.name], 2), ([other.name, one.name], 5), ([other.name], 3), ([], 0), ([one.name], 2)):
        member.beat(SubscribedTopicNames=names)
        member.await_partitions(count)
        describe(t, member.group)
    member.beat(RackId="other")
    describe(t, member.group)


@sequence("share_group.topics_change")
def topics_change(t: Talk) -> None:
    """A topic comes, grows and goes."""
    member = Member(t, shares.group(t), "a").join(SubscribedTopicNames=[t.name("t")])
    member.compared = False
    topic = t.topic()
    grow = {"TimeoutMs": 30_000, "Topics": [{"Name": topic.name, "Count": 3, "Assignments": None}]}
    for change, count in ((None, 1), (("CreatePartitions", grow), 3), (("DeleteTopics", {"TimeoutMs": 30_000, "Topics": [{"Name": topic.name}]}), 0)):
        if change:
            t.ask(*change)
        t.settle()
        note(t, "partitions", member.await_partitions(count).count())
        t.send_until(lambda answer: len(answer["Groups"][0]["Topics"]) == min(count, 1), OFFSETS, offsets_of(member.group))


@sequence("share_group.epochs", api=HEARTBEAT)
def epochs(t: Talk) -> None:
    """The epoch before is taken, and 0."""
    topic = t.topic()
    first = Member(t, shares.group(t), "a").join(topic).await_partitions()
    Member(t, first.group, "b").join(topic)
    first.beat()
    for step in (1, -2, -1, 0):
        t.send(HEARTBEAT, first.body(MemberEpoch=first.epoch + step))
    first.join(topic)
    describe(t, first.group)


@sequence("share_group.assignor", cases={"few_members": (7, 3), "many_members": (2, 5)})
def assignor(t: Talk, case: tuple[int, int]) -> None:
    """Whom a partition goes to is each broker's own; that each has a reader, and each member something to read, is not."""
    partitions, count = case
    topic = t.topic(partitions=partitions)
    members = [Member(t, shares.group(t), "0", compared=False).join(topic).await_partitions(partitions)]
    for number in range(1, count):
        members.append(Member(t, members[0].group, str(number), compared=False).join(topic))
        for member in members:
            member.beat()
        note(t, "read", sorted({index for member in members for each in member.owned for index in each["Partitions"]}))
        note(t, "idle", sum(member.count() == 0 for member in members))
        note(t, "even", max(map(Member.count, members)) - min(map(Member.count, members)) <= 1)


@sequence("share_group.silent_member")
def silent_member(t: Talk) -> None:
    group = shares.group(t, session_timeout_ms="1000", heartbeat_interval_ms="500")
    member = Member(t, group, "a").join(SubscribedTopicNames=[t.name("none")])
    t.send_until(lambda answer: not answer["Groups"][0]["Members"], DESCRIBE, {"GroupIds": [group]})
    member.beat()


@sequence("limits.share_group_size", api=HEARTBEAT)
def group_size(t: Talk) -> None:
    """The broker allows two members."""
    group, unknown = shares.group(t), {"SubscribedTopicNames": [t.name("none")]}
    members = [Member(t, group, name).join(**unknown) for name in "abc"]
    members[1].join(**unknown)
    members[0].leave()
    members[2].join(**unknown)


KINDS = ("none", "offsets_only", "classic", "consumer", "empty", "stable")


def _enter(t: Talk, kind: str) -> tuple[str, Topic]:
    """A name that stands for nothing, for a group of another kind, or for a share group that starts at 2 of 5 records."""
    topic = t.topic()
    t.fill(topic, count=5)
    group = shares.group(t)
    if kind == "offsets_only":
        t.ask("OffsetCommit", bodies.commit(group, topic, {0: 1}))
    elif kind == "classic":
        t.ask("JoinGroup", bodies.join(group, instance="i"))
    elif kind == "consumer":
        consumers.Consumer(t, group, "a", compared=False).join(topic)
    elif kind != "none":
        t.send(ALTER, altering(group, topic, {0: 2}))
        member = Member(t, group, "a").join(topic).await_partitions()
        if kind == "empty":
            member.leave()
    return group, topic


def _versions(t: Talk, api: str) -> range:
    first, last = t.versions(api)
    return range(first, last + 1)


@sequence("share_group.share_requests", cases=KINDS)
def share_requests(t: Talk, kind: str) -> None:
    """What each request of share groups gets from each kind of group."""
    group, topic = _enter(t, kind)
    t.send(DESCRIBE, {"GroupIds": [group, "", group], "IncludeAuthorizedOperations": True})
    for version in _versions(t, OFFSETS):
        t.send(OFFSETS, offsets_of(group), version)
        t.send(OFFSETS, offsets_of(group, topic), version)
    for epoch in (1, -1):
        t.send(HEARTBEAT, Member(t, group, "nobody").body(MemberEpoch=epoch))
    for api, body in ((DELETE, deleting(group, topic.name)), (DELETE, deleting(group, topic.name)), (ALTER, altering(group, topic, {0: 4}))):
        t.send(api, body)
        t.send(OFFSETS, offsets_of(group))
    Member(t, group, "b").join(topic)
    t.send("ListGroups")


@sequence("share_group.other_requests", cases=("empty", "stable"))
def other_requests(t: Talk, kind: str) -> None:
    """What the requests of other groups get from a share group."""
    group, topic = _enter(t, kind)
    for api, body in (("DescribeGroups", {"Groups": [group]}), ("ConsumerGroupDescribe", {"GroupIds": [group]}), ("ListGroups", {}),
                      ("OffsetCommit", bodies.commit(group, topic, {0: 1})),
                      ("OffsetCommit", bodies.commit(group, topic, {0: 1}, generation=2, member="a")),
                      ("OffsetFetch", bodies.committed(group, topic)), ("Heartbeat", bodies.heartbeat(group, 2, "a")),
                      ("SyncGroup", bodies.sync(group, 2, "a")), ("LeaveGroup", bodies.leave(group, "a")),
                      ("JoinGroup", bodies.join(group)), ("JoinGroup", bodies.join(group, "a")),
                      ("OffsetDelete", {"GroupId": group, "Topics": [{"Name": topic.name, "Partitions": [{"PartitionIndex": 0}]}]})):
        for version in _versions(t, api):
            t.send(api, body, version)
    t.send("OffsetFetch", bodies.committed(group, None))
    for states, types in ((["STABLE"], ["Share"]), (["empty"], ["share"]), ([], ["classic", "consumer"])):
        t.send("ListGroups", {"StatesFilter": states, "TypesFilter": types})
    consumers.Consumer(t, group, "c").join(topic).leave()
    producer = Transactional(t, t.name("x"), bumps=True, compared=False).init()
    producer.add_offsets(group)
    producer.compared = True
    producer.commit_offsets(group, topic, {0: 1}, version=4)
    for version in _versions(t, "DeleteGroups"):
        t.send("DeleteGroups", {"GroupsNames": [group]}, version)
    describe(t, group)
    t.send(OFFSETS, offsets_of(group, topic))


@sequence("share_offsets.describe", api=OFFSETS)
def describe_offsets(t: Talk) -> None:
    """Not of a partition beyond its topic's last: for that Kafka takes half a minute."""
    topic, unread = t.topic(partitions=3), t.topic("unread")
    t.fill(topic, count=5)
    group = shares.group(t)
    t.send(ALTER, altering(group, topic, {0: 2, 1: 0}))
    for body in (offsets_of(group), offsets_of(group, topic, (0, 1, 2)), offsets_of(group, unread),
                 offsets_of(group, Topic(t.name("none"), topic.id)), offsets_of(""), {"Groups": []}, {"Groups": [{"GroupId": group, "Topics": []}]},
                 {"Groups": offsets_of(group)["Groups"] + offsets_of(t.name("other"), topic)["Groups"]}):
        t.send(OFFSETS, body)


@sequence("share_offsets.describe_nothing", api=OFFSETS, versions="newest")
def describe_nothing(t: Talk) -> None:
    group, topic = t.group(), t.topic()
    t.settle()
    for body in (offsets_of(group, topic, (-1,)), offsets_of(group, topic, ()), offsets_of("", topic)):
        t.send(OFFSETS, body)


@sequence("share_offsets.alter", api=ALTER)
def alter_offsets(t: Talk) -> None:
    topic = t.topic(partitions=2)
    t.fill(topic, count=5)
    group, none = shares.group(t), altering("", Topic(t.name("none"), topic.id), {0: 1})["Topics"]
    t.send(ALTER, altering("", topic, {0: 1}))
    for offsets in ({0: 3, 1: 0}, {0: 1, 2: 1}, {0: 99}, {0: -1}):
        t.send(ALTER, altering(group, topic, offsets))
        t.send(OFFSETS, offsets_of(group))
    for topics in ([], none, none + altering(group, topic, {0: 2})["Topics"], altering(group, topic, {})["Topics"]):
        t.send(ALTER, {"GroupId": group, "Topics": topics})
    t.send(OFFSETS, offsets_of(group))
    describe(t, group)


@sequence("share_offsets.delete", api=DELETE)
def delete_offsets(t: Talk) -> None:
    one, other, unread = t.topic("one", 2), t.topic("other"), t.topic("unread")
    group = shares.group(t)
    for topic in (one, other):
        t.ask(ALTER, altering(group, topic, {0: 0}))
    for body in (deleting("", one.name), deleting(group), deleting(group, t.name("none"), unread.name), deleting(group, one.name, unread.name)):
        t.send(DELETE, body)
        t.send(OFFSETS, offsets_of(group))
    t.send(OFFSETS, offsets_of(group, one))


@sequence("share_offsets.lag")
def lag(t: Talk) -> None:
    """What is done behind a record that is not counts as read."""
    session = shares.queue(t, 4, 4)
    session.take()
    for acks in ((1, 2, ACCEPT), (3, 3, RELEASE), (4, 5, REJECT), (0, 0, ACCEPT), (6, 7, ACCEPT)):
        session.acknowledge(acks)
        session.lag()
    t.send(OFFSETS, offsets_of(session.group))


@sequence("share_offsets.all_accepted")
def all_accepted(t: Talk) -> None:
    session = shares.queue(t, 3)
    session.take()
    session.acknowledge((0, 2, ACCEPT))
    t.send(OFFSETS, offsets_of(session.group))


@sequence("share_offsets.read_again", cases=("altered", "deleted", "group_deleted"))
def read_again(t: Talk, how: str) -> None:
    """Deliveries are counted anew."""
    session = shares.queue(t, 3, 3)
    group, topic = session.group, session.topic
    session.take()
    session.close((0, 5, ACCEPT))
    # Kafka keeps what it knows of a partition until the group's last connection is gone.
    session.connection.close()
    Member(t, group, "a").leave()
    t.send(*{"altered": (ALTER, altering(group, topic, {0: 4})), "deleted": (DELETE, deleting(group, topic.name)),
             "group_deleted": ("DeleteGroups", {"GroupsNames": [group]})}[how])
    t.settle()
    Member(t, group, "b", compared=False).join(topic).await_partitions()
    Session(t, group, topic, "b").take()
