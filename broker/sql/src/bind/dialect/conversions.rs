//! The implicit conversions and the casts that PostgreSQL lacks.

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use values::Type::{
    Any, AnyArray, AnyElement, AnyNonArray, Array, Bytea, Float8, Int4, Int8, Json, Jsonb, Numeric, Text, Timestamp,
    TimestampTz, Unknown, Uuid,
};
use values::{Coercion, Resolved, Signature, Type, Value};

use crate::Result;
use crate::bind::{Binder, invalid};
use crate::execute::DataFusionCall;
use crate::tree::Scalar;

/// Whether DataFusion treats this type as a string.
fn is_string(of: Type) -> bool {
    matches!(of.category(), 'S' | 'Z' | 'X') || matches!(of, Json | Jsonb | Uuid)
}

impl Binder<'_> {
    /// Chooses the PostgreSQL overload that needs the cheapest conversions, allowing DataFusion's implicit ones too.
    pub(in crate::bind) fn nearest_overload(
        &self,
        name: &str,
        signatures: &[Signature],
        operands: &[Scalar],
        is_ambiguous: bool,
    ) -> Option<Resolved> {
        let is_arithmetic = matches!(name, "+" | "-" | "*" | "/" | "%");
        let takes_any = name.starts_with("json_extract_path")
            || matches!(name, "string_agg" | "quote_ident")
            || DataFusionCall::bind(name, operands.to_vec(), &self.runtime.session).is_ok();
        let time = if name == "timezone" { TimestampTz } else { Timestamp };
        let conversion = |operand: &Scalar, to: Type| {
            let is_literal = operand.of == Unknown && operand.as_constant().is_some_and(|it| !it.is_null());
            let cost = match (if is_literal { Text } else { operand.of }, to) {
                (from, Any | AnyElement | AnyNonArray) | (from @ Array(_), AnyArray) => return Some((1, from)),
                (Text, AnyArray) if name == "[]" || name.starts_with("array_") => return Some((3, Array(&Text))),
                // Never choose a `time` overload for arithmetic: in DataFusion, the sum of two times is an interval.
                (_, Type::Time) if is_arithmetic => return None,
                (from, _) if from == to => 0,
                (Unknown, Text | Int8 | Float8 | Timestamp) => 0,
                (from, _) if values::coercion(from, to) == Some(Coercion::Implicit) => 1,
                (Int8, Int4) | (Float8, Numeric) | (Type::Oid, Int8) => 2,
                (Text, _) if !is_arithmetic && (to == Json || to == time) => 3,
                _ if is_literal && (!is_ambiguous || to == Array(&Text)) => 4,
                (Text, Bytea) if name == "encode" => 4,
                (Text, Array(Text)) => 4,
                (from, Text) if takes_any || (!is_arithmetic && (is_string(from) || from == Bytea)) => 5,
                (Int4 | Int8 | Float8, Text) if operand.has_columns() && name.starts_with(char::is_alphabetic) => 5,
                (_, Json) if name.starts_with("->") => 6,
                _ => return None,
            };
            Some((cost, to))
        };
        let candidates = signatures.iter().enumerate().filter_map(|(index, signature)| {
            let declared = signature
                .arguments
                .iter()
                .chain(signature.arguments.last().into_iter().cycle());
            let conversions = operands
                .iter()
                .zip(declared)
                .map(|(operand, to)| conversion(operand, *to));
            let (costs, types): (Vec<usize>, Vec<_>) = conversions.collect::<Option<_>>()?;
            let mut resolved = values::resolve(&[*signature], &types, false)
                .ok()
                .filter(|_| types.len() == operands.len())?;
            resolved.index = index;
            Some((costs.iter().sum::<usize>(), resolved))
        });
        candidates.min_by_key(|(cost, _)| *cost).map(|(_, resolved)| resolved)
    }

    /// Converts an operand for [`Self::nearest_overload`].
    pub(in crate::bind) fn coerce_for_nearest_overload(&mut self, operand: Scalar, to: Type) -> Result<Scalar> {
        match (operand.of, to) {
            (Text, Bytea) | (Bytea | Timestamp | TimestampTz, Text) => self.arrow_cast(operand, to, false),
            (Unknown, Timestamp) | (_, Json) if operand.of != to => self
                .convert(operand, Text)
                .and_then(|text| self.coerce_argument(text, to)),
            _ => self.coerce_argument(operand, to),
        }
    }

    pub(in crate::bind) fn arrow_cast(&mut self, value: Scalar, to: Type, is_try: bool) -> Result<Scalar> {
        let (from, target) = (value.of, self.arrow_type(&Scalar::null(to)));
        let missing = || invalid("42846", format!("cannot cast type {from} to {to}"));
        let cast = if is_try { Self::try_cast } else { Self::cast };
        let steps = match (from, to) {
            (Json | Jsonb | Uuid, _) => {
                let text = self.convert(value, Text)?;
                return cast(self, text, to, Vec::new());
            }
            (_, Json | Jsonb) if from.category() == 'N' => {
                return self.convert(value, Text).and_then(|text| self.convert(text, to));
            }
            // A timestamp difference converts to a number in the timestamps' unit.
            (Type::Interval, _)
                if to.category() == 'N'
                    && let DataType::Duration(unit) = self.arrow_type(&value) =>
            {
                let seconds = self.bind_call("extract", vec![Scalar::constant(Text, "epoch"), value])?;
                let count = self.bind_call("*", vec![seconds, Scalar::constant(Int8, 1_000_i64.pow(unit as u32))])?;
                return cast(self, count, to, Vec::new());
            }
            // Integers are seconds since 1970.
            (_, Timestamp | TimestampTz) if from.is_integer() => {
                vec![
                    DataType::Timestamp(TimeUnit::Second, (to == TimestampTz).then(|| "UTC".into())),
                    target,
                ]
            }
            (_, Timestamp | TimestampTz | Json | Jsonb | Uuid | Type::Char | Type::Record | Array(_))
            | (Type::Record | Array(_), _) => return Err(missing()),
            _ if to.is_oid() => return Err(missing()),
            (_, Numeric) => vec![self.arrow_type(&value), DataType::Int64],
            _ => vec![self.arrow_type(&value), target],
        };
        let call = DataFusionCall::cast(value, steps, to, is_try, &self.runtime.session).ok_or_else(missing)?;
        Ok(self.fold_datafusion_call(call))
    }

    /// The type in which to compare a string with a value of another type.
    pub(in crate::bind) fn string_comparison_type(&self, left: Type, right: Type) -> Option<Type> {
        match (is_string(left), is_string(right)) {
            _ if !self.is_datafusion() => None,
            (true, true) => Some(Text),
            (true, false) => Some(right),
            (false, true) => Some(left),
            (false, false) => None,
        }
        .filter(|of| values::is_ordered(*of))
    }

    /// DataFusion's common type for a mix of strings and other values. Returns `None` in PostgreSQL's dialect, or if
    /// all literals are valid for `pg_type`, the common type by PostgreSQL's rules.
    pub(in crate::bind) fn common_type_with_strings(
        &self,
        scalars: &[Scalar],
        pg_type: Option<Type>,
        context: &str,
    ) -> Option<Type> {
        let fits = |scalar: &Scalar, to| match scalar.as_constant() {
            Some(Value::Text(text)) if scalar.of == Unknown => {
                values::from_text(to, text, &self.runtime.session).is_ok()
            }
            _ => true,
        };
        if !self.is_datafusion() || pg_type.is_some_and(|to| scalars.iter().all(|it| fits(it, to))) {
            return None;
        }
        let others: Vec<_> = scalars.iter().map(|it| it.of).filter(|of| !is_string(*of)).collect();
        match (context, values::common_type(&others)) {
            ("NVL", _) => Some(Text),
            ("CASE" | "UNION" | "NVL2", Some(of)) if of.category() == 'N' => Some(Text),
            (_, of) => of,
        }
    }
}
