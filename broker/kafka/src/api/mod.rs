//! One file per Kafka API, and the dispatcher.
//!
//! Invariant: every API that ApiVersions advertises has a handler in [`HANDLERS`], at the versions of
//! [`weir_wire::versions::APIS`]. Only the client metrics APIs and the cluster-only APIs may have a handler without
//! being advertised. A request for an API without a handler closes the connection, as in Kafka.
//!
//! To add an API, create `api/<name>.rs` with `pub(super) fn handle(context: &Arc<Context>, request: Request) ->
//! Outcome`, and add it to [`HANDLERS`] and to the permissions table in [`guard`]. Without the latter it is not served.

/// Like `?` for a handler: unwraps a decoded request or a passed check, or returns the [`Outcome`] that closes the connection.
macro_rules! or_close {
    ($result:expr) => {
        match $result {
            Ok(value) => value,
            Err(error) => return error.into(),
        }
    };
}

mod acls;
mod alter_client_quotas;
mod alter_configs;
mod alter_partition_reassignments;
mod alter_replica_log_dirs;
mod api_versions;
mod audit_writer;
mod cluster_view;
mod config_validation;
mod consumer_groups;
mod controller_listener;
mod coordinator_runtime;
mod create_partitions;
mod create_topics;
mod dead_letter_topic;
mod delegation_tokens;
mod delete_groups;
mod delete_records;
mod delete_topics;
mod describe_client_quotas;
mod describe_cluster;
mod describe_configs;
mod describe_groups;
mod describe_log_dirs;
mod describe_producers;
mod describe_quorum;
mod describe_topic_partitions;
mod elect_leaders;
mod fetch;
mod fetch_interrupt;
mod find_coordinator;
mod forward;
mod get_telemetry_subscriptions;
mod group_descriptions;
mod group_members;
mod group_response;
mod guard;
mod heartbeat;
mod incremental_alter_configs;
mod init_producer_id;
mod join_group;
mod leader_epoch_check;
mod leader_hints;
mod leave_group;
mod list_config_resources;
mod list_groups;
mod list_offsets;
mod list_partition_reassignments;
mod metadata;
mod metadata_change;
mod new_unique_indexes;
mod offset_commit;
mod offset_delete;
mod offset_fetch;
mod offset_for_leader_epoch;
mod own_topics;
mod partition_lookup;
mod produce;
mod push_telemetry;
mod raft_voters;
mod rejected_records;
mod remote_epochs;
mod response_budget;
mod sasl_disabled;
mod share;
mod share_groups;
mod streams;
mod sync_group;
mod throttle;
mod transactions;
mod unregister_broker;
mod unregister_controller;
mod update_features;
mod users;
mod view_owner;

#[cfg(test)]
mod coordinator_tests;
#[cfg(test)]
mod node_tests;
#[cfg(any(test, feature = "test-support"))]
pub mod test_node;
#[cfg(test)]
mod topic_churn_tests;

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::Encodable;
use node::Node;
use tokio::sync::Semaphore;
use uuid::Uuid;
use weir_config::BrokerConfig;
use weir_coordinator::coordinator::Coordinators;
use weir_coordinator::service::share::SharePartitionManager;
use weir_metrics::LimitCounters;
use weir_network::audit::Audit;
use weir_network::authentication::reload::Authenticators;
use weir_network::authorization::{Access, STALE_ACLS};
use weir_network::broker_context::BrokerContext;
use weir_network::connection::{Outcome, Request, Service};
use weir_network::peers::Cluster;
use weir_network::quotas::Quotas;
use weir_registry::{Registry, RegistryContext};
use weir_wire::ApiSpec;
use weir_wire::versions::{APIS, KEY_SLOTS};

use crate::fetch_session::FetchSessions;
use crate::loggers::Loggers;
use crate::telemetry::ClientTelemetry;
use fetch_interrupt::FetchInterrupter;
use init_producer_id::ProducerIds;
use produce::ValidationPool;

/// Handles one request. Runs on the connection's task, in arrival order, and must not block: it returns slow work as
/// [`Outcome::Later`].
type Handler = fn(&Arc<Context>, Request) -> Outcome;

/// Every API that is served, ordered by key.
const HANDLERS: &[(ApiKey, Handler)] = &[
    (ApiKey::Produce, produce::handle),
    (ApiKey::Fetch, fetch::handle),
    (ApiKey::ListOffsets, list_offsets::handle),
    (ApiKey::Metadata, metadata::handle),
    (ApiKey::OffsetCommit, offset_commit::handle),
    (ApiKey::OffsetFetch, offset_fetch::handle),
    (ApiKey::FindCoordinator, find_coordinator::handle),
    (ApiKey::JoinGroup, join_group::handle),
    (ApiKey::Heartbeat, heartbeat::handle),
    (ApiKey::LeaveGroup, leave_group::handle),
    (ApiKey::SyncGroup, sync_group::handle),
    (ApiKey::DescribeGroups, describe_groups::handle),
    (ApiKey::ListGroups, list_groups::handle),
    (ApiKey::SaslHandshake, sasl_disabled::handshake),
    (ApiKey::ApiVersions, api_versions::handle),
    (ApiKey::CreateTopics, create_topics::handle),
    (ApiKey::DeleteTopics, delete_topics::handle),
    (ApiKey::DeleteRecords, delete_records::handle),
    (ApiKey::InitProducerId, init_producer_id::handle),
    (ApiKey::OffsetForLeaderEpoch, offset_for_leader_epoch::handle),
    (ApiKey::AddPartitionsToTxn, transactions::add_partitions_to_txn::handle),
    (ApiKey::AddOffsetsToTxn, transactions::add_offsets_to_txn::handle),
    (ApiKey::EndTxn, transactions::end_txn::handle),
    (ApiKey::WriteTxnMarkers, transactions::write_txn_markers::handle),
    (ApiKey::TxnOffsetCommit, transactions::txn_offset_commit::handle),
    (ApiKey::DescribeAcls, acls::describe),
    (ApiKey::CreateAcls, acls::create),
    (ApiKey::DeleteAcls, acls::delete),
    (ApiKey::DescribeConfigs, describe_configs::handle),
    (ApiKey::AlterConfigs, alter_configs::handle),
    (ApiKey::AlterReplicaLogDirs, alter_replica_log_dirs::handle),
    (ApiKey::DescribeLogDirs, describe_log_dirs::handle),
    (ApiKey::SaslAuthenticate, sasl_disabled::authenticate),
    (ApiKey::CreatePartitions, create_partitions::handle),
    (ApiKey::CreateDelegationToken, delegation_tokens::create),
    (ApiKey::RenewDelegationToken, delegation_tokens::renew),
    (ApiKey::ExpireDelegationToken, delegation_tokens::expire),
    (ApiKey::DescribeDelegationToken, delegation_tokens::describe),
    (ApiKey::DeleteGroups, delete_groups::handle),
    (ApiKey::ElectLeaders, elect_leaders::handle),
    (ApiKey::IncrementalAlterConfigs, incremental_alter_configs::handle),
    (
        ApiKey::AlterPartitionReassignments,
        alter_partition_reassignments::handle,
    ),
    (ApiKey::ListPartitionReassignments, list_partition_reassignments::handle),
    (ApiKey::OffsetDelete, offset_delete::handle),
    (ApiKey::DescribeClientQuotas, describe_client_quotas::handle),
    (ApiKey::AlterClientQuotas, alter_client_quotas::handle),
    (ApiKey::DescribeUserScramCredentials, users::describe),
    (ApiKey::AlterUserScramCredentials, users::alter),
    (ApiKey::DescribeQuorum, describe_quorum::handle),
    (ApiKey::UpdateFeatures, update_features::handle),
    (ApiKey::DescribeCluster, describe_cluster::handle),
    (ApiKey::DescribeProducers, describe_producers::handle),
    (ApiKey::UnregisterBroker, unregister_broker::handle),
    (
        ApiKey::DescribeTransactions,
        transactions::describe_transactions::handle,
    ),
    (ApiKey::ListTransactions, transactions::list_transactions::handle),
    (ApiKey::ConsumerGroupHeartbeat, consumer_groups::heartbeat::handle),
    (ApiKey::ConsumerGroupDescribe, consumer_groups::describe::handle),
    (ApiKey::GetTelemetrySubscriptions, get_telemetry_subscriptions::handle),
    (ApiKey::PushTelemetry, push_telemetry::handle),
    (ApiKey::ListConfigResources, list_config_resources::handle),
    (ApiKey::DescribeTopicPartitions, describe_topic_partitions::handle),
    (ApiKey::ShareGroupHeartbeat, share_groups::heartbeat::handle),
    (ApiKey::ShareGroupDescribe, share_groups::describe::handle),
    (ApiKey::ShareFetch, share::share_fetch::handle),
    (ApiKey::ShareAcknowledge, share::share_fetch::handle),
    (ApiKey::AddRaftVoter, raft_voters::add),
    (ApiKey::RemoveRaftVoter, raft_voters::remove),
    (ApiKey::InitializeShareGroupState, share::share_group_state::handle),
    (ApiKey::ReadShareGroupState, share::share_group_state::handle),
    (ApiKey::WriteShareGroupState, share::share_group_state::handle),
    (ApiKey::DeleteShareGroupState, share::share_group_state::handle),
    (ApiKey::ReadShareGroupStateSummary, share::share_group_state::handle),
    (
        ApiKey::DescribeShareGroupOffsets,
        share_groups::describe_offsets::handle,
    ),
    (ApiKey::AlterShareGroupOffsets, share_groups::change_offsets::alter),
    (ApiKey::DeleteShareGroupOffsets, share_groups::change_offsets::delete),
    (ApiKey::StreamsGroupHeartbeat, streams::heartbeat::handle),
    (ApiKey::StreamsGroupDescribe, streams::describe::handle),
    (
        ApiKey::StreamsGroupTopologyDescriptionUpdate,
        streams::topology_description::handle,
    ),
    (ApiKey::UnregisterController, unregister_controller::handle),
];

/// The state shared by all handlers.
#[derive(Debug)]
pub struct Context {
    pub node: Arc<Node>,
    /// The current broker configuration, including dynamic overrides.
    pub config: Arc<ArcSwap<BrokerConfig>>,
    /// Authorizes requests against the ACLs.
    pub access: Arc<Access>,
    /// The same ACLs for other protocols, whose streams must end if the metadata becomes stale.
    gateway_access: Arc<Access>,
    /// The audit log. Register it with [`weir_metrics::Metrics`], and run [`Context::write_audit`].
    pub audit: Arc<Audit>,
    /// Serializes writes to the audit log.
    audit_lock: Semaphore,
    pub fetch_sessions: FetchSessions,
    /// This node's coordinators. Register them as an observer of the node.
    pub coordinators: Arc<Coordinators>,
    /// Counts how often each limit was reached. Register it with [`weir_metrics::Metrics`].
    pub limits: Arc<LimitCounters>,
    /// Counts the records that tables rejected. Register it with [`weir_metrics::Metrics`].
    pub rejected_records: Arc<rejected_records::RejectedRecords>,
    /// Client metrics. Register them as an observer of the node and with [`weir_metrics::Metrics`].
    pub telemetry: Arc<ClientTelemetry>,
    /// Client quotas. Register them with the server and with [`weir_metrics::Metrics`].
    pub quotas: Arc<Quotas>,
    /// The log levels, which can be changed at run time.
    pub loggers: Loggers,
    /// The connections to other nodes. `None` on a standalone broker.
    pub cluster: Option<Arc<Cluster>>,
    /// The listeners' TLS and SASL authenticators. Set during startup.
    pub listener_authenticators: OnceLock<Arc<Authenticators>>,
    /// The schema registry. Set during startup.
    pub registry: OnceLock<Arc<Registry>>,
    /// The cluster links. Set after they have started.
    pub links: OnceLock<Arc<link::Links>>,
    /// The stalls found in the watchdog's last sample.
    pub stalls: ArcSwap<Vec<client::admin::StallReport>>,
    /// The partitions that this node has recovered uncleanly as controller.
    pub unclean_recoveries: AtomicU64,
    /// The table engine. Set after the gateways have started.
    pub tables: OnceLock<std::sync::Weak<tables::Tables>>,
    /// The name of the controller listener, if the node can have one.
    controller_listener: Option<String>,
    fetch_interrupter: FetchInterrupter,
    reads_ahead: Arc<Semaphore>,
    producer_ids: ProducerIds,
    share_partitions: SharePartitionManager<Context>,
    /// Allows one PushTelemetry request to be decoded at a time.
    telemetry_permits: Semaphore,
    /// Limits how many groups' subscription regexes are matched against the topics concurrently.
    regex_permits: Semaphore,
    /// Limits how many regex lookups are queued or running.
    regex_queue: Arc<Semaphore>,
    /// Limits how many streams groups create internal topics concurrently.
    creation_permits: Arc<Semaphore>,
    validation_pool: Arc<ValidationPool>,
}

impl Context {
    /// `config` is the startup configuration. To apply dynamic changes to [`Context::config`], register
    /// [`crate::live_config::LiveConfig`] as an observer of the node, followed by [`Context::coordinators`].
    pub fn new(node: Arc<Node>, config: Arc<BrokerConfig>) -> Self {
        let limits = Arc::new(LimitCounters::default());
        let settings = crate::live_config::coordinator_settings(&config).counted_in(&limits);
        let coordinators = Coordinators::new(&node, settings, Arc::new(Uuid::new_v4));
        let audit = Arc::new(Audit::new(&config.access, node.clock().clone()));
        let access = Access::new(node.clone(), config.access.policy.clone(), audit.clone());
        Context {
            // `Api::dispatch` checks for stale metadata.
            access: Arc::new(access.for_admitted_requests()),
            gateway_access: Arc::new(access),
            audit,
            audit_lock: Semaphore::new(1),
            controller_listener: controller_listener::name(&config),
            quotas: Arc::new(Quotas::new(node.clone(), &config.network.quotas)),
            telemetry: Arc::new(ClientTelemetry::new(limits.clone()).with_clock(node.clock().clone())),
            node,
            fetch_sessions: FetchSessions::new(
                config.network.max_incremental_fetch_session_cache_slots,
                config.network.max_fetch_session_partitions,
            )
            .counted_in(limits.clone()),
            share_partitions: SharePartitionManager::new(
                config.shares.max_sessions,
                config.network.max_fetch_session_partitions,
            ),
            config: Arc::new(ArcSwap::new(config)),
            coordinators: Arc::new(coordinators),
            telemetry_permits: Semaphore::new(1),
            regex_permits: Semaphore::new(2),
            regex_queue: Arc::new(Semaphore::new(64)),
            creation_permits: Arc::new(Semaphore::new(16)),
            limits,
            rejected_records: Arc::default(),
            loggers: Loggers::default(),
            cluster: None,
            listener_authenticators: OnceLock::new(),
            registry: OnceLock::new(),
            links: OnceLock::new(),
            stalls: ArcSwap::default(),
            unclean_recoveries: AtomicU64::new(0),
            tables: OnceLock::new(),
            fetch_interrupter: FetchInterrupter::default(),
            reads_ahead: Arc::new(Semaphore::new(fetch::MAX_READS_AHEAD)),
            producer_ids: ProducerIds::default(),
            validation_pool: Arc::default(),
        }
    }

    pub fn with_loggers(mut self, loggers: Loggers) -> Self {
        self.loggers = loggers;
        self
    }

    /// Sets the cluster that this node belongs to.
    pub fn with_cluster(mut self, cluster: Option<Arc<Cluster>>) -> Self {
        self.cluster = cluster;
        self
    }

    /// Waits for the pending appends of closed connections. Call it after closing them, before stopping the node.
    pub async fn stop(&self) {
        self.validation_pool.close().await;
    }
}

impl BrokerContext for Context {
    fn node(&self) -> &Arc<Node> {
        &self.node
    }

    fn config(&self) -> Arc<BrokerConfig> {
        self.config.load_full()
    }

    #[expect(clippy::misnamed_getters, reason = "the field `access` is for Kafka requests")]
    fn access(&self) -> &Arc<Access> {
        &self.gateway_access
    }

    fn audit(&self) -> &Arc<Audit> {
        &self.audit
    }

    fn quotas(&self) -> &Arc<Quotas> {
        &self.quotas
    }

    fn tables(&self) -> Option<Arc<tables::Tables>> {
        self.tables.get()?.upgrade()
    }
}

impl RegistryContext for Context {
    fn registry(&self) -> Option<&Arc<Registry>> {
        self.registry.get()
    }
}

/// The service behind every connection: hands each request to the handler of its API.
pub struct Api {
    context: Arc<Context>,
    handlers: [Option<Handler>; KEY_SLOTS],
}

impl Api {
    pub fn new(context: Arc<Context>) -> Self {
        let mut handlers = [None; KEY_SLOTS];
        for (key, handler) in self::handlers() {
            handlers[key as usize] = guard::guarded_handler(&context, key, handler);
        }
        Self { context, handlers }
    }

    fn dispatch(&self, request: Request) -> Outcome {
        let api = request.header.api;
        if self.context.access.is_stale_for(&request.connection) {
            // Clients treat an authorization error as fatal, but try another broker after a disconnect.
            return Outcome::Close(STALE_ACLS.into());
        }
        if controller_listener::is_origin_of(&self.context, &request) && !controller_listener::serves_api(api) {
            return Outcome::Close(format!("API {} is not served on the controller listener", api.name).into());
        }
        let Some(handler) = self.handlers.get(api.key as usize).copied().flatten() else {
            return Outcome::Close(format!("API {} is not supported", api.name).into());
        };
        let new_indexes = new_unique_indexes::NewUniqueIndexes::announce(&self.context, &request);
        let outcome = match config_validation::change_to_validate(&self.context, &request) {
            Some(change) => config_validation::validate(&self.context, request, change, handler),
            None => forward::route(&self.context, request, handler),
        };
        match new_indexes {
            Some(indexes) => indexes.confirm(outcome),
            None => outcome,
        }
    }
}

impl Service for Api {
    fn call(&self, request: Request) -> Outcome {
        match self.context.quota_client(&request) {
            None => self.dispatch(request),
            Some(client) => throttle::handle_with_quotas(client, request, |request| self.dispatch(request)),
        }
    }

    fn drain(&self) {
        self.context.fetch_interrupter.interrupt_all();
    }

    fn on_memory_pressure(&self) {
        self.context.fetch_interrupter.signal_memory_pressure();
    }
}

/// Encodes a response. `failed` marks a response that has an error code at any nesting level.
fn reply(request: &Request, body: &impl Encodable, failed: bool) -> Outcome {
    group_response::encode(&request.header, body, failed)
}

fn handlers() -> impl Iterator<Item = (i16, Handler)> {
    HANDLERS.iter().map(|(key, handler)| (*key as i16, *handler))
}

/// The APIs that have a handler, ordered by key.
fn served_apis() -> impl Iterator<Item = &'static ApiSpec> {
    APIS.iter().filter(|spec| handlers().any(|(key, _)| key == spec.key))
}

#[cfg(test)]
mod tests {
    use weir_wire::versions;

    use super::*;

    #[test]
    fn every_handler_has_exactly_one_version_entry() {
        assert!(handlers().all(|(key, _)| versions::by_key(key).is_some()));
        assert_eq!(served_apis().count(), handlers().count());
    }
}
