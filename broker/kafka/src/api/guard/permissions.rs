//! The permissions that each API requires, as in Apache Kafka 4.4. Documented in `docs/security/authorization.md`.

use std::sync::LazyLock;

use client::streams::{STREAMS_GROUP_DESCRIBE, STREAMS_GROUP_HEARTBEAT, STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE};
use kafka_protocol::messages::ApiKey as Api;
use security::acl::Operation::{self, *};
use security::acl::ResourceType::{self, *};
use weir_wire::versions::{KEY_SLOTS, UNREGISTER_CONTROLLER};

use super::audit_events::{self, ReadEvents};
use super::denied::{self, DenyFn};

/// How one API is authorized and audited.
#[derive(Clone, Copy)]
pub(super) struct ApiPolicy {
    pub(super) key: i16,
    /// The operation required on each type of resource in the request or response. Unlisted types are denied.
    pub(super) required: &'static [(Operation, ResourceType)],
    /// A cluster operation that is sufficient by itself.
    pub(super) or_on_cluster: Option<Operation>,
    /// Builds the denial, if the whole request requires a cluster permission.
    pub(super) deny: Option<DenyFn>,
    /// Extracts the request's audit events, if the API is audited.
    pub(super) events: Option<ReadEvents>,
}

const MEMBER: &[(Operation, ResourceType)] = &[(Read, Group)];
const SUBSCRIBER: &[(Operation, ResourceType)] = &[(Read, Group), (Describe, Topic)];
const CONSUMER: &[(Operation, ResourceType)] = &[(Read, Group), (Read, Topic)];
const GROUP_VIEWER: &[(Operation, ResourceType)] = &[(Describe, Group), (Describe, Topic)];
const BROKER: &[(Operation, ResourceType)] = &[(ClusterAction, Cluster)];
const DESCRIBE_CLUSTER: &[(Operation, ResourceType)] = &[(Describe, Cluster)];
const ALTER_CLUSTER: &[(Operation, ResourceType)] = &[(Alter, Cluster)];
const DESCRIBE_CONFIGS: &[(Operation, ResourceType)] = &[
    (DescribeConfigs, Cluster),
    (DescribeConfigs, Topic),
    (DescribeConfigs, Group),
];
const ALTER_CONFIGS: &[(Operation, ResourceType)] =
    &[(AlterConfigs, Cluster), (AlterConfigs, Topic), (AlterConfigs, Group)];

#[rustfmt::skip]
pub(super) const POLICIES: &[ApiPolicy] = &[
    api(Api::Produce, &[(Write, Topic), (Write, TransactionalId)]),
    // A replica fetch needs ClusterAction instead of Read.
    api(Api::Fetch, &[(Read, Topic), (ClusterAction, Cluster)]),
    api(Api::ListOffsets, &[(Describe, Topic)]),
    // Auto-creation also needs the permission of CreateTopics.
    api(Api::Metadata, &[(Describe, Topic)]),
    api(Api::OffsetCommit, CONSUMER).audited(audit_events::offset_commit),
    api(Api::OffsetFetch, GROUP_VIEWER),
    // The key type selects one of these.
    api(Api::FindCoordinator, &[(Describe, Group), (Describe, TransactionalId), (ClusterAction, Cluster)]),
    api(Api::JoinGroup, MEMBER),
    api(Api::Heartbeat, MEMBER),
    api(Api::LeaveGroup, MEMBER).audited(audit_events::leave_group),
    api(Api::SyncGroup, MEMBER),
    api(Api::DescribeGroups, &[(Describe, Group)]),
    api(Api::ListGroups, &[(Describe, Group)]).or_on_cluster(Describe),
    api(Api::SaslHandshake, &[]),
    api(Api::ApiVersions, &[]),
    api(Api::CreateTopics, &[(Create, Topic)]).or_on_cluster(Create).audited(audit_events::create_topics),
    api(Api::DeleteTopics, &[(Delete, Topic)]).or_on_cluster(Delete).audited(audit_events::delete_topics),
    api(Api::DeleteRecords, &[(Delete, Topic)]).audited(audit_events::delete_records),
    // Without a transactional id: IdempotentWrite on the cluster, or Write on any topic.
    api(Api::InitProducerId, &[(Write, TransactionalId), (IdempotentWrite, Cluster), (Write, Topic)]),
    api(Api::OffsetForLeaderEpoch, &[(Describe, Topic)]).or_on_cluster(ClusterAction),
    // The inter-broker versions need only ClusterAction.
    api(Api::AddPartitionsToTxn, &[(Write, TransactionalId), (Write, Topic), (ClusterAction, Cluster)]),
    api(Api::AddOffsetsToTxn, &[(Write, TransactionalId), (Read, Group)]),
    api(Api::EndTxn, &[(Write, TransactionalId)]),
    api(Api::WriteTxnMarkers, BROKER).or_on_cluster(Alter).audited(audit_events::write_txn_markers),
    api(Api::TxnOffsetCommit, &[(Write, TransactionalId), (Read, Group), (Read, Topic)]),
    api(Api::DescribeAcls, DESCRIBE_CLUSTER).deny_with(denied::describe_acls),
    api(Api::CreateAcls, ALTER_CLUSTER).deny_with(denied::create_acls).audited(audit_events::create_acls),
    api(Api::DeleteAcls, ALTER_CLUSTER).deny_with(denied::delete_acls).audited(audit_events::delete_acls),
    api(Api::DescribeConfigs, DESCRIBE_CONFIGS),
    api(Api::AlterConfigs, ALTER_CONFIGS).audited(audit_events::alter_configs),
    api(Api::AlterReplicaLogDirs, ALTER_CLUSTER).deny_with(denied::alter_replica_log_dirs).audited(audit_events::move_replicas),
    api(Api::DescribeLogDirs, DESCRIBE_CLUSTER).deny_with(denied::describe_log_dirs),
    api(Api::SaslAuthenticate, &[]),
    api(Api::CreatePartitions, &[(Alter, Topic)]).audited(audit_events::create_partitions),
    // Required only if the owner is not the caller.
    api(Api::CreateDelegationToken, &[(CreateTokens, User)]).audited(audit_events::create_token),
    // The token itself lists who may renew or expire it.
    api(Api::RenewDelegationToken, &[]).audited(audit_events::renew_token),
    api(Api::ExpireDelegationToken, &[]).audited(audit_events::expire_token),
    // Either permission reveals other users' tokens.
    api(Api::DescribeDelegationToken, &[(Describe, DelegationToken), (DescribeTokens, User)]),
    api(Api::DeleteGroups, &[(Delete, Group)]).audited(audit_events::delete_groups),
    api(Api::ElectLeaders, ALTER_CLUSTER).deny_with(denied::elect_leaders).audited(audit_events::elect_leaders),
    api(Api::IncrementalAlterConfigs, ALTER_CONFIGS).audited(audit_events::incremental_alter_configs),
    api(Api::AlterPartitionReassignments, ALTER_CLUSTER).deny_with(denied::reassign).audited(audit_events::reassign),
    api(Api::ListPartitionReassignments, DESCRIBE_CLUSTER).deny_with(denied::list_reassignments),
    api(Api::OffsetDelete, &[(Delete, Group), (Read, Topic)]).audited(audit_events::offset_delete),
    api(Api::DescribeClientQuotas, &[(DescribeConfigs, Cluster)]).deny_with(denied::describe_quotas),
    api(Api::AlterClientQuotas, &[(AlterConfigs, Cluster)]).deny_with(denied::alter_quotas).audited(audit_events::alter_quotas),
    api(Api::DescribeUserScramCredentials, DESCRIBE_CLUSTER).deny_with(denied::describe_users),
    api(Api::AlterUserScramCredentials, ALTER_CLUSTER).deny_with(denied::alter_users).audited(audit_events::alter_users),
    api(Api::DescribeQuorum, DESCRIBE_CLUSTER).deny_with(denied::describe_quorum),
    api(Api::UpdateFeatures, ALTER_CLUSTER).deny_with(denied::update_features).audited(audit_events::update_features),
    // Required only for the authorized operations in the response.
    api(Api::DescribeCluster, DESCRIBE_CLUSTER),
    api(Api::DescribeProducers, &[(Read, Topic)]),
    api(Api::UnregisterBroker, ALTER_CLUSTER).deny_with(denied::unregister_broker).audited(audit_events::unregister_broker),
    api(Api::DescribeTransactions, &[(Describe, TransactionalId), (Describe, Topic)]),
    api(Api::ListTransactions, &[(Describe, TransactionalId)]),
    api(Api::ConsumerGroupHeartbeat, SUBSCRIBER),
    api(Api::ConsumerGroupDescribe, GROUP_VIEWER),
    api(Api::GetTelemetrySubscriptions, &[]),
    api(Api::PushTelemetry, &[]),
    api(Api::ListConfigResources, &[(DescribeConfigs, Cluster)]).deny_with(denied::list_config_resources),
    api(Api::DescribeTopicPartitions, &[(Describe, Topic)]),
    api(Api::ShareGroupHeartbeat, SUBSCRIBER),
    api(Api::ShareGroupDescribe, GROUP_VIEWER),
    api(Api::ShareFetch, CONSUMER),
    api(Api::ShareAcknowledge, CONSUMER),
    api(Api::AddRaftVoter, ALTER_CLUSTER).deny_with(denied::add_raft_voter).audited(audit_events::add_raft_voter),
    api(Api::RemoveRaftVoter, ALTER_CLUSTER).deny_with(denied::remove_raft_voter).audited(audit_events::remove_raft_voter),
    api(Api::InitializeShareGroupState, BROKER),
    api(Api::ReadShareGroupState, BROKER),
    api(Api::WriteShareGroupState, BROKER),
    api(Api::DeleteShareGroupState, BROKER),
    api(Api::ReadShareGroupStateSummary, BROKER),
    // Internal topics are created through CreateTopics, with the member's permissions.
    raw_api(STREAMS_GROUP_HEARTBEAT, SUBSCRIBER),
    raw_api(STREAMS_GROUP_DESCRIBE, GROUP_VIEWER),
    api(Api::DescribeShareGroupOffsets, GROUP_VIEWER),
    api(Api::AlterShareGroupOffsets, CONSUMER).audited(audit_events::alter_share_offsets),
    api(Api::DeleteShareGroupOffsets, &[(Delete, Group), (Read, Topic)]).audited(audit_events::delete_share_offsets),
    raw_api(STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE, MEMBER),
    raw_api(UNREGISTER_CONTROLLER, ALTER_CLUSTER).deny_with(denied::unregister_broker).audited(audit_events::unregister_controller),
];

pub(super) fn policy(key: i16) -> Option<&'static ApiPolicy> {
    static BY_KEY: LazyLock<[Option<&ApiPolicy>; KEY_SLOTS]> =
        LazyLock::new(|| std::array::from_fn(|key| POLICIES.iter().find(|policy| policy.key as usize == key)));
    *BY_KEY.get(usize::try_from(key).ok()?)?
}

const fn api(key: Api, required: &'static [(Operation, ResourceType)]) -> ApiPolicy {
    raw_api(key as i16, required)
}

const fn raw_api(key: i16, required: &'static [(Operation, ResourceType)]) -> ApiPolicy {
    ApiPolicy {
        key,
        required,
        or_on_cluster: None,
        deny: None,
        events: None,
    }
}

impl ApiPolicy {
    pub(super) fn needs(&self, resource: ResourceType) -> Option<Operation> {
        self.required
            .iter()
            .find_map(|(operation, needs)| (*needs == resource).then_some(*operation))
    }

    const fn or_on_cluster(self, operation: Operation) -> Self {
        ApiPolicy {
            or_on_cluster: Some(operation),
            ..self
        }
    }

    const fn deny_with(self, deny: DenyFn) -> Self {
        ApiPolicy {
            deny: Some(deny),
            ..self
        }
    }

    const fn audited(self, events: ReadEvents) -> Self {
        ApiPolicy {
            events: Some(events),
            ..self
        }
    }
}
