//! The id of this node: `node.id`, or `broker.id`, its older name.
//!
//! The source with higher precedence wins. Under either name, -1 (the default of old Kafka releases) means unset.

use super::ConfigError;
use super::settings::Settings;

const NAMES: [&str; 2] = ["node.id", "broker.id"];

pub(super) fn resolve(settings: &Settings) -> Result<i32, ConfigError> {
    match NAMES.map(|name| configured_id(settings, name)) {
        [Some((_, node)), Some((_, broker))] if node == broker => Ok(node),
        [Some((of_node, node)), Some((of_broker, broker))] if of_node == of_broker => Err(ConfigError::Conflict {
            origin: settings.origin("broker.id"),
            problem: format!("broker.id is {broker} but node.id is {node}: remove broker.id"),
        }),
        [Some((of_node, node)), Some((of_broker, _))] if of_node > of_broker => Ok(node),
        [_, Some((_, id))] | [Some((_, id)), None] => Ok(id),
        [None, None] => Ok(Settings::default().int("node.id")),
    }
}

/// Whether an id was given, under either name.
pub(super) fn is_given(settings: &Settings) -> bool {
    NAMES.iter().any(|name| configured_id(settings, name).is_some())
}

/// Warns if the settings ask for a generated id. Old Kafka releases generated ids, and current releases reject such a
/// file.
pub(super) fn generated_id_warning(settings: &Settings) -> Option<String> {
    let name = NAMES.iter().rfind(|name| settings.origin(name).layer() > 0)?;
    (!is_given(settings)).then(|| {
        format!(
            "{}: {name} asks for a generated id, but this node uses id {}: set node.id to change it",
            settings.origin(name),
            Settings::default().int("node.id")
        )
    })
}

/// The precedence layer and value of the id set under `name`, if any.
fn configured_id(settings: &Settings, name: &str) -> Option<(u8, i32)> {
    let (layer, id) = (settings.origin(name).layer(), settings.int(name));
    (layer > 0 && id >= 0).then_some((layer, id))
}
