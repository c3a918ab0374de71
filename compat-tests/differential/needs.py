"""The rows of the authorization matrix: for each API a request, and the ACLs that Apache Kafka wants for it.

A request names all the topics, groups and transactional ids of its `Things`, where it can name several.
"""

from dataclasses import dataclass, field
from typing import Callable, Iterable
from uuid import UUID, uuid5

from . import batch, bodies, logins, shares
from .bodies import Topic
from .connection import Connection
from .consumers import Consumer
from .logins import (ALTER, ALTER_CONFIGS, CLUSTER, CLUSTER_ACTION, CREATE, CREATE_TOKENS, DELETE, DESCRIBE, DESCRIBE_CONFIGS,
                     DESCRIBE_TOKENS, GROUP, IDEMPOTENT_WRITE, READ, TOPIC, TRANSACTIONAL_ID, USER, WRITE)
from .schema import Message
from .talk import Talk
from .transactional import Transactional


@dataclass(frozen=True)
class Things:
    """What a request is about; the first of each is the user's own. Groups, transactional ids and owners of tokens share `names`."""

    t: Talk
    topics: list[Topic]
    names: list[str]
    # The column of who asks, and where.
    asker: str = ""
    connection: Connection | None = None
    producers: dict[str, Transactional] = field(default_factory=dict)

    @property
    def name(self) -> str:
        return self.names[0]

    @property
    def topic_names(self) -> list[str]:
        return [topic.name for topic in self.topics]

    @property
    def producer(self) -> Transactional:
        return self.producers[self.name]

    def each(self, body: Callable[[Topic], Message], key: str = "Topics") -> Message:
        """A request about one topic, for all of them."""
        return body(self.topics[0]) | {key: [entry for topic in self.topics for entry in body(topic)[key]]}

    def listed(self, key: str, **fields: object) -> list[Message]:
        """The topics, each with its name under this key."""
        return [{key: topic.name} | fields for topic in self.topics]


@dataclass(frozen=True)
class Row:
    """`name` is the API's, and after a comma which of its requests this is. `needs` are operations on kinds of resources."""

    name: str
    needs: list[tuple[int, int]]
    body: Callable[[Things], Message]
    # Is given all the things that there are, the user's own and another's.
    prepare: Callable[[Things], None] = lambda _: None
    # Without any, those of `sequences/authorization.py`.
    versions: Iterable[int] | None = None

    @property
    def api(self) -> str:
        return self.name.split(",")[0]


def _committed(s: Things) -> None:
    s.t.settle()
    for name in s.names:
        s.t.ask("OffsetCommit", s.each(lambda topic: bodies.commit(name, topic, {0: 1})))


def _producers(s: Things) -> None:
    for name in s.names:
        s.producers[name] = Transactional(s.t, name, compared=False).init()


def _open_transactions(s: Things) -> None:
    _producers(s)
    for producer in s.producers.values():
        for topic in s.topics:
            producer.add(topic)
        producer.add_offsets(s.name)


def _configured(s: Things, **configs: str) -> None:
    """Groups that are assigned at once."""
    for name in s.names:
        s.t.ask("IncrementalAlterConfigs", bodies.alter_config(bodies.GROUP, name, {key.replace("_", "."): value for key, value in configs.items()}))
    s.t.settle()


def _consumer_groups(s: Things) -> None:
    _configured(s, consumer_assignment_interval_ms="0")


def _share_groups(s: Things) -> None:
    _configured(s, share_assignment_interval_ms="0")


def _streams_groups(s: Things) -> None:
    _configured(s, streams_assignment_interval_ms="0", streams_initial_rebalance_delay_ms="0")


def _consumers(s: Things, count: int = 1) -> None:
    """In each group a member that reads so many of the topics."""
    _consumer_groups(s)
    for name in s.names:
        Consumer(s.t, name, "a", compared=False).join(*s.topics[:count]).acknowledge()


def _sharers(s: Things, count: int = 1, leaves: bool = False) -> None:
    _share_groups(s)
    for name in s.names:
        mark = len(s.t.transcript)
        member = shares.Member(s.t, name, "a", compared=False).join(*s.topics[:count]).await_partitions(count)
        del s.t.transcript[mark:]
        if leaves:
            member.leave()


def _former_sharers(s: Things) -> None:
    _sharers(s, len(s.topics), leaves=True)


def _streams_join(s: Things, name: str, sources: list[str], changelogs: Iterable[str] = ()) -> Message:
    part = {"SubtopologyId": "0", "SourceTopics": sources, "StateChangelogTopics": [{"Name": each} for each in changelogs]}
    return {"GroupId": name, "MemberId": "a", "RebalanceTimeoutMs": 60_000, "ProcessId": "p", "ActiveTasks": [], "StandbyTasks": [],
            "WarmupTasks": [], "Topology": {"Subtopologies": [part]}}


def _streams(s: Things, count: int = 1) -> None:
    _streams_groups(s)
    for name in s.names:
        s.t.ask("StreamsGroupHeartbeat", _streams_join(s, name, s.topic_names[:count]))


def _share_request(s: Things, epoch: int, acks: shares.Acks = ()) -> Message:
    return {"GroupId": s.name, "MemberId": s.asker, "ShareSessionEpoch": epoch, "Topics": [shares.named(topic, {0: acks}) for topic in s.topics]}


def _share_fetch(s: Things, records: int = 1) -> Message:
    """Opens a session. The group begins behind the last record."""
    return _share_request(s, shares.OPEN) | {"MaxWaitMs": 0, "MinBytes": 1, "MaxBytes": 1 << 20, "MaxRecords": records, "BatchSize": 500}


def _share_acknowledge(s: Things) -> Message:
    """In a session that was just opened, if that is allowed, for a record that nobody has."""
    if s.connection:
        s.connection.ask(shares.FETCH, s.t.at(shares.ACKNOWLEDGE), _share_fetch(s, 0))
    return _share_request(s, 1, [(5, 5, shares.ACCEPT)])


def _offset_fetch(s: Things, is_named: bool) -> Message:
    body = s.each(lambda topic: bodies.committed(s.name, topic)) if is_named else bodies.committed(s.name, None)
    topics = [{"Name": topic.name, "TopicId": topic.id, "PartitionIndexes": [0]} for topic in s.topics] if is_named else None
    return body | {"Groups": [body["Groups"][0] | {"GroupId": name, "Topics": topics} for name in s.names]}


def _add_partitions(s: Things) -> Message:
    fields = s.producer.who() | {"Topics": s.listed("Name", Partitions=[0])}
    return {f"V3AndBelow{key}": value for key, value in fields.items()} | {"Transactions": [fields]}


def _resources(kind: int, names: list[str], **fields: object) -> Message:
    return {"Resources": [{"ResourceType": kind, "ResourceName": name} | fields for name in names]}


def _configs(what: str, kind: int, resource: int, names: Callable[[Things], list[str]], key: str, value: str) -> list[Row]:
    """Describing and changing a setting; what is the whole broker's is only validated."""
    only = {"ValidateOnly": resource == CLUSTER}
    return [
        Row(f"DescribeConfigs,{what}", [(DESCRIBE_CONFIGS, resource)], lambda s: _resources(kind, names(s), ConfigurationKeys=[key])),
        Row(f"AlterConfigs,{what}", [(ALTER_CONFIGS, resource)],
            lambda s: _resources(kind, names(s), Configs=[{"Name": key, "Value": value}]) | only),
        Row(f"IncrementalAlterConfigs,{what}", [(ALTER_CONFIGS, resource)],
            lambda s: _resources(kind, names(s), Configs=[{"Name": key, "ConfigOperation": bodies.SET, "Value": value}]) | only)]


def _create(s: Things) -> Message:
    """Each asker has names of his own."""
    return s.each(lambda topic: bodies.create_topic(f"{topic.name}-{s.asker}"))


def _tokens(s: Things) -> None:
    creator = s.t.name("creator")
    logins.prepare(s.t, [creator], [logins.acl(creator, CREATE_TOKENS, USER, "*")])
    connection = logins.login(s.t, creator)
    for name in s.names:
        connection.ask("CreateDelegationToken", 3, {"OwnerPrincipalType": "User", "OwnerPrincipalName": name, "MaxLifetimeMs": -1})


def _share_state(api: str, **fields: object) -> Row:
    return Row(api, [(CLUSTER_ACTION, CLUSTER)], lambda s: shares.state(s.name, s.topics[0], **fields))


_DESCRIBED = {"IncludeAuthorizedOperations": True}
_OPERATIONS = {"IncludeTopicAuthorizedOperations": True, "IncludeClusterAuthorizedOperations": True, "AllowAutoTopicCreation": False}
_PARTITION = [{"PartitionIndex": 0}]
_NO_PRODUCER = {"TransactionTimeoutMs": 60_000, "ProducerId": -1, "ProducerEpoch": -1}

RECORDS = [
    Row("Produce", [(WRITE, TOPIC)], lambda s: s.each(lambda topic: bodies.produce(topic, 0, batch.build(1)), "TopicData")),
    Row("Produce,transactional", [(WRITE, TRANSACTIONAL_ID), (WRITE, TOPIC)],
        lambda s: s.each(lambda topic: bodies.produce(topic, 0, s.producer.batch(topic), transactional_id=s.name), "TopicData"),
        _open_transactions, (3, 11, 13)),
    Row("Fetch", [(READ, TOPIC)], lambda s: s.each(lambda topic: bodies.fetch(topic, {0: 0}))),
    Row("Fetch,follower", [(CLUSTER_ACTION, CLUSTER)],
        lambda s: s.each(lambda topic: bodies.fetch(topic, {0: 0})) | {"ReplicaId": 7, "ReplicaState": {"ReplicaId": 7, "ReplicaEpoch": 1}},
        versions=(12, 18)),
    Row("ListOffsets", [(DESCRIBE, TOPIC)], lambda s: s.each(lambda topic: bodies.list_offsets(topic, [0], bodies.LATEST))),
    Row("OffsetForLeaderEpoch", [(DESCRIBE, TOPIC)],
        lambda s: {"ReplicaId": -1, "Topics": s.listed("Topic", Partitions=[{"CurrentLeaderEpoch": -1, "LeaderEpoch": s.t.target.first_epoch}])}),
    Row("DeleteRecords", [(DELETE, TOPIC)], lambda s: {"TimeoutMs": 30_000, "Topics": s.listed("Name", Partitions=[{"Offset": 1}])}),
    Row("DescribeProducers", [(READ, TOPIC)], lambda s: {"Topics": s.listed("Name", PartitionIndexes=[0])}),
]

TOPICS = [
    Row("Metadata", [(DESCRIBE, TOPIC)], lambda s: {"Topics": s.listed("Name")} | _OPERATIONS, versions=(4, 8, 13)),
    Row("Metadata,ids", [(DESCRIBE, TOPIC)], lambda s: {"Topics": [{"Name": None, "TopicId": topic.id} for topic in s.topics]} | _OPERATIONS,
        versions=range(12, 99)),
    Row("Metadata,all", [(DESCRIBE, TOPIC)], lambda s: {"Topics": None if s.t.version else []} | _OPERATIONS, versions=(0, 1, 10, 13)),
    Row("Metadata,creating", [(CREATE, TOPIC), (DESCRIBE, TOPIC)],
        lambda s: {"Topics": [{"Name": f"{name}-{s.asker}"} for name in s.topic_names]}, versions=(0, 13)),
    Row("DescribeTopicPartitions", [(DESCRIBE, TOPIC)], lambda s: {"Topics": s.listed("Name")}),
    Row("DescribeTopicPartitions,all", [(DESCRIBE, TOPIC)], lambda s: {"Topics": []}),
    Row("CreateTopics", [(CREATE, TOPIC)], _create),
    Row("CreateTopics,cluster", [(CREATE, CLUSTER)], _create, versions=(7,)),
    Row("CreateTopics,configs", [(CREATE, TOPIC), (DESCRIBE_CONFIGS, TOPIC)], _create, versions=(7,)),
    Row("DeleteTopics", [(DELETE, TOPIC)], lambda s: {"TimeoutMs": 30_000, "TopicNames": s.topic_names, "Topics": s.listed("Name")}),
    Row("DeleteTopics,ids", [(DELETE, TOPIC)], lambda s: {"TimeoutMs": 30_000, "Topics": [{"TopicId": topic.id} for topic in s.topics]},
        versions=(6,)),
    Row("DeleteTopics,cluster", [(DELETE, CLUSTER)], lambda s: {"TimeoutMs": 30_000, "Topics": s.listed("Name")[:1]}, versions=(6,)),
    Row("CreatePartitions", [(ALTER, TOPIC)], lambda s: {"TimeoutMs": 30_000, "Topics": s.listed("Name", Count=2, Assignments=None)}),
    *_configs("topic", bodies.TOPIC, TOPIC, lambda s: s.topic_names, "segment.ms", "7200000"),
    *_configs("group", bodies.GROUP, GROUP, lambda s: s.names, "consumer.session.timeout.ms", "50000"),
    *_configs("broker", bodies.BROKER, CLUSTER, lambda s: ["1"], "log.cleaner.backoff.ms", "500"),
    *_configs("metrics", bodies.CLIENT_METRICS, CLUSTER, lambda s: [s.name], "interval.ms", "60000"),
    Row("DescribeConfigs,logger", [(DESCRIBE_CONFIGS, CLUSTER)], lambda s: _resources(bodies.BROKER_LOGGER, ["1"], ConfigurationKeys=["root"])),
    Row("IncrementalAlterConfigs,logger", [(ALTER_CONFIGS, CLUSTER)],
        lambda s: bodies.alter_config(bodies.BROKER_LOGGER, "1", {"root": "INFO"}, validate_only=True)),
    Row("ListConfigResources", [(DESCRIBE_CONFIGS, CLUSTER)], lambda s: {"ResourceTypes": [bodies.BROKER]}),
]

GROUPS = [
    Row("FindCoordinator", [(DESCRIBE, GROUP)], lambda s: {"Key": s.name, "CoordinatorKeys": s.names}),
    Row("JoinGroup", [(READ, GROUP)], lambda s: bodies.join(s.name)),
    Row("SyncGroup", [(READ, GROUP)], lambda s: bodies.sync(s.name, 1, "a")),
    Row("Heartbeat", [(READ, GROUP)], lambda s: bodies.heartbeat(s.name, 1, "a")),
    Row("LeaveGroup", [(READ, GROUP)], lambda s: bodies.leave(s.name, "a")),
    Row("OffsetCommit", [(READ, GROUP), (READ, TOPIC)], lambda s: s.each(lambda topic: bodies.commit(s.name, topic, {0: 1}))),
    Row("OffsetFetch", [(DESCRIBE, GROUP), (DESCRIBE, TOPIC)], lambda s: _offset_fetch(s, True), _committed, (1, 7, 9, 10)),
    Row("OffsetFetch,all", [(DESCRIBE, GROUP), (DESCRIBE, TOPIC)], lambda s: _offset_fetch(s, False), _committed, (2, 8, 10)),
    Row("OffsetDelete", [(DELETE, GROUP), (READ, TOPIC)], lambda s: {"GroupId": s.name, "Topics": s.listed("Name", Partitions=_PARTITION)}, _committed),
    Row("DescribeGroups", [(DESCRIBE, GROUP)], lambda s: {"Groups": s.names} | _DESCRIBED, _committed),
    Row("ListGroups", [(DESCRIBE, GROUP)], lambda s: {}, _committed),
    Row("ListGroups,cluster", [(DESCRIBE, CLUSTER)], lambda s: {}, _committed, (5,)),
    Row("DeleteGroups", [(DELETE, GROUP)], lambda s: {"GroupsNames": s.names}, _committed),
    Row("ConsumerGroupHeartbeat", [(READ, GROUP), (DESCRIBE, TOPIC)], lambda s: Consumer(s.t, s.name, "a").joining(*s.topics), _consumer_groups),
    Row("ConsumerGroupDescribe", [(DESCRIBE, GROUP), (DESCRIBE, TOPIC)], lambda s: {"GroupIds": s.names} | _DESCRIBED, _consumers),
    Row("ConsumerGroupDescribe,topics", [(DESCRIBE, GROUP), (DESCRIBE, TOPIC)], lambda s: {"GroupIds": s.names} | _DESCRIBED,
        lambda s: _consumers(s, 2), (1,)),
    Row("StreamsGroupHeartbeat", [(READ, GROUP), (DESCRIBE, TOPIC)], lambda s: _streams_join(s, s.name, s.topic_names), _streams_groups),
    Row("StreamsGroupHeartbeat,creating", [(READ, GROUP), (DESCRIBE, TOPIC), (CREATE, TOPIC)],
        lambda s: _streams_join(s, s.name, s.topic_names[:1], [f"{s.name}-changelog"]), _streams_groups),
    Row("StreamsGroupDescribe", [(DESCRIBE, GROUP), (DESCRIBE, TOPIC)], lambda s: {"GroupIds": s.names} | _DESCRIBED, _streams),
    Row("StreamsGroupTopologyDescriptionUpdate", [(READ, GROUP)],
        lambda s: {"GroupId": s.name, "MemberId": "a", "TopologyDescription": {"Subtopologies": [], "GlobalStores": []}}),
]

SHARES = [
    Row("FindCoordinator,share", [(CLUSTER_ACTION, CLUSTER)],
        lambda s: {"KeyType": 2, "CoordinatorKeys": [f"{s.name}:AAAAAAAAAAAAAAAAAAAABw:0"]}, versions=(6,)),
    Row("ShareGroupHeartbeat", [(READ, GROUP), (DESCRIBE, TOPIC)],
        lambda s: {"GroupId": s.name, "MemberId": "a", "SubscribedTopicNames": s.topic_names}, _share_groups),
    Row("ShareGroupDescribe", [(DESCRIBE, GROUP), (DESCRIBE, TOPIC)], lambda s: {"GroupIds": s.names} | _DESCRIBED, _sharers),
    Row("ShareFetch", [(READ, GROUP), (READ, TOPIC)], _share_fetch, _sharers),
    Row("ShareAcknowledge", [(READ, GROUP), (READ, TOPIC)], _share_acknowledge, _sharers),
    Row("DescribeShareGroupOffsets", [(DESCRIBE, GROUP), (DESCRIBE, TOPIC)],
        lambda s: {"Groups": [{"GroupId": name, "Topics": s.listed("TopicName", Partitions=[0])} for name in s.names]}, _former_sharers),
    Row("DescribeShareGroupOffsets,all", [(DESCRIBE, GROUP), (DESCRIBE, TOPIC)], lambda s: shares.offsets_of(s.name), _former_sharers, (1,)),
    Row("AlterShareGroupOffsets", [(READ, GROUP), (READ, TOPIC)], lambda s: s.each(lambda topic: shares.altering(s.name, topic, {0: 1})),
        _former_sharers),
    Row("DeleteShareGroupOffsets", [(DELETE, GROUP), (READ, TOPIC)], lambda s: shares.deleting(s.name, *s.topic_names), _former_sharers),
    _share_state("InitializeShareGroupState", StateEpoch=5, StartOffset=1),
    _share_state("ReadShareGroupState", LeaderEpoch=3),
    _share_state("WriteShareGroupState", StateEpoch=5, LeaderEpoch=3, StartOffset=1),
    _share_state("DeleteShareGroupState"),
    _share_state("ReadShareGroupStateSummary", LeaderEpoch=3),
]

TRANSACTIONS = [
    Row("FindCoordinator,transaction", [(DESCRIBE, TRANSACTIONAL_ID)], lambda s: {"KeyType": 1, "Key": s.name, "CoordinatorKeys": s.names},
        versions=(1, 3, 6)),
    Row("InitProducerId", [(WRITE, TRANSACTIONAL_ID)], lambda s: {"TransactionalId": s.name} | _NO_PRODUCER),
    Row("InitProducerId,cluster", [(IDEMPOTENT_WRITE, CLUSTER)], lambda s: {"TransactionalId": None} | _NO_PRODUCER, versions=(5,)),
    Row("InitProducerId,topic", [(WRITE, TOPIC)], lambda s: {"TransactionalId": None} | _NO_PRODUCER, versions=(5,)),
    Row("AddPartitionsToTxn", [(WRITE, TRANSACTIONAL_ID), (WRITE, TOPIC)], _add_partitions, _producers, range(4)),
    Row("AddPartitionsToTxn,broker", [(CLUSTER_ACTION, CLUSTER)], _add_partitions, _producers, range(4, 99)),
    Row("AddOffsetsToTxn", [(WRITE, TRANSACTIONAL_ID), (READ, GROUP)], lambda s: s.producer.who() | {"GroupId": s.name}, _producers),
    Row("TxnOffsetCommit", [(WRITE, TRANSACTIONAL_ID), (READ, GROUP), (READ, TOPIC)],
        lambda s: s.producer.who() | {"GroupId": s.name, "Topics": [
            {"Name": topic.name, "TopicId": topic.id, "Partitions": [{"CommittedOffset": 1}]} for topic in s.topics]}, _open_transactions),
    Row("EndTxn", [(WRITE, TRANSACTIONAL_ID)], lambda s: s.producer.who() | {"Committed": True}, _open_transactions),
    *(Row(name, [(operation, CLUSTER)], lambda s: {"Markers": [
        {"ProducerId": 7_000_000, "CoordinatorEpoch": 100, "Topics": s.listed("Name", PartitionIndexes=[0])[:1]}]})
      for name, operation in (("WriteTxnMarkers", CLUSTER_ACTION), ("WriteTxnMarkers,admin", ALTER))),
    Row("DescribeTransactions", [(DESCRIBE, TRANSACTIONAL_ID), (DESCRIBE, TOPIC)], lambda s: {"TransactionalIds": s.names}, _open_transactions),
    Row("ListTransactions", [(DESCRIBE, TRANSACTIONAL_ID)], lambda s: {}, _producers),
]

CLUSTER_WIDE = [
    Row("ApiVersions", [], lambda s: {"ClientSoftwareName": "a", "ClientSoftwareVersion": "1"}, versions=(2,)),
    Row("SaslHandshake", [], lambda s: {"Mechanism": logins.SHA_256}),
    Row("SaslAuthenticate", [], lambda s: {"AuthBytes": b"x"}),
    Row("GetTelemetrySubscriptions", [], lambda s: {}),
    Row("PushTelemetry", [], lambda s: {"ClientInstanceId": uuid5(UUID(int=7), s.t.name(s.asker)), "SubscriptionId": 7}),
    Row("DescribeCluster", [(DESCRIBE, CLUSTER)], lambda s: {"IncludeClusterAuthorizedOperations": True}),
    Row("DescribeQuorum", [(DESCRIBE, CLUSTER)], lambda s: {"Topics": [{"TopicName": "__cluster_metadata", "Partitions": _PARTITION}]}),
    Row("DescribeLogDirs", [(DESCRIBE, CLUSTER)], lambda s: {"Topics": s.listed("Topic", Partitions=[0])}),
    Row("AlterReplicaLogDirs", [(ALTER, CLUSTER)], lambda s: {"Dirs": [{"Path": "/elsewhere", "Topics": s.listed("Name", Partitions=[0])[:1]}]}),
    Row("ElectLeaders", [(ALTER, CLUSTER)], lambda s: {"TopicPartitions": s.listed("Topic", Partitions=[0])}),
    Row("AlterPartitionReassignments", [(ALTER, CLUSTER)], lambda s: {"Topics": s.listed("Name", Partitions=[{"Replicas": [1]}])}),
    Row("ListPartitionReassignments", [(DESCRIBE, CLUSTER)], lambda s: {"Topics": s.listed("Name", PartitionIndexes=[0])}),
    Row("UpdateFeatures", [(ALTER, CLUSTER)], lambda s: {"FeatureUpdates": [{"Feature": "group.version", "MaxVersionLevel": 1}], "ValidateOnly": True}),
    Row("UnregisterController", [(ALTER, CLUSTER)], lambda s: {"ControllerId": 77}),
    Row("DescribeAcls", [(DESCRIBE, CLUSTER)], lambda s: logins.acls_of(s.t.name("right"))),
    Row("CreateAcls", [(ALTER, CLUSTER)], lambda s: {"Creations": [logins.acl(s.name, READ, TOPIC, s.name)]}),
    Row("DeleteAcls", [(ALTER, CLUSTER)], lambda s: {"Filters": [logins.acls_of(s.t.name("other"), ResourceTypeFilter=TOPIC)]}),
    Row("DescribeClientQuotas", [(DESCRIBE_CONFIGS, CLUSTER)], lambda s: {"Components": [{"EntityType": "user", "Match": s.name}]}),
    Row("AlterClientQuotas", [(ALTER_CONFIGS, CLUSTER)], lambda s: {"Entries": [
        {"Entity": [{"EntityType": "user", "EntityName": s.name}], "Ops": [{"Key": "producer_byte_rate", "Value": 1e9}]}]}),
    Row("DescribeUserScramCredentials", [(DESCRIBE, CLUSTER)], lambda s: {"Users": [{"Name": s.t.name("none")}]}),
    Row("AlterUserScramCredentials", [(ALTER, CLUSTER)], lambda s: {
        "Upsertions": [logins.credential(s.name)], "Deletions": [{"Name": s.t.name("none"), "Mechanism": 1}]}),
    Row("CreateDelegationToken", [(CREATE_TOKENS, USER)],
        lambda s: {"OwnerPrincipalType": "User", "OwnerPrincipalName": s.name, "MaxLifetimeMs": -1}, versions=(3,)),
    Row("DescribeDelegationToken", [(DESCRIBE_TOKENS, USER)], lambda s: {"Owners": [logins.principal(name) for name in s.names]}, _tokens),
    Row("RenewDelegationToken", [], lambda s: {"Hmac": b"none", "RenewPeriodMs": -1}),
    Row("ExpireDelegationToken", [], lambda s: {"Hmac": b"none", "ExpiryTimePeriodMs": -1}),
]

ROWS = RECORDS + TOPICS + GROUPS + SHARES + TRANSACTIONS + CLUSTER_WIDE
