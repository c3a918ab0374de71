//! Determines the settings of an import's destination table.

use model::Values;

use crate::columns::VALUE;
use crate::layout::{KEY_SETTING, VALUE_SETTING, has_schemas};
use crate::{Destination, Error, ImportOptions, Layout, Origin, Result, Settings};

/// The settings that a broker uses when it auto-creates a table.
const NEW_TABLE_DEFAULTS: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("compression.type", "uncompressed"),
    ("kv.enable", "true"),
    ("segment.bytes", "104857600"),
];
/// Settings that are specific to the source cluster, and are not imported.
const CLUSTER_SPECIFIC: [&str; 3] = [
    "min.insync.replicas",
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
];

/// `is_bytes` means that the file has the columns of a `kv.value=bytes` table. Rows for a `kv.value=schema` table are
/// read as JSON for the broker to encode, unless they come from a snapshot of such a table.
pub(super) fn for_table(options: &ImportOptions, origin: Option<&Origin>, is_bytes: bool) -> Settings {
    let mut settings = merged_settings(options, origin, is_bytes);
    if has_schemas(&settings) && !origin.is_some_and(|origin| has_schemas(&origin.settings)) {
        settings.remove(VALUE_SETTING);
    }
    settings
}

/// Rejects binary values for a JSON table, where each row would become an object with only a `_value` field.
pub(super) fn check_value_format(table: &Layout, origin: Option<&Origin>, is_bytes: bool) -> Result<()> {
    let source = origin.map(|origin| &origin.settings);
    let was_bytes = source
        .and_then(|source| source.get(VALUE_SETTING))
        .is_some_and(|values| values.trim() == "bytes");
    Err(Error::File(match table.values {
        Values::Json if source.is_some_and(has_schemas) => {
            "the file is a snapshot of a table with kv.value=schema, whose values are encoded, but this table takes JSON: \
             restore it as a new table, and run `weir kv export` on that to get JSON"
                .to_owned()
        }
        Values::Json if is_bytes || was_bytes => format!(
            "the file has binary values in column {VALUE}, but this table takes JSON: import into a new table or one with \
             kv.value=bytes; if the column is an ordinary field, rename it"
        ),
        _ => return Ok(()),
    }))
}

fn merged_settings(options: &ImportOptions, origin: Option<&Origin>, is_bytes: bool) -> Settings {
    let given = match &options.destination {
        Destination::Existing(settings) => return settings.clone(),
        Destination::New(given) => given,
    };
    let mut settings: Settings = NEW_TABLE_DEFAULTS
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .into();
    match origin {
        Some(origin) => settings.extend(origin.settings.clone()),
        None => settings.extend(is_bytes.then(|| (VALUE_SETTING.to_owned(), "bytes".to_owned()))),
    }
    settings.retain(|name, _| !CLUSTER_SPECIFIC.contains(&name.as_str()));
    match options.keys.len() {
        0 => None,
        1 => settings.remove(KEY_SETTING),
        several => settings.insert(KEY_SETTING.to_owned(), vec!["string"; several].join("/")),
    };
    settings.extend(given.clone());
    settings
}
