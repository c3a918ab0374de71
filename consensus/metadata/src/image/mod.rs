//! The cluster's metadata at one offset of `__cluster_metadata`, immutable and cheap to clone.
//!
//! Invariants: topics by name and by id agree; partitions of a topic are numbered from 0 without a gap; a resource
//! without overrides has no entry; equal records in equal order give equal images, iterated in the same order.
//!
//! Images share their maps: a clone takes constant time, and changes are copy-on-write. Replay many records through one
//! [`ImageBuilder`], so that nothing is copied twice.

mod broker;
mod builder;
pub mod config;
mod history;
mod roles;
mod security;
mod shared_map;
mod snapshot;
mod state;
mod tie_breaker;
mod topic;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use storage::journal::GroupId;
use uuid::Uuid;

pub use broker::Broker;
pub use builder::{ImageBuilder, ImageError};
pub use config::{CORDONED, ConfigResource, Overrides, ResourceType, config_bytes};
pub use history::{History, MAX_DELETED_TOPICS};
pub use roles::Roles;
pub use security::{Acls, ClientQuotas, Credentials, DelegationTokens, QuotaValues};
pub use state::topic_section;
pub(crate) use state::{parse_partition_key, partition_key};
pub(crate) use tie_breaker::TieBreakerEntry;
pub use tie_breaker::{ListedChange, Placement};
pub use topic::{Moved, Partition, Topic, UncleanRecovery};

use shared_map::SharedMap;

/// The overrides of the resources of one kind, by the resource's name.
type OverridesByResource = SharedMap<Arc<str>, Arc<Overrides>>;

/// The metadata of a cluster after the record at [`Image::offset`].
#[derive(Clone, Debug, PartialEq)]
pub struct Image {
    cluster_id: Arc<str>,
    offset: i64,
    epoch: i32,
    topics: SharedMap<Uuid, Arc<Topic>>,
    ids_by_name: SharedMap<Arc<str>, Uuid>,
    /// Topic names containing `.` or `_`, keyed by the name with `.` replaced. Names with the same key collide in
    /// metrics.
    colliding_names: SharedMap<String, Vec<Arc<str>>>,
    configs: BTreeMap<ResourceType, OverridesByResource>,
    /// The memory used by `configs`: the sum of [`config_bytes`].
    config_bytes: usize,
    brokers: Arc<BTreeMap<i32, Broker>>,
    features: Arc<BTreeMap<String, i16>>,
    next_producer_id: i64,
    partition_count: usize,
    acls: Arc<Acls>,
    credentials: Arc<Credentials>,
    delegation_tokens: Arc<DelegationTokens>,
    client_quotas: Arc<ClientQuotas>,
    state: state::State,
}

impl Image {
    /// The image before the first record. No record carries the cluster id; it is stored next to the log, like Kafka's
    /// `meta.properties`.
    pub fn empty(cluster_id: &str) -> Self {
        Self {
            cluster_id: cluster_id.into(),
            offset: -1,
            epoch: 0,
            topics: SharedMap::default(),
            ids_by_name: SharedMap::default(),
            colliding_names: SharedMap::default(),
            configs: BTreeMap::new(),
            config_bytes: 0,
            brokers: Arc::default(),
            features: Arc::default(),
            next_producer_id: 0,
            partition_count: 0,
            acls: Arc::default(),
            credentials: Arc::default(),
            delegation_tokens: Arc::default(),
            client_quotas: Arc::default(),
            state: state::State::default(),
        }
    }

    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// Offset of the last record applied; −1 if there was none.
    pub fn offset(&self) -> i64 {
        self.offset
    }

    /// Leader epoch of the last record applied.
    pub fn epoch(&self) -> i32 {
        self.epoch
    }

    pub fn topic(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topics.get(self.ids_by_name.get(name)?)
    }

    pub fn topic_by_id(&self, id: Uuid) -> Option<&Arc<Topic>> {
        self.topics.get(&id)
    }

    /// The partition that a Raft group replicates.
    pub fn partition(&self, group: GroupId) -> Option<&Partition> {
        self.topic_by_id(group.topic_id)?.partition(group.partition)
    }

    /// All topics, ordered by name.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.ids_by_name.iter().filter_map(|(_, id)| self.topics.get(id))
    }

    /// All partitions, ordered by topic name and index, each with its Raft group.
    pub(crate) fn groups(&self) -> impl Iterator<Item = (GroupId, &Partition)> {
        self.topics().flat_map(|topic| topic.groups())
    }

    pub fn topic_count(&self) -> usize {
        self.topics.len()
    }

    /// The total number of partitions in all topics.
    pub fn partition_count(&self) -> usize {
        self.partition_count
    }

    /// An existing topic whose metric names would collide with those of `name`, because metrics treat `.` and `_`
    /// alike. May be `name` itself.
    pub fn colliding_topic(&self, name: &str) -> Option<&str> {
        let names = self.colliding_names.get(&topic::collision_key(name)?)?;
        names.first().map(|name| &**name)
    }

    /// The overrides of a resource; empty if it has none.
    pub fn overrides(&self, kind: ResourceType, name: &str) -> &Overrides {
        static NO_OVERRIDES: Overrides = Overrides::new();
        self.configs
            .get(&kind)
            .and_then(|resources| resources.get(name))
            .map_or(&NO_OVERRIDES, |overrides| overrides)
    }

    /// Whether [`CORDONED`] lists all of a broker's log directories. The names are only counted here, because a broker
    /// with several directories has already validated them. A cordoned broker gets replicas only as a last resort, and
    /// should not be a metadata voter.
    pub fn is_cordoned(&self, broker: i32) -> bool {
        let dirs = self.overrides(ResourceType::Broker, &broker.to_string()).get(CORDONED);
        let further = self.broker(broker).map_or(0, |known| known.secondary_dirs);
        dirs.is_some_and(|dirs| config::are_all_named(dirs, further as usize + 1))
    }

    /// The resources of one type that have overrides, ordered by name.
    pub fn resources(&self, kind: ResourceType) -> impl Iterator<Item = (&str, &Overrides)> {
        let resources = self.configs.get(&kind).into_iter().flat_map(SharedMap::iter);
        resources.map(|(name, overrides)| (&**name, &**overrides))
    }

    /// How many resources of a kind have overrides.
    pub fn resource_count(&self, kind: ResourceType) -> usize {
        self.configs.get(&kind).map_or(0, SharedMap::len)
    }

    /// The approximate memory used by all overrides: the sum of [`config_bytes`].
    pub fn config_bytes(&self) -> usize {
        self.config_bytes
    }

    /// Whether both images have the same overrides. Constant time if no configuration changed between them.
    pub fn is_configured_as(&self, other: &Image) -> bool {
        self.configs == other.configs
    }

    /// The broker with that `node.id`.
    pub fn broker(&self, id: i32) -> Option<&Broker> {
        self.brokers.get(&id)
    }

    /// All registered brokers, ordered by id.
    pub fn brokers(&self) -> impl Iterator<Item = &Broker> {
        self.brokers.values()
    }

    /// A feature's finalized level, or 0 if it is not finalized.
    pub fn feature_level(&self, name: &str) -> i16 {
        self.features.get(name).copied().unwrap_or(0)
    }

    /// The finalized features with their levels, ordered by name.
    pub fn features(&self) -> impl Iterator<Item = (&str, i16)> {
        self.features.iter().map(|(name, level)| (name.as_str(), *level))
    }

    /// First producer id of the next block.
    pub fn next_producer_id(&self) -> i64 {
        self.next_producer_id
    }

    /// The ACLs. This `Arc`, like those for credentials, tokens and quotas, is shared with the previous image unless a
    /// record changed it.
    pub fn acls(&self) -> &Arc<Acls> {
        &self.acls
    }

    /// The users' SCRAM credentials.
    pub fn credentials(&self) -> &Arc<Credentials> {
        &self.credentials
    }

    pub fn delegation_tokens(&self) -> &Arc<DelegationTokens> {
        &self.delegation_tokens
    }

    /// The quotas of users, client ids and addresses.
    pub fn client_quotas(&self) -> &Arc<ClientQuotas> {
        &self.client_quotas
    }
}
