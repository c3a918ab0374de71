//! Conversions that PostgreSQL lacks. They never change the result of a query that it accepts.
//!
//! A topic's column types are inferred: JSON and timestamps are `text`, and numbers are `bigint` or `numeric`.
//! If no overload fits, such operands are converted.

use values::Type::{self, Float8, Int4, Int8, Json, Jsonb, Numeric, Text, TimestampTz, Unknown, Varchar};

use super::coerce::common_type;
use super::topic::Origin;
use super::{Binder, invalid};
use crate::Result;
use crate::read::TextOrder;
use crate::tree::{Kind, Scalar};

impl Binder<'_> {
    /// Whether the type may come from a topic's data, or from a driver that sends every parameter as a string.
    fn may_have_inferred_type(&self, scalar: &Scalar) -> bool {
        let has_string_parameters = self
            .parameters
            .iter()
            .any(|parameter| matches!(parameter.of, Text | Varchar));
        scalar.as_constant().is_none() || (has_string_parameters && matches!(scalar.of, Text | Varchar))
    }

    /// Argument types to try in order if no overload fits.
    pub(super) fn fallback_argument_types(&self, name: &str, operands: &[Scalar]) -> Vec<Vec<Type>> {
        let is_json =
            name.starts_with("json") || matches!(name, "->" | "->>" | "#>" | "#>>" | "@>" | "<@" | "?" | "?|" | "?&");
        let is_time = matches!(
            name,
            "date_trunc" | "date_part" | "date_bin" | "extract" | "to_char" | "timezone"
        );
        let takes_text = name.contains('~') || (name.starts_with(char::is_alphabetic) && !is_json && !is_time);
        let rules: [(bool, &[(Type, Type)]); 7] = [
            (is_json, &[(Text, Json), (Int8, Int4)]),
            (is_json, &[(Text, Jsonb), (Int8, Int4)]),
            (
                is_time,
                &[(
                    Text,
                    if name == "timezone" {
                        TimestampTz
                    } else {
                        Type::Timestamp
                    },
                )],
            ),
            (true, &[(Int8, Int4)]),
            (true, &[(Float8, Numeric), (Int8, Int4)]),
            (
                takes_text,
                &[(Int8, Text), (Int4, Text), (Float8, Text), (Numeric, Text)],
            ),
            (!self.parameters.is_empty(), &[(Varchar, Unknown)]),
        ];
        let mut attempts = Vec::new();
        for (_, rule) in rules.into_iter().filter(|(applies, _)| *applies) {
            let relaxed = |it: &Scalar| {
                rule.iter()
                    .find(|(from, _)| *from == it.of && (is_json || self.may_have_inferred_type(it)))
                    .map_or(it.of, |(_, to)| *to)
            };
            // Relax the type of one operand at a time, then of all.
            for only in (0..operands.len().min(4)).map(Some).chain([None]) {
                let each = operands.iter().enumerate();
                attempts.push(
                    each.map(|(at, it)| {
                        if only.is_none_or(|only| only == at) {
                            relaxed(it)
                        } else {
                            it.of
                        }
                    })
                    .collect(),
                );
            }
        }
        attempts
    }

    /// Converts an argument. Text that is not JSON is NULL for a JSON function, because a topic can hold anything.
    pub(super) fn coerce_argument(&mut self, mut scalar: Scalar, to: Type) -> Result<Scalar> {
        match (scalar.of, to) {
            (Text, Json | Jsonb) if scalar.kind == Kind::JsonText => self.convert(scalar.operands.remove(0), to),
            // PostgreSQL rejects this too. The query is then bound to the built-in column.
            (Text, Json | Jsonb) if self.origin(&scalar).is_some_and(Origin::hides_builtin_json) => {
                Err(invalid("42883", "the declared column is text, not JSON"))
            }
            (Text, Json | Jsonb) => {
                self.note_json_operand(&scalar);
                Ok(self.build_and_fold(to, Kind::TryCast(Vec::new()), [scalar]))
            }
            // A cast to `timestamp` would ignore an offset in the text.
            (Text, Type::Timestamp) => self.convert(scalar, TimestampTz).and_then(|it| self.convert(it, to)),
            _ => self.convert(scalar, to),
        }
    }

    /// Prepares the operand of a cast that PostgreSQL lacks: a topic's column between `bigint` and `boolean`.
    pub(super) fn cast_inferred_column(&mut self, scalar: Scalar, to: Type) -> Result<Scalar> {
        match (scalar.of, to) {
            (Int8, Type::Bool) | (Type::Bool, Int8) if self.may_have_inferred_type(&scalar) => {
                self.convert(scalar, Int4)
            }
            // The cast stays in the tree, because it asks for the order of text.
            (Text, Text) if *self.text_order(&scalar) > TextOrder::Strings => {
                Ok(Scalar::new(Text, Kind::Cast(Vec::new()), [scalar]))
            }
            _ => Ok(scalar),
        }
    }

    /// The type in which to compare inferred text with a value that is not a string.
    pub(super) fn inferred_comparison_type(&self, left: &Scalar, right: &Scalar) -> Option<Type> {
        [(left, right), (right, left)]
            .into_iter()
            .find_map(|(text, other)| match (text.of, other.of.category()) {
                _ if text.kind == Kind::JsonText && (other.of == Unknown || other.kind == Kind::JsonText) => {
                    Some(Jsonb)
                }
                (Text | Varchar, 'N')
                    if self.may_have_inferred_type(text) && other.of.is_integer() && text.as_constant().is_none() =>
                {
                    Some(Numeric)
                }
                (Text | Varchar, 'N' | 'B' | 'D' | 'T') if self.may_have_inferred_type(text) && !other.of.is_oid() => {
                    Some(other.of)
                }
                (Text | Varchar, _) if self.may_have_inferred_type(text) && matches!(other.of, Type::Uuid | Jsonb) => {
                    Some(other.of)
                }
                _ => None,
            })
    }

    /// A field with mixed types is `text`, so inferred text combines with numbers and booleans as text.
    pub(super) fn inferred_common_type(&self, scalars: &[Scalar], context: &str) -> Result<Type> {
        let has_text = scalars.iter().any(|it| it.of == Text && it.as_constant().is_none());
        let is_scalar = scalars
            .iter()
            .all(|it| matches!(it.of.category(), 'S' | 'N' | 'B' | 'X'));
        common_type(scalars.iter().map(|it| it.of), context)
            .or_else(|error| if has_text && is_scalar { Ok(Text) } else { Err(error) })
    }

    pub(super) fn try_cast(&mut self, value: Scalar, to: Type, modifiers: Vec<i64>) -> Result<Scalar> {
        let value = self
            .coerce_unknown_to_text(value)
            .and_then(|value| self.cast_inferred_column(value, to))?;
        let value = match values::coercion(value.of, to) {
            Some(_) => value,
            None => self.convert(value, to)?,
        };
        Ok(self.build_and_fold(to, Kind::TryCast(modifiers), [value]))
    }
}
