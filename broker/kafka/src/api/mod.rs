//! One file per Kafka API, and the dispatcher.
//!
//! Invariant: what ApiVersions advertises has a handler in [`HANDLERS`], at the versions of
//! [`weir_wire::versions::APIS`]; of what has one only the APIs for clients' metrics, and for other brokers, may be left out. A request for
//! anything else closes the connection, as in Kafka.
//!
//! To add an API: a file `api/<name>.rs` with `pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome`,
//! its `mod` line, its line in [`HANDLERS`], and its row in the table of [`guard`], without which it is not served.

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
mod listener_settings;
mod metadata;
mod metadata_change;
mod offset_commit;
mod offset_delete;
mod offset_fetch;
mod offset_for_leader_epoch;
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
#[doc(hidden)]
pub mod test_node;
#[cfg(test)]
mod topic_churn_tests;

use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;
use client::streams::{STREAMS_GROUP_DESCRIBE, STREAMS_GROUP_HEARTBEAT, STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE};
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::Encodable;
use node::Node;
use tokio::sync::Semaphore;
use uuid::Uuid;
use weir_config::BrokerConfig;
use weir_coordinator::coordinator::{CoordinatorSettings, Coordinators};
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
use weir_wire::versions::{APIS, KEY_SLOTS, UNREGISTER_CONTROLLER};

use crate::fetch_session::FetchSessions;
use crate::loggers::Loggers;
use crate::telemetry::ClientTelemetry;
use fetch_interrupt::FetchInterrupter;
use init_producer_id::ProducerIds;
use produce::ValidationPool;

/// Answers one request. Runs on the connection's task, in the order of arrival: it does not block, and what takes longer
/// it returns as [`Outcome::Later`].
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
];

/// Those whose keys the codec does not know.
const NUMBERED_HANDLERS: &[(i16, Handler)] = &[
    (STREAMS_GROUP_HEARTBEAT, streams::heartbeat::handle),
    (STREAMS_GROUP_DESCRIBE, streams::describe::handle),
    (
        STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE,
        streams::topology_description::handle,
    ),
    (UNREGISTER_CONTROLLER, unregister_controller::handle),
];

/// What handlers work on.
#[derive(Debug)]
pub struct Context {
    /// The node: partitions and metadata.
    pub node: Arc<Node>,
    /// The broker's configuration with the dynamic part that is in force.
    pub config: Arc<ArcSwap<BrokerConfig>>,
    /// Who may do what.
    pub access: Arc<Access>,
    /// Who has done what, and who was refused: give it to [`weir_metrics::Metrics`], and run [`Context::write_audit`].
    pub audit: Arc<Audit>,
    /// One writes the audit log at a time.
    audit_turn: Semaphore,
    /// The consumers' incremental fetch sessions.
    pub fetch_sessions: FetchSessions,
    /// The consumer groups and transactions of this node: give them to the node's observers.
    pub coordinators: Arc<Coordinators>,
    /// How often limits were reached: give them to [`weir_metrics::Metrics`].
    pub limits: Arc<LimitCounters>,
    /// Records that tables have rejected: give them to [`weir_metrics::Metrics`].
    pub rejected_records: Arc<rejected_records::RejectedRecords>,
    /// The clients' metrics: give them to the node's observers, and to [`weir_metrics::Metrics`].
    pub telemetry: Arc<ClientTelemetry>,
    /// The clients' quotas: give them to the server, and to [`weir_metrics::Metrics`].
    pub quotas: Arc<Quotas>,
    /// The levels of what is logged.
    pub loggers: Loggers,
    /// The other nodes, where there are any.
    pub cluster: Option<Arc<Cluster>>,
    /// The listeners' TLS and logins, once they are made.
    pub entrances: OnceLock<Arc<Authenticators>>,
    /// The schema registry, once it is made.
    pub registry: OnceLock<Arc<Registry>>,
    /// The links from other clusters, once they run.
    pub links: OnceLock<Arc<link::Links>>,
    /// What the watchdog found in its last sample.
    #[doc(hidden)]
    pub stalls: ArcSwap<Vec<client::admin::StallReport>>,
    /// The tables, once the doors are open.
    pub tables: OnceLock<std::sync::Weak<tables::Tables>>,
    /// The name of the controller listener, if the node can have one.
    controller_listener: Option<String>,
    /// Ends the waiting of fetches.
    patience: FetchInterrupter,
    producer_ids: ProducerIds,
    /// What share groups read here.
    share_partitions: SharePartitionManager<Context>,
    /// One push of metrics is read at a time.
    telemetry_turns: Semaphore,
    /// So many groups' regular expressions are matched against the topics at a time.
    lookup_turns: Semaphore,
    /// So many wait for that, or have their turn.
    lookup_places: Arc<Semaphore>,
    /// So many streams groups have their internal topics made at a time.
    creation_places: Arc<Semaphore>,
    validation_pool: Arc<ValidationPool>,
}

impl Context {
    /// What handlers work on. `config` is the configuration at start; give [`crate::settings::LiveConfig`] to the node's
    /// observers to keep [`Context::config`] as requests change it, and [`Context::coordinators`] behind it.
    pub fn new(node: Arc<Node>, config: Arc<BrokerConfig>) -> Self {
        let limits = Arc::new(LimitCounters::default());
        let settings = CoordinatorSettings::from(&*config).counted_in(&limits);
        let coordinators = Coordinators::new(&node, settings, Arc::new(Uuid::new_v4));
        let audit = Arc::new(Audit::new(&config.access, node.clock().clone()));
        Context {
            access: Arc::new(Access::new(node.clone(), config.access.policy.clone(), audit.clone())),
            audit,
            audit_turn: Semaphore::new(1),
            controller_listener: controller_listener::name(&config),
            quotas: Arc::new(Quotas::new(node.clone(), &config.network.quotas)),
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
            telemetry: Arc::new(ClientTelemetry::new(limits.clone())),
            telemetry_turns: Semaphore::new(1),
            lookup_turns: Semaphore::new(2),
            lookup_places: Arc::new(Semaphore::new(64)),
            creation_places: Arc::new(Semaphore::new(16)),
            limits,
            rejected_records: Arc::default(),
            loggers: Loggers::default(),
            cluster: None,
            entrances: OnceLock::new(),
            registry: OnceLock::new(),
            links: OnceLock::new(),
            stalls: ArcSwap::default(),
            tables: OnceLock::new(),
            patience: FetchInterrupter::default(),
            producer_ids: ProducerIds::default(),
            validation_pool: Arc::default(),
        }
    }

    ///  With the loggers of the process.
    pub fn with_loggers(mut self, loggers: Loggers) -> Self {
        self.loggers = loggers;
        self
    }

    /// Among other nodes.
    pub fn with_cluster(mut self, cluster: Option<Arc<Cluster>>) -> Self {
        self.cluster = cluster;
        self
    }

    /// Waits until no more batches are appended for clients whose connections are closed already. Call it when they are,
    /// and before the node stops.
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

    fn access(&self) -> &Arc<Access> {
        &self.access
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
    /// The dispatcher, over what its handlers work on.
    pub fn new(context: Arc<Context>) -> Self {
        let mut handlers = [None; KEY_SLOTS];
        for (key, handler) in self::handlers() {
            handlers[key as usize] = guard::before(&context, key, handler);
        }
        Self { context, handlers }
    }

    fn dispatch(&self, request: Request) -> Outcome {
        let api = request.header.api;
        if self.context.access.is_stale_for(&request.connection) {
            // Clients treat an authorization error as fatal, but try another broker after a disconnect.
            return Outcome::Close(STALE_ACLS.into());
        }
        if controller_listener::is_origin(&self.context, &request) && !controller_listener::serves(api) {
            return Outcome::Close(format!("API {} is not served on the controller listener", api.name).into());
        }
        match self.handlers.get(api.key as usize).copied().flatten() {
            Some(handler) => match listener_settings::changed_by(&self.context, &request) {
                Some(change) => listener_settings::try_out(&self.context, request, change, handler),
                None => forward::where_it_belongs(&self.context, request, handler),
            },
            None => Outcome::Close(format!("API {} is not supported", api.name).into()),
        }
    }
}

impl Service for Api {
    fn call(&self, request: Request) -> Outcome {
        match self.context.metered(&request) {
            None => self.dispatch(request),
            Some(client) => throttle::meter(client, request, |request| self.dispatch(request)),
        }
    }

    fn drain(&self) {
        self.context.patience.drain();
    }

    fn press(&self) {
        self.context.patience.press();
    }
}

/// Answers a request, and marks the answer if it carries an error code at some level.
fn answer(request: &Request, body: &impl Encodable, failed: bool) -> Outcome {
    group_response::encode(&request.header, body, failed)
}

fn handlers() -> impl Iterator<Item = (i16, Handler)> {
    let named = HANDLERS.iter().map(|(key, handler)| (*key as i16, *handler));
    named.chain(NUMBERED_HANDLERS.iter().copied())
}

/// The APIs that have a handler, ordered by key.
fn served() -> impl Iterator<Item = &'static ApiSpec> {
    APIS.iter().filter(|spec| handlers().any(|(key, _)| key == spec.key))
}

#[cfg(test)]
mod tests {
    use weir_wire::versions;

    use super::*;

    #[test]
    fn every_handler_is_in_the_table_of_versions_once() {
        assert!(handlers().all(|(key, _)| versions::by_key(key).is_some()));
        assert_eq!(served().count(), handlers().count());
    }
}
