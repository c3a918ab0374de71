//! Quota windows and connection limits.

use std::collections::BTreeMap;

use security::quota::Windows;

use super::listeners::Listeners;
use super::settings::Settings;

const MAX_CONNECTIONS: &str = "max.connections";
const MAX_CREATION_RATE: &str = "max.connection.creation.rate";

/// The broker's quota settings. Client quotas are stored in the metadata.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct QuotaConfig {
    /// `quota.window.num` and `quota.window.size.seconds`.
    pub windows: Windows,
    /// `controller.quota.window.num` and `controller.quota.window.size.seconds`.
    pub windows_of_mutations: Windows,
    /// `max.connection.creation.rate`; `None` means unlimited.
    pub max_creation_rate: Option<usize>,
    /// Keyed by lower-case listener name. These limits apply in addition to the broker-wide limits.
    pub listeners: BTreeMap<String, ListenerLimits>,
}

/// Limits set with the prefix `listener.name.<listener>.`; `None` means unlimited.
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
            let Some((listener, rest)) = split_listener_limit(name) else {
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

/// Warns about each limit whose listener is not a client listener.
pub(super) fn warnings(settings: &Settings, listeners: &Listeners) -> Vec<String> {
    let exists = |name: &str| listeners.clients.iter().any(|it| it.name.eq_ignore_ascii_case(name));
    let names = settings.names().into_iter();
    let unused = names.filter(|name| split_listener_limit(name).is_some_and(|(listener, _)| !exists(listener)));
    unused
        .map(|name| {
            format!(
                "{}: {name} has no effect: no client listener has that name",
                settings.origin(name)
            )
        })
        .collect()
}

/// Splits the name of a per-listener connection limit into listener and property.
pub(super) fn split_listener_limit(name: &str) -> Option<(&str, &str)> {
    let (listener, rest) = name.strip_prefix("listener.name.")?.split_once('.')?;
    [MAX_CONNECTIONS, MAX_CREATION_RATE]
        .contains(&rest)
        .then_some((listener, rest))
}
