"""Groups of the consumer protocol (KIP-848): joining, reconciling, epochs, static members, assignors, regular expressions."""

from typing import Any

from .. import bodies, consumers
from ..consumers import AWAY, DESCRIBE, HEARTBEAT, LEAVE, Consumer, converge, describe, note
from ..sequence import sequence
from ..talk import Talk


@sequence("consumer.come_and_go", api=HEARTBEAT)
def come_and_go(t: Talk) -> None:
    """Every step of a partition from one member to another, and back."""
    group, topic = consumers.group(t), t.topic(partitions=3)
    first = Consumer(t, group, "a").join(topic, RackId="rack")
    first.acknowledge()
    second = Consumer(t, group, "b").join(topic)
    for step in (first.beat, second.beat, first.beat, first.acknowledge, second.beat, second.acknowledge, first.leave,
                 second.beat, second.leave, second.leave):
        describe(t, group)
        step()
    Consumer(t, group, "c").join(topic)


@sequence("consumer.invalid", api=HEARTBEAT)
def invalid(t: Talk) -> None:
    """None of these leaves a group behind, but for the last ones."""
    group, topic = t.group(), t.topic()
    member = Consumer(t, group, "a")
    faults: list[dict[str, Any]] = [
        {"GroupId": ""}, {"GroupId": " "}, {"InstanceId": ""}, {"RackId": " "}, {"RebalanceTimeoutMs": -1},
        {"TopicPartitions": None}, {"TopicPartitions": [{"TopicId": topic.id, "Partitions": []}]},
        {"SubscribedTopicNames": None}, {"ServerAssignor": "sticky"}, {"ServerAssignor": ""}, {"ServerAssignor": "Range"},
        {"MemberEpoch": AWAY}, {"MemberEpoch": -3}, {"MemberEpoch": 1}, {"MemberEpoch": LEAVE},
        {"MemberEpoch": AWAY, "InstanceId": "i"}, {"MemberEpoch": 1, "MemberId": ""}, {"MemberEpoch": LEAVE, "MemberId": " "},
        {"MemberEpoch": AWAY, "InstanceId": "i", "MemberId": ""}, {"RackId": "", "ServerAssignor": "sticky"}]
    for fields in faults:
        t.send(HEARTBEAT, member.joining(topic, **fields))
    describe(t, group)
    t.send(HEARTBEAT, member.joining(topic, MemberId=""))
    describe(t, group)


@sequence("consumer.subscription", api=HEARTBEAT)
def subscription(t: Talk) -> None:
    """Nothing, what does not exist, more, less; and which requests have the partitions in their answer."""
    group, one, other = consumers.group(t), t.topic("one", 2), t.topic("other", 3)
    member = Consumer(t, group, "a").join()
    for names in ([t.name("none"), ""], [one.name, one.name], [one.name], [other.name, one.name], [other.name], []):
        member.beat(SubscribedTopicNames=names)
        describe(t, group)
        member.acknowledge()
        member.beat(SubscribedTopicNames=names, RebalanceTimeoutMs=5_000)
        member.beat(SubscribedTopicNames=names, RebalanceTimeoutMs=60_000, TopicPartitions=member.partitions())
    member.beat(RackId="other", ServerAssignor="uniform")
    describe(t, group)


@sequence("consumer.topics_change")
def topics_change(t: Talk) -> None:
    group = consumers.group(t)
    member = Consumer(t, group, "a").join(bodies.Topic(t.name("t"), t.topic("unread").id))
    topic = t.topic()
    changes = [("CreatePartitions", {"TimeoutMs": 30_000, "Topics": [{"Name": topic.name, "Count": 3, "Assignments": None}]}),
               ("DeleteTopics", {"TimeoutMs": 30_000, "Topics": [{"Name": topic.name}]}), None]
    for change in changes:
        t.settle()
        member.beat()
        describe(t, group)
        member.acknowledge()
        if change:
            t.ask(*change)


@sequence("consumer.epochs", api=HEARTBEAT)
def epochs(t: Talk) -> None:
    """The epoch before is taken from a member that reads only what is its own."""
    group, topic = consumers.group(t), t.topic(partitions=2)
    first, second = Consumer(t, group, "a").join(topic), Consumer(t, group, "b").join(topic)
    first.beat()
    first.acknowledge()
    for epoch in (first.epoch + 1, first.epoch - 2, first.epoch - 1):
        for owned in (None, [0, 1], [1], [], [0]):
            partitions = None if owned is None else [{"TopicId": topic.id, "Partitions": owned}]
            t.send(HEARTBEAT, first.body(MemberEpoch=epoch, TopicPartitions=partitions))
    second.join(topic)
    first.join(topic)
    describe(t, group)


@sequence("consumer.static", api=HEARTBEAT)
def static(t: Talk) -> None:
    group, topic = consumers.group(t), t.topic(partitions=4)
    first, other = Consumer(t, group, "z", "i").join(topic), Consumer(t, group, "b").join(topic)
    converge(first, other)
    successor = Consumer(t, group, "y", "i").join(topic)
    t.send(HEARTBEAT, first.joining(topic))
    for epoch in (first.epoch, LEAVE, AWAY):
        t.send(HEARTBEAT, successor.body(MemberEpoch=epoch))
        t.send(HEARTBEAT, first.body(MemberEpoch=epoch, InstanceId="unknown"))
    held = first.epoch
    first.leave(AWAY)
    describe(t, group)
    t.send(HEARTBEAT, first.body(MemberEpoch=held))
    other.beat()
    successor.join(topic)
    describe(t, group)
    first.beat(MemberEpoch=held)
    successor.leave(AWAY)
    successor.join(topic)
    successor.leave()
    other.beat()
    describe(t, group)


@sequence("consumer.assignment_interval")
def assignment_interval(t: Talk) -> None:
    """Until the next assignment a member gives up what it no longer subscribes to, and a new one has nothing."""
    group, topic = consumers.group(t, 15_000, heartbeat_interval_ms="7000"), t.topic(partitions=2)
    first, second = Consumer(t, group, "a").join(topic), Consumer(t, group, "b").join(topic)
    first.beat(SubscribedTopicNames=[])
    describe(t, group)
    converge(first, second)
    describe(t, group)


@sequence("consumer.revokes_too_late")
def revokes_too_late(t: Talk) -> None:
    group, topic = consumers.group(t), t.topic(partitions=2)
    slow, other = Consumer(t, group, "a").join(topic, RebalanceTimeoutMs=200), Consumer(t, group, "b").join(topic)
    slow.beat()
    t.send_until(lambda answer: len(answer["Groups"][0]["Members"]) == 1, DESCRIBE, {"GroupIds": [group]})
    slow.acknowledge()
    other.beat()


@sequence("consumer.range")
def ranges(t: Talk) -> None:
    """Static members come first, and each topic is shared by its own subscribers."""
    group, one, other = consumers.group(t), t.topic("one", 5), t.topic("other", 3)
    members = [Consumer(t, group, name, instance).join(*topics) for name, instance, topics in (
        ("c", None, [one, other]), ("a", None, [one]), ("d", "2", [other]), ("e", "1", [one, other]), ("b", None, []))]
    converge(*members)
    describe(t, group)


@sequence("consumer.uniform", cases=["same", "different"])
def uniform(t: Talk, kind: str) -> None:
    """How many partitions members get, and how many move."""
    group, one, other = consumers.group(t), t.topic("one", 7), t.topic("other", 5)
    members: list[Consumer] = []
    for name in ("a", "b", "c", "d", None):
        before = {(member.id, topic, index) for member in members for topic, indexes in member.owned.items() for index in indexes}
        if name is None:
            members.pop().leave()
        else:
            topics = [one] if kind == "different" and name == "b" else [one, other]
            members.append(Consumer(t, group, name, compared=False).join(*topics, ServerAssignor=None))
        converge(*members)
        after = {(member.id, topic, index) for member in members for topic, indexes in member.owned.items() for index in indexes}
        note(t, "shares", sorted(sum(map(len, member.owned.values())) for member in members))
        if kind == "same":
            note(t, "moved", len(after - before))
    note(t, "assignor", t.ask(DESCRIBE, {"GroupIds": [group]})["Groups"][0]["AssignorName"])


# What follows the run's prefix; the topics are `a.b`, `A-1`, `k_22` and `aab`.
_EXPRESSIONS = [
    ".*", "a", "a.b", r"a\.b", r"\Qa.b\E", r"\Qa.b", "(?i)a.*", "(?i:a)-1", "((?i)a)AB", r"(?i)\x{212A}_22", "(?i)[^a]_22", "(?s-i:a.b)",
    r"\w+", r"\w\W\d", r"\pL.\pN", r"\p{Lu}.*", r"\P{Lu}.*", r"\p{^Ll}.*", r"\p{Latin}+", r"\p{Greek}*aab", "[[:alpha:]]+",
    "[[:^lower:]].*", "[]a]+b", "[a-]+b", "[a[]+b", "[a&&b]+", r"[\w-.]+", r"\141.b", r"\x61.b", r"k\_22", "a{2}b", "a{1,}b", "a{,2}b",
    "a{02}b", "a{1,2}?b", "k_2{2}", "(?P<x>a)(?<y>a)b", r"a\b.b", r"a\Bab", r"aab\z", "aab$", "(|a)ab", "a(?i)*b", "(?)aab", "aab$*",
    "(", ")", "[", "[]", "[b-a]", "a**", "a+*", "a{2}{3}", "a???", "(*)", "(|*)", "a{1001}", "a{2,1}", "\\", r"\1", r"\8", r"\C", r"\Z", r"\e",
    r"\E", r"\x1", r"\x{110000}", r"\x{}", r"\u0061", r"\p{Alpha}", r"\p{L", r"\p", "[[:word2:]]", r"[\b]", r"[a-\d]", "(?=a)", "(?<=a)b", "(?x)a",
    "(?-)a", "(?i-)a", "(?P<x>a)(?P<x>b)", "(?P<>a)", "(?P<a-b>a)", "(?P=x)", "(?#a)", "a*+"]


@sequence("consumer.regex_syntax")
def regex_syntax(t: Talk) -> None:
    """Which expressions are taken, and which topics they match: each in a group of its own."""
    names = {t.topic(name).id: name for name in ("a.b", "A-1", "k_22", "aab")}
    witness = t.topic("-witness")
    members = {}
    for number, expression in enumerate(_EXPRESSIONS):
        member = Consumer(t, t.name(f"g{number}"), "a", compared=False)
        whole = rf"\Q{witness.name}\E|\Q{t.prefix}\E{expression}"
        code = member.send(member.joining(SubscribedTopicNames=None, SubscribedTopicRegex=whole))["ErrorCode"]
        note(t, f"error of {expression}", code)
        if code == 0:
            members[expression] = member
    for expression, member in members.items():
        answer = t.ask_until(lambda answer: answer["Assignment"] is not None, HEARTBEAT, member.body())
        found = [names.get(each["TopicId"], "") for each in answer["Assignment"]["TopicPartitions"]]
        note(t, f"topics of {expression}", sorted(found))


@sequence("consumer.regex")
def regex(t: Talk) -> None:
    """The epoch begins when the topics are known; an expression that is known already counts at once."""
    group, one, _ = consumers.group(t), t.topic("one", 2), t.topic("other", 3)
    expression = rf"\Q{t.prefix}\Eo.*"
    first = Consumer(t, group, "a").join(SubscribedTopicRegex="(").join(SubscribedTopicRegex=expression)
    t.ask_until(lambda answer: answer["Groups"][0]["GroupEpoch"] > 2, DESCRIBE, {"GroupIds": [group]})
    second = Consumer(t, group, "b").join(one, SubscribedTopicRegex=expression)
    converge(first, second)
    second.beat(SubscribedTopicRegex="[")
    describe(t, group)
    for member in (second, first):
        member.beat(SubscribedTopicRegex="")
        converge(first, second)
        describe(t, group)


@sequence("consumer.describe", api=DESCRIBE)
def describe_several(t: Talk) -> None:
    group, simple, topic = t.group(), t.group("simple"), t.topic()
    Consumer(t, group, "a").join(topic)
    t.ask("OffsetCommit", bodies.commit(simple, topic, {0: 1}))
    t.send(DESCRIBE, {"GroupIds": []})
    t.send(DESCRIBE, {"GroupIds": [group, "", simple, t.group("none"), group], "IncludeAuthorizedOperations": True})


@sequence("consumer.other_assignor")
def other_assignor(t: Talk) -> None:
    """A new epoch begins if the group's preferred assignor changes."""
    group, topic = consumers.group(t), t.topic()
    member = Consumer(t, group, "a").join(topic)
    for name in ("range", "uniform", "uniform", "range"):
        member.beat(ServerAssignor=name)
    consumers.describe(t, group)


@sequence("limits.consumer_group_static")
def static_in_full_group(t: Talk) -> None:
    """A static member takes its place again although the group is full."""
    group, topic = consumers.group(t), t.topic()
    Consumer(t, group, "a").join(topic)
    Consumer(t, group, "b", "i").join(topic).leave(consumers.AWAY)
    Consumer(t, group, "c", "other").join(topic)
    Consumer(t, group, "d", "i").join(topic)


@sequence("limits.consumer_group_size", api=HEARTBEAT)
def group_size(t: Talk) -> None:
    """The broker allows two members. Those that are in go on."""
    group, topic = consumers.group(t), t.topic()
    members = [Consumer(t, group, name).join(topic) for name in "abc"]
    consumers.Classic(t, group, topic, "i").join()
    members[1].join(topic)
    members[0].leave()
    members[2].join(topic)
