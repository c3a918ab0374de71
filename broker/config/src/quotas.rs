//! Over how long quotas are measured, and how many connections listeners take.

use std::collections::BTreeMap;

use security::quota::Windows;

use super::listeners::Listeners;
use super::settings::Settings;

const MAX_CONNECTIONS: &str = "max.connections";
const MAX_CREATION_RATE: &str = "max.connection.creation.rate";

/// What the file says of quotas. Those of clients are in the metadata.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct QuotaConfig {
    /// `quota.window.num` and `quota.window.size.seconds`.
    pub windows: Windows,
    /// The same behind `controller.`.
    pub windows_of_mutations: Windows,
    /// `max.connection.creation.rate`; `None` is no limit.
    pub max_creation_rate: Option<usize>,
    /// By the listener's name in small letters. They hold beside the broker's.
    pub listeners: BTreeMap<String, ListenerLimits>,
}

/// What stands behind `listener.name.<listener>.`; `None` is no limit.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct ListenerLimits {
    /// `max.connections`.
    pub max_connections: Option<usize>,
    /// `max.connection.creation.rate`.
    pub max_creation_rate: Option<usize>,
}

impl QuotaConfig {
    pub(super) fn new(settings: &Settings) -> Self {
        let windows = |prefix: &str| Windows {
            count: settings.count(&format!("{prefix}quota.window.num")) as u64,
            millis: settings.count(&format!("{prefix}quota.window.size.seconds")) as u64 * 1000,
        };
        let limit = |name: &str| {
            let value = settings.optional_int(name).filter(|it| *it < i32::MAX.into())?;
            usize::try_from(value).ok()
        };
        let mut listeners: BTreeMap<String, ListenerLimits> = BTreeMap::new();
        for name in settings.names() {
            let Some((listener, rest)) = of_listener(name) else {
                continue;
            };
            let limits = listeners.entry(listener.to_ascii_lowercase()).or_default();
            match rest {
                MAX_CONNECTIONS => limits.max_connections = limit(name),
                _ => limits.max_creation_rate = limit(name),
            }
        }
        QuotaConfig {
            windows: windows(""),
            windows_of_mutations: windows("controller."),
            max_creation_rate: limit(MAX_CREATION_RATE),
            listeners,
        }
    }

    /// The limits of one listener.
    pub fn of(&self, listener: &str) -> ListenerLimits {
        let found = self
            .listeners
            .iter()
            .find(|(name, _)| name.eq_ignore_ascii_case(listener));
        found.map(|(_, limits)| *limits).unwrap_or_default()
    }
}

/// A sentence for each limit of a listener that takes no clients.
pub(super) fn warnings(settings: &Settings, listeners: &Listeners) -> Vec<String> {
    let is_there = |name: &str| listeners.clients.iter().any(|it| it.name.eq_ignore_ascii_case(name));
    let names = settings.names().into_iter();
    let in_vain = names.filter(|name| of_listener(name).is_some_and(|(listener, _)| !is_there(listener)));
    in_vain
        .map(|name| {
            format!(
                "{}: {name} has no effect: no client listener has that name",
                settings.origin(name)
            )
        })
        .collect()
}

/// The listener and the property, where this is the name of one of its limits.
pub(super) fn of_listener(name: &str) -> Option<(&str, &str)> {
    let (listener, rest) = name.strip_prefix("listener.name.")?.split_once('.')?;
    [MAX_CONNECTIONS, MAX_CREATION_RATE]
        .contains(&rest)
        .then_some((listener, rest))
}
