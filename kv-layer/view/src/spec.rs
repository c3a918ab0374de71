//! The whole value of `weir.view`: a [`Definition`], which is released and cannot gain fields, and what version 2 adds.

use model::columns::{Column, ColumnType, Columns, Scalar};
use model::{FieldPath, Measure as AggregateFunction};
use serde::{Deserialize, Serialize};

use crate::definition::{column_name, parse_fields, require};
use crate::{Definition, DefinitionError, Envelope};

/// A definition with the options of version 2.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Spec {
    pub definition: Definition,
    /// Whether a source record replaces the previous one with its key. Debezium's envelope implies it.
    pub is_upsert: bool,
    /// Whether a view with the source's keys stores the rows that its condition excludes, to fill later placeholders.
    /// It is never implied, because Kafka consumers of the view get these state records, and so need Read on the source.
    pub keeps_filtered_rows: bool,
    /// The declared types of the source's fields. They never change, because they decide which group a record is in.
    pub columns: Option<Columns>,
}

/// The JSON form of a [`Spec`].
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Document {
    #[serde(flatten)]
    definition: Definition,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    upsert: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    keep_filtered: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    columns: Option<String>,
}

impl From<Definition> for Spec {
    fn from(definition: Definition) -> Self {
        Spec {
            is_upsert: definition.version >= 2 && definition.unwrap == Some(Envelope::Debezium),
            definition,
            ..Spec::default()
        }
    }
}

impl Spec {
    /// Decodes and [validates](Self::validate) the value of the setting.
    pub fn parse(text: &str) -> Result<Self, DefinitionError> {
        let malformed = |error| DefinitionError(format!("not a view definition: {error}"));
        // The version comes first, because a later one has unknown fields.
        let json: serde_json::Value = serde_json::from_str(text).map_err(malformed)?;
        require(
            matches!(json["version"].as_u64(), Some(1 | 2)),
            "this release supports only definitions with \"version\":1 or 2",
        )?;
        let document: Document = serde_json::from_str(text).map_err(malformed)?;
        let columns = document.columns.as_deref().map(str::parse).transpose();
        let mut spec = Spec::from(document.definition);
        spec.is_upsert |= document.upsert;
        spec.keeps_filtered_rows = document.keep_filtered;
        spec.columns = columns.map_err(|error| DefinitionError(format!("columns: {error}")))?;
        spec.validate().map(|()| spec)
    }

    /// Serializes the value of the setting.
    pub fn to_json(&self) -> String {
        let document = Document {
            definition: self.definition.clone(),
            upsert: self.is_upsert,
            keep_filtered: self.keeps_filtered_rows,
            columns: self.columns.as_ref().map(Columns::to_string),
        };
        serde_json::to_string(&document).expect("a definition has only strings and integers")
    }

    /// Checks everything that does not depend on the source.
    pub fn validate(&self) -> Result<(), DefinitionError> {
        self.definition.validate()?;
        require(
            self.definition.version >= 2 || (!self.is_upsert && self.columns.is_none()),
            "upsert and columns need \"version\":2",
        )
    }

    /// Checks that the view can be computed from a source with this cleanup policy.
    pub fn check_source(&self, is_compacted: bool) -> Result<(), DefinitionError> {
        self.definition.check_source(is_compacted && !self.is_upsert)
    }

    /// Whether a record must be taken back from a group, or from a row with another key, when it is replaced.
    pub fn retracts(&self) -> bool {
        self.is_upsert && self.has_own_keys()
    }

    /// Whether the view's keys are groups or fields, and not the source's keys.
    pub fn has_own_keys(&self) -> bool {
        self.definition.is_aggregate() || !self.definition.key.is_empty()
    }

    /// Whether the source's records are changes to rows, so that the rows are incomplete without its oldest records.
    pub fn reads_changes(&self) -> bool {
        self.is_upsert || (self.definition.unwrap.is_some() && !self.has_own_keys())
    }

    /// Whether the view's log has state records, which hold source data that its rows do not show.
    pub fn has_state_records(&self) -> bool {
        let filters_events = self.is_upsert && self.definition.unwrap.is_some() && self.definition.condition.is_some();
        self.retracts() || (self.keeps_filtered_rows && filters_events)
    }

    /// An aggregate's `kv.columns`, if the source has types. Fields of unknown type are left undeclared.
    pub fn aggregate_columns(&self) -> Option<Columns> {
        let definition = &self.definition;
        let source = self.columns.as_ref().filter(|_| definition.is_aggregate())?;
        let groups = parse_fields(&definition.group_by).ok()?.into_iter();
        let groups = groups.filter_map(|field| Some(Column::new(column_name(&field), type_of(source, &field)?)));
        let windows = definition.window_ms.iter().flat_map(|_| ["window_start", "window_end"]);
        let windows = windows.map(|name| Column::new(name, Scalar::TimestampTz(None)));
        let measures = definition.measures().ok()?.into_iter().filter_map(|measure| {
            let ty = type_of(source, &measure.field)?;
            let result = match (measure.function, ty.scalar) {
                (AggregateFunction::Min | AggregateFunction::Max, _) => ty,
                (_, Scalar::Real | Scalar::Double) => Scalar::Double.into(),
                (AggregateFunction::Sum, Scalar::SmallInt | Scalar::Integer) => Scalar::BigInt.into(),
                _ => Scalar::Numeric(None).into(),
            };
            Some(Column::new(measure.column, result))
        });
        let count = Column::new("count", Scalar::BigInt);
        Some(Columns {
            columns: groups.chain(windows).chain([count]).chain(measures).collect(),
            ..Columns::default()
        })
    }
}

pub(crate) fn type_of(columns: &Columns, field: &FieldPath) -> Option<ColumnType> {
    match field.names() {
        [name] => columns.type_of(name),
        _ => None,
    }
}
