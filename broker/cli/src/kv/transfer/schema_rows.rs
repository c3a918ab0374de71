//! Converts between the encoded values of a table with `kv.value=schema` and the fields that files and databases hold.
//!
//! Invariant: an exported row keeps its encoded value beside its fields, and an import writes that value again only if
//! the destination's registry decodes it to those fields.

use std::path::Path;
use std::sync::Arc;

use client::Cluster;
use files::{Base64, Destination, Details, Origin, Row, Rows, Settings, Spool, has_schemas, quoted};
use model::columns::parse_decimal;
use model::json::{Text, elements, members};
use schemas::registry::{SchemaCache, State, ValueError, Values};

use super::log::Log;
use super::{plural, run_blocking};
use crate::confirm::warn;
use crate::error::{ToolError, bail, failed};

const VALUE_SETTING: &str = "kv.value";
/// How many skipped rows are named.
const MAX_NAMED_ROWS: u64 = 10;

/// The table that an import writes to.
pub(in crate::kv) struct ImportTable<'t> {
    name: &'t str,
    /// The settings that it has, or that the user has given for a new one.
    pub(in crate::kv) wanted: Settings,
    exists: bool,
}

/// Decodes each row. A row that its schema does not decode is an error, unless `allow_skipped`.
pub(in crate::kv) async fn decode(
    log: &Log,
    spool: Spool,
    folder: &Path,
    allow_skipped: bool,
) -> Result<Spool, ToolError> {
    let registry = load_registry(&log.cluster).await?;
    let reader = registry.latest_id(&subject_of(&log.topic.name));
    let mut decoded = Spool::new(folder, 0)?;
    let (decoded, skipped) = run_blocking(move || {
        let (mut rows, cache, mut skipped) = (spool.finish()?, SchemaCache::default(), 0);
        rows.each(|row| match Values::new(&registry, &cache, row.value.len()).resolved_row_of(reader, row.value) {
            Ok(fields) => {
                let mut details = Details::parse(row.details).map_err(files::Error::File)?;
                (details.encoded, details.reader) = (Some(Base64(row.value.to_vec())), reader);
                let (value, details) = (fields.as_bytes(), &details.to_json());
                decoded.put(Row { value, details, ..row }).map(drop)
            }
            Err(problem) if allow_skipped => {
                if skipped < MAX_NAMED_ROWS {
                    warn(&format!("skipped row {}: {problem}", quoted(row.key)));
                }
                skipped += 1;
                Ok(())
            }
            Err(problem) => Err(files::Error::File(format!(
                "cannot decode row {}: {problem}\n  register its schema or delete the row; `weir kv snapshot` saves it as it is, and \
                 --allow-skipped leaves it out",
                quoted(row.key)
            ))),
        })?;
        decoded.set_missing(rows.missing() + skipped);
        Ok::<_, files::Error>((decoded, skipped))
    })
    .await?;
    if skipped > MAX_NAMED_ROWS {
        warn(&format!(
            "skipped {} in all that cannot be decoded",
            plural(skipped, "row")
        ));
    }
    Ok(decoded)
}

impl<'t> ImportTable<'t> {
    pub(in crate::kv) fn new(name: &'t str, destination: &Destination) -> Self {
        let (Destination::Existing(wanted) | Destination::New(wanted)) = destination.clone();
        let exists = matches!(destination, Destination::Existing(_));
        ImportTable { name, wanted, exists }
    }

    /// Whether the rows must be encoded. Fails if rows with schemas would become JSON although nobody has asked for that.
    pub(in crate::kv) fn needs_encoding(&self, has_encoded_values: bool) -> Result<bool, ToolError> {
        match self.wanted.contains_key(VALUE_SETTING) {
            false if has_encoded_values && self.exists => bail!(
                "the rows come from a table with kv.value=schema, but {} stores JSON: import into a new table to get the same \
                 records, or convert them with --config kv.value=json",
                self.name
            ),
            false => Ok(has_encoded_values),
            true => Ok(has_schemas(&self.wanted)),
        }
    }

    /// Encodes the rows if the table needs that, and updates `settings`, with which they were read, to match.
    pub(in crate::kv) async fn encode(
        &self,
        cluster: &Arc<Cluster>,
        mut rows: Rows,
        settings: &mut Settings,
        has_encoded_values: bool,
    ) -> Result<Rows, ToolError> {
        // The rows of a snapshot are still encoded.
        if has_schemas(settings) || !self.needs_encoding(has_encoded_values)? {
            return Ok(rows);
        }
        settings.insert(VALUE_SETTING.to_owned(), "schema".to_owned());
        let (registry, subject) = (load_registry(cluster).await?, subject_of(self.name));
        let is_validated = self
            .wanted
            .get("weir.schema.validation")
            .is_some_and(|it| it != "false");
        let encoded = run_blocking(move || {
            let (mut encoded, cache) = (Spool::new(&std::env::temp_dir(), 0)?, SchemaCache::default());
            rows.each(|row| {
                let value = &encode_row(&registry, &cache, &subject, is_validated, row)
                    .map_err(|problem| files::Error::File(format!("row {}: {problem}", quoted(row.key))))?;
                encoded.put(Row { value, ..row }).map(drop)
            })?;
            encoded.finish()
        });
        encoded.await.map_err(|problem| {
            failed!(
                "{problem}\n  nothing was written: change the row, register a schema that it matches, or store JSON in a new table \
                 with --config kv.value=json"
            )
        })
    }
}

/// Returns the exported value if it is still the row's, and the table accepts it and shows it with the same fields.
fn encode_row(
    registry: &State,
    cache: &SchemaCache,
    subject: &str,
    is_validated: bool,
    row: Row<'_>,
) -> Result<Vec<u8>, String> {
    let values = |bytes: usize| Values::new(registry, cache, bytes);
    let encode = || values(row.value.len()).value_of(subject, row.value, None);
    let details = Details::parse(row.details)?;
    let Some(Base64(exported)) = details.encoded else {
        return encode().map_err(|problem| problem.to_string());
    };
    let fields = values(exported.len()).resolved_row_of(details.reader, &exported);
    let is_row = |fields: &String| is_same_json(fields, &String::from_utf8_lossy(row.value));
    let is_unchanged = fields.as_ref().is_ok_and(is_row);
    let shown = || values(exported.len()).resolved_row_of(registry.latest_id(subject), &exported);
    let of_subject = || values(exported.len()).check_all(subject, [Some(&exported)].into_iter());
    if is_unchanged && (of_subject().is_ok() || (!is_validated && shown().is_ok_and(|it| is_row(&it)))) {
        return Ok(exported);
    }
    match (encode(), fields) {
        (Err(ValueError::NoVersion(_)), _) if is_unchanged => Err(missing_reader_message(details.reader, subject)),
        (Err(missing @ ValueError::NoVersion(_)), Ok(_)) => Err(format!(
            "it was edited, or its schema id means another schema in this cluster, and {missing}"
        )),
        (Err(missing @ ValueError::NoVersion(_)), Err(problem)) => Err(format!("{problem}, and {missing}")),
        (encoded, _) => encoded.map_err(|problem| problem.to_string()),
    }
}

/// Fails if the rows of a snapshot would have other fields in table `name`, because its subject has no schema.
pub(in crate::kv) async fn check_reader_schema(
    cluster: &Arc<Cluster>,
    origin: &Origin,
    name: &str,
    mut rows: Rows,
) -> Result<Rows, ToolError> {
    if !has_schemas(&origin.settings) || origin.table == name {
        return Ok(rows);
    }
    let (registry, subject) = (load_registry(cluster).await?, subject_of(name));
    let reader = registry.latest_id(&subject_of(&origin.table));
    if reader.is_none() || registry.latest_id(&subject).is_some() {
        return Ok(rows);
    }
    let checked = run_blocking(move || {
        let cache = SchemaCache::default();
        rows.each(|row| {
            let fields = |reader: Option<i32>| {
                Values::new(&registry, &cache, row.value.len()).resolved_row_of(reader, row.value)
            };
            match (fields(reader), fields(None)) {
                (Ok(original), Ok(copy)) if !is_same_json(&original, &copy) => {
                    let problem = missing_reader_message(reader, &subject);
                    Err(files::Error::File(format!("row {}: {problem}", quoted(row.key))))
                }
                _ => Ok(()),
            }
        })?;
        Ok::<_, files::Error>(rows)
    });
    checked
        .await
        .map_err(|problem| failed!("{problem}\n  nothing was written"))
}

fn missing_reader_message(reader: Option<i32>, subject: &str) -> String {
    let schema = reader.map_or("its schema".to_owned(), |id| format!("schema {id}"));
    format!(
        "the table needs {schema} to show the same fields, such as later ones with defaults: register it under subject {subject}"
    )
}

/// Compares by value, because formats and databases reorder fields and respell numbers and strings.
fn is_same_json(one: &str, other: &str) -> bool {
    if one == other {
        return true;
    }
    if let (Some(mut one), Some(mut other)) = (members(one), members(other)) {
        one.sort_unstable();
        other.sort_unstable();
        let mut pairs = one.iter().zip(&other);
        return one.len() == other.len() && pairs.all(|(one, other)| one.0 == other.0 && is_same_json(one.1, other.1));
    }
    if let (Some(one), Some(other)) = (elements(one), elements(other)) {
        return one.len() == other.len() && one.iter().zip(other).all(|(one, other)| is_same_json(one, other));
    }
    match [one, other].map(|json| Text::of(json.as_bytes()).and_then(Text::to_str)) {
        [None, None] => parse_decimal(one).is_some_and(|one| Some(one) == parse_decimal(other)),
        [one, other] => one == other,
    }
}

fn subject_of(table: &str) -> String {
    format!("{table}-value")
}

async fn load_registry(cluster: &Arc<Cluster>) -> Result<State, ToolError> {
    iceberg::load_registry(cluster).await.map_err(|problem| {
        failed!("cannot read the schemas: {problem}\n  a table with kv.value=schema needs the Read permission on the topic _schemas")
    })
}
