//! Extensions to PostgreSQL's SQL. Only `strftime` patterns change the result of a query that PostgreSQL accepts.
//!
//! A topic's column types are inferred: JSON and timestamps are `text`, and numbers are `bigint` or `numeric`.
//! If no overload fits, such operands are converted. The other extensions keep queries working that were written for
//! earlier releases of Weir.

use values::Type::{Float8, Int4, Int8, Json, Jsonb, Numeric, Text, TimestampTz, Unknown, Varchar};
use values::{Type, Value};

use super::coerce::common_type;
use super::topic::Origin;
use super::{Binder, invalid};
use crate::Result;
use crate::execute::DataFusionCall;
use crate::read::TextOrder;
use crate::tree::{Kind, Scalar};

/// The scalar functions that DataFusion evaluates. PostgreSQL lacks all but the first four, whose last digit depends on
/// the math library in both systems.
const DATAFUSION_FUNCTIONS: &str = "acosh asinh atanh cbrt contains date_format ends_with find_in_set from_unixtime instr isnan iszero levenshtein log2 nanvl \
    signum substr_index substring_index to_local_time to_time to_timestamp_micros to_timestamp_millis to_timestamp_nanos \
    to_timestamp_seconds to_unixtime";

pub(super) fn function_alias(name: &str) -> &str {
    match name {
        "nvl" | "ifnull" => "coalesce",
        "datepart" => "date_part",
        "datetrunc" => "date_trunc",
        "current_time" => "localtime",
        "json_at" => "#>",
        "json_text_at" => "#>>",
        "array_element" => "[]",
        "today" => "current_date",
        "rand" => "random",
        "uuid" => "gen_random_uuid",
        "mean" => "avg",
        "var" | "var_sample" => "var_samp",
        "var_population" => "var_pop",
        "covar" => "covar_samp",
        "quantile_cont" => "percentile_cont",
        _ => name,
    }
}

pub(super) fn type_alias(name: &str) -> Option<Type> {
    Some(match name {
        "double" => Float8,
        "string" => Text,
        "nvarchar" => Varchar,
        "binary" | "varbinary" | "blob" | "bytes" => Type::Bytea,
        "tinyint" => Type::Int2,
        "datetime" => Type::Timestamp,
        _ => return None,
    })
}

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

    /// Prepares the operand of a cast that PostgreSQL lacks: a topic's column between `bigint` and `boolean`, a
    /// `timestamptz` column to milliseconds since 1970, or a struct to a string.
    pub(super) fn cast_inferred_column(&mut self, scalar: Scalar, to: Type) -> Result<Scalar> {
        match (scalar.of, to) {
            (Int8, Type::Bool) | (Type::Bool, Int8) if self.may_have_inferred_type(&scalar) => {
                self.convert(scalar, Int4)
            }
            // The cast stays in the tree, because it asks for the order of text.
            (Text, Text) if *self.text_order(&scalar) > TextOrder::Strings => {
                Ok(Scalar::new(Text, Kind::Cast(Vec::new()), [scalar]))
            }
            _ if to.category() == 'S' => Ok(self.format_struct(scalar)),
            (TimestampTz, Int8) if !self.is_datafusion() && matches!(scalar.kind, Kind::Column(_)) => {
                let seconds = self.bind_call("extract", vec![Scalar::constant(Text, "epoch"), scalar])?;
                self.bind_call("*", vec![seconds, Scalar::constant(Int4, 1_000)])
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
        let pg_type = common_type(scalars.iter().map(|it| it.of), context)
            .or_else(|error| if has_text && is_scalar { Ok(Text) } else { Err(error) });
        self.common_type_with_strings(scalars, pg_type.clone().ok(), context)
            .map_or(pg_type, Ok)
    }

    pub(super) fn try_cast(&mut self, value: Scalar, to: Type, modifiers: Vec<i64>) -> Result<Scalar> {
        let value = self
            .coerce_unknown_to_text(value)
            .and_then(|value| self.cast_inferred_column(value, to))?;
        let value = match values::coercion(value.of, to) {
            Some(_) => value,
            None if self.is_datafusion() => self.arrow_cast(value, to, true)?,
            None => self.convert(value, to)?,
        };
        Ok(self.build_and_fold(to, Kind::TryCast(modifiers), [value]))
    }

    /// Falls back to DataFusion's `date_part` if PostgreSQL lacks this unit for the type, such as the hour of a date.
    pub(super) fn fallback_date_part(&self, call: &Scalar) -> Option<Scalar> {
        let [unit, time] = &call.operands[..] else { return None };
        let zero = if time.of == Type::Interval {
            values::Interval::default().into()
        } else {
            Value::Int(0)
        };
        let sample = [
            Scalar::constant(Text, unit.as_constant()?.clone()),
            Scalar::constant(time.of, zero),
        ];
        let has_unit = |call: &Scalar| {
            self.runtime
                .eval_constant(&Scalar::new(call.of, call.kind.clone(), sample.clone()))
                .is_ok()
        };
        if has_unit(call) {
            return None;
        }
        DataFusionCall::bind("date_part", call.operands.clone(), &self.runtime.session)
            .ok()
            .filter(has_unit)
    }

    pub(super) fn bind_extension_call(&mut self, name: &str, operands: &[Scalar]) -> Result<Option<Scalar>> {
        let is_strftime = |pattern: &Scalar| match pattern.as_constant() {
            Some(Value::Text(pattern)) => pattern
                .split('%')
                .skip(1)
                .any(|rest| rest.starts_with(char::is_alphabetic)),
            _ => false,
        };
        let uses_datafusion = match (name, operands) {
            ("nvl2", [value, present, absent]) => {
                let (of, mut operands) = self.coerce_to_common_type(vec![present.clone(), absent.clone()], "NVL2")?;
                operands.insert(
                    0,
                    Scalar::predicate(
                        Kind::IsNull { negated: true },
                        [self.coerce_unknown_to_text(value.clone())?],
                    ),
                );
                return Ok(Some(self.build_and_fold(of, Kind::Case, operands)));
            }
            ("date_bin", [stride, time, origin @ ..]) if origin.len() < 2 => {
                let stride = self.convert(stride.clone(), Type::Interval)?;
                if !matches!(stride.as_constant(), Some(Value::Interval(stride)) if stride.months != 0) {
                    let epoch = Scalar::constant(
                        if matches!(time.of, Type::Timestamp | Text) {
                            Type::Timestamp
                        } else {
                            TimestampTz
                        },
                        0,
                    );
                    return self
                        .bind_call(
                            name,
                            vec![stride, time.clone(), origin.first().cloned().unwrap_or(epoch)],
                        )
                        .map(Some);
                }
                let times = [time]
                    .into_iter()
                    .chain(origin)
                    .map(|time| self.coerce_unknown_to_text(time.clone()));
                let operands = [Ok(stride)].into_iter().chain(times).collect::<Result<_>>()?;
                return DataFusionCall::bind(name, operands, &self.runtime.session).map(Some);
            }
            ("to_char", [value, pattern]) => value.of.category() != 'N' && is_strftime(pattern),
            ("to_timestamp" | "to_date", [_, pattern, ..]) => is_strftime(pattern),
            ("to_timestamp", [value]) => match value.as_constant() {
                Some(Value::Text(text)) => text.trim().parse::<f64>().is_err(),
                _ => matches!(value.of.category(), 'S' | 'D'),
            },
            ("to_date", [_]) => true,
            _ => DATAFUSION_FUNCTIONS.split(' ').any(|it| it == name),
        };
        uses_datafusion
            .then(|| self.bind_datafusion_udf(name, operands))
            .transpose()
    }

    pub(super) fn bind_datafusion_udf(&mut self, name: &str, operands: &[Scalar]) -> Result<Scalar> {
        let operands = operands.iter().map(|operand| match operand.as_constant() {
            Some(Value::Null) if self.is_datafusion() => Ok(operand.clone()),
            _ => self.coerce_unknown_to_text(operand.clone()),
        });
        let operands = operands.collect::<Result<_>>()?;
        DataFusionCall::bind(name, operands, &self.runtime.session).map(|call| self.fold_datafusion_call(call))
    }

    /// Evaluates a constant call now, unless that would lose the unit of a timestamp.
    pub(super) fn fold_datafusion_call(&mut self, call: Scalar) -> Scalar {
        match call.of {
            Type::Timestamp | TimestampTz if self.is_datafusion() => call,
            _ => self.build_and_fold(call.of, call.kind, call.operands),
        }
    }
}
