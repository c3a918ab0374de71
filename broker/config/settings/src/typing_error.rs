//! Detects typos in broker property names.
//!
//! An unknown name is a typo if it differs from a known name by one or two characters, or only in the spelling of its
//! unit. Other unknown names are assumed to belong to a plugin, a distribution or another release.

use super::properties::{self, Scope};
use super::settings::Origin;
use super::similarity::EnteredName;

/// Kafka client properties that would look like typos of broker properties.
const CLIENT_PROPERTIES: [&str; 1] = ["fetch.min.bytes"];
/// A typo has edit distance 1 in names shorter than this, and up to 2 otherwise.
const MIN_LEN_FOR_TWO_EDITS: usize = 8;
/// Longer than any known name. Longer names cannot be typos and would be slow to compare.
const MAX_NAME_LEN: usize = 128;

/// Parts of the names of settings that protect data or access, or decide which cluster a node joins.
const CRITICAL_NAME_PARTS: [&str; 29] = [
    "allow.everyone",
    "authorizer.",
    "auto.create.",
    "broker.id",
    "broker.rack",
    "callback.",
    "cleanup.policy",
    "compaction.lag",
    "controller.quorum.",
    "delegation.token.",
    "delete.topic.",
    "insync.",
    "listener",
    "log.cleaner.enable",
    "log.dir",
    "log.flush.",
    "min.isr",
    "node.id",
    "policy.class",
    "principal.",
    "process.roles",
    "reauth.",
    "replication.factor",
    "retention.",
    "sasl.",
    "security.",
    "ssl.",
    "super.users",
    // A file written for a Kafka distribution has no `weir.*` names, so rejecting a typo in one breaks no such file.
    "weir.",
];

/// Returns the intended name if a typo must prevent startup. Other typos only cause a warning.
///
/// A typo in `--set` is always fatal. A file may have worked with Kafka for years, so a typo there is fatal only if the
/// intended setting's default could lose or expose data. The environment is exempt, because it also has other programs'
/// variables.
pub(super) fn fatal_typo(name: &str, origin: &Origin, has_directory: bool) -> Option<String> {
    // Bitnami's chart sets `logs.dir`, for Kafka's application logs, next to `log.dir`.
    if matches!(origin, Origin::Environment(_)) || (name == "logs.dir" && has_directory) {
        return None;
    }
    let is_critical =
        |meant: &str| properties::has_effect(meant) && CRITICAL_NAME_PARTS.iter().any(|it| meant.contains(it));
    typing_error(name).filter(|meant| !matches!(origin, Origin::File { .. }) || is_critical(meant))
}

/// Returns the intended name if `name` is a typo. Ignores case, and treats `.`, `_` and `-` as equal.
pub fn typing_error(name: &str) -> Option<String> {
    let is_known_elsewhere = properties::topic_property(name).is_some() || CLIENT_PROPERTIES.contains(&name);
    if is_known_elsewhere || name.len() > MAX_NAME_LEN {
        return None;
    }
    let folded = normalize(name);
    if let Some((listener, rest)) = folded
        .strip_prefix("listener.name.")
        .and_then(|rest| rest.split_once('.'))
    {
        let of_listeners = properties::listener_properties().map(|property| (property.name, property.scope));
        return nearest_known_name(rest, of_listeners).map(|nearest| format!("listener.name.{listener}.{nearest}"));
    }
    let all = properties::broker_properties().map(|property| (property.name, property.scope));
    nearest_known_name(&folded, all).map(str::to_owned)
}

fn normalize(name: &str) -> String {
    name.to_lowercase().replace(['_', '-'], ".")
}

/// Typos of retired properties are ignored, because those have no effect anyway.
fn nearest_known_name(folded: &str, known: impl Iterator<Item = (&'static str, Scope)>) -> Option<&'static str> {
    let max_distance = if folded.chars().count() < MIN_LEN_FOR_TWO_EDITS {
        1
    } else {
        2
    };
    let typed = EnteredName::new(folded);
    known
        .filter_map(|(known, scope)| Some((typed.distance(&normalize(known), max_distance)?, known, scope)))
        .min_by_key(|(distance, ..)| *distance)
        .filter(|(_, _, scope)| *scope != Scope::Retired)
        .map(|(_, known, _)| known)
}

#[cfg(test)]
mod tests;
