//! The settings that a node reports to the controller, kept in the controller state under its node id.

use std::collections::BTreeSet;

use super::EXPLICIT_VOTERS_SECTION;
use crate::image::{Image, Roles};
use crate::record::Record;

/// Controller state section: node id to its voter list, as comma-separated node ids or peer addresses.
pub(super) const VOTER_LISTS: &str = "quorum/lists";
/// Controller state section: node id to its defaults for new topics, as comma-separated `name=number`.
const TOPIC_DEFAULTS: &str = "topic-defaults";

/// The node settings that the controller needs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Declaration {
    /// `process.roles`.
    pub roles: Roles,
    /// The entries of `controller.quorum.voters` or `controller.quorum.bootstrap.servers`: node ids, or else peer addresses.
    pub list: BTreeSet<String>,
    /// The settings for new topics that the node sets explicitly: see [`topic_default`].
    pub topic_defaults: Vec<(String, i64)>,
}

impl Declaration {
    /// Starts with an empty voter list and no topic defaults.
    pub fn new(roles: Roles) -> Self {
        Declaration {
            roles,
            ..Declaration::default()
        }
    }

    /// Adds a node to the list by its id.
    pub fn list_node(&mut self, node_id: i32) {
        self.list.insert(node_id.to_string());
    }

    /// Adds a node to the list by its peer address.
    pub fn list_address(&mut self, host: &str, port: u16) {
        self.list.insert(address(host, port));
    }

    /// The records that store this declaration, or none if it is unchanged.
    pub fn records(&self, image: &Image, node_id: i32) -> Vec<Record> {
        let list = Vec::from_iter(self.list.iter().map(String::as_str)).join(",");
        let defaults = self
            .topic_defaults
            .iter()
            .map(|(name, value)| format!("{name}={value}"));
        let defaults = Some(Vec::from_iter(defaults).join(",")).filter(|text| !text.is_empty());
        let entries = [(VOTER_LISTS, Some(&*list)), (TOPIC_DEFAULTS, defaults.as_deref())];
        changed_state_records(image, node_id, self.roles, &entries)
    }
}

/// The records that delete the controller state of a node that leaves the cluster.
pub fn forget(image: &Image, node_id: i32) -> Vec<Record> {
    let entries = [
        (VOTER_LISTS, None),
        (TOPIC_DEFAULTS, None),
        (EXPLICIT_VOTERS_SECTION, None),
    ];
    changed_state_records(image, node_id, Roles::Combined, &entries)
}

/// The value of a setting for new topics, such as `num.partitions`, on the first broker that sets it.
///
/// In Kafka, the broker that needs a topic applies its own settings. In Weir the controller creates the topic, and a controller-only node
/// usually has none of them.
pub fn topic_default(image: &Image, name: &str) -> Option<i64> {
    let mut entries = image.state_entries(TOPIC_DEFAULTS).flat_map(|(_, all)| all.split(','));
    entries.find_map(|entry| entry.strip_prefix(name)?.strip_prefix('=')?.parse().ok())
}

/// A peer address as it appears in a list.
pub(super) fn address(host: &str, port: u16) -> String {
    format!("{}:{port}", host.to_ascii_lowercase())
}

fn changed_state_records(image: &Image, node_id: i32, roles: Roles, entries: &[(&str, Option<&str>)]) -> Vec<Record> {
    let key = node_id.to_string();
    let changed = entries
        .iter()
        .filter(|(section, value)| image.state(section, &key) != *value);
    let changed = changed.map(|(section, value)| Record::state(section, &key, *value));
    let roles = (image.roles(node_id) != roles).then(|| roles.record(node_id));
    changed.chain(roles).collect()
}
