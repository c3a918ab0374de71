//! The column types of a Connect schema. A field without a single type is left undeclared.

use std::collections::HashSet;

use model::columns::{Column, ColumnType, Columns, MAX_COLUMNS, Scalar};
use model::json;

use super::find_field;
use super::logical::LogicalType;
use super::schema::{Attributes, field_name, struct_fields};
use super::time::{MICROSECOND_DIGITS, Temporal};

/// The registry writes Avro decimals with a larger scale as base64.
const MAX_REGISTERED_SCALE: i32 = 1000;

/// The form in which rows have their logical types.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Encoding {
    /// As a view stores them.
    Decoded,
    /// As the schema registry decodes them: Debezium's times are integers, and its JSON is a string.
    Registered,
}

/// The columns of the values that the schema registry decodes, given the Connect schema of each version.
pub fn registered_columns(schemas: impl Iterator<Item = String>) -> Option<Columns> {
    let (mut merged, mut ambiguous) = (Columns::default(), HashSet::new());
    for version in schemas.filter_map(|schema| columns_of(&schema, Encoding::Registered)) {
        // The unit of an integer time is part of its type, so no wider type reads both versions correctly.
        let has_unit = |ty: ColumnType| {
            matches!(
                ty.scalar,
                Scalar::Date | Scalar::Time(_) | Scalar::Timestamp(_) | Scalar::TimestampTz(_)
            )
        };
        let conflicts = |new: &&Column| {
            let old = merged.type_of(&new.name);
            old.is_some_and(|old| old != new.ty && (has_unit(old) || has_unit(new.ty)))
        };
        ambiguous.extend(version.columns.iter().filter(conflicts).map(|it| it.name.clone()));
        merged = merged.merge(&version);
    }
    merged.columns.retain(|it| !ambiguous.contains(&it.name));
    (!merged.is_empty()).then_some(merged)
}

/// `None` unless the schema is a struct with a field of a known type.
pub(super) fn columns_of(schema: &str, encoding: Encoding) -> Option<Columns> {
    let mut names = HashSet::new();
    let column = |field| {
        let field = json::members(field)?;
        let name = field_name(&field)
            .ok()
            .filter(|it| !it.is_empty() && names.insert(it.clone()))?;
        Some(Column::new(name, column_type(&field, encoding)?))
    };
    let fields = struct_fields(&json::members(schema)?).ok()?;
    let columns = Columns {
        columns: fields.into_iter().filter_map(column).take(MAX_COLUMNS).collect(),
        ..Columns::default()
    };
    (!columns.is_empty()).then_some(columns)
}

fn column_type(field: &Attributes<'_>, encoding: Encoding) -> Option<ColumnType> {
    let items = find_field(field, "items").and_then(json::members);
    let (element, is_array) = (items.as_ref().unwrap_or(field), items.is_some());
    match scalar(element, encoding) {
        Some(scalar) => {
            let scalar = source_type(scalar, &parameters(field), encoding).unwrap_or(scalar);
            Some(ColumnType { scalar, is_array })
        }
        None => matches!(text(field, "type")?, "struct" | "array" | "map").then(|| Scalar::Jsonb.into()),
    }
}

fn scalar(schema: &Attributes<'_>, encoding: Encoding) -> Option<Scalar> {
    let (name, is_decoded) = (text(schema, "name").unwrap_or_default(), encoding == Encoding::Decoded);
    // Microseconds are PostgreSQL's default, but an integer needs its unit spelled out.
    let precision = |digits| (!is_decoded || digits != MICROSECOND_DIGITS).then_some(digits as u8);
    Some(
        match LogicalType::from_name(name, find_field(schema, "parameters")).ok()? {
            Some(LogicalType::Decimal { scale }) if is_decoded || scale <= MAX_REGISTERED_SCALE => {
                let precision = text(&parameters(schema), "connect.decimal.precision").unwrap_or_default();
                parse(&format!("numeric({precision},{scale})")).unwrap_or(Scalar::Numeric(None))
            }
            Some(LogicalType::VariableScaleDecimal | LogicalType::ProtobufDecimal) if is_decoded => {
                Scalar::Numeric(None)
            }
            Some(LogicalType::Json) if is_decoded => Scalar::Jsonb,
            Some(LogicalType::Iso(kind) | LogicalType::Structured(kind)) if is_decoded => match kind {
                Temporal::Date => Scalar::Date,
                Temporal::Time => Scalar::Time(None),
                Temporal::Timestamp => Scalar::Timestamp(None),
                Temporal::ZonedTime => Scalar::Opaque("timetz"),
                Temporal::ZonedTimestamp => Scalar::TimestampTz(None),
                Temporal::Duration => Scalar::Interval,
            },
            Some(LogicalType::Date) => Scalar::Date,
            Some(LogicalType::Time(digits)) => Scalar::Time(precision(digits)),
            Some(LogicalType::Timestamp(digits)) => Scalar::Timestamp(precision(digits)),
            Some(LogicalType::Instant) => Scalar::TimestampTz(Some(3)),
            _ => match (
                name.strip_prefix("io.debezium.").unwrap_or_default(),
                text(schema, "type")?,
            ) {
                ("time.ZonedTimestamp", _) => Scalar::TimestampTz(None),
                ("time.IsoTimestamp", _) => Scalar::Timestamp(None),
                ("time.IsoDate", _) => Scalar::Date,
                ("time.ZonedTime", _) => Scalar::Opaque("timetz"),
                ("time.MicroDuration" | "time.Interval", _) => Scalar::Interval,
                ("data.Uuid", _) => Scalar::Uuid,
                ("data.Xml", _) => Scalar::Opaque("xml"),
                (_, "boolean") => Scalar::Boolean,
                (_, "int8" | "int16") => Scalar::SmallInt,
                (_, "int32") => Scalar::Integer,
                (_, "int64") => Scalar::BigInt,
                (_, "float" | "float32") => Scalar::Real,
                (_, "double" | "float64") => Scalar::Double,
                (_, "string") => Scalar::Text,
                (_, "bytes") => Scalar::Bytea,
                _ => return None,
            },
        },
    )
}

/// The database's own type, which Debezium sends with `column.propagate.source.type`, if it has the same encoding.
fn source_type(scalar: Scalar, parameters: &Attributes<'_>, encoding: Encoding) -> Option<Scalar> {
    let [name, length, scale] =
        ["type", "length", "scale"].map(|it| text(parameters, &format!("__debezium.source.column.{it}")));
    // PostgreSQL names an array type after its element, with a leading underscore.
    let name = name?
        .trim_start_matches('_')
        .to_ascii_lowercase()
        .replace("bpchar", "char");
    let sized = || parse(&format!("{name}({})", length?));
    match (scalar, parse(&name)?) {
        (Scalar::Text, Scalar::Char(_)) => sized(),
        (Scalar::Text, source @ Scalar::Varchar(_)) => sized().or(Some(source)),
        (Scalar::Text, source @ Scalar::Numeric(_)) => {
            parse(&format!("{name}({},{})", length?, scale?)).or(Some(source))
        }
        (Scalar::Text, source @ Scalar::Opaque(_)) | (Scalar::Jsonb, source @ Scalar::Json) => Some(source),
        (Scalar::Time(_) | Scalar::Timestamp(_) | Scalar::TimestampTz(_), _) if encoding == Encoding::Decoded => {
            parse(&format!("{}({})", scalar.name(), scale.filter(|it| *it != "6")?))
        }
        _ => None,
    }
}

fn parse(name: &str) -> Option<Scalar> {
    name.parse::<ColumnType>().ok().map(|ty| ty.scalar)
}

fn parameters<'a>(schema: &Attributes<'a>) -> Attributes<'a> {
    find_field(schema, "parameters")
        .and_then(json::members)
        .unwrap_or_default()
}

/// An attribute that is a number, or a string without escapes.
fn text<'a>(attributes: &Attributes<'a>, name: &str) -> Option<&'a str> {
    Some(find_field(attributes, name)?.trim_matches('"'))
}
