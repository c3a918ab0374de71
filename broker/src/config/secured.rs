//! The settings of TLS and SASL, as one listener has them.

use security::Properties;

use super::settings::Settings;

/// Beside `ssl.*` and `sasl.*`, what a listener's security goes by.
const OTHERS: [&str; 2] = ["connections.max.reauth.ms", "principal.builder.class"];

/// What was set for all listeners, and over it what was for this one. Behind `listener.name.<listener>.` a mechanism may stand, which
/// stays: `plain.sasl.jaas.config`.
pub fn of_listener(settings: &Settings, listener: &str) -> Properties {
    let prefix = format!("listener.name.{}.", listener.to_ascii_lowercase());
    let is_common = |name: &str| name.starts_with("ssl.") || name.starts_with("sasl.") || OTHERS.contains(&name);
    let names = settings.names();
    let common = names.iter().filter(|name| is_common(name)).map(|name| (*name, *name));
    let own = names.iter().filter_map(|name| {
        let (before, rest) = name.split_at_checked(prefix.len())?;
        before.eq_ignore_ascii_case(&prefix).then_some((*name, rest))
    });
    let value = |(name, short)| Some((short, settings.value(name).to_text()?));
    common.chain(own).filter_map(value).collect()
}
