//! Selects which of Kafka's dynamic configs are adopted. No I/O.

use node::metadata::decide::seeding::SeedNodes;
use node::metadata::image::{ConfigResource, Overrides, ResourceType};

/// Validates a resource's settings for Weir. The error is the reason for rejecting them.
pub type SettingsValidator<'a> = &'a dyn Fn(&ConfigResource, &Overrides) -> Result<(), String>;

/// Broker settings whose names contain one of these are specific to the host.
const HOST_SPECIFIC: [&str; 4] = ["listener", "ssl.", "sasl.", "log.dirs"];

/// Returns the settings that a resource keeps, and the name and reason for each dropped setting.
pub(crate) fn filter_settings(
    resource: &ConfigResource,
    all: &Overrides,
    (node_id, nodes): (i32, Option<&SeedNodes>),
    validate: SettingsValidator<'_>,
) -> (Overrides, Vec<(String, String)>) {
    let (mut kept, mut dropped) = (Overrides::new(), Vec::new());
    for (name, value) in all {
        match drop_reason(resource, name, value, node_id, nodes) {
            Some(reason) => dropped.push((name.clone(), reason.to_owned())),
            None => _ = kept.insert(name.clone(), value.clone()),
        }
    }
    if validate(resource, &kept).is_ok() {
        return (kept, dropped);
    }
    let mut remaining = std::mem::take(&mut kept);
    // Two passes, because a setting may only be valid together with a later one.
    for is_last_pass in [false, true] {
        remaining.retain(|name, value| {
            kept.insert(name.clone(), value.clone());
            let Err(reason) = validate(resource, &kept) else {
                return false;
            };
            kept.remove(name);
            dropped.extend(is_last_pass.then(|| (name.clone(), reason)));
            true
        });
    }
    (kept, dropped)
}

fn drop_reason(
    resource: &ConfigResource,
    name: &str,
    value: &str,
    node_id: i32,
    nodes: Option<&SeedNodes>,
) -> Option<&'static str> {
    let is_adopted = |id| nodes.map_or(id == node_id, |nodes| nodes.contains(id));
    let is_broker = resource.kind == ResourceType::Broker;
    if is_broker && !resource.name.is_empty() && !resource.name.parse().is_ok_and(is_adopted) {
        Some("it belongs to another node")
    } else if is_broker && HOST_SPECIFIC.iter().any(|part| name.contains(part)) {
        Some("it is specific to Kafka's host; set it in the configuration file")
    } else if name.contains("replication.throttled") {
        Some("it belongs to a finished reassignment")
    } else if name == "remote.storage.enable" && value.trim().eq_ignore_ascii_case("true") {
        Some("each of Kafka's plugins stores the objects in its own format")
    } else if name == "min.insync.replicas" && value.trim() != "1" && nodes.is_none() {
        Some("there is only one replica; set it again after adding more")
    } else {
        None
    }
}
