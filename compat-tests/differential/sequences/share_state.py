"""The coordinator of `__share_group_state`, asked as brokers ask it; and the settings of share groups."""

from uuid import UUID

from .. import bodies
from ..bodies import BROKER, GROUP, Topic
from ..schema import Message
from ..sequence import sequence
from ..shares import ACKNOWLEDGED, ARCHIVED, AVAILABLE, Session, group, state
from ..talk import Talk

INITIALIZE, READ, WRITE, DELETE, SUMMARY = (
    "InitializeShareGroupState", "ReadShareGroupState", "WriteShareGroupState", "DeleteShareGroupState", "ReadShareGroupStateSummary")
# What each request says of a partition, unless a sequence says more.
USUAL: dict[str, Message] = {
    INITIALIZE: {"StateEpoch": 5, "StartOffset": 10}, READ: {"LeaderEpoch": 3}, SUMMARY: {"LeaderEpoch": 3}, DELETE: {},
    WRITE: {"StateEpoch": 5, "LeaderEpoch": 3, "StartOffset": 10, "DeliveryCompleteCount": 0, "StateBatches": []}}


def _batches(*batches: tuple[int, int, int, int]) -> list[Message]:
    return [dict(zip(("FirstOffset", "LastOffset", "DeliveryState", "DeliveryCount"), each)) for each in batches]


def _topic(t: Talk, partitions: int = 1) -> Topic:
    topic = t.topic(partitions=partitions)
    t.settle()
    return topic


def _addresses(t: Talk, api: str) -> None:
    """Requests that name nothing, what there is not, and several partitions; without state, and with it."""
    name, topic = t.name("g"), _topic(t, 3)
    usual = state(name, topic, **USUAL[api])
    for body in (usual | {"GroupId": ""}, usual | {"Topics": []}, state(name, topic, ()), usual):
        t.send(api, body)
    t.ask(INITIALIZE, state(name, topic, (0, 1), **USUAL[INITIALIZE]))
    for aim, partitions in ((Topic("", UUID(int=7)), [0]), (topic, [-1]), (topic, [3]), (topic, [0, 1, 2, 3])):
        t.send(api, state(name, aim, partitions, **USUAL[api]))
    t.send(SUMMARY, state(name, topic, (0, 1, 2), LeaderEpoch=-1))


@sequence("share_state.negative_epochs")
def negative_epochs(t: Talk) -> None:
    name, topic = t.name("g"), _topic(t)
    t.send(INITIALIZE, state(name, topic, **USUAL[INITIALIZE] | {"StateEpoch": -1}))
    t.ask(INITIALIZE, state(name, topic, **USUAL[INITIALIZE]))
    for api, epoch in ((READ, "LeaderEpoch"), (WRITE, "LeaderEpoch"), (WRITE, "StateEpoch")):
        t.send(api, state(name, topic, **USUAL[api] | {epoch: -1}))


for _api in USUAL:
    sequence(f"share_state.addresses[{_api}]", api=_api)(lambda t, api=_api: _addresses(t, api))


@sequence("share_state.epochs", api=WRITE)
def epochs(t: Talk) -> None:
    """A read raises the leader's epoch, a new beginning that of the state; older ones are fenced."""
    name, topic = t.name("g"), _topic(t)
    steps: list[tuple[str, Message]] = [
        (INITIALIZE, {}), (READ, {}), (READ, {"LeaderEpoch": 2}), (READ, {"LeaderEpoch": -1}),
        *((WRITE, {"LeaderEpoch": epoch, "StartOffset": start}) for start, epoch in enumerate((2, -1, 4, 3), 20)),
        *((WRITE, {"StateEpoch": epoch, "StartOffset": start}) for start, epoch in enumerate((4, -1, 6, 5), 30)),
        (WRITE, {"StateEpoch": 4, "LeaderEpoch": 2}), (INITIALIZE, {"StateEpoch": 4}), (INITIALIZE, {"StartOffset": 1}),
        (INITIALIZE, {"StateEpoch": 6, "StartOffset": -1}), (WRITE, {}), (READ, {"LeaderEpoch": 4}),
        (DELETE, {}), (WRITE, {}), (READ, {}),
        (DELETE, {}), (INITIALIZE, {"StateEpoch": 1}), (READ, {"LeaderEpoch": 0})]
    for api, fields in steps:
        t.send(api, state(name, topic, **USUAL[api] | fields))
        t.send(SUMMARY, state(name, topic, LeaderEpoch=-1))


@sequence("share_state.late_write", api=WRITE, versions="newest")
def late_write(t: Talk) -> None:
    """It has an earlier start offset."""
    name, topic = t.name("g"), _topic(t)
    t.ask(INITIALIZE, state(name, topic, **USUAL[INITIALIZE]))
    t.send(WRITE, state(name, topic, **USUAL[WRITE] | {"StartOffset": 9}))
    t.send(READ, state(name, topic, **USUAL[READ]))


@sequence("share_state.late_read", api=READ)
def late_read(t: Talk) -> None:
    """An earlier leader is the first to read after a new beginning."""
    name, topic = t.name("g"), _topic(t)
    for api, fields in ((INITIALIZE, {}), (READ, {}), (INITIALIZE, {"StateEpoch": 6})):
        t.ask(api, state(name, topic, **USUAL[api] | fields))
    t.send(READ, state(name, topic, LeaderEpoch=2))


@sequence("share_state.batches", api=WRITE)
def batches(t: Talk) -> None:
    """Where ranges meet, more deliveries win, then the later state; what lies before the start offset goes."""
    name, topic = t.name("g"), _topic(t)
    t.ask(INITIALIZE, state(name, topic, **USUAL[INITIALIZE]))
    for start, written in ((10, [(10, 19, AVAILABLE, 1)]), (10, [(20, 24, AVAILABLE, 1), (30, 34, ACKNOWLEDGED, 1)]),
                           (10, [(12, 13, ACKNOWLEDGED, 1), (15, 16, AVAILABLE, 2)]), (10, [(11, 17, AVAILABLE, 1)]),
                           (-1, [(22, 31, ARCHIVED, 3)]), (13, [(0, 5, AVAILABLE, 1)]), (23, []), (99, [])):
        t.send(WRITE, state(name, topic, **USUAL[WRITE] | {
            "StartOffset": start, "DeliveryCompleteCount": len(written), "StateBatches": _batches(*written)}))
        t.send(READ, state(name, topic, **USUAL[READ]))
        t.send(SUMMARY, state(name, topic, LeaderEpoch=-1))


@sequence("share_state.is_read_by_the_leader")
def is_read_by_the_leader(t: Talk) -> None:
    """Of 12 records it gives out what is neither done nor before the start, and goes on counting deliveries."""
    topic = t.topic()
    for _ in range(3):
        t.fill(topic, count=4)
    name = group(t)
    t.ask(INITIALIZE, state(name, topic, StateEpoch=5, StartOffset=1))
    t.ask(WRITE, state(name, topic, **USUAL[WRITE] | {"LeaderEpoch": 0, "StartOffset": 1, "StateBatches": _batches(
        (2, 3, ACKNOWLEDGED, 1), (4, 5, AVAILABLE, 2), (8, 8, ARCHIVED, 1))}))
    Session(t, name, topic).take()


@sequence("share_state.coordinator", api="FindCoordinator", versions=range(1, 100))
def coordinator(t: Talk) -> None:
    """A key is a group, a topic's id and a partition."""
    name, topic = t.name("g"), "AAAAAAAAAAAAAAAAAAAABw"
    for key in (f"{name}:{topic}:0", f"{name}:with:colons:{topic}:1", f":{topic}:0", f" :{topic}:0", f"{name}:{topic}", f"{name}:{topic}:",
                f"{name}:{topic}:-1", f"{name}:{topic}:x", f"{name}:{topic}:{2**31}", f"{name}:short:0", f"{name}:{topic}AAAA:0"):
        t.send("FindCoordinator", {"KeyType": 2, "Key": key, "CoordinatorKeys": [key]})


SETTINGS = {
    "share.delivery.count.limit": ["1", "2", "10", "11", "x"],
    "share.partition.max.record.locks": ["99", "100", "4000", "4001"],
    "share.renew.acknowledge.enable": ["false", "TRUE", "1"],
    "share.assignment.interval.ms": ["-1", "0", "15000", "15001"],
    "share.record.lock.duration.ms": ["999", "1000"],
    "share.session.timeout.ms": ["999", "5000", "5001"],
    "share.heartbeat.interval.ms": ["499", "500"],
    "share.isolation.level": ["READ_COMMITTED", ""],
    "share.auto.offset.reset": ["EARLIEST", "by_duration", "by_duration:", "by_duration:P1DT2H3M4.5S", "by_duration:pt1s", "by_duration:PT0S",
                                "by_duration:-PT1S", "by_duration:P1M", "by_duration:P", "by_duration:1"],
}


@sequence("share_state.group_settings")
def group_settings(t: Talk) -> None:
    for key, values in SETTINGS.items():
        for value in values:
            t.send("IncrementalAlterConfigs", bodies.alter_config(GROUP, t.name("g"), {key: value}, validate_only=True))


@sequence("share_state.broker_settings")
def broker_settings(t: Talk) -> None:
    limits = ("session.timeout.ms", "heartbeat.interval.ms", "assignment.interval.ms", "record.lock.duration.ms", "delivery.count.limit",
              "partition.max.record.locks")
    keys = [f"group.share.{end}{name}" for name in limits for end in ("", "min.", "max.")]
    keys += ["group.share.max.size", "group.share.max.share.sessions", "share.coordinator.state.topic.num.partitions"]
    t.send("DescribeConfigs", bodies.describe_configs(BROKER, "1", keys))
