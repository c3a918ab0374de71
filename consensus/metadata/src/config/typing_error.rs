//! Whether an unknown name of a broker's property is a typing error.
//!
//! It is one where it is a letter or two off a known name, or abbreviates its unit. All other unknown names are somebody's: a
//! plug-in's, a distribution's, another release's.

use super::properties::{self, Scope};
use super::settings::Origin;
use super::similarity::Typed;

/// Names of Kafka's clients that are two letters off a broker's.
const OF_CLIENTS: [&str; 1] = ["fetch.min.bytes"];
/// Names shorter than this may be one letter off, longer ones two.
const LONG_NAME: usize = 8;
/// No known name is longer. What is, is no typing error, and would take long to compare.
const MAX_NAME: usize = 128;

/// Parts of the names of settings that protect data or access, or decide which cluster a node joins.
const PROTECTIVE: [&str; 29] = [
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
    // No vendor's file has these.
    "weir.",
];

/// The name that was meant, if a typing error prevents startup; otherwise it gets a warning.
///
/// `--set` is typed for Weir, so every error counts. A file may have worked with Kafka for years, so an error counts only if the
/// default of the intended setting could lose or expose data. The environment also has other programs' variables.
pub(super) fn refused_typing_error(name: &str, origin: &Origin, has_directory: bool) -> Option<String> {
    // Bitnami's chart writes it, for Kafka's own log files, next to `log.dir`.
    if matches!(origin, Origin::Environment(_)) || (name == "logs.dir" && has_directory) {
        return None;
    }
    let is_protective = |meant: &str| properties::has_effect(meant) && PROTECTIVE.iter().any(|it| meant.contains(it));
    typing_error(name).filter(|meant| !matches!(origin, Origin::File { .. }) || is_protective(meant))
}

/// The known name that was most likely meant, where `name` is a typing error. Case does not count, nor whether words are
/// parted by `.`, `_` or `-`.
pub fn typing_error(name: &str) -> Option<String> {
    let is_known_elsewhere = properties::topic_property(name).is_some() || OF_CLIENTS.contains(&name);
    if is_known_elsewhere || name.len() > MAX_NAME {
        return None;
    }
    let folded = fold(name);
    if let Some((listener, rest)) = folded
        .strip_prefix("listener.name.")
        .and_then(|rest| rest.split_once('.'))
    {
        let of_listeners = properties::listener_properties().map(|property| (property.name, property.scope));
        return nearest(rest, of_listeners).map(|nearest| format!("listener.name.{listener}.{nearest}"));
    }
    let all = properties::broker_properties().map(|property| (property.name, property.scope));
    nearest(&folded, all).map(str::to_owned)
}

fn fold(name: &str) -> String {
    name.to_lowercase().replace(['_', '-'], ".")
}

/// A name near to one that has gone from Kafka has no effect either way.
fn nearest(folded: &str, known: impl Iterator<Item = (&'static str, Scope)>) -> Option<&'static str> {
    let may_differ = if folded.chars().count() < LONG_NAME { 1 } else { 2 };
    let typed = Typed::new(folded);
    known
        .filter_map(|(known, scope)| Some((typed.distance(&fold(known), may_differ)?, known, scope)))
        .min_by_key(|(distance, ..)| *distance)
        .filter(|(_, _, scope)| *scope != Scope::Retired)
        .map(|(_, known, _)| known)
}

#[cfg(test)]
mod tests;
