//! What the table engine knows about materialized views: which tables are views, and which of their settings are fixed.

use node::metadata::decide::{Refusal, RefusalKind};
use node::metadata::image::{Image, Overrides, ResourceType};

/// The topic setting that holds a view's definition.
pub const VIEW_SETTING: &str = "weir.view";
/// The topic settings that hold the principal and the address of a view's owner.
pub const VIEW_OWNER_SETTINGS: [&str; 2] = ["weir.view.owner", "weir.view.owner.host"];
/// The key of the tombstone that ends each batch of a view.
pub const VIEW_CHECKPOINT_KEY: &[u8] = b"__weir_checkpoint";

/// Whether a key is that of a view's state record. Its value is a JSON array, and thus never a row.
pub(crate) fn is_view_state_key(key: &[u8]) -> bool {
    key.starts_with(b"__weir_view_state/")
}

/// Whether a topic is a materialized view.
pub fn is_view(image: &Image, topic: &str) -> bool {
    image.overrides(ResourceType::Topic, topic).contains_key(VIEW_SETTING)
}

/// The message for a client that writes to a view.
pub fn view_is_read_only(topic: &str) -> String {
    format!(
        "'{topic}' is a materialized view and is read-only: write to its source, which `weir view describe {topic}` names"
    )
}

/// Redacts a view's stop reason for a user without permission to read its source. A stored reason may
/// quote the invalid record.
pub fn redact_view_reason(reason: &str) -> &str {
    const INVALID_RECORD_MARKER: &str = ": invalid record";
    reason
        .find(INVALID_RECORD_MARKER)
        .map_or(reason, |start| &reason[..start + INVALID_RECORD_MARKER.len()])
}

/// Refuses to set, change or remove the definition or owner of an existing topic, and changes that would break a view.
pub fn check_view_change(current: &Overrides, new: &Overrides) -> Result<(), Refusal> {
    const IMMUTABLE_SETTINGS: [&str; 6] = [
        "kv.enable",
        "kv.key",
        "kv.value",
        "kv.partitioner",
        "kv.invalid",
        "kv.ttl.ms",
    ];
    let differs = |name: &str| current.get(name) != new.get(name);
    let refuse = |message: &str| Err(Refusal::new(RefusalKind::Config, message));
    if differs(VIEW_SETTING) {
        return refuse(
            "weir.view can only be set when a topic is created, and cannot be changed or removed: create another view",
        );
    }
    if VIEW_OWNER_SETTINGS.into_iter().any(differs) {
        return refuse(
            "cannot change the owner of a view this way: a user with Read on its source can take it over with \
             `weir config set weir.view.owner=User:OWN_NAME --topic VIEW`",
        );
    }
    if !new.contains_key(VIEW_SETTING) {
        return Ok(());
    }
    if let Some(name) = IMMUTABLE_SETTINGS.into_iter().find(|name| differs(name)) {
        return refuse(&format!("cannot change {name} of a view: create another view"));
    }
    let indexes = new
        .get(super::INDEXES_SETTING)
        .and_then(|text| model::Index::list(text).ok());
    match indexes.iter().flatten().any(model::Index::is_unique) {
        true => refuse("a view cannot have a unique index, because it cannot reject its source's records"),
        false => Ok(()),
    }
}
