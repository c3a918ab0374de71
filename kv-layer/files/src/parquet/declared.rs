//! Replaces inferred column types with declared ones. A field keeps its inferred type if any value does not fit.
//!
//! Invariant: a value that an import would spell differently is also written to `_rest`.

use std::collections::HashMap;

use model::columns::{ColumnType, Columns, Datum, Scalar};
use model::json::{each_member, elements};

use super::column_reader::RawValue;
use super::infer::{InferredSchema, InferredType, Kind};
use super::logical_type::{ValueType, fraction_of, trim_fraction};
use crate::parquet_types::{Encoded, MAX_PRECISION, encode, node};
use crate::{Result, Rows};

/// A leaf column with a declared type.
#[derive(Debug, Clone, Copy)]
pub(super) struct DeclaredLeaf {
    pub(super) scalar: Scalar,
    /// How an import reads the column.
    value_type: ValueType,
    /// The fewest fractional digits that a number or time is written with.
    pub(super) min_digits: Option<u8>,
    /// Whether an import reads all values as they are written.
    pub(super) is_verbatim: bool,
}

impl DeclaredLeaf {
    /// Whether an import reads `value` as `json`.
    pub(super) fn reads_back(&self, value: &Encoded<'_>, json: &str, buffer: &mut Vec<u8>) -> bool {
        let raw = match (value, self.scalar) {
            (Encoded::Int(int), Scalar::Boolean) => RawValue::Bool(*int != 0),
            (Encoded::Int(int), _) => RawValue::Int64(*int),
            (Encoded::Float(float), Scalar::Real) => RawValue::Float(*float as f32),
            (Encoded::Float(float), _) => RawValue::Double(*float),
            (Encoded::Bytes(bytes), _) => RawValue::Bytes(bytes),
        };
        buffer.clear();
        let is_written = self.value_type.write(raw, buffer).is_ok();
        trim_fraction(buffer, 0, self.min_digits);
        is_written && buffer == json.as_bytes()
    }
}

/// A field whose values have all fitted its declared type so far.
struct Candidate {
    number: usize,
    ty: ColumnType,
    leaf: DeclaredLeaf,
    max_scale: u32,
}

/// Adds the declared fields that no row has, and sets the types. Reads the rows twice, unless inference found them all.
pub(super) fn apply(columns: &Columns, schema: &mut InferredSchema, rows: &mut Rows) -> Result<()> {
    let mut candidates = HashMap::new();
    for column in &columns.columns {
        let (Some(number), ty) = (schema.field_number(&column.name), column.ty) else {
            continue;
        };
        if !keeps_inferred(ty, &schema.root.fields[number].shape.kind) {
            let leaf = DeclaredLeaf {
                scalar: ty.scalar,
                value_type: ValueType::Plain,
                min_digits: None,
                is_verbatim: true,
            };
            candidates.insert(
                column.name.clone(),
                Candidate {
                    number,
                    ty,
                    leaf,
                    max_scale: 0,
                },
            );
        }
    }
    retain_fitting(&mut candidates, rows, Candidate::measure)?;
    for Candidate { leaf, max_scale, .. } in candidates.values_mut() {
        if is_unbounded(leaf.scalar) {
            leaf.scalar = Scalar::Numeric(Some((MAX_PRECISION, *max_scale)));
        }
        leaf.value_type = ValueType::of(&*node(leaf.scalar, "leaf", None)?);
    }
    let mut buffer = Vec::new();
    retain_fitting(&mut candidates, rows, |Candidate { leaf, .. }, json| {
        let value = encode(leaf.scalar, json)?;
        leaf.is_verbatim = leaf.is_verbatim && leaf.reads_back(&value, json, &mut buffer);
        Some(())
    })?;
    for Candidate { number, ty, leaf, .. } in candidates.into_values() {
        let kind = Kind::Declared(leaf);
        schema.root.fields[number].shape.kind = match ty.is_array {
            true => Kind::List(Box::new(InferredType { kind, has_nulls: true })),
            false => kind,
        };
    }
    Ok(())
}

impl Candidate {
    fn measure(&mut self, json: &str) -> Option<()> {
        use Scalar::{Double, Numeric, Real, Time, Timestamp, TimestampTz};
        let scalar = self.ty.scalar;
        if matches!(
            scalar,
            Real | Double | Numeric(_) | Time(_) | Timestamp(_) | TimestampTz(_)
        ) {
            let digits = fraction_of(json.as_bytes()).map_or(0, |it| it.len().min(MAX_PRECISION as usize) as u8);
            self.leaf.min_digits = Some(self.leaf.min_digits.map_or(digits, |it| it.min(digits)));
        }
        if is_unbounded(scalar)
            && let Datum::Decimal(decimal) = scalar.read(json)?
        {
            self.max_scale = self.max_scale.max(decimal.fractional_digit_count().try_into().ok()?);
        }
        (self.max_scale <= MAX_PRECISION).then_some(())
    }
}

/// Whether a decimal type has more digits than Parquet, so that the values decide its scale.
fn is_unbounded(scalar: Scalar) -> bool {
    matches!(scalar, Scalar::Numeric(size) if size.is_none_or(|(precision, _)| precision > MAX_PRECISION))
}

/// Whether the inferred column is the declared one, or better: a struct for JSON, a string for a negative interval.
fn keeps_inferred(ty: ColumnType, inferred: &Kind) -> bool {
    match (ty.scalar, inferred) {
        (Scalar::Json | Scalar::Jsonb | Scalar::Interval, _) | (Scalar::Boolean, Kind::Bool) => true,
        (Scalar::Text | Scalar::Varchar(_) | Scalar::Char(_) | Scalar::Opaque(_), Kind::Text) => true,
        (Scalar::BigInt, Kind::Number(numbers)) => !numbers.has_fractions,
        (Scalar::Double, Kind::Number(numbers)) => numbers.has_fractions,
        _ => false,
    }
}

/// Visits each candidate's values or elements other than `null`, and drops the candidate if `visit` returns `None`.
fn retain_fitting(
    candidates: &mut HashMap<String, Candidate>,
    rows: &mut Rows,
    mut visit: impl FnMut(&mut Candidate, &str) -> Option<()>,
) -> Result<()> {
    if candidates.is_empty() {
        return Ok(());
    }
    rows.each(|row| {
        each_member(str::from_utf8(row.value).unwrap_or_default(), |name, json| {
            let name = name.to_str().unwrap_or_default();
            let Some(candidate) = candidates.get_mut(&*name).filter(|_| json != "null") else {
                return;
            };
            let is_array = candidate.ty.is_array;
            let mut fits = |json: &str| json == "null" || visit(candidate, json).is_some();
            let all_fit = match is_array {
                true => elements(json).is_some_and(|all| all.into_iter().all(fits)),
                false => fits(json),
            };
            if !all_fit {
                candidates.remove(&*name);
            }
        });
        Ok(())
    })
}
