//! The id of this node: `node.id`, or `broker.id`, its older name.
//!
//! As for every setting, the stronger place wins. -1, the default of old releases of Kafka, gives no id under either name.

use super::ConfigError;
use super::settings::Settings;

const NAMES: [&str; 2] = ["node.id", "broker.id"];

/// The id that this node has.
pub(super) fn of(settings: &Settings) -> Result<i32, ConfigError> {
    match NAMES.map(|name| given(settings, name)) {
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
    NAMES.iter().any(|name| given(settings, name).is_some())
}

/// A sentence where an id was asked for that nobody makes: old releases of Kafka did, today's refuse such a file.
pub(super) fn warning(settings: &Settings) -> Option<String> {
    let name = NAMES.iter().rfind(|name| settings.origin(name).layer() > 0)?;
    (!is_given(settings)).then(|| {
        format!(
            "{}: {name} asks for a generated id, but this node uses id {}: set node.id to change it",
            settings.origin(name),
            Settings::default().int("node.id")
        )
    })
}

/// How strong the place is that gives an id under a name, and the id.
fn given(settings: &Settings, name: &str) -> Option<(u8, i32)> {
    let (layer, id) = (settings.origin(name).layer(), settings.int(name));
    (layer > 0 && id >= 0).then_some((layer, id))
}
