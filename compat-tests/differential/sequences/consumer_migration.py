"""Classic groups and consumer groups that turn into one another, and classic members in a consumer group."""

from .. import bodies, consumers
from ..consumers import AWAY, DESCRIBE, Classic, Consumer, assignment, converge, describe
from ..sequence import sequence
from ..talk import Talk


def _both(t: Talk, group: str) -> None:
    describe(t, group)
    t.send("DescribeGroups", {"Groups": [group]})


def _classic_group(t: Talk, own: bytes | None = None) -> Classic:
    """A Stable one, whose only member has all four partitions."""
    member = Classic(t, consumers.group(t), t.topic(partitions=4), "old")
    member.join()
    member.sync(assignment({member.topic.name: [0, 1, 2, 3]}) if own is None else own)
    return member


@sequence("migration.there_and_back")
def there_and_back(t: Talk) -> None:
    """The classic member revokes as a cooperative one does, and commits all the while."""
    old = _classic_group(t)
    new = Consumer(t, old.group, "new").join(old.topic)
    for step in (old.beat, old.sync, lambda: old.join([0, 1, 2, 3]), old.sync, old.beat, new.beat, lambda: old.join([0, 1]), old.sync,
                 old.beat, new.beat, new.acknowledge):
        _both(t, old.group)
        step()
        for epoch in (old.epoch - 1, old.epoch, old.epoch + 1):
            t.send("OffsetCommit", bodies.commit(old.group, old.topic, {0: 1}, generation=epoch, member=old.id), 8)
    new.leave()
    _both(t, old.group)
    old.beat()
    old.join()
    old.sync(assignment({old.topic.name: [0, 1, 2, 3]}))
    _both(t, old.group)
    t.send("OffsetFetch", bodies.committed(old.group, None))


@sequence("migration.classic_joins", api="JoinGroup")
def classic_joins(t: Talk) -> None:
    """With SyncGroup, Heartbeat and the subscription in as many versions as they have."""
    group, topic, version = consumers.group(t), t.topic(partitions=2), t.at("JoinGroup")
    new = Consumer(t, group, "new", "new").join(topic)
    old = Classic(t, group, topic, None)
    old.join(kind="connect")
    old.join(protocols={})
    if old.join(version=version % 4)["ErrorCode"] == 79:
        old.join(version=version % 4)
    Classic(t, group, topic, None).join(protocols={"sticky": consumers.subscription(topic)})
    for _ in range(2):
        t.send("SyncGroup", bodies.sync(group, old.epoch, old.id), min(version, 5))
        t.send("Heartbeat", bodies.heartbeat(group, old.epoch, old.id), min(version, 4))
        converge(new)
        t.send("Heartbeat", bodies.heartbeat(group, old.epoch, old.id), min(version, 4))
        old.join(version=version % 4)
    old.sync(kind="connect")
    old.sync(protocol="sticky")
    old.sync(kind=None, protocol=None)
    t.send("SyncGroup", bodies.sync(group, old.epoch + 1, old.id))
    t.send("Heartbeat", bodies.heartbeat(group, old.epoch - 1, old.id))
    describe(t, group)
    t.send("LeaveGroup", bodies.leave(group, old.id), min(version, 5))
    new.beat()


@sequence("migration.static_member")
def static_member(t: Talk) -> None:
    """An instance comes back with the other protocol, and keeps its partitions."""
    old = _classic_group(t)
    new = Consumer(t, old.group, "new", "old").join(old.topic)
    old.beat()
    old.join()
    _both(t, old.group)
    new.leave(AWAY)
    again = Classic(t, old.group, old.topic, "old")
    again.join()
    _both(t, old.group)
    again.sync()
    again.beat()


@sequence("migration.stays_classic", cases=["connect", "user_data", "no_assignment"])
def stays_classic(t: Talk, why: str) -> None:
    if why == "connect":
        old = Classic(t, t.group(), t.topic(), "old")
        old.join(kind="connect")
        old.sync(b"mine", kind="connect")
    else:
        old = _classic_group(t, assignment({}, b"data") if why == "user_data" else b"mine")
    Consumer(t, old.group, "new").join(old.topic)
    Consumer(t, old.group, "new", epoch=1).beat()
    Consumer(t, old.group, "new").leave()
    _both(t, old.group)
    old.beat()


@sequence("migration.while_rebalancing")
def while_rebalancing(t: Talk) -> None:
    """Who waits for the classic group's next generation is sent to join again."""
    old = _classic_group(t)
    body = bodies.join(old.group, protocols={"range": consumers.subscription(old.topic)}, instance="waiting")
    waiting = t.post("JoinGroup", body, on=t.connect())
    t.ask_until(lambda answer: len(answer["Groups"][0]["Members"]) == 2, "DescribeGroups", {"Groups": [old.group]})
    new = Consumer(t, old.group, "new").join(old.topic)
    second = Classic(t, old.group, old.topic, "waiting", waiting.answer()["MemberId"])
    second.join()
    second.sync()
    converge(old, second, new)
    describe(t, old.group)


@sequence("migration.without_members")
def without_members(t: Talk) -> None:
    """A group without members is of the type of who joins it, and keeps its offsets."""
    group, topic = consumers.group(t), t.topic()
    t.ask("OffsetCommit", bodies.commit(group, topic, {0: 7}))
    for name in ("a", "b"):
        Consumer(t, group, name).join(topic).leave()
        _both(t, group)
        old = Classic(t, group, topic, "old")
        old.join()
        _both(t, group)
        t.send("LeaveGroup", bodies.leave(group, old.id))
    t.send("OffsetFetch", bodies.committed(group, None))


@sequence("migration.classic_too_late", cases=["join", "sync"])
def classic_too_late(t: Talk, what: str) -> None:
    group, topic = consumers.group(t), t.topic(partitions=2)
    new = Consumer(t, group, "new").join(topic)
    old = Classic(t, group, topic, "old")
    old.join(rebalance=200 if what == "sync" else 5_000)
    if what == "join":
        old.sync()
        converge(new)
        old.beat()
    t.send_until(lambda answer: len(answer["Groups"][0]["Members"]) == 1, DESCRIBE, {"GroupIds": [group]})
    old.beat()
