"""Asking brokers who leads, and whether all replicas are in sync."""

import base64
import functools
import time
from contextlib import closing, suppress
from dataclasses import dataclass
from typing import Callable, TypeVar
from uuid import UUID

from differential import schema
from differential.connection import Connection
from differential.schema import Message

from .. import paths
from ..brokers import Broker
from ..cluster import NODES, SECONDS, Cluster
from ..process import Failure

NOBODY = -1
UNKNOWN_TOPIC_OR_PARTITION = 3
PAUSE_SECONDS = 0.1

T = TypeVar("T")
# The replicas of each partition, by topic.
Placement = dict[str, list[list[int]]]


@dataclass(frozen=True)
class Lead:
    """Who leads, and of what in words."""

    node: int
    role: str


@dataclass(frozen=True)
class Partition:
    """A partition of a topic that is known by its name or by its id."""

    topic: str | UUID
    number: int

    def lead(self, asked: Broker) -> Lead:
        """As this broker sees it."""
        for topic in _topics(asked):
            for part in topic["Partitions"]:
                if self.topic in (topic["Name"], topic["TopicId"]) and part["PartitionIndex"] == self.number:
                    return Lead(part["LeaderId"], f"leader of {topic['Name']}-{self.number}")
        return Lead(NOBODY, f"leader of {self.topic}-{self.number}")


@dataclass(frozen=True)
class Group:
    """A group of consumers."""

    name: str

    def lead(self, asked: Broker) -> Lead:
        """As this broker sees it."""
        answer = ask(asked, "FindCoordinator", 3, {"Key": self.name})
        return Lead(NOBODY if answer["ErrorCode"] else answer["NodeId"], f"coordinator of {self.name}")


@dataclass(frozen=True)
class Transaction:
    """A transactional id."""

    name: str

    def lead(self, asked: Broker) -> Lead:
        """As this broker sees it."""
        answer = ask(asked, "FindCoordinator", 3, {"Key": self.name, "KeyType": 1})
        return Lead(NOBODY if answer["ErrorCode"] else answer["NodeId"], f"transaction coordinator of {self.name}")


@dataclass(frozen=True)
class ShareState:
    """What a share group has done with a partition."""

    group: str
    topic: UUID
    number: int

    def lead(self, asked: Broker) -> Lead:
        """As this broker sees it."""
        key = f"{self.group}:{base64.urlsafe_b64encode(self.topic.bytes).decode().rstrip('=')}:{self.number}"
        answer = ask(asked, "FindCoordinator", 6, {"CoordinatorKeys": [key], "KeyType": 2})["Coordinators"][0]
        return Lead(NOBODY if answer["ErrorCode"] else answer["NodeId"], f"share coordinator of {key}")


@dataclass(frozen=True)
class Controller:
    """The cluster's metadata. The controller that Metadata names may be any broker, so the quorum is asked."""

    def lead(self, asked: Broker) -> Lead:
        """As this broker sees it."""
        answer = ask(asked, "DescribeQuorum", 0, {"Topics": [{"TopicName": "__cluster_metadata", "Partitions": [{}]}]})
        found = (part["LeaderId"] for topic in answer["Topics"] for part in topic["Partitions"] if not part["ErrorCode"])
        return Lead(next(found, NOBODY), "leader of the metadata")


Led = Partition | Group | Transaction | ShareState | Controller


@functools.cache
def schemas() -> schema.Schemas:
    """Kafka's messages."""
    return schema.load(paths.LIBS)


def await_leader(cluster: Cluster, led: Led) -> int:
    """Waits until the brokers that run all name one of themselves as the leader."""
    running = {node: broker for node, broker in cluster.brokers.items() if broker.process}
    leads = await_value(f"{list(running)} agree on a leader", lambda: [led.lead(broker) for broker in running.values()],
                        lambda found: len(set(found)) == 1 and found[0].node in running)
    return leads[0].node


def await_whole(cluster: Cluster) -> str:
    """Waits until each broker says that every partition has a leader, and a replica in sync on each node."""

    def lacking() -> list[str]:
        return [f"{node} says of {topic['Name']}: {part}" for node, broker in cluster.brokers.items()
                for topic in _topics(broker) for part in topic["Partitions"]
                if part["LeaderId"] == NOBODY or sorted(part["IsrNodes"]) != list(NODES)]

    await_value("all replicas are in sync", lambda: lacking()[:3], lambda found: not found)
    return f"every partition has {len(NODES)} replicas in sync"


def placement(cluster: Cluster) -> Placement:
    """The replicas as a running broker sees them."""
    return {topic["Name"]: [part["ReplicaNodes"] for part in sorted(topic["Partitions"], key=lambda part: part["PartitionIndex"])]
            for topic in _ask_any(cluster, "Metadata", 12, {"Topics": None})["Topics"] if topic["Partitions"]}


def reassign(cluster: Cluster, target: Placement) -> None:
    """Starts to move replicas. Topics that have been deleted are ignored."""
    topics = [{"Name": name, "Partitions": [{"PartitionIndex": index, "Replicas": nodes} for index, nodes in enumerate(lists)]}
              for name, lists in target.items()]

    def errors() -> list[Message]:
        answer = _ask_any(cluster, "AlterPartitionReassignments", 0, {"TimeoutMs": 30_000, "Topics": topics})
        parts = [answer, *(part for topic in answer["Responses"] for part in topic["Partitions"])]
        return [part for part in parts if part["ErrorCode"] not in (0, UNKNOWN_TOPIC_OR_PARTITION)][:1]

    await_value("the reassignment is accepted", errors, lambda found: not found)


def await_placement(cluster: Cluster, target: Placement) -> None:
    """Waits until those of the topics that still exist have these replicas."""
    await_value("the replicas have moved",
                lambda: {name: found for name, found in placement(cluster).items() if found != target.get(name, found)},
           lambda differing: not differing)


def _ask_any(cluster: Cluster, api: str, version: int, request: Message) -> Message:
    """Tries one broker after another, since a check may kill one at any time."""
    *others, last = [broker for broker in cluster.brokers.values() if broker.process]
    for broker in others:
        with suppress(Failure):
            return ask(broker, api, version, request)
    return ask(last, api, version, request)


def await_value(what: str, look: Callable[[], T], is_good: Callable[[T], bool]) -> T:
    end = time.monotonic() + SECONDS
    while not is_good(found := look()):
        if time.monotonic() > end:
            raise Failure(f"not so after {SECONDS} s: {what}; {found}")
        time.sleep(PAUSE_SECONDS)
    return found


def _topics(broker: Broker) -> list[Message]:
    return ask(broker, "Metadata", 12, {"Topics": None})["Topics"]


def ask(broker: Broker, api: str, version: int, request: Message) -> Message:
    host, port = broker.listens.rsplit(":", 1)
    try:
        with closing(Connection((host, int(port)), schemas(), [])) as connection:
            answer = connection.ask(api, version, request)
    except OSError as problem:
        raise Failure(f"no connection for {api}: {problem}; see {broker.log}") from None
    if not answer:
        raise Failure(f"no answer to {api} ({answer.outcome}); see {broker.log}")
    return answer
