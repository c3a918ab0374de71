//! Which of Kafka's stored settings come along. Pure.

use node::metadata::decide::seeding::SeedNodes;
use node::metadata::image::{ConfigResource, Overrides, ResourceType};

/// Says why a resource cannot have these settings in Weir.
pub type Judge<'a> = &'a dyn Fn(&ConfigResource, &Overrides) -> Result<(), String>;

/// A broker's settings with one of these in their names are of its machine.
const OF_MACHINE: [&str; 4] = ["listener", "ssl.", "sasl.", "log.dirs"];

/// The settings that a resource keeps on this node, or in the cluster of `nodes`, and for each other one its name and why not.
pub(crate) fn sift(
    resource: &ConfigResource,
    all: &Overrides,
    (node_id, nodes): (i32, Option<&SeedNodes>),
    judge: Judge<'_>,
) -> (Overrides, Vec<(String, String)>) {
    let (mut kept, mut left) = (Overrides::new(), Vec::new());
    for (name, value) in all {
        match unwanted(resource, name, value, node_id, nodes) {
            Some(reason) => left.push((name.clone(), reason.to_owned())),
            None => _ = kept.insert(name.clone(), value.clone()),
        }
    }
    if judge(resource, &kept).is_ok() {
        return (kept, left);
    }
    let mut waiting = std::mem::take(&mut kept);
    // One may hold only together with a later one.
    for is_last_turn in [false, true] {
        waiting.retain(|name, value| {
            kept.insert(name.clone(), value.clone());
            let Err(reason) = judge(resource, &kept) else {
                return false;
            };
            kept.remove(name);
            left.extend(is_last_turn.then(|| (name.clone(), reason)));
            true
        });
    }
    (kept, left)
}

fn unwanted(
    resource: &ConfigResource,
    name: &str,
    value: &str,
    node_id: i32,
    nodes: Option<&SeedNodes>,
) -> Option<&'static str> {
    let is_adopted = |id| nodes.map_or(id == node_id, |nodes| nodes.contains(id));
    let of_broker = resource.kind == ResourceType::Broker;
    if of_broker && !resource.name.is_empty() && !resource.name.parse().is_ok_and(is_adopted) {
        Some("it belongs to another node")
    } else if of_broker && OF_MACHINE.iter().any(|part| name.contains(part)) {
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
