//! A grouping column or an aggregated column, and how its values are read.

use std::borrow::Cow;

use super::Measure;
use super::typed::DecimalSum;
use crate::columns::Columns;
use crate::typed::{Collation, stored_value};
use crate::{Column, FieldPath, Found, Number, Value};

/// If `field` has a collation, its values are JSON text.
#[derive(Debug)]
pub(super) struct Input<'s> {
    pub(super) field: FieldPath,
    missing: &'s Value,
    is_summed: bool,
    is_grouped: bool,
}

impl<'s> Input<'s> {
    pub(super) fn new(column: &'s Column, measure: Option<Measure>, columns: &Columns) -> Self {
        let (field, is_summed) = (
            column.field.typed(columns),
            matches!(measure, Some(Measure::Sum | Measure::Avg)),
        );
        let is_number = matches!(
            field.collation(),
            Some(Collation::Number | Collation::Float | Collation::Decimal)
        );
        Input {
            field: if is_summed && !is_number {
                field.untyped()
            } else {
                field
            },
            missing: &column.missing,
            is_summed,
            is_grouped: measure.is_none(),
        }
    }

    /// Applies the default, and converts a summed number. The error names what the value should have been.
    #[inline]
    pub(super) fn prepare<'r>(&self, value: &mut Found<'r>) -> Result<(), &'static str>
    where
        's: 'r,
    {
        let is_valid = match self.field.collation() {
            Some(collation) => self.prepare_typed(collation, value),
            None => {
                if matches!(value, Found::Null) {
                    *value = self.missing.into();
                }
                match value {
                    Found::Null => true,
                    Found::Number(number) => !self.is_summed || is_summable(number),
                    Found::Bool(_) | Found::Text(_) => !self.is_summed,
                    Found::List(_) | Found::Other => false,
                }
            }
        };
        match self.field.collation() {
            _ if is_valid => Ok(()),
            _ if self.is_summed => Err("number"),
            Some(_) if !self.is_grouped => Err("value of the declared type"),
            _ => Err("scalar value"),
        }
    }

    fn prepare_typed(&self, collation: Collation, value: &mut Found<'_>) -> bool {
        if matches!(value, Found::Null) && *self.missing != Value::Null {
            *value = Found::Text(self.missing.to_json_text().into());
        }
        match &*value {
            Found::Text(json) if self.is_grouped => !json.starts_with('{'),
            Found::Text(_) if !self.is_summed => collation.key(value).is_some(),
            Found::Text(json) if collation == Collation::Decimal => DecimalSum::accepts(json),
            Found::Text(_) => {
                *value = collation.key(value).unwrap_or(Found::Other);
                matches!(value, Found::Number(number) if number.as_f64().is_finite() && is_summable(number))
            }
            other => *other == Found::Null,
        }
    }

    /// Appends a scalar. Two sequences have the same bytes exactly if their values are equal, as 1 and 1.0 are.
    #[inline]
    pub(super) fn encode(&self, value: &Found<'_>, out: &mut Vec<u8>) {
        let Some(collation) = self.field.collation() else {
            return encode_scalar(value, out);
        };
        let key = collation.key(value);
        out.push(key.is_some().into());
        encode_scalar(&key.unwrap_or_else(|| stored_value(value)), out);
    }

    pub(super) fn sort_key<'v>(&self, value: &'v Value) -> Found<'v> {
        self.field
            .collation()
            .map_or(value.into(), |collation| collation.sort_key(&value.into()))
    }

    pub(super) fn to_json<'v>(&self, value: &'v Value) -> Cow<'v, str> {
        match value {
            Value::Text(json) if self.field.collation().is_some() => json.into(),
            _ => value.to_json_text().into(),
        }
    }
}

/// An exponent can stand for more digits than a sum may have.
#[inline]
fn is_summable(number: &Number) -> bool {
    !number.is_wide() || DecimalSum::accepts(&number.to_string())
}

#[inline]
fn encode_scalar(value: &Found<'_>, out: &mut Vec<u8>) {
    match value {
        Found::Null | Found::List(_) | Found::Other => out.push(0),
        Found::Bool(bool) => out.push(1 + u8::from(*bool)),
        Found::Number(number) => {
            out.push(3);
            number.encode(out);
        }
        Found::Text(text) => {
            out.push(4);
            out.extend_from_slice(text.as_bytes());
            // Terminate the string with a byte that never occurs in UTF-8.
            out.push(0xff);
        }
    }
}
