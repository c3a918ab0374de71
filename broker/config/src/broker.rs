//! A broker's typed configuration.
//!
//! Invariant: all values are validated here, alone and against each other, and need no later checks.

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::authorization::{self, AccessConfig};
use super::cluster::ClusterConfig;
use super::error::{conflict, conflict_at, invalid};
use super::key_source::KeySource;
use super::listeners::Listeners;
use super::reloadable::Reloadable;
use super::remote::RemoteConfig;
use super::secured::{self, HandshakeConfig};
use super::settings::{Origin, Settings};
use super::topic::{TopicConfig, TopicKind};
use super::users::UsersConfig;
use super::{
    ConfigError, HostPort, InvalidValue, NodeConfig, controller_listener, node_id, overridden, roles, standalone,
};
use node::metadata::image::Overrides;
use storage::memory::Budget;
use weir_settings::coordinators::{
    ConsumerConfig, ShareConfig, ShareGroupConfig, StreamsConfig, TransactionConfig, consumer_groups, share_delivery,
    share_members, streams_groups,
};

/// The only `replica.selector.class` that enables fetching from followers.
const RACK_SELECTOR: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";

/// A broker's configuration. Unless documented otherwise, each field holds the property of the same name.
#[derive(Debug, Clone, PartialEq)]
pub struct BrokerConfig {
    /// `node.id`, or `broker.id` if only that is set or it has higher precedence.
    pub node_id: i32,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// The first entry of `log.dirs`, or of `log.dir` if only that is set.
    pub data_dir: PathBuf,
    /// The remaining log directories.
    pub secondary_dirs: Vec<PathBuf>,
    /// The key source, if encryption at rest is enabled.
    pub encryption: Option<KeySource>,
    /// `None` if tiered storage is disabled.
    pub remote: Option<RemoteConfig>,
    /// `None` for a standalone broker.
    pub cluster: Option<ClusterConfig>,
    pub listeners: Listeners,
    /// `weir.admin.listen`.
    pub admin_listen: HostPort,
    /// The listener whose TLS and authentication settings the admin listener uses, if any: see
    /// `weir.admin.listener.name`.
    pub admin_security: Option<String>,
    /// Limits for unauthenticated connections.
    pub handshakes: HandshakeConfig,
    pub network: NetworkConfig,
    /// The gateway protocols: HTTP, gRPC, Redis and PostgreSQL.
    pub doors: GatewaysConfig,
    pub access: AccessConfig,
    /// Stored credentials and delegation tokens.
    pub users: UsersConfig,
    pub topics: TopicsConfig,
    /// Log, log cleaner and producer state settings.
    pub node: NodeConfig,
    pub groups: GroupsConfig,
    pub offsets: OffsetsConfig,
    pub transactions: TransactionsConfig,
    /// Record delivery settings of share groups.
    pub shares: ShareConfig,
    host_name: String,
    /// See [`BrokerConfig::as_standalone`].
    is_standalone: bool,
    reloadable: Reloadable,
    /// Warnings about environment variables, which are not part of `Settings`.
    pub(super) environment_warnings: Vec<String>,
}

/// Connection and request limits.
#[derive(Debug, Clone, PartialEq)]
pub struct NetworkConfig {
    pub socket_listen_backlog_size: i32,
    /// `None` uses the operating system's default.
    pub socket_receive_buffer_bytes: Option<usize>,
    /// `None` uses the operating system's default.
    pub socket_send_buffer_bytes: Option<usize>,
    /// The size limit of Produce requests.
    pub socket_request_max_bytes: usize,
    /// `weir.max.request.bytes`: for all requests but Produce, and never above `socket.request.max.bytes`.
    pub max_request_bytes: usize,
    /// `None` means unlimited.
    pub queued_max_request_bytes: Option<usize>,
    /// `weir.max.pipelined.requests`.
    pub max_pipelined_requests: usize,
    /// `weir.max.connection.response.bytes`.
    pub max_connection_response_bytes: usize,
    /// `weir.max.response.bytes`.
    pub max_response_bytes: usize,
    /// `weir.frame.timeout.ms`.
    pub frame_timeout_ms: u64,
    /// `weir.max.cold.reads`.
    pub max_cold_reads: usize,
    pub max_connections: usize,
    pub max_connections_per_ip: usize,
    /// Keyed by the client's IP address or host name.
    pub max_connections_per_ip_overrides: BTreeMap<String, usize>,
    /// Quota windows, connection rate limits and per-listener connection limits.
    pub quotas: super::quotas::QuotaConfig,
    /// `None` disables the idle timeout.
    pub connections_max_idle_ms: Option<u64>,
    pub max_incremental_fetch_session_cache_slots: usize,
    /// `weir.max.fetch.session.partitions`.
    pub max_fetch_session_partitions: usize,
    pub fetch_max_bytes: usize,
    /// `replica.selector.class`: whether consumers are sent to replicas in their own rack.
    pub reads_in_rack: bool,
    pub max_request_partition_size_limit: usize,
    pub telemetry_max_bytes: usize,
}

/// Settings of the gateway protocols (`weir.doors`).
#[derive(Debug, Clone, PartialEq)]
pub struct GatewaysConfig {
    /// Whether `weir.doors` includes `http`.
    pub http: bool,
    /// Whether `weir.doors` includes `grpc`.
    pub grpc: bool,
    /// Whether `weir.doors` includes `redis`.
    pub redis: bool,
    /// `weir.schema.registry.open`.
    pub is_registry_open: bool,
    /// `weir.console`.
    pub console: String,
    /// Whether `weir.doors` includes `postgres`.
    pub postgres: bool,
    /// `weir.sql.max.queries`.
    pub sql_max_queries: usize,
    /// `weir.sql.memory.bytes`.
    pub sql_memory_bytes: usize,
    /// `weir.sql.timeout.ms`.
    pub sql_timeout_ms: u64,
    /// `weir.http.allowed.hosts`.
    pub allowed_hosts: Vec<String>,
    /// `weir.http.allowed.origins`.
    pub allowed_origins: Vec<String>,
}

/// Defaults and limits for topics and partitions.
#[derive(Debug, Clone, PartialEq)]
pub struct TopicsConfig {
    pub num_partitions: i32,
    pub default_replication_factor: i32,
    pub auto_create_topics_enable: bool,
    pub delete_topic_enable: bool,
    /// `weir.max.partitions`.
    pub max_partitions: usize,
    /// `weir.max.config.bytes`.
    pub max_config_bytes: usize,
    /// `weir.max.client.metrics.subscriptions`.
    pub max_client_metrics_subscriptions: usize,
    /// The configuration of a topic without overrides.
    pub defaults: TopicConfig,
}

/// The `group.*` properties.
#[derive(Debug, Clone, PartialEq)]
pub struct GroupsConfig {
    pub min_session_timeout_ms: i32,
    pub max_session_timeout_ms: i32,
    pub initial_rebalance_delay_ms: i32,
    pub max_size: usize,
    /// The membership settings among `group.share.*`.
    pub share: ShareGroupConfig,
    /// `group.consumer.*`.
    pub consumer: ConsumerConfig,
    /// `group.streams.*`.
    pub streams: StreamsConfig,
    /// `weir.max.groups`.
    pub max_groups: usize,
    /// `weir.max.member.metadata.bytes`.
    pub max_member_metadata_bytes: usize,
    /// `weir.max.offsets.bytes`.
    pub max_offsets_bytes: usize,
    /// `weir.max.group.memory.bytes`.
    pub max_memory_bytes: usize,
}

/// The `offsets.*` properties.
#[derive(Debug, Clone, PartialEq)]
pub struct OffsetsConfig {
    pub topic_num_partitions: i32,
    /// The configured value. A topic gets at most as many replicas as there are brokers.
    pub topic_replication_factor: i16,
    /// `offsets.retention.minutes`, in milliseconds.
    pub retention_ms: i64,
    pub retention_check_interval_ms: u64,
    /// `offset.metadata.max.bytes`.
    pub metadata_max_bytes: usize,
    pub commit_timeout_ms: u64,
}

#[derive(Debug, Clone, PartialEq)]
pub struct TransactionsConfig {
    pub coordinator: TransactionConfig,
    /// `transaction.partition.verification.enable`.
    pub verifies_partitions: bool,
    /// `transaction.state.log.replication.factor`.
    pub topic_replication_factor: i16,
}

impl BrokerConfig {
    /// Builds the configuration. `host_name` is advertised for listeners that bind a wildcard address and have no
    /// advertised address.
    pub fn new(settings: Settings, host_name: &str) -> Result<Self, ConfigError> {
        Self::build(settings, host_name, false)
    }

    fn build(settings: Settings, host_name: &str, is_standalone: bool) -> Result<Self, ConfigError> {
        let node = NodeConfig::new(settings.clone())?;
        check_values(&settings)?;
        overridden::reject_plaintext_flag(&settings)?;
        super::misnamed::check(&settings)?;
        let node_id = node_id::resolve(&settings)?;
        let defaults = TopicConfig::resolve(&settings, &Overrides::new(), TopicKind::User);
        let (data_dir, secondary_dirs) = super::log_dirs::read(&settings)?;
        let (mut listeners, admin_listen) = (Listeners::new(&settings, host_name)?, admin_listen(&settings)?);
        let cluster = match is_standalone {
            true => None,
            false => ClusterConfig::new(&settings, node_id, &listeners.clients, host_name)?,
        };
        if let Some(cluster) = &cluster {
            listeners.controller = controller_listener::new(&settings, cluster, &listeners.clients)?;
        }
        let candidates = match listeners.clients.is_empty() {
            true => listeners.controller.as_slice(),
            false => &listeners.clients,
        };
        let config = BrokerConfig {
            node_id,
            cluster,
            rack: settings.text("broker.rack"),
            data_dir,
            secondary_dirs,
            encryption: KeySource::for_data_dir(&settings)?,
            remote: RemoteConfig::of(&settings)?,
            admin_security: secured::admin_security(&settings, candidates, &admin_listen)?,
            listeners,
            admin_listen,
            handshakes: HandshakeConfig::new(&settings),
            network: NetworkConfig::new(&settings)?,
            doors: GatewaysConfig {
                http: settings.list("weir.doors").iter().any(|door| door == "http"),
                grpc: settings.list("weir.doors").iter().any(|door| door == "grpc"),
                redis: settings.list("weir.doors").iter().any(|door| door == "redis"),
                is_registry_open: settings.bool("weir.schema.registry.open"),
                console: settings.text("weir.console").unwrap_or_default(),
                postgres: settings.list("weir.doors").iter().any(|door| door == "postgres"),
                sql_max_queries: settings.count("weir.sql.max.queries"),
                sql_memory_bytes: settings.memory(Budget::Sql),
                sql_timeout_ms: settings.long("weir.sql.timeout.ms").unsigned_abs(),
                allowed_hosts: settings.list("weir.http.allowed.hosts"),
                allowed_origins: settings.list("weir.http.allowed.origins"),
            },
            access: AccessConfig::new(&settings)?,
            users: UsersConfig::new(&settings)?,
            topics: TopicsConfig {
                num_partitions: settings.int("num.partitions"),
                default_replication_factor: settings.int("default.replication.factor"),
                auto_create_topics_enable: settings.bool("auto.create.topics.enable"),
                delete_topic_enable: settings.bool("delete.topic.enable"),
                max_partitions: settings.count("weir.max.partitions"),
                max_config_bytes: settings.memory(Budget::Configs),
                max_client_metrics_subscriptions: settings.count("weir.max.client.metrics.subscriptions"),
                defaults,
            },
            groups: GroupsConfig {
                min_session_timeout_ms: settings.int("group.min.session.timeout.ms"),
                max_session_timeout_ms: settings.int("group.max.session.timeout.ms"),
                initial_rebalance_delay_ms: settings.int("group.initial.rebalance.delay.ms"),
                max_size: settings.count("group.max.size"),
                share: share_members::read(&settings, node_id)?,
                consumer: consumer_groups::read(&settings, node_id)?,
                streams: streams_groups::read(&settings, node_id)?,
                max_groups: settings.scaled_count("weir.max.groups"),
                max_member_metadata_bytes: settings.count("weir.max.member.metadata.bytes"),
                max_offsets_bytes: settings.memory(Budget::Offsets),
                max_memory_bytes: settings.memory(Budget::Groups),
            },
            offsets: OffsetsConfig {
                topic_num_partitions: settings.int("offsets.topic.num.partitions"),
                topic_replication_factor: i16::try_from(settings.long("offsets.topic.replication.factor"))
                    .expect("validated as a SHORT"),
                retention_ms: settings.long("offsets.retention.minutes") * 60_000,
                retention_check_interval_ms: unsigned_setting(&settings, "offsets.retention.check.interval.ms"),
                metadata_max_bytes: settings.count("offset.metadata.max.bytes"),
                commit_timeout_ms: unsigned_setting(&settings, "offsets.commit.timeout.ms"),
            },
            transactions: TransactionsConfig::new(&settings),
            shares: share_delivery::read(&settings)?,
            host_name: host_name.to_owned(),
            is_standalone,
            reloadable: Reloadable::default(),
            environment_warnings: Vec::new(),
            node,
        };
        Ok(config)
    }

    /// Returns this configuration with the cluster-wide and per-broker dynamic overrides applied.
    pub fn with_dynamic(&self, cluster_wide: &Overrides, this_broker: &Overrides) -> Result<Self, ConfigError> {
        let settings = self.settings().with_dynamic(cluster_wide, this_broker)?;
        let name = "max.connections";
        if (cluster_wide.contains_key(name) || this_broker.contains_key(name)) && settings.count(name) == 0 {
            // Kafka rejects this too: no client could connect to change it back.
            let problem = "max.connections must be at least 1, or no client could connect to change it";
            return Err(conflict_at(&Origin::Request("broker"), problem));
        }
        let config = BrokerConfig::build(settings, &self.host_name, self.is_standalone)?;
        Ok(config.with_reloadable(self.reloadable.clone()))
    }

    /// Returns a standalone variant of this configuration if its controller list has a single entry. Such a broker's
    /// stored data directory may be a standalone one, regardless of its roles.
    pub fn as_standalone(&self) -> Option<Self> {
        let has_one_entry = self.cluster.as_ref()?.declaration.list.len() == 1;
        if !has_one_entry || self.is_controller_only() {
            return None;
        }
        let mut config = self.clone();
        (config.cluster, config.listeners.controller, config.is_standalone) = (None, None, true);
        Some(config)
    }

    /// The name of the controller listener, whether or not this node has one.
    pub fn controller_listener_name(&self) -> String {
        controller_listener::name(self.settings())
    }

    /// Lets the listeners and the peer port reread the TLS settings in `reloadable` while the broker runs.
    pub fn with_reloadable(mut self, reloadable: Reloadable) -> Self {
        let settings = self.settings().clone();
        for listener in self.listeners.clients.iter_mut().chain(&mut self.listeners.controller) {
            reloadable.attach_reload_sources(&settings, &listener.name, &mut listener.security);
        }
        if let Some(tls) = self.cluster.as_mut().and_then(|cluster| cluster.tls.as_mut()) {
            reloadable.attach_reload_sources(&settings, &tls.listener, &mut tls.properties);
        }
        BrokerConfig { reloadable, ..self }
    }

    /// Adds to [`BrokerConfig::warnings`].
    pub fn with_warnings(mut self, warnings: Vec<String>) -> Self {
        self.environment_warnings.extend(warnings);
        self
    }

    /// The effective configuration of a topic with these overrides.
    pub fn topic(&self, overrides: &Overrides, kind: TopicKind) -> TopicConfig {
        TopicConfig::resolve(self.settings(), overrides, kind)
    }

    /// The values with their sources.
    pub fn settings(&self) -> &Settings {
        self.node.settings()
    }

    /// Returns why the broker must not start on a new data directory, if its settings describe a cluster member but
    /// would run it standalone. `local` resolves a host name to those of its addresses that belong to this machine.
    pub fn standalone_start_error(&self, local: &dyn Fn(&str) -> Vec<std::net::IpAddr>) -> Option<String> {
        match self.cluster {
            None => standalone::startup_error(self.settings(), self.node_id, local),
            Some(_) => None,
        }
    }

    /// Warnings about settings that have no effect, to be logged once at startup.
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = super::warnings::ignored_settings(self.settings());
        warnings.extend(self.settings().override_warnings().iter().cloned());
        warnings.extend(self.listeners.warnings.iter().cloned());
        match &self.cluster {
            None => warnings.extend(standalone::warnings(self.settings(), self.node_id)),
            Some(cluster) => warnings.extend(roles::role_mismatch_warning(self.settings(), cluster)),
        }
        warnings.extend(node_id::generated_id_warning(self.settings()));
        warnings.extend(authorization::warnings(self.settings()));
        warnings.extend(super::secured::command_line_secret_warnings(self.settings()));
        warnings.extend(super::quotas::warnings(self.settings(), &self.listeners));
        warnings.extend(overridden::warnings(self.settings()));
        warnings.extend(self.environment_warnings.iter().cloned());
        warnings
    }
}

impl TransactionsConfig {
    fn new(settings: &Settings) -> Self {
        TransactionsConfig {
            coordinator: TransactionConfig {
                max_timeout_ms: settings.int("transaction.max.timeout.ms"),
                id_expiration_ms: unsigned_setting(settings, "transactional.id.expiration.ms"),
                grace_ms: unsigned_setting(settings, "transaction.abort.timed.out.transaction.cleanup.interval.ms"),
                max_memory_bytes: settings.memory(Budget::Transactions),
            },
            verifies_partitions: settings.bool("transaction.partition.verification.enable"),
            topic_replication_factor: i16::try_from(settings.long("transaction.state.log.replication.factor"))
                .expect("validated as a SHORT"),
        }
    }
}

impl NetworkConfig {
    fn new(settings: &Settings) -> Result<Self, ConfigError> {
        let buffer = |name: &str| usize::try_from(settings.long(name)).ok().filter(|bytes| *bytes > 0);
        let socket_request_max_bytes = settings.count("socket.request.max.bytes");
        Ok(NetworkConfig {
            socket_listen_backlog_size: settings.int("socket.listen.backlog.size"),
            socket_receive_buffer_bytes: buffer("socket.receive.buffer.bytes"),
            socket_send_buffer_bytes: buffer("socket.send.buffer.bytes"),
            socket_request_max_bytes,
            max_request_bytes: settings.count("weir.max.request.bytes").min(socket_request_max_bytes),
            queued_max_request_bytes: Some(settings.memory(Budget::Requests)).filter(|bytes| *bytes > 0),
            max_pipelined_requests: settings.count("weir.max.pipelined.requests"),
            max_connection_response_bytes: settings.count("weir.max.connection.response.bytes"),
            max_response_bytes: settings.memory(Budget::Responses),
            frame_timeout_ms: unsigned_setting(settings, "weir.frame.timeout.ms"),
            max_cold_reads: settings.count("weir.max.cold.reads"),
            max_connections: settings.count("max.connections"),
            max_connections_per_ip: settings.count("max.connections.per.ip"),
            max_connections_per_ip_overrides: per_ip_overrides(settings)?,
            quotas: super::quotas::QuotaConfig::new(settings),
            connections_max_idle_ms: u64::try_from(settings.long("connections.max.idle.ms")).ok(),
            max_incremental_fetch_session_cache_slots: settings.count("max.incremental.fetch.session.cache.slots"),
            max_fetch_session_partitions: settings.scaled_count("weir.max.fetch.session.partitions"),
            fetch_max_bytes: settings.count("fetch.max.bytes"),
            reads_in_rack: settings.text("replica.selector.class").as_deref() == Some(RACK_SELECTOR),
            max_request_partition_size_limit: settings.count("max.request.partition.size.limit"),
            telemetry_max_bytes: settings.count("telemetry.max.bytes"),
        })
    }
}

/// Reads a LONG or INT property that is validated to be non-negative.
fn unsigned_setting(settings: &Settings, name: &str) -> u64 {
    u64::try_from(settings.long(name)).expect("validated as non-negative")
}

/// The checks that Kafka applies in addition to each property's own validator.
fn check_values(settings: &Settings) -> Result<(), ConfigError> {
    for (name, min) in [
        ("group.initial.rebalance.delay.ms", 0),
        ("group.min.session.timeout.ms", 1),
        ("default.replication.factor", 1),
        ("offset.metadata.max.bytes", 0),
    ] {
        if settings.long(name) < min {
            return Err(conflict(settings, name, format!("{name} must be at least {min}")));
        }
    }
    if settings.long("group.min.session.timeout.ms") > settings.long("group.max.session.timeout.ms") {
        let problem = "group.min.session.timeout.ms must not exceed group.max.session.timeout.ms";
        return Err(conflict(settings, "group.min.session.timeout.ms", problem));
    }
    if !settings.list("weir.doors").iter().any(|door| door == "kafka") {
        let problem = "the Kafka protocol cannot be disabled, because the tools need it: add kafka to weir.doors";
        return Err(conflict(settings, "weir.doors", problem));
    }
    Ok(())
}

fn admin_listen(settings: &Settings) -> Result<HostPort, ConfigError> {
    const NAME: &str = "weir.admin.listen";
    let value = settings.text(NAME).unwrap_or_default();
    let parsed = match value.parse::<HostPort>() {
        Ok(address) if address.host.is_empty() => Err(InvalidValue::Malformed { expected: "HOST:PORT" }),
        parsed => parsed,
    };
    parsed.map_err(|problem| invalid(settings, NAME, problem))
}

fn per_ip_overrides(settings: &Settings) -> Result<BTreeMap<String, usize>, ConfigError> {
    const NAME: &str = "max.connections.per.ip.overrides";
    let value = settings.text(NAME).unwrap_or_default();
    let expected = "a list of HOST:COUNT";
    parse_per_ip_overrides(&value).ok_or_else(|| invalid(settings, NAME, InvalidValue::Malformed { expected }))
}

/// Parses `max.connections.per.ip.overrides` into connection limits by host. Returns `None` if the value is malformed.
pub fn parse_per_ip_overrides(value: &str) -> Option<BTreeMap<String, usize>> {
    let entry = |entry: &str| {
        let (host, count) = entry.trim().rsplit_once(':')?;
        let host = host.trim_start_matches('[').trim_end_matches(']');
        (!host.is_empty()).then_some(())?;
        Some((host.to_owned(), count.trim().parse().ok()?))
    };
    value
        .split(',')
        .filter(|text| !text.trim().is_empty())
        .map(entry)
        .collect()
}
