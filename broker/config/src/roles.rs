//! `process.roles` and its effect on the node's listeners and cluster membership.

use node::metadata::image::Roles;
use node::metadata::quorum::Declaration;

use super::settings::{Origin, Settings};
use super::{BrokerConfig, ClusterConfig};

pub(super) const ROLES: &str = "process.roles";

/// Defaults that the controller uses to create topics. In Kafka, the brokers apply them.
const TOPIC_DEFAULTS: [&str; 13] = [
    "default.replication.factor",
    "num.partitions",
    "offsets.topic.num.partitions",
    "offsets.topic.replication.factor",
    "offsets.topic.segment.bytes",
    "share.coordinator.state.topic.min.isr",
    "share.coordinator.state.topic.num.partitions",
    "share.coordinator.state.topic.replication.factor",
    "share.coordinator.state.topic.segment.bytes",
    "transaction.state.log.min.isr",
    "transaction.state.log.num.partitions",
    "transaction.state.log.replication.factor",
    "transaction.state.log.segment.bytes",
];

pub(super) fn configured_roles(settings: &Settings) -> Roles {
    let roles = settings.list(ROLES);
    match &roles[..] {
        [first, others @ ..] if others.iter().all(|other| other == first) => Roles::named(first),
        _ => Roles::Combined,
    }
}

/// Kafka rejects a broker-only node in the voter list. Weir only warns, because the cluster may rely on the node's vote.
pub(super) fn role_mismatch_warning(settings: &Settings, cluster: &ClusterConfig) -> Option<String> {
    (configured_roles(settings) != cluster.roles).then(|| {
        format!(
            "{}: {ROLES} is broker, but this node is one of the listed voters, so it is a controller too. Set \
             {ROLES}=broker,controller, or remove it from the list",
            settings.origin(ROLES)
        )
    })
}

/// The roles, voter list and topic defaults that the node reports to the controller.
pub(super) fn role_declaration(settings: &Settings, roles: Roles, list: &[super::BootstrapNode]) -> Declaration {
    let mut declaration = Declaration::new(roles);
    for entry in list {
        match entry.id {
            Some(node_id) => declaration.list_node(node_id),
            None => declaration.list_address(&entry.address.host, entry.address.port),
        }
    }
    let is_set = |name: &&str| roles != Roles::Controller && settings.origin(name) != Origin::Default;
    let defaults = TOPIC_DEFAULTS.into_iter().filter(is_set);
    declaration.topic_defaults = defaults.map(|name| (name.to_owned(), settings.long(name))).collect();
    declaration
}

impl BrokerConfig {
    /// Whether this node has only the controller role: it has no client listeners and no partitions.
    pub fn is_controller_only(&self) -> bool {
        self.cluster.as_ref().is_some_and(|it| it.roles == Roles::Controller)
    }
}
