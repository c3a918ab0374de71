//! The permissions that each API requires, as in Apache Kafka 4.4. Documented in `docs/security/authorization.md`.

use std::sync::LazyLock;

use kafka_protocol::messages::ApiKey as Api;
use kafka_protocol::messages::{
    AddRaftVoterResponse, DescribeAclsResponse, DescribeQuorumResponse, RemoveRaftVoterResponse,
    UnregisterBrokerResponse, UnregisterControllerResponse, UpdateFeaturesResponse,
};
use security::acl::Operation::{self, *};
use security::acl::ResourceType::{self, *};
use weir_wire::versions::KEY_SLOTS;

use super::audit_events::{self, AuditEventExtractor};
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
    pub(super) events: Option<AuditEventExtractor>,
}

const READ_GROUP: &[(Operation, ResourceType)] = &[(Read, Group)];
const READ_GROUP_DESCRIBE_TOPIC: &[(Operation, ResourceType)] = &[(Read, Group), (Describe, Topic)];
const READ_GROUP_AND_TOPIC: &[(Operation, ResourceType)] = &[(Read, Group), (Read, Topic)];
const DESCRIBE_GROUP_AND_TOPIC: &[(Operation, ResourceType)] = &[(Describe, Group), (Describe, Topic)];
const CLUSTER_ACTION: &[(Operation, ResourceType)] = &[(ClusterAction, Cluster)];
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
    api_policy(Api::Produce, &[(Write, Topic), (Write, TransactionalId)]),
    // A replica fetch needs ClusterAction instead of Read.
    api_policy(Api::Fetch, &[(Read, Topic), (ClusterAction, Cluster)]),
    api_policy(Api::ListOffsets, &[(Describe, Topic)]),
    // Auto-creation also needs the permission of CreateTopics.
    api_policy(Api::Metadata, &[(Describe, Topic)]),
    api_policy(Api::OffsetCommit, READ_GROUP_AND_TOPIC).audited(audit_events::offset_commit),
    api_policy(Api::OffsetFetch, DESCRIBE_GROUP_AND_TOPIC),
    // The key type selects one of these.
    api_policy(Api::FindCoordinator, &[(Describe, Group), (Describe, TransactionalId), (ClusterAction, Cluster)]),
    api_policy(Api::JoinGroup, READ_GROUP),
    api_policy(Api::Heartbeat, READ_GROUP),
    api_policy(Api::LeaveGroup, READ_GROUP).audited(audit_events::leave_group),
    api_policy(Api::SyncGroup, READ_GROUP),
    api_policy(Api::DescribeGroups, &[(Describe, Group)]),
    api_policy(Api::ListGroups, &[(Describe, Group)]).or_cluster_permission(Describe),
    api_policy(Api::SaslHandshake, &[]),
    api_policy(Api::ApiVersions, &[]),
    api_policy(Api::CreateTopics, &[(Create, Topic)]).or_cluster_permission(Create).audited(audit_events::create_topics),
    api_policy(Api::DeleteTopics, &[(Delete, Topic)]).or_cluster_permission(Delete).audited(audit_events::delete_topics),
    api_policy(Api::DeleteRecords, &[(Delete, Topic)]).audited(audit_events::delete_records),
    // Without a transactional id: IdempotentWrite on the cluster, or Write on any topic.
    api_policy(Api::InitProducerId, &[(Write, TransactionalId), (IdempotentWrite, Cluster), (Write, Topic)]),
    api_policy(Api::OffsetForLeaderEpoch, &[(Describe, Topic)]).or_cluster_permission(ClusterAction),
    // The inter-broker versions need only ClusterAction.
    api_policy(Api::AddPartitionsToTxn, &[(Write, TransactionalId), (Write, Topic), (ClusterAction, Cluster)]),
    api_policy(Api::AddOffsetsToTxn, &[(Write, TransactionalId), (Read, Group)]),
    api_policy(Api::EndTxn, &[(Write, TransactionalId)]),
    api_policy(Api::WriteTxnMarkers, CLUSTER_ACTION).or_cluster_permission(Alter).audited(audit_events::write_txn_markers),
    api_policy(Api::TxnOffsetCommit, &[(Write, TransactionalId), (Read, Group), (Read, Topic)]),
    api_policy(Api::DescribeAcls, DESCRIBE_CLUSTER).deny_with(denied::top_level::<DescribeAclsResponse>),
    api_policy(Api::CreateAcls, ALTER_CLUSTER).deny_with(denied::create_acls).audited(audit_events::create_acls),
    api_policy(Api::DeleteAcls, ALTER_CLUSTER).deny_with(denied::delete_acls).audited(audit_events::delete_acls),
    api_policy(Api::DescribeConfigs, DESCRIBE_CONFIGS),
    api_policy(Api::AlterConfigs, ALTER_CONFIGS).audited(audit_events::alter_configs),
    api_policy(Api::AlterReplicaLogDirs, ALTER_CLUSTER).deny_with(denied::alter_replica_log_dirs).audited(audit_events::move_replicas),
    api_policy(Api::DescribeLogDirs, DESCRIBE_CLUSTER).deny_with(denied::describe_log_dirs),
    api_policy(Api::SaslAuthenticate, &[]),
    api_policy(Api::CreatePartitions, &[(Alter, Topic)]).audited(audit_events::create_partitions),
    // Required only if the owner is not the caller.
    api_policy(Api::CreateDelegationToken, &[(CreateTokens, User)]).audited(audit_events::create_token),
    // The token itself lists who may renew or expire it.
    api_policy(Api::RenewDelegationToken, &[]).audited(audit_events::renew_token),
    api_policy(Api::ExpireDelegationToken, &[]).audited(audit_events::expire_token),
    // Either permission reveals other users' tokens.
    api_policy(Api::DescribeDelegationToken, &[(Describe, DelegationToken), (DescribeTokens, User)]),
    api_policy(Api::DeleteGroups, &[(Delete, Group)]).audited(audit_events::delete_groups),
    api_policy(Api::ElectLeaders, ALTER_CLUSTER).deny_with(denied::elect_leaders).audited(audit_events::elect_leaders),
    api_policy(Api::IncrementalAlterConfigs, ALTER_CONFIGS).audited(audit_events::incremental_alter_configs),
    api_policy(Api::AlterPartitionReassignments, ALTER_CLUSTER).deny_with(denied::reassign).audited(audit_events::reassign),
    api_policy(Api::ListPartitionReassignments, DESCRIBE_CLUSTER).deny_with(denied::list_reassignments),
    api_policy(Api::OffsetDelete, &[(Delete, Group), (Read, Topic)]).audited(audit_events::offset_delete),
    api_policy(Api::DescribeClientQuotas, &[(DescribeConfigs, Cluster)]).deny_with(denied::describe_quotas),
    api_policy(Api::AlterClientQuotas, &[(AlterConfigs, Cluster)]).deny_with(denied::alter_quotas).audited(audit_events::alter_quotas),
    api_policy(Api::DescribeUserScramCredentials, DESCRIBE_CLUSTER).deny_with(denied::describe_users),
    api_policy(Api::AlterUserScramCredentials, ALTER_CLUSTER).deny_with(denied::alter_users).audited(audit_events::alter_users),
    api_policy(Api::DescribeQuorum, DESCRIBE_CLUSTER).deny_with(denied::top_level::<DescribeQuorumResponse>),
    api_policy(Api::UpdateFeatures, ALTER_CLUSTER).deny_with(denied::top_level::<UpdateFeaturesResponse>).audited(audit_events::update_features),
    // Required only for the authorized operations in the response.
    api_policy(Api::DescribeCluster, DESCRIBE_CLUSTER),
    api_policy(Api::DescribeProducers, &[(Read, Topic)]),
    api_policy(Api::UnregisterBroker, ALTER_CLUSTER).deny_with(denied::top_level::<UnregisterBrokerResponse>).audited(audit_events::unregister_broker),
    api_policy(Api::DescribeTransactions, &[(Describe, TransactionalId), (Describe, Topic)]),
    api_policy(Api::ListTransactions, &[(Describe, TransactionalId)]),
    api_policy(Api::ConsumerGroupHeartbeat, READ_GROUP_DESCRIBE_TOPIC),
    api_policy(Api::ConsumerGroupDescribe, DESCRIBE_GROUP_AND_TOPIC),
    api_policy(Api::GetTelemetrySubscriptions, &[]),
    api_policy(Api::PushTelemetry, &[]),
    api_policy(Api::ListConfigResources, &[(DescribeConfigs, Cluster)]).deny_with(denied::list_config_resources),
    api_policy(Api::DescribeTopicPartitions, &[(Describe, Topic)]),
    api_policy(Api::ShareGroupHeartbeat, READ_GROUP_DESCRIBE_TOPIC),
    api_policy(Api::ShareGroupDescribe, DESCRIBE_GROUP_AND_TOPIC),
    api_policy(Api::ShareFetch, READ_GROUP_AND_TOPIC),
    api_policy(Api::ShareAcknowledge, READ_GROUP_AND_TOPIC),
    api_policy(Api::AddRaftVoter, ALTER_CLUSTER).deny_with(denied::top_level::<AddRaftVoterResponse>).audited(audit_events::add_raft_voter),
    api_policy(Api::RemoveRaftVoter, ALTER_CLUSTER).deny_with(denied::top_level::<RemoveRaftVoterResponse>).audited(audit_events::remove_raft_voter),
    api_policy(Api::InitializeShareGroupState, CLUSTER_ACTION),
    api_policy(Api::ReadShareGroupState, CLUSTER_ACTION),
    api_policy(Api::WriteShareGroupState, CLUSTER_ACTION),
    api_policy(Api::DeleteShareGroupState, CLUSTER_ACTION),
    api_policy(Api::ReadShareGroupStateSummary, CLUSTER_ACTION),
    // Internal topics are created through CreateTopics, with the member's permissions.
    api_policy(Api::StreamsGroupHeartbeat, READ_GROUP_DESCRIBE_TOPIC),
    api_policy(Api::StreamsGroupDescribe, DESCRIBE_GROUP_AND_TOPIC),
    api_policy(Api::DescribeShareGroupOffsets, DESCRIBE_GROUP_AND_TOPIC),
    api_policy(Api::AlterShareGroupOffsets, READ_GROUP_AND_TOPIC).audited(audit_events::alter_share_offsets),
    api_policy(Api::DeleteShareGroupOffsets, &[(Delete, Group), (Read, Topic)]).audited(audit_events::delete_share_offsets),
    api_policy(Api::StreamsGroupTopologyDescriptionUpdate, READ_GROUP),
    api_policy(Api::UnregisterController, ALTER_CLUSTER).deny_with(denied::top_level::<UnregisterControllerResponse>).audited(audit_events::unregister_controller),
];

pub(super) fn policy(key: i16) -> Option<&'static ApiPolicy> {
    static POLICIES_BY_API_KEY: LazyLock<[Option<&ApiPolicy>; KEY_SLOTS]> =
        LazyLock::new(|| std::array::from_fn(|key| POLICIES.iter().find(|policy| policy.key as usize == key)));
    *POLICIES_BY_API_KEY.get(usize::try_from(key).ok()?)?
}

const fn api_policy(key: Api, required: &'static [(Operation, ResourceType)]) -> ApiPolicy {
    ApiPolicy {
        key: key as i16,
        required,
        or_on_cluster: None,
        deny: None,
        events: None,
    }
}

impl ApiPolicy {
    pub(super) fn required_operation(&self, resource: ResourceType) -> Option<Operation> {
        self.required
            .iter()
            .find_map(|(operation, needs)| (*needs == resource).then_some(*operation))
    }

    const fn or_cluster_permission(mut self, operation: Operation) -> Self {
        self.or_on_cluster = Some(operation);
        self
    }

    const fn deny_with(mut self, deny: DenyFn) -> Self {
        self.deny = Some(deny);
        self
    }

    const fn audited(mut self, events: AuditEventExtractor) -> Self {
        self.events = Some(events);
        self
    }
}
