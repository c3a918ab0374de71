//! A configuration with what requests have set while the broker ran.

use super::error::ConfigError;
use crate::image::Overrides;

const LOG_TARGET: &str = "broker::node::config::dynamic";

/// `config` with these values in force, cluster-wide ones under the broker's own, whatever was in force before. `with` gives it
/// new ones. Stored values that this release, or the broker's file, no longer allows are left out, with a warning.
pub fn with_sound<C: Clone>(
    config: &C,
    with: impl Fn(&C, &Overrides, &Overrides) -> Result<C, ConfigError>,
    cluster_wide: &Overrides,
    this_broker: &Overrides,
) -> C {
    let error = match with(config, cluster_wide, this_broker) {
        Ok(config) => return config,
        Err(error) => error,
    };
    tracing::warn!(target: LOG_TARGET, %error, "the dynamic broker configuration is invalid; applying only its valid settings");
    let nothing = Overrides::new();
    let mut kept = (Overrides::new(), Overrides::new());
    let mut best = with(config, &nothing, &nothing).unwrap_or_else(|_| config.clone());
    let all = cluster_wide.iter().map(|value| (true, value));
    for (for_all, (name, value)) in all.chain(this_broker.iter().map(|value| (false, value))) {
        let mut more = kept.clone();
        let layer = if for_all { &mut more.0 } else { &mut more.1 };
        layer.insert(name.clone(), value.clone());
        match with(config, &more.0, &more.1) {
            Ok(config) => (best, kept) = (config, more),
            Err(error) => {
                tracing::warn!(target: LOG_TARGET, %name, %error, "ignoring an invalid dynamic broker setting")
            }
        }
    }
    best
}
