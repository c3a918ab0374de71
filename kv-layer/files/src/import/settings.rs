//! The settings of the table that a file's rows are for.

use model::Values;

use crate::columns::VALUE;
use crate::layout::{KEYS, VALUES, has_schemas};
use crate::{Destination, Error, ImportOptions, Layout, Origin, Result, Settings};

/// What a broker gives a table that is made by a write to it.
const NEW_TABLE: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("compression.type", "uncompressed"),
    ("kv.enable", "true"),
    ("segment.bytes", "104857600"),
];
/// These fit the brokers of one cluster, and stay there.
const OF_THE_CLUSTER: [&str; 3] = [
    "min.insync.replicas",
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
];

/// `is_bytes`: the file has the columns of a table of bytes. Rows for a table with schemas are JSON, which a broker has to encode, unless
/// they are of a snapshot of such a table.
pub(super) fn of_table(reading: &ImportOptions, origin: Option<&Origin>, is_bytes: bool) -> Settings {
    let mut settings = as_given(reading, origin, is_bytes);
    if has_schemas(&settings) && !origin.is_some_and(|origin| has_schemas(&origin.settings)) {
        settings.remove(VALUES);
    }
    settings
}

/// Refuses values that are bytes for a table that takes JSON: each row would be an object with that column for its only field.
pub(super) fn check_values(table: &Layout, origin: Option<&Origin>, is_bytes: bool) -> Result<()> {
    let was = origin.map(|origin| &origin.settings);
    let was_bytes = was
        .and_then(|was| was.get(VALUES))
        .is_some_and(|values| values.trim() == "bytes");
    Err(Error::File(match table.values {
        Values::Json if was.is_some_and(has_schemas) => {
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

fn as_given(reading: &ImportOptions, origin: Option<&Origin>, is_bytes: bool) -> Settings {
    let given = match &reading.destination {
        Destination::Existing(settings) => return settings.clone(),
        Destination::New(given) => given,
    };
    let mut settings: Settings = NEW_TABLE
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .into();
    match origin {
        Some(origin) => settings.extend(origin.settings.clone()),
        None => settings.extend(is_bytes.then(|| (VALUES.to_owned(), "bytes".to_owned()))),
    }
    settings.retain(|name, _| !OF_THE_CLUSTER.contains(&name.as_str()));
    match reading.keys.len() {
        0 => None,
        1 => settings.remove(KEYS),
        several => settings.insert(KEYS.to_owned(), vec!["string"; several].join("/")),
    };
    settings.extend(given.clone());
    settings
}
