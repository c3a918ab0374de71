//! Translates SQL's comparisons of one field into tests of the table engine.
//!
//! The engine compares a declared field by its type, and any other as it is stored, where `"30"` is not a number. Both agree with SQL only
//! for values of the expected form. Where others could matter, probes first search the index for one.

use datafusion::logical_expr::Operator;
use model::columns::Scalar;
use model::json::EXACT;
use model::{Condition, Cursor, FieldPath, Find, Found, Number, Order, Test, Value as Operand, instant};
use values::{Type, Value};

use super::predicate::Comparison;
use crate::read::{Column, DEFAULT_SESSION, FieldType, Kind, RecordPart, TopicTable, read_value};

/// Less than any `numeric`.
const LEAST_NUMBER: &str = "-1e1000000";
/// A `char(n)` is looked up with each possible padding, up to this length.
const MAX_PADDED_LENGTH: u32 = 64;

/// A column whose comparisons the table engine can evaluate.
#[derive(Debug, Clone)]
pub(crate) struct IndexField {
    pub(crate) path: FieldPath,
    pub(crate) of: FieldType,
    scalar: Scalar,
    sql_type: Type,
    /// Whether the engine compares the field by its type.
    is_typed: bool,
}

/// Tests that every row passes that satisfies a comparison.
pub(super) struct Translation {
    pub(super) tests: Vec<Test>,
    /// Whether no other row passes.
    pub(super) is_exact: bool,
    pub(super) needs_probes: bool,
}

impl IndexField {
    pub(crate) fn new(table: &TopicTable, column: &Column, path: &FieldPath) -> Option<Self> {
        let RecordPart::Field(names, of) = &column.part else {
            return None;
        };
        if names != path.names() || path.has_lists() {
            return None;
        }
        let in_settings = table
            .fields
            .declared
            .as_ref()
            .filter(|_| !table.fields.is_from_registry && names.len() == 1);
        let engine_type = in_settings.and_then(|it| it.type_of(&names[0])).map(|it| it.scalar);
        let engine_type =
            engine_type.filter(|it| !is_string(*it) && !matches!(it, Scalar::Bytea | Scalar::Json | Scalar::Jsonb));
        let scalar = of.column_type().scalar;
        let is_comparable = match (of, engine_type) {
            (FieldType::Declared(of), _) if of.is_array => false,
            (FieldType::Inferred(Kind::Null | Kind::Nested | Kind::Mixed), _) => false,
            (_, Some(typed)) => typed == scalar || (typed.is_integer() && scalar.is_integer()),
            (_, None) => scalar == Scalar::Boolean || scalar.is_number() || is_string(scalar),
        };
        is_comparable.then(|| IndexField {
            path: path.clone(),
            of: *of,
            scalar,
            sql_type: column.sql_type(),
            is_typed: engine_type.is_some(),
        })
    }

    /// With `allows_list`, an equality may become a list of spellings, which ends the usable prefix of an index.
    pub(super) fn translate(&self, comparison: &Comparison, allows_list: bool) -> Option<Translation> {
        let mut is_exact = self.is_exact();
        let test = match comparison {
            Comparison::IsNull => Test::IsNull,
            Comparison::OneOf(values) => return self.equal_to_any(values, true),
            Comparison::Compare(Operator::Eq, value) => {
                return self.equal_to_any(std::slice::from_ref(value), allows_list);
            }
            Comparison::Instant(..) if !is_string(self.scalar) => return None,
            Comparison::Instant(Operator::Eq, value) => return Some(between(value.text(), value.text(), true)),
            Comparison::Compare(operator, value) | Comparison::Instant(operator, value) => {
                let (low, high) = match comparison {
                    Comparison::Instant(..) => (value.text().into(), value.text().into()),
                    _ => self.bounds(value)?,
                };
                is_exact &= low == high;
                match operator {
                    Operator::Lt if is_exact => Test::Lt(high),
                    Operator::Gt if is_exact => Test::Gt(low),
                    Operator::Lt | Operator::LtEq => Test::Lte(high),
                    Operator::Gt | Operator::GtEq => Test::Gte(low),
                    _ => return None,
                }
            }
            Comparison::StartsWith(prefix) if is_string(self.scalar) => Test::StartsWith(prefix.clone()),
            Comparison::StartsWith(_) => return None,
        };
        Some(Translation {
            needs_probes: test != Test::IsNull,
            tests: vec![test],
            is_exact,
        })
    }

    /// The operand of the one equality that finds all rows with this value, if there is one and it needs no probes.
    pub(crate) fn only_operand(&self, value: &Value) -> Option<Operand> {
        let mut found = self.equal_to_any(std::slice::from_ref(value), false)?;
        match found.tests.pop()? {
            Test::Eq(operand) if !found.needs_probes && !matches!(self.scalar, Scalar::Char(_)) => Some(operand),
            _ => None,
        }
    }

    fn equal_to_any(&self, values: &[Value], allows_list: bool) -> Option<Translation> {
        let (mut operands, mut is_exact) = (Vec::new(), self.is_exact());
        // A value that does not fit its declared type equals none that does.
        let mut needs_probes = !self.is_typed && !is_string(self.scalar);
        for value in values {
            let text = match (value, self.scalar) {
                (Value::Text(text), Scalar::Char(length @ ..=MAX_PADDED_LENGTH)) => {
                    let text = text.trim_end_matches(' ');
                    let blanks = 0..=(length as usize).saturating_sub(text.chars().count());
                    operands.extend(blanks.map(|count| Operand::from(text.to_owned() + &" ".repeat(count))));
                    text
                }
                (Value::Text(_), Scalar::Char(_)) => return None,
                (Value::Text(text), scalar) if is_string(scalar) => {
                    operands.push(text.as_str().into());
                    text
                }
                _ => {
                    let (low, high) = self.bounds(value)?;
                    if low != high {
                        let tests = vec![Test::Gte(low), Test::Lte(high)];
                        return (values.len() == 1).then_some(Translation {
                            tests,
                            is_exact,
                            needs_probes,
                        });
                    }
                    operands.push(low);
                    continue;
                }
            };
            // SQL reads other JSON values as their text.
            if model::json::is_value(text.as_bytes()) {
                let unquoted = Number::parse(text)
                    .map(Operand::Number)
                    .or(text.parse().ok().map(Operand::Bool));
                match unquoted.filter(|_| allows_list && matches!(self.of, FieldType::Declared(_))) {
                    Some(unquoted) => {
                        operands.push(unquoted);
                        is_exact = false;
                    }
                    None => needs_probes = true,
                }
            }
        }
        let test = <[_; 1]>::try_from(operands).map_or_else(Test::OneOf, |[only]| Test::Eq(only));
        Some(Translation {
            tests: vec![test],
            is_exact,
            needs_probes,
        })
    }

    /// Tests for the spellings that [`Self::translate`] cannot list: those of a `char(n)` with blanks beyond its length.
    pub(super) fn overlong_spellings(&self, comparison: &Comparison) -> Vec<Test> {
        let Scalar::Char(length @ ..=MAX_PADDED_LENGTH) = self.scalar else {
            return Vec::new();
        };
        let width = length as usize;
        let test = |value: &Value| Test::StartsWith(format!("{:width$} ", value.text().trim_end_matches(' ')));
        comparison
            .allowed_values()
            .unwrap_or_default()
            .iter()
            .map(test)
            .collect()
    }

    /// Whether the engine and SQL tell the same values apart.
    fn is_exact(&self) -> bool {
        match self.scalar {
            Scalar::Real | Scalar::Time(Some(7..)) | Scalar::Timestamp(Some(7..)) | Scalar::TimestampTz(Some(7..)) => {
                false
            }
            Scalar::Double => self.is_typed,
            _ => true,
        }
    }

    /// The inclusive bounds of the stored values that SQL reads as `value`.
    fn bounds(&self, value: &Value) -> Option<(Operand, Operand)> {
        // From 2^53 on, a float cannot distinguish all integers, but an index can.
        let float = |number: f64| (number.abs() < EXACT as f64).then(|| Operand::from(number));
        let text = |value: &Value| {
            let text = values::to_text(self.sql_type, value, &DEFAULT_SESSION).ok()?;
            let widest = match self.scalar {
                Scalar::Numeric(_) => Scalar::Numeric(None),
                Scalar::Date => Scalar::Timestamp(None),
                other => other,
            };
            widest.read_text(&text).is_some().then(|| Operand::from(text.as_str()))
        };
        let operand = match (value, self.scalar) {
            (Value::Null, _) | (_, Scalar::Char(_)) => return None,
            (Value::Bool(truth), _) => Operand::from(*truth),
            (Value::Int(number), scalar) if scalar.is_integer() => Operand::from(*number),
            (Value::Int(micros), _) if !self.is_exact() => {
                return text(value).zip(text(&micros.checked_add(1)?.into()));
            }
            (Value::Float(number), Scalar::Real) => {
                return float((*number as f32).next_down().into()).zip(float((*number as f32).next_up().into()));
            }
            (Value::Float(number), _) if !self.is_typed => {
                return float(number.next_down()).zip(float(number.next_up()));
            }
            (Value::Float(number), _) => float(*number)?,
            (Value::Numeric(number), _) if !self.is_typed => Operand::Number(Number::parse(&number.to_string())?),
            // The engine sorts the times among strings as instants.
            (Value::Text(text), scalar)
                if is_string(scalar) && (self.of != FieldType::Inferred(Kind::Text) || instant::is_instant(text)) =>
            {
                let (low, high) = instant::widen(text);
                return Some((low.into(), high.into()));
            }
            (Value::Text(text), _) => Operand::from(text.as_str()),
            _ => text(value)?,
        };
        Some((operand.clone(), operand))
    }

    /// Tests for the values that SQL may sort before a stored one, although the engine does not. If those are only its ties, the result
    /// is exact.
    pub(super) fn ties_with(&self, json: &str, sorts_instants: bool) -> Option<Translation> {
        let value = read_value(self.of.column_type(), json)?;
        match &value {
            Value::Text(text) if sorts_instants => Some(between(text, text, true)),
            // The engine has moved each of the two values by up to a day, and may move a third.
            Value::Text(text) if self.bounds(&value).is_some_and(|(low, high)| low != high) => {
                let wider = |(low, high): (String, String), _| (instant::widen(&low).0, instant::widen(&high).1);
                let (low, high) = (0..2).fold(instant::widen(text), wider);
                Some(between(&low, &high, false))
            }
            _ => self.equal_to_any(&[value], false),
        }
    }

    /// A lower bound for all values but NULL, or `None` if the engine cannot sort the field as SQL does.
    pub(super) fn min_value(&self) -> Option<Operand> {
        Some(match self.scalar {
            Scalar::Char(_) | Scalar::Interval => return None,
            Scalar::Boolean => false.into(),
            Scalar::Uuid => "0".repeat(32).into(),
            Scalar::Time(_) => "00:00".into(),
            _ if self.is_typed => "-Infinity".into(),
            scalar if scalar.is_number() => least_number(),
            _ => "".into(),
        })
    }

    /// Lookups that find a row only if its value has an unexpected form: one for each JSON type that sorts before the expected one in an
    /// index, and one for anything after it.
    pub(super) fn probes(&self, prefix: &Condition) -> Vec<Find> {
        let (booleans, numbers) = (Test::OneOf(vec![false.into(), true.into()]), Test::Gte(least_number()));
        let (before, last) = match self.scalar {
            // The empty string is the first of the values that do not fit a type, which follow all that do.
            _ if self.is_typed => (Vec::new(), Found::Text("".into())),
            Scalar::Boolean => (Vec::new(), Found::Bool(true)),
            scalar if scalar.is_number() => (
                vec![booleans],
                Number::from_f64(f64::MAX).map_or(Found::Null, Found::Number),
            ),
            _ => (vec![booleans, numbers], Found::Text(char::MAX.to_string().into())),
        };
        let mut after = Find::all(prefix.clone());
        after.order = vec![Order {
            field: self.path.clone(),
            descending: false,
        }];
        after.after = Some(Cursor::behind(&after.order, vec![last], b""));
        let before = before
            .into_iter()
            .map(|test| Find::all(self.narrow(prefix.clone(), [test])));
        before
            .chain([after])
            .map(|find| Find { limit: Some(1), ..find })
            .collect()
    }

    pub(super) fn narrow(&self, condition: Condition, tests: impl IntoIterator<Item = Test>) -> Condition {
        tests
            .into_iter()
            .fold(condition, |all, test| all & Condition::test(self.path.clone(), test))
    }
}

fn between(low: &str, high: &str, is_exact: bool) -> Translation {
    Translation {
        tests: vec![Test::Gte(low.into()), Test::Lte(high.into())],
        is_exact,
        needs_probes: true,
    }
}

fn least_number() -> Operand {
    Number::parse(LEAST_NUMBER).map_or(Operand::Null, Operand::Number)
}

fn is_string(scalar: Scalar) -> bool {
    matches!(
        scalar,
        Scalar::Text | Scalar::Varchar(_) | Scalar::Char(_) | Scalar::Opaque(_)
    )
}
