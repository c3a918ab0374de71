//! Applies dynamic broker configuration.

use weir_metadata::image::Overrides;

use super::error::ConfigError;

/// Returns `config` with new dynamic settings, which `with` validates and applies. Per-broker values override
/// cluster-wide values. Stored values that this release or the broker's properties file no longer allows are skipped
/// with a warning.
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
    tracing::warn!(%error, "the dynamic broker configuration is invalid; applying only its valid settings");
    let empty = Overrides::new();
    let mut kept = [Overrides::new(), Overrides::new()];
    let mut best = with(config, &empty, &empty).unwrap_or_else(|_| config.clone());
    let all = cluster_wide.iter().map(|value| (0, value));
    for (layer, (name, value)) in all.chain(this_broker.iter().map(|value| (1, value))) {
        let mut candidate = kept.clone();
        candidate[layer].insert(name.clone(), value.clone());
        match with(config, &candidate[0], &candidate[1]) {
            Ok(config) => (best, kept) = (config, candidate),
            Err(error) => {
                tracing::warn!(%name, %error, "ignoring an invalid dynamic broker setting")
            }
        }
    }
    best
}
