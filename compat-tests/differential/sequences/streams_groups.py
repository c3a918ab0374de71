"""Streams groups (KIP-1071): topologies and their topics, tasks and standbys, endpoints, and what every request gets in each state.

There are at most two members with tasks: whom a third one takes them from is each broker's own.
"""

from dataclasses import dataclass, field
from typing import Any

from .. import bodies, consumers
from ..bodies import Topic
from ..connection import Answer
from ..schema import Message
from ..sequence import sequence
from ..talk import Talk
from ..transactional import Transactional

HEARTBEAT, DESCRIBE = "StreamsGroupHeartbeat", "StreamsGroupDescribe"
LISTS = ("ActiveTasks", "StandbyTasks", "WarmupTasks")
STATES = ("empty", "not_ready", "assigning", "reconciling", "stable")


def configure(t: Talk, name: str, **configs: int) -> None:
    values = {"streams." + key.replace("_", "."): str(value) for key, value in configs.items()}
    t.ask("IncrementalAlterConfigs", bodies.alter_config(bodies.GROUP, name, dict(values)))
    t.settle()


def group(t: Talk, **configs: int) -> str:
    """A group that is assigned at once after each change, unless something else is said. It knows of the topics made so far."""
    name = t.group()
    configure(t, name, **{"assignment_interval_ms": 0, "initial_rebalance_delay_ms": 0} | configs)
    return name


def internal(name: str, partitions: int = 0, replication: int = 0, **configs: str) -> Message:
    return {"Name": name, "Partitions": partitions, "ReplicationFactor": replication,
            "TopicConfigs": [{"Key": key.replace("_", "."), "Value": value} for key, value in configs.items()]}


def part(name: str, *sources: str, **fields: Any) -> Message:
    return {"SubtopologyId": name, "SourceTopics": list(sources)} | fields


def topology(*parts: Message, epoch: int = 0) -> Message:
    return {"Epoch": epoch, "Subtopologies": list(parts)}


def describe(t: Talk, name: str) -> Answer:
    return t.send(DESCRIBE, {"GroupIds": [name]})


@dataclass
class Thread:
    """A member, which takes over what it is told."""

    t: Talk
    group: str
    id: str
    topology: Message
    compared: bool = True
    epoch: int = 0
    endpoints_epoch: int = -1
    owned: Message = field(default_factory=lambda: {name: [] for name in LISTS})

    def body(self, **fields: Any) -> Message:
        """A heartbeat that says nothing new, but for these fields."""
        return {"GroupId": self.group, "MemberId": self.id, "MemberEpoch": self.epoch,
                "EndpointInformationEpoch": self.endpoints_epoch} | fields

    def joining(self, **fields: Any) -> Message:
        return self.body(MemberEpoch=0, RebalanceTimeoutMs=60_000, Topology=self.topology, ProcessId="process-" + self.id,
                         ActiveTasks=[], StandbyTasks=[], WarmupTasks=[]) | fields

    def send(self, body: Message) -> Answer:
        answer = (self.t.send if self.compared else self.t.ask)(HEARTBEAT, body)
        if answer["ErrorCode"] == 0:
            self.epoch, self.endpoints_epoch = answer["MemberEpoch"], answer["EndpointInformationEpoch"]
            if answer["ActiveTasks"] is not None:
                self.owned = {name: answer[name] for name in LISTS}
        return answer

    def join(self, **fields: Any) -> "Thread":
        self.send(self.joining(**fields))
        return self

    def acknowledge(self, **fields: Any) -> Answer:
        return self.send(self.body(**self.owned | fields))

    def leave(self, **fields: Any) -> Answer:
        return self.send(self.body(**{"MemberEpoch": -1} | fields))


def stateful(t: Talk, partitions: int) -> Message:
    """A subtopology with a store and one without, and all their topics."""
    one, other, store = (t.topic(name, partitions).name for name in ("one", "other", "store"))
    return topology(part("0", one, StateChangelogTopics=[internal(store)]), part("1", other))


@sequence("streams.come_and_go", api=HEARTBEAT, cases={"alone": 0, "standbys": 1})
def come_and_go(t: Talk, standbys: int) -> None:
    """Every step of a task from one member to another, and back."""
    shape = stateful(t, 2)
    name = group(t, num_standby_replicas=standbys)
    first = Thread(t, name, "a", shape).join(RackId="rack", ClientTags=[{"Key": "zone", "Value": "1"}, {"Key": "a", "Value": ""}])
    first.acknowledge()
    second = Thread(t, name, "b", shape).join()
    for step in (*[first.acknowledge, second.acknowledge] * 4, first.leave, second.acknowledge, second.acknowledge,
                 second.acknowledge, second.leave, second.leave):
        describe(t, name)
        step()
    Thread(t, name, "c", shape).join()


@sequence("streams.one_process")
def one_process(t: Talk) -> None:
    """Threads of one process keep no standbys for each other; any change of a member, or of the setting, begins an epoch."""
    shape = stateful(t, 1)
    name = group(t, num_standby_replicas=2)
    members = [Thread(t, name, member, shape).join(ProcessId="same") for member in "ab"]
    consumers.converge(*members)
    for fields in ({"ProcessId": "other"}, {"ProcessId": "other"}, {"RackId": "r"}, {"RebalanceTimeoutMs": 50_000}, {"ClientTags": []}):
        members[1].acknowledge(**fields)
        consumers.converge(*members)
    describe(t, name)
    configure(t, name, num_standby_replicas=0, heartbeat_interval_ms=6_000)
    consumers.converge(*members)
    describe(t, name)


@sequence("streams.invalid", api=HEARTBEAT)
def invalid(t: Talk) -> None:
    """None of these leaves a group behind."""
    source = t.topic().name
    name = group(t)
    member = Thread(t, name, "a", topology(part("0", source)))
    task = [{"SubtopologyId": "0", "Partitions": [0]}]
    loop = t.name("loop")
    faults: list[dict[str, Any]] = [
        {"GroupId": ""}, {"GroupId": " "}, {"MemberId": ""}, {"InstanceId": ""}, {"RackId": " "}, {"RebalanceTimeoutMs": -1},
        *({name: value} for name in LISTS for value in (None, task)), {"Topology": None},
        *({"MemberEpoch": epoch, "Topology": shape} for epoch in (1, -1, -2, -3) for shape in (None, member.topology)),
        {"MemberEpoch": 1, "Topology": None, "StandbyTasks": None},
        *({"Topology": topology(shape)} for shape in (
            part("0", source, SourceTopicRegex=["a.*"]), part("0", "__consumer_offsets"), part("0", "no/name"), part("0"),
            part("0", source, RepartitionSinkTopics=[""]), part("0", source, StateChangelogTopics=[internal(loop, 1)]),
            part("0", source, RepartitionSourceTopics=[internal(loop)]),
            part("0", RepartitionSourceTopics=[internal(loop)], RepartitionSinkTopics=[loop])))]
    for fields in faults:
        t.send(HEARTBEAT, member.joining(**fields))
    describe(t, name)


@sequence("streams.malformed_topology")
def malformed_topology(t: Talk) -> None:
    source, other = t.topic().name, t.topic("other").name
    member = Thread(t, group(t), "a", {})
    for shape in (topology(part("0", source), epoch=-1), topology(part("0", source), part("0", other)),
                  topology(part("0", source, CopartitionGroups=[{"SourceTopics": [1]}])),
                  topology(part("0", source, RepartitionSourceTopics=[internal(t.name("r"), -1)]))):
        t.send(HEARTBEAT, member.joining(Topology=shape))


@sequence("streams.internal_topics")
def internal_topics(t: Talk) -> None:
    """The source comes late, the broker makes the rest, the source grows."""
    lines, table = t.name("lines"), t.topic("table", 3).name
    free, joined, fixed, store, far = made = [t.name(name) for name in ("free", "joined", "fixed", "store", "far")]
    shape = topology(
        part("0", lines, RepartitionSinkTopics=[joined, free, fixed]),
        part("1", table, RepartitionSourceTopics=[internal(joined)], CopartitionGroups=[{"SourceTopics": [0], "RepartitionSourceTopics": [0]}]),
        part("2", RepartitionSourceTopics=[internal(free, retention_ms="-1"), internal(fixed, 4, 1)], RepartitionSinkTopics=[far],
             StateChangelogTopics=[internal(store, cleanup_policy="compact", segment_ms="600000")]),
        part("3", RepartitionSourceTopics=[internal(far)]))
    member = Thread(t, group(t), "a", shape).join()
    member.acknowledge()
    describe(t, member.group)
    t.topic("lines", 2)
    t.settle()
    member.acknowledge()
    for name in made:
        found = t.ask_until(lambda answer: answer["Topics"][0]["ErrorCode"] == 0, "Metadata", {"Topics": [{"Name": name}]})
        consumers.note(t, "partitions", len(found["Topics"][0]["Partitions"]))
        t.send("DescribeConfigs", bodies.describe_configs(bodies.TOPIC, name, ["cleanup.policy", "retention.ms"]))
    for change in ({"Name": lines, "Count": 3, "Assignments": None}, None):
        t.settle()
        member.acknowledge()
        member.acknowledge()
        describe(t, member.group)
        if change:
            t.ask("CreatePartitions", {"TimeoutMs": 30_000, "Topics": [change]})


@sequence("streams.not_ready", cases=("sources", "fixed", "changelog", "refused"))
def not_ready(t: Talk, why: str) -> None:
    two, three, own = t.topic("two", 2).name, t.topic("three", 3).name, t.name("own")
    shape = {"sources": part("0", two, three, CopartitionGroups=[{"SourceTopics": [0, 1]}]),
             "fixed": part("0", two, RepartitionSourceTopics=[internal(own, 3)],
                           CopartitionGroups=[{"SourceTopics": [0], "RepartitionSourceTopics": [0]}]),
             "changelog": part("0", two, StateChangelogTopics=[internal(three)]),
             "refused": part("0", two, StateChangelogTopics=[internal(own, replication=5)])}[why]
    member = Thread(t, group(t), "a", topology(shape)).join()
    member.acknowledge()
    describe(t, member.group)
    if why == "refused":
        answer = t.send_until(lambda answer: "actor" in answer["Status"][0]["StatusDetail"], HEARTBEAT, member.body())
        t.words(answer["Status"][0]["StatusDetail"], "Internal topics are missing", own, "actor")


@sequence("streams.other_topology")
def other_topology(t: Talk) -> None:
    """An older one is let in; the group's never changes."""
    one, other = part("0", t.topic("one").name), part("1", t.topic("other").name)
    name = group(t)
    first = Thread(t, name, "a", topology(one, other, epoch=2)).join()
    for shape in (topology(one, epoch=2), topology(one, other, epoch=3), topology(other, one, epoch=2), topology(other, epoch=1)):
        second = Thread(t, name, "b", shape).join()
    describe(t, name)
    first.leave()
    second.leave()
    Thread(t, name, "c", topology(one, epoch=3)).join()


@sequence("streams.epochs")
def epochs(t: Talk) -> None:
    """The epoch before is taken from a member that has only what is its own. Weir tells it its tasks until it has them."""
    shape = topology(part("0", t.topic(partitions=2).name))
    name = group(t)
    first, second = Thread(t, name, "a", shape).join(), Thread(t, name, "b", shape).join()
    first.acknowledge()
    first.acknowledge()
    for epoch in (first.epoch + 1, first.epoch - 2, first.epoch - 1, first.epoch):
        t.send(HEARTBEAT, first.body(MemberEpoch=epoch))
        for subtopology, owned in (("0", [0, 1]), ("0", [1]), ("0", []), ("0", [2]), ("0", [-1]), ("9", [0]), ("0", [0])):
            tasks = [{"SubtopologyId": subtopology, "Partitions": owned}]
            t.send(HEARTBEAT, first.body(MemberEpoch=epoch, **first.owned | {"ActiveTasks": tasks}))
    second.join()
    first.join()
    describe(t, name)


@sequence("streams.endpoints")
def endpoints(t: Talk) -> None:
    shape = stateful(t, 2)
    name = group(t, num_standby_replicas=1)
    first = Thread(t, name, "a", shape).join(UserEndpoint={"Host": "first", "Port": 65_000})
    first.acknowledge()
    second = Thread(t, name, "b", shape).join(UserEndpoint={"Host": "second", "Port": 1})
    consumers.converge(first, second)
    consumers.converge(first, second)
    first.acknowledge(EndpointInformationEpoch=99)
    describe(t, name)


@sequence("streams.shutdown", cases={"stays": False, "leaves": True})
def shutdown(t: Talk, leaves: bool) -> None:
    shape = topology(part("0", t.topic().name))
    name = group(t)
    first, second = Thread(t, name, "a", shape).join(), Thread(t, name, "b", shape).join()
    (second.leave if leaves else second.acknowledge)(ShutdownApplication=True)
    first.acknowledge()
    third = Thread(t, name, "c", shape).join()
    for member in (first, second, third):
        member.leave()
    first.join()


@sequence("streams.initial_delay")
def initial_delay(t: Talk) -> None:
    shape = topology(part("0", t.topic(partitions=2).name))
    member = Thread(t, group(t, initial_rebalance_delay_ms=2_000), "a", shape).join()
    t.send_until(lambda answer: not answer["Status"], HEARTBEAT, member.body())
    describe(t, member.group)


@sequence("streams.other_kinds", api=DESCRIBE)
def other_kinds(t: Talk) -> None:
    """A classic group without members gives way, with its offsets; a consumer group does not."""
    topic = t.topic()
    shape, name, classic, consumer = topology(part("0", topic.name)), group(t), t.group("classic"), t.group("consumer")
    t.ask("OffsetCommit", bodies.commit(name, topic, {0: 5}))
    consumers.Classic(t, classic, topic, "i").join()
    consumers.Consumer(t, consumer, "c", compared=False).join(topic).leave()
    describe(t, name)
    for each in (classic, consumer, name):
        Thread(t, each, "a", shape).join().acknowledge(MemberEpoch=2)
    t.send("OffsetFetch", bodies.committed(name, None))
    t.send(DESCRIBE, {"GroupIds": [name, "", classic, consumer, t.group("none"), name], "IncludeAuthorizedOperations": True})


@sequence("limits.streams_group_size")
def group_size(t: Talk) -> None:
    """The broker allows two members."""
    shape = topology(part("0", t.topic().name))
    name = group(t)
    members = [Thread(t, name, member, shape).join() for member in "abc"]
    members[1].leave()
    members[2].join(InstanceId="i")
    members[0].join()
    members[2].leave(MemberEpoch=-2, InstanceId="i")
    members[1].join(InstanceId="i")


def enter(t: Talk, state: str) -> tuple[Thread, Topic]:
    """A group in some state that has committed offsets, and its first member."""
    topic = t.topic(partitions=3)
    shape = topology(part("0", topic.name, *[t.name("missing")] * (state == "not_ready")))
    name = group(t, assignment_interval_ms=15_000 if state == "assigning" else 0)
    first = Thread(t, name, "a", shape, compared=False).join()
    t.ask("OffsetCommit", bodies.commit(name, topic, {0: 5}, generation=first.epoch, member="a"))
    second = Thread(t, name, "b", shape, compared=False).join()
    first.acknowledge()
    if state in ("stable", "empty"):
        consumers.converge(first, second)
    if state == "empty":
        second.leave()
        t.ask(HEARTBEAT, first.body(MemberEpoch=-1))
    first.compared = True
    return first, topic


@sequence("streams_state.offsets", cases=STATES)
def offsets(t: Talk, state: str) -> None:
    """An earlier epoch is good for the tasks that the member has had since then."""
    member, topic = enter(t, state)
    producer = Transactional(t, t.name("x"), bumps=True, compared=False).init()
    for version in (2, 8, 9):
        for name, epoch in (("a", member.epoch), ("", -1), ("nobody", member.epoch)):
            t.send("OffsetCommit", bodies.commit(member.group, topic, {0: version}, generation=epoch, member=name), version)
    for name in ("a", "b", ""):
        for epoch in range(-1, member.epoch + 2):
            for values in ({0: 20}, {2: 22}, {0: 30, 2: 32}):
                t.send("OffsetCommit", bodies.commit(member.group, topic, values, generation=epoch, member=name))
            body = bodies.committed(member.group, topic)
            body["Groups"][0] |= {"MemberId": name, "MemberEpoch": epoch}
            t.send("OffsetFetch", body)
    producer.compared = True
    for name, epoch in (("", -1), ("nobody", 2), ("a", 1), ("a", 2), ("a", 3), ("a", 9), ("b", 2)):
        producer.commit_offsets(member.group, topic, {0: 40 + epoch}, MemberId=name, GenerationIdOrMemberEpoch=epoch)
    producer.end(True)
    t.send_until(lambda answer: answer["Groups"][0]["Topics"][0]["Partitions"][0]["ErrorCode"] == 0, "OffsetFetch",
                 bodies.committed(member.group, topic, stable=True))


@sequence("streams_state.others", cases=STATES)
def others(t: Talk, state: str) -> None:
    """What reads, what other protocols ask, and deletions."""
    member, topic = enter(t, state)
    name = member.group
    describe(t, name)
    consumers.describe(t, name)
    for version in (5, 6):
        t.send("DescribeGroups", {"Groups": [name]}, version)
    for states, types in (([], []), (["notready", "STABLE"], []), (["Reconciling", "Empty"], ["Streams"]), ([], ["consumer"])):
        t.send("ListGroups", {"StatesFilter": states, "TypesFilter": types})
    t.send("Heartbeat", bodies.heartbeat(name, member.epoch, "a"))
    t.send("SyncGroup", bodies.sync(name, member.epoch, "a"))
    for version in (0, 5):
        t.send("LeaveGroup", bodies.leave(name, "a"), version)
    consumers.Consumer(t, name, "c").join(topic)
    if state != "empty":
        t.send("JoinGroup", bodies.join(name, "a"))
    unread = t.topic("unread")
    t.send("OffsetDelete", {"GroupId": name, "Topics": [
        {"Name": each.name, "Partitions": [{"PartitionIndex": 0}]} for each in (topic, unread)]})
    t.send("OffsetFetch", bodies.committed(name, None))
    t.send("DeleteGroups", {"GroupsNames": [name]})
    describe(t, name)
    member.leave()


@sequence("streams.gives_way")
def gives_way(t: Talk) -> None:
    """A classic member takes over a group without members, and its offsets."""
    member, topic = enter(t, "empty")
    consumers.Classic(t, member.group, topic, "i").join()
    describe(t, member.group)
    t.send("OffsetFetch", bodies.committed(member.group, None))
