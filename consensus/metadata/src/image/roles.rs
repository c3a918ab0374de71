//! Node roles: Kafka's `process.roles`.
//!
//! The [controller state](Image::state) has an entry for each node with a single role. All other nodes have both.

use super::{Broker, Image};
use crate::record::Record;

/// The section of the controller state: node id to `broker` or `controller`.
const SECTION: &str = "roles";

/// The roles of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Roles {
    /// Serves clients, hosts replicas, and can be a metadata voter.
    #[default]
    Combined,
    /// Serves clients and hosts replicas. Follows the metadata log without voting.
    Broker,
    /// Can be a metadata voter. Hosts no replicas and is hidden from clients.
    Controller,
}

impl Roles {
    /// Reads a value of `process.roles`. Anything but a single role means both.
    pub fn named(value: &str) -> Self {
        match value {
            "broker" => Roles::Broker,
            "controller" => Roles::Controller,
            _ => Roles::Combined,
        }
    }

    /// The value of `process.roles`.
    pub fn name(self) -> &'static str {
        match self {
            Roles::Combined => "broker,controller",
            Roles::Broker => "broker",
            Roles::Controller => "controller",
        }
    }

    /// The record that gives a node these roles.
    pub fn record(self, node_id: i32) -> Record {
        let value = (self != Roles::Combined).then(|| self.name());
        Record::state(SECTION, &node_id.to_string(), value)
    }
}

impl Image {
    /// The roles with which a node last registered.
    pub fn roles(&self, node_id: i32) -> Roles {
        let stored = self.state(SECTION, &node_id.to_string());
        stored.map_or(Roles::Combined, Roles::named)
    }

    /// Whether a node may be given replicas and be shown to clients as a broker: false for a controller-only node.
    pub fn hosts_replicas(&self, node_id: i32) -> bool {
        self.roles(node_id) != Roles::Controller
    }

    /// The [nodes](Image::brokers) that [host replicas](Image::hosts_replicas), ordered by id.
    pub fn replica_hosts(&self) -> impl Iterator<Item = &Broker> {
        self.brokers().filter(|broker| self.hosts_replicas(broker.id))
    }
}
