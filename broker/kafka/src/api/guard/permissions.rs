//! The permissions that each API requires, as in Apache Kafka 4.4. Documented in `docs/security/authorization.md`.

use std::sync::LazyLock;

use client::streams::{STREAMS_GROUP_DESCRIBE, STREAMS_GROUP_HEARTBEAT, STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE};
use kafka_protocol::messages::ApiKey as Api;
use security::acl::Operation::{self, *};
use security::acl::ResourceType::{self, *};
use weir_wire::versions::{KEY_SLOTS, UNREGISTER_CONTROLLER};

use super::audit_events::{self, ReadEvents};
use super::denied::{self, Refuse};

/// One API.
#[derive(Clone, Copy)]
pub(super) struct Row {
    pub(super) key: i16,
    /// The operation on each type of resource that a request names or an answer shows. A type that is not here is refused.
    pub(super) needs: &'static [(Operation, ResourceType)],
    /// Who may do this on the cluster needs nothing else.
    pub(super) or_on_cluster: Option<Operation>,
    /// What is answered, where every request needs the right on the cluster.
    pub(super) refusal: Option<Refuse>,
    /// What a request does, where that is for the audit log.
    pub(super) events: Option<ReadEvents>,
}

const MEMBER: &[(Operation, ResourceType)] = &[(Read, Group)];
const SUBSCRIBER: &[(Operation, ResourceType)] = &[(Read, Group), (Describe, Topic)];
const CONSUMER: &[(Operation, ResourceType)] = &[(Read, Group), (Read, Topic)];
const ONLOOKER: &[(Operation, ResourceType)] = &[(Describe, Group), (Describe, Topic)];
const BROKER: &[(Operation, ResourceType)] = &[(ClusterAction, Cluster)];
const SEES_CLUSTER: &[(Operation, ResourceType)] = &[(Describe, Cluster)];
const ALTERS_CLUSTER: &[(Operation, ResourceType)] = &[(Alter, Cluster)];
const SEES_SETTINGS: &[(Operation, ResourceType)] = &[
    (DescribeConfigs, Cluster),
    (DescribeConfigs, Topic),
    (DescribeConfigs, Group),
];
const ALTERS_SETTINGS: &[(Operation, ResourceType)] =
    &[(AlterConfigs, Cluster), (AlterConfigs, Topic), (AlterConfigs, Group)];

#[rustfmt::skip]
pub(super) const ROWS: &[Row] = &[
    api(Api::Produce, &[(Write, Topic), (Write, TransactionalId)]),
    // The cluster in the place of the topics, where it claims to be of a replica.
    api(Api::Fetch, &[(Read, Topic), (ClusterAction, Cluster)]),
    api(Api::ListOffsets, &[(Describe, Topic)]),
    // To make a topic also what CreateTopics needs.
    api(Api::Metadata, &[(Describe, Topic)]),
    api(Api::OffsetCommit, CONSUMER).noted(audit_events::offset_commit),
    api(Api::OffsetFetch, ONLOOKER),
    // By the type of its keys.
    api(Api::FindCoordinator, &[(Describe, Group), (Describe, TransactionalId), (ClusterAction, Cluster)]),
    api(Api::JoinGroup, MEMBER),
    api(Api::Heartbeat, MEMBER),
    api(Api::LeaveGroup, MEMBER).noted(audit_events::leave_group),
    api(Api::SyncGroup, MEMBER),
    api(Api::DescribeGroups, &[(Describe, Group)]),
    api(Api::ListGroups, &[(Describe, Group)]).or_on_cluster(Describe),
    api(Api::SaslHandshake, &[]),
    api(Api::ApiVersions, &[]),
    api(Api::CreateTopics, &[(Create, Topic)]).or_on_cluster(Create).noted(audit_events::create_topics),
    api(Api::DeleteTopics, &[(Delete, Topic)]).or_on_cluster(Delete).noted(audit_events::delete_topics),
    api(Api::DeleteRecords, &[(Delete, Topic)]).noted(audit_events::delete_records),
    // Without a transactional id the cluster, or any one topic.
    api(Api::InitProducerId, &[(Write, TransactionalId), (IdempotentWrite, Cluster), (Write, Topic)]),
    api(Api::OffsetForLeaderEpoch, &[(Describe, Topic)]).or_on_cluster(ClusterAction),
    // The cluster in the place of the others, in the versions of brokers.
    api(Api::AddPartitionsToTxn, &[(Write, TransactionalId), (Write, Topic), (ClusterAction, Cluster)]),
    api(Api::AddOffsetsToTxn, &[(Write, TransactionalId), (Read, Group)]),
    api(Api::EndTxn, &[(Write, TransactionalId)]),
    api(Api::WriteTxnMarkers, BROKER).or_on_cluster(Alter).noted(audit_events::write_txn_markers),
    api(Api::TxnOffsetCommit, &[(Write, TransactionalId), (Read, Group), (Read, Topic)]),
    api(Api::DescribeAcls, SEES_CLUSTER).whole(denied::describe_acls),
    api(Api::CreateAcls, ALTERS_CLUSTER).whole(denied::create_acls).noted(audit_events::create_acls),
    api(Api::DeleteAcls, ALTERS_CLUSTER).whole(denied::delete_acls).noted(audit_events::delete_acls),
    api(Api::DescribeConfigs, SEES_SETTINGS),
    api(Api::AlterConfigs, ALTERS_SETTINGS).noted(audit_events::alter_configs),
    api(Api::AlterReplicaLogDirs, ALTERS_CLUSTER).whole(denied::alter_replica_log_dirs),
    api(Api::DescribeLogDirs, SEES_CLUSTER).whole(denied::describe_log_dirs),
    api(Api::SaslAuthenticate, &[]),
    api(Api::CreatePartitions, &[(Alter, Topic)]).noted(audit_events::create_partitions),
    // For another owner than who asks.
    api(Api::CreateDelegationToken, &[(CreateTokens, User)]).noted(audit_events::create_token),
    // The token names who may.
    api(Api::RenewDelegationToken, &[]).noted(audit_events::renew_token),
    api(Api::ExpireDelegationToken, &[]).noted(audit_events::expire_token),
    // Either, for the tokens of others.
    api(Api::DescribeDelegationToken, &[(Describe, DelegationToken), (DescribeTokens, User)]),
    api(Api::DeleteGroups, &[(Delete, Group)]).noted(audit_events::delete_groups),
    api(Api::ElectLeaders, ALTERS_CLUSTER).whole(denied::elect_leaders).noted(audit_events::elect_leaders),
    api(Api::IncrementalAlterConfigs, ALTERS_SETTINGS).noted(audit_events::incremental_alter_configs),
    api(Api::AlterPartitionReassignments, ALTERS_CLUSTER).whole(denied::reassign).noted(audit_events::reassign),
    api(Api::ListPartitionReassignments, SEES_CLUSTER).whole(denied::list_reassignments),
    api(Api::OffsetDelete, &[(Delete, Group), (Read, Topic)]).noted(audit_events::offset_delete),
    api(Api::DescribeClientQuotas, &[(DescribeConfigs, Cluster)]).whole(denied::describe_quotas),
    api(Api::AlterClientQuotas, &[(AlterConfigs, Cluster)]).whole(denied::alter_quotas).noted(audit_events::alter_quotas),
    api(Api::DescribeUserScramCredentials, SEES_CLUSTER).whole(denied::describe_users),
    api(Api::AlterUserScramCredentials, ALTERS_CLUSTER).whole(denied::alter_users).noted(audit_events::alter_users),
    api(Api::DescribeQuorum, SEES_CLUSTER).whole(denied::describe_quorum),
    api(Api::UpdateFeatures, ALTERS_CLUSTER).whole(denied::update_features).noted(audit_events::update_features),
    // Only to be told what is allowed.
    api(Api::DescribeCluster, SEES_CLUSTER),
    api(Api::DescribeProducers, &[(Read, Topic)]),
    api(Api::UnregisterBroker, ALTERS_CLUSTER).whole(denied::unregister_broker).noted(audit_events::unregister_broker),
    api(Api::DescribeTransactions, &[(Describe, TransactionalId), (Describe, Topic)]),
    api(Api::ListTransactions, &[(Describe, TransactionalId)]),
    api(Api::ConsumerGroupHeartbeat, SUBSCRIBER),
    api(Api::ConsumerGroupDescribe, ONLOOKER),
    api(Api::GetTelemetrySubscriptions, &[]),
    api(Api::PushTelemetry, &[]),
    api(Api::ListConfigResources, &[(DescribeConfigs, Cluster)]).whole(denied::list_config_resources),
    api(Api::DescribeTopicPartitions, &[(Describe, Topic)]),
    api(Api::ShareGroupHeartbeat, SUBSCRIBER),
    api(Api::ShareGroupDescribe, ONLOOKER),
    api(Api::ShareFetch, CONSUMER),
    api(Api::ShareAcknowledge, CONSUMER),
    api(Api::AddRaftVoter, ALTERS_CLUSTER).whole(denied::add_raft_voter).noted(audit_events::add_raft_voter),
    api(Api::RemoveRaftVoter, ALTERS_CLUSTER).whole(denied::remove_raft_voter).noted(audit_events::remove_raft_voter),
    api(Api::InitializeShareGroupState, BROKER),
    api(Api::ReadShareGroupState, BROKER),
    api(Api::WriteShareGroupState, BROKER),
    api(Api::DeleteShareGroupState, BROKER),
    api(Api::ReadShareGroupStateSummary, BROKER),
    // Its internal topics are made by a CreateTopics of the member's.
    numbered(STREAMS_GROUP_HEARTBEAT, SUBSCRIBER),
    numbered(STREAMS_GROUP_DESCRIBE, ONLOOKER),
    api(Api::DescribeShareGroupOffsets, ONLOOKER),
    api(Api::AlterShareGroupOffsets, CONSUMER).noted(audit_events::alter_share_offsets),
    api(Api::DeleteShareGroupOffsets, &[(Delete, Group), (Read, Topic)]).noted(audit_events::delete_share_offsets),
    numbered(STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE, MEMBER),
    numbered(UNREGISTER_CONTROLLER, ALTERS_CLUSTER).whole(denied::unregister_broker).noted(audit_events::unregister_controller),
];

/// The row of an API.
pub(super) fn row(key: i16) -> Option<&'static Row> {
    static BY_KEY: LazyLock<[Option<&Row>; KEY_SLOTS]> =
        LazyLock::new(|| std::array::from_fn(|key| ROWS.iter().find(|row| row.key as usize == key)));
    *BY_KEY.get(usize::try_from(key).ok()?)?
}

const fn api(key: Api, needs: &'static [(Operation, ResourceType)]) -> Row {
    numbered(key as i16, needs)
}

const fn numbered(key: i16, needs: &'static [(Operation, ResourceType)]) -> Row {
    Row {
        key,
        needs,
        or_on_cluster: None,
        refusal: None,
        events: None,
    }
}

impl Row {
    /// What is needed on resources of this type.
    pub(super) fn on(&self, resource: ResourceType) -> Option<Operation> {
        self.needs
            .iter()
            .find_map(|(operation, on)| (*on == resource).then_some(*operation))
    }

    const fn or_on_cluster(self, operation: Operation) -> Self {
        Row {
            or_on_cluster: Some(operation),
            ..self
        }
    }

    const fn whole(self, refusal: Refuse) -> Self {
        Row {
            refusal: Some(refusal),
            ..self
        }
    }

    const fn noted(self, events: ReadEvents) -> Self {
        Row {
            events: Some(events),
            ..self
        }
    }
}
