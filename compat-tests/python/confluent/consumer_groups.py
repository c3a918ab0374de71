"""Groups of KIP-848, in which the broker assigns."""

from contextlib import closing

from confluent_kafka import ConsumerGroupType

from common.checks import Checks, equal, eventually, true
from common.cluster import Cluster, poll, text_of
from common.lines import same
from common.samples import records
from common.scene import Scene
from confluent.groups import makers

CONSUMER = {"group.protocol": "consumer"}


def register(checks: Checks, cluster: Cluster) -> None:
    checks.add("group.consumer", lambda: _members(cluster))
    checks.add("group.consumer_regex", lambda: _regex(cluster))
    checks.add("group.consumer_static", lambda: _static(cluster))
    checks.add("group.consumer_migration", lambda: _migration(cluster))


def _members(cluster: Cluster) -> str:
    """Only what moves is given up."""
    local, child = makers(cluster, CONSUMER)
    with Scene(cluster, "group-consumer") as scene:
        scene.join("a", local)
        _round(scene)
        scene.join("b", local)
        equal(_round(scene)["b"], _given_up(scene, "a"), "given up when another joined")
        scene.join("c", child)
        _round(scene)
        _given_up(scene, "a")
        scene.leave("b")
        _round(scene)
        scene.die("c")
        _round(scene)
        equal(set(), _given_up(scene, "a"), "given up when others went")
    return "5 rounds: one, two, three, one left, one killed"


def _regex(cluster: Cluster) -> str:
    """The topics that fit are read, one that is made later too, and no other."""
    cluster.send(cluster.topic("unfit-regex", 1), records(1, 20, 0))
    topics: list[str] = []
    with closing(cluster.consumer(group_protocol="consumer", group_id=cluster.name("group-regex"),
                                  auto_offset_reset="earliest")) as consumer:
        for number in (1, 2):
            topics.append(cluster.topic(f"regex-{number}", 1))
            expected = cluster.send(topics[-1], records(1, 20, number))
            if number == 1:
                consumer.subscribe(["^" + cluster.name("regex-[0-9]+")])
            same(expected, [text_of(message) for message in poll(consumer, len(expected))])
            consumer.commit(asynchronous=False)
            equal(topics, sorted(part.topic for part in consumer.assignment()), "assigned")
    return "2 topics of 3"


def _static(cluster: Cluster) -> str:
    """A static member that comes back disturbs nobody; a second one with its name is refused."""

    def named(name: str):
        return makers(cluster, CONSUMER | {"group.instance.id": name})[0]

    with Scene(cluster, "group-consumer-static") as scene:
        for name in ("a", "b"):
            scene.join(name, named(name))
        shares = _round(scene)
        _given_up(scene, "b")
        scene.leave("a")
        scene.join("a", named("a"))
        equal(shares, _round(scene), "shares after a came back")
        with closing(named("b")(scene.group, scene.topic)) as second:
            eventually("the second b is refused", lambda: second.failure() is not None)
            true("instance ID is still used" in str(second.failure()), f"the second b failed with {second.failure()}")
        _round(scene)
        equal(set(), _given_up(scene, "b"), "given up by b")
    return "3 rounds: two, one restart, one refused"


def _migration(cluster: Cluster) -> str:
    """A classic group becomes a consumer group with its first such member, and a classic one again after its last."""
    classic, consumer = makers(cluster, {"partition.assignment.strategy": "range"})[0], makers(cluster, CONSUMER)[0]
    with Scene(cluster, "group-migration") as scene:
        scene.join("a", classic)
        _round(scene, ConsumerGroupType.CLASSIC)
        scene.join("b", consumer)
        _round(scene)
        scene.join("c", classic)
        _round(scene)
        scene.leave("b")
        _round(scene, ConsumerGroupType.CLASSIC)
    return "4 rounds: classic, mixed, one more classic, classic again"


def _round(scene: Scene, kind: ConsumerGroupType = ConsumerGroupType.CONSUMER) -> dict[str, set[int]]:
    shares = scene.settle()
    scene.expect_round(shares)
    equal(kind, scene.describe().type, "type of the group")
    return shares


def _given_up(scene: Scene, name: str) -> set[int]:
    return set().union(*scene.members[name].drain_revoked())
