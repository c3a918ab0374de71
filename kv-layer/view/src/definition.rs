//! A view's definition: the JSON value of its topic's setting `weir.view`. It never changes.

use std::collections::BTreeSet;

use model::columns::Columns;
use model::{Condition, FieldPath, Measure as AggregateFunction};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// The topic setting that holds the definition.
pub const SETTING: &str = "weir.view";
/// The topic setting whose increase restarts a stopped view.
pub const RESUME_SETTING: &str = "weir.view.resume";
const VERSION: u32 = 1;
/// Maximum number of fields in `key`, in `group_by`, or per aggregate function.
const MAX_FIELDS: usize = 32;
/// The longest window and retention: 100 years.
const MAX_DURATION_MS: i64 = 100 * 365 * 86_400_000;

/// What a view contains. With `group_by`, a window or a measure it is an aggregate; otherwise it has the latest value of each key.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Definition {
    /// The version of this format.
    pub version: u32,
    /// The source topic.
    pub source: String,
    /// The source's topic id, in Kafka's base64 form.
    pub source_id: String,
    /// The format of the source's values.
    pub format: Format,
    /// The envelope to remove.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unwrap: Option<Envelope>,
    /// The fields of the value that form a row's key. If there are none, the record's key is used.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub key: Vec<String>,
    /// The condition that a record must meet.
    #[serde(rename = "where", skip_serializing_if = "Option::is_none")]
    pub condition: Option<String>,
    /// The fields that form a group.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub group_by: Vec<String>,
    /// Fields to add up.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub sum: Vec<String>,
    /// Fields to average.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub avg: Vec<String>,
    /// Fields whose smallest value is kept.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub min: Vec<String>,
    /// Fields whose largest value is kept.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub max: Vec<String>,
    /// The length of a tumbling window.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub window_ms: Option<i64>,
    /// How long a window is kept after its end. Without it, windows are kept forever.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retain_ms: Option<i64>,
    /// The field with the event time. Without it, the record's timestamp is used.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time_field: Option<String>,
    /// How invalid source records are handled.
    pub on_error: OnError,
    /// Whether a source record replaces the previous one with its key. From version 2 on, Debezium's envelope implies it.
    #[serde(rename = "upsert", skip_serializing_if = "std::ops::Not::not")]
    pub is_upsert: bool,
    /// Whether a view with the source's keys stores the rows that its condition excludes, to fill later placeholders.
    /// It is never implied, because Kafka consumers of the view get these state records, and so need Read on the source.
    #[serde(rename = "keep_filtered", skip_serializing_if = "std::ops::Not::not")]
    pub keeps_filtered_rows: bool,
    /// The declared types of the source's fields. They never change, because they decide which group a record is in.
    #[serde(
        serialize_with = "write_columns",
        deserialize_with = "read_columns",
        skip_serializing_if = "Option::is_none"
    )]
    pub columns: Option<Columns>,
}

fn write_columns<S: Serializer>(columns: &Option<Columns>, serializer: S) -> Result<S::Ok, S::Error> {
    columns.as_ref().map(Columns::to_string).serialize(serializer)
}

fn read_columns<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Columns>, D::Error> {
    let columns = Option::<String>::deserialize(deserializer)?.map(|text| text.parse::<Columns>());
    columns
        .transpose()
        .map_err(|error| de::Error::custom(format!("columns: {error}")))
}

/// The format of a source's values.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Format {
    /// JSON objects.
    #[default]
    Json,
    /// The schema registry's wire format. The view stores JSON.
    Schema,
    /// Opaque bytes.
    Bytes,
}

/// An envelope around each row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Envelope {
    /// Kafka Connect's `schema` and `payload`.
    Connect,
    /// A Debezium change event.
    Debezium,
}

/// How a view handles an invalid source record.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OnError {
    /// Count the record, and continue without it.
    Skip,
    /// Stop the view at the record.
    #[default]
    Stop,
}

/// One computed field of an aggregate's rows.
#[derive(Debug, Clone)]
pub(crate) struct Measure {
    pub(crate) function: AggregateFunction,
    pub(crate) field: FieldPath,
    pub(crate) column: String,
}

impl Measure {
    pub(crate) fn is_extreme(&self) -> bool {
        matches!(self.function, AggregateFunction::Min | AggregateFunction::Max)
    }
}

/// Why a definition is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct DefinitionError(pub(crate) String);

pub(crate) fn require(holds: bool, problem: &str) -> Result<(), DefinitionError> {
    holds.then_some(()).ok_or_else(|| DefinitionError(problem.to_owned()))
}

impl Definition {
    /// A latest-value view of JSON records.
    pub fn new(source: &str, source_id: &str) -> Self {
        Definition {
            version: VERSION,
            source: source.to_owned(),
            source_id: source_id.to_owned(),
            ..Definition::default()
        }
    }

    /// Decodes and [validates](Self::validate) the value of the setting.
    pub fn parse(text: &str) -> Result<Self, DefinitionError> {
        let malformed = |error| DefinitionError(format!("not a view definition: {error}"));
        // The version comes first, because a later one has unknown fields.
        let json: serde_json::Value = serde_json::from_str(text).map_err(malformed)?;
        require(
            matches!(json["version"].as_u64(), Some(1 | 2)),
            "this release supports only definitions with \"version\":1 or 2",
        )?;
        let mut definition: Definition = serde_json::from_str(text).map_err(malformed)?;
        definition.is_upsert |= definition.version >= 2 && definition.unwrap == Some(Envelope::Debezium);
        definition.validate().map(|()| definition)
    }

    /// Serializes the definition for the `weir.view` setting.
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("a definition has only strings and integers")
    }

    /// Whether the view aggregates records, as opposed to keeping each key's latest value.
    pub fn is_aggregate(&self) -> bool {
        let lists = [&self.group_by, &self.sum, &self.avg, &self.min, &self.max];
        self.window_ms.is_some() || lists.iter().any(|list| !list.is_empty())
    }

    /// Whether a field with this name can affect the view's rows.
    pub(crate) fn may_use(&self, field: &str) -> bool {
        let lists = [&self.group_by, &self.sum, &self.avg, &self.min, &self.max];
        let clauses = lists
            .into_iter()
            .flatten()
            .chain(&self.condition)
            .chain(&self.time_field);
        let mut words = clauses.flat_map(|it| it.split(|c: char| !c.is_alphanumeric() && c != '_'));
        !self.is_aggregate() || words.any(|word| word == field)
    }

    /// Whether a record must be taken back from a group, or from a row with another key, when it is replaced.
    pub fn retracts(&self) -> bool {
        self.is_upsert && self.has_own_keys()
    }

    /// Whether the view's keys are groups or fields, and not the source's keys.
    pub fn has_own_keys(&self) -> bool {
        self.is_aggregate() || !self.key.is_empty()
    }

    /// Whether the source's records are changes to rows, so that the rows are incomplete without its oldest records.
    pub fn reads_changes(&self) -> bool {
        self.is_upsert || (self.unwrap.is_some() && !self.has_own_keys())
    }

    /// Whether the view's log has state records, which hold source data that its rows do not show.
    pub fn has_state_records(&self) -> bool {
        let filters_events = self.is_upsert && self.unwrap.is_some() && self.condition.is_some();
        self.retracts() || (self.keeps_filtered_rows && filters_events)
    }

    /// The view's `kv.value`.
    pub fn value_format(&self) -> &'static str {
        match self.format {
            Format::Bytes => "bytes",
            Format::Json | Format::Schema => "json",
        }
    }

    /// Checks everything that does not depend on the source.
    pub fn validate(&self) -> Result<(), DefinitionError> {
        require(!self.source.is_empty(), "a view needs a source")?;
        require(
            self.version >= 2 || (!self.is_upsert && self.columns.is_none()),
            "upsert and columns need \"version\":2",
        )?;
        require(
            self.format != Format::Bytes || !(self.has_own_keys() || self.condition.is_some() || self.unwrap.is_some()),
            "opaque bytes have no fields: --format bytes excludes --key, --where, --unwrap and aggregates",
        )?;
        require(
            self.key.is_empty() || !self.is_aggregate(),
            "an aggregate is keyed by --group-by and --window: omit --key",
        )?;
        if self.version < 2 && self.unwrap == Some(Envelope::Debezium) {
            self.require_latest_value_by_source_key("Debezium events update and delete rows")?;
        }
        require(
            self.window_ms.is_some() || (self.retain_ms.is_none() && self.time_field.is_none()),
            "--retain and --time-field need --window",
        )?;
        let is_span = |ms: Option<i64>| ms.is_none_or(|ms| (1..=MAX_DURATION_MS).contains(&ms));
        require(
            is_span(self.window_ms) && is_span(self.retain_ms),
            "--window and --retain must be between 1 ms and 100 years",
        )?;
        self.parse_filter()?;
        parse_fields(&self.key)?;
        parse_fields(self.time_field.as_slice())?;
        self.check_columns()
    }

    /// Checks that the view can be computed from a source with this cleanup policy.
    pub fn check_source(&self, is_compacted: bool) -> Result<(), DefinitionError> {
        match is_compacted && !self.is_upsert {
            true => self.require_latest_value_by_source_key(&format!(
                "'{}' is compacted, so its records replace each other",
                self.source
            )),
            false => Ok(()),
        }
    }

    /// Checks that the view's keys can have this `kv.key`.
    pub fn check_key_type(&self, key_type: &str) -> Result<(), DefinitionError> {
        let keys: model::KeyFormat = key_type
            .parse()
            .map_err(|error| DefinitionError(format!("--key-type: {error}")))?;
        let parts = self.key.len() + self.group_by.len() + usize::from(self.window_ms.is_some());
        let is_any_text = keys.len() == 1 && keys.stored(crate::mapper::GLOBAL_GROUP_KEY.as_bytes()).is_ok();
        require(
            is_any_text || keys.len() == parts || (parts == 0 && !self.is_aggregate()),
            &format!("--key-type {key_type} does not fit a key of {parts} fields"),
        )
    }

    fn require_latest_value_by_source_key(&self, because: &str) -> Result<(), DefinitionError> {
        let problem = format!("{because}, but without --upsert, aggregates and --key never retract an earlier record");
        require(!self.has_own_keys(), &problem)
    }

    fn check_columns(&self) -> Result<(), DefinitionError> {
        let windows = self.window_ms.iter().flat_map(|_| ["window_start", "window_end"]);
        let mut columns: BTreeSet<String> = windows.chain(["count"]).map(str::to_owned).collect();
        let groups: Vec<_> = parse_fields(&self.group_by)?.iter().map(column_name).collect();
        for name in groups
            .into_iter()
            .chain(self.measures()?.into_iter().map(|measure| measure.column))
        {
            let problem = format!("the view's rows would have two fields named '{name}'");
            require(columns.insert(name), &problem)?;
        }
        Ok(())
    }

    pub(crate) fn parse_filter(&self) -> Result<Option<Condition>, DefinitionError> {
        let parsed = self.condition.as_deref().map(str::parse::<Condition>).transpose();
        parsed.map_err(|error| DefinitionError(format!("--where: {error}")))
    }

    pub(crate) fn measures(&self) -> Result<Vec<Measure>, DefinitionError> {
        let lists = [&self.sum, &self.avg, &self.min, &self.max];
        let mut measures = Vec::new();
        for (function, names) in AggregateFunction::ALL.into_iter().zip(lists) {
            measures.extend(parse_fields(names)?.into_iter().map(|field| Measure {
                function,
                column: format!("{}_{}", function.word(), column_name(&field)),
                field,
            }));
        }
        Ok(measures)
    }
}

pub(crate) fn parse_fields(names: &[String]) -> Result<Vec<FieldPath>, DefinitionError> {
    require(
        names.len() <= MAX_FIELDS,
        &format!("a list can have at most {MAX_FIELDS} fields"),
    )?;
    // The parser rejects a path with `[]`.
    let parse = |name: &String| {
        name.parse()
            .map_err(|error| DefinitionError(format!("field '{name}': {error}")))
    };
    names.iter().map(parse).collect()
}

/// The name of a source field in an aggregate's rows.
pub(crate) fn column_name(field: &FieldPath) -> String {
    field.names().join("_")
}
