//! Binds calls of window functions.

use datafusion::arrow::datatypes::DataType;
use datafusion::functions_aggregate::min_max;
use datafusion::functions_window::{cume_dist, lead_lag, nth_value, ntile, rank, row_number};
use datafusion::logical_expr::{WindowFrame, WindowFrameBound, WindowFrameUnits};
use datafusion::scalar::ScalarValue;
use datafusion::sql::sqlparser::ast::{self, Expr, FunctionArguments, Ident, NullTreatment, WindowSpec, WindowType};
use values::{Type, Value};

use super::aggregate::is_aggregate;
use super::call::positional_argument;
use super::names::normalize_ident;
use super::{Binder, invalid, unsupported};
use crate::tree::{AggregateCall, AggregateImpl, Kind, Scalar, SortDirection, WindowCall};
use crate::{Fault, Result};

const DAY_MICROS: i64 = 86_400_000_000;

/// A bound `OVER` clause.
pub(super) struct OverClause {
    /// The partition keys, then the sort keys.
    pub(super) keys: Vec<Scalar>,
    pub(super) order: Vec<SortDirection>,
    pub(super) frame: WindowFrame,
    pub(super) ignores_nulls: bool,
}

impl OverClause {
    fn build_window_call(&self, of: Type, function: AggregateCall, mut operands: Vec<Scalar>) -> Result<Scalar> {
        operands.extend(self.keys.iter().cloned());
        if operands
            .iter()
            .any(|it| it.contains(|kind| kind.is_window() || kind.returns_set()))
        {
            return Err(invalid(
                "42P20",
                "window function calls cannot contain window or set-returning functions",
            ));
        }
        let call = WindowCall {
            function,
            partitions: self.keys.len() - self.order.len(),
            order: self.order.clone(),
            frame: self.frame.clone(),
            ignores_nulls: self.ignores_nulls,
        };
        Ok(Scalar::new(of, Kind::Window(Box::new(call)), operands))
    }

    fn build_udwf_call(
        &self,
        of: Type,
        function: std::sync::Arc<datafusion::logical_expr::WindowUDF>,
        arguments: &[Scalar],
    ) -> Result<Scalar> {
        let call = AggregateCall {
            reducer: AggregateImpl::Window(function),
            is_distinct: false,
            order: Vec::new(),
        };
        self.build_window_call(of, call, [arguments, &[Scalar::boolean(true)]].concat())
    }

    pub(super) fn row_number(&self) -> Result<Scalar> {
        self.build_udwf_call(Type::Int8, row_number::row_number_udwf(), &[])
    }
}

impl Binder<'_> {
    pub(super) fn bind_window_call(&mut self, name: &str, function: &ast::Function) -> Result<Scalar> {
        let mut over = self.bind_over_clause(function)?;
        let FunctionArguments::List(list) = &function.args else {
            return Err(unsupported(function));
        };
        if is_aggregate(name) {
            let (of, mut call, operands) = self.bind_aggregate_parts(name, function)?;
            // In a window, DataFusion's `min` and `max` handle floats correctly, and do not rescan sliding frames.
            match (name, of) {
                ("min", Type::Float4 | Type::Float8) => call.reducer = AggregateImpl::Native(min_max::min_udaf()),
                ("max", Type::Float4 | Type::Float8) => call.reducer = AggregateImpl::Native(min_max::max_udaf()),
                _ => {}
            }
            if !call.order.is_empty() {
                return Err(unsupported("ORDER BY in a window aggregate"));
            }
            return over.build_window_call(of, call, operands);
        }
        if function.filter.is_some()
            || list.duplicate_treatment.is_some()
            || !list.clauses.is_empty()
            || !function.within_group.is_empty()
        {
            return Err(unsupported(function));
        }
        over.ignores_nulls =
            function.null_treatment == Some(NullTreatment::IgnoreNulls) && !list.args.is_empty() && name != "ntile";
        let arguments = self.bind_exprs(list.args.iter().map(positional_argument).collect::<Result<Vec<_>>>()?)?;
        match (name, &arguments[..]) {
            ("row_number", []) => over.row_number(),
            ("rank", []) => over.build_udwf_call(Type::Int8, rank::rank_udwf(), &[]),
            ("dense_rank", []) => over.build_udwf_call(Type::Int8, rank::dense_rank_udwf(), &[]),
            ("percent_rank", []) => over.build_udwf_call(Type::Float8, rank::percent_rank_udwf(), &[]),
            ("cume_dist", []) => over.build_udwf_call(Type::Float8, cume_dist::cume_dist_udwf(), &[]),
            ("ntile", [count]) => {
                over.build_udwf_call(Type::Int4, ntile::ntile_udwf(), &[self.constant_int(name, count, 1)?])
            }
            ("first_value" | "last_value", [value]) => {
                let function = if name == "first_value" {
                    nth_value::first_value_udwf()
                } else {
                    nth_value::last_value_udwf()
                };
                self.coerce_unknown_to_text(value.clone())
                    .and_then(|value| over.build_udwf_call(value.of, function, &[value]))
            }
            ("nth_value", [value, position]) => {
                let arguments = [
                    self.coerce_unknown_to_text(value.clone())?,
                    self.constant_int(name, position, 1)?,
                ];
                over.build_udwf_call(arguments[0].of, nth_value::nth_value_udwf(), &arguments)
            }
            ("lag" | "lead", [value, rest @ ..]) if rest.len() <= 2 => {
                let offset = self.constant_int(
                    name,
                    rest.first().unwrap_or(&Scalar::constant(Type::Int4, 1)),
                    -i64::from(i32::MAX),
                )?;
                let (of, mut values) =
                    self.coerce_to_common_type([value].into_iter().chain(rest.get(1)).cloned().collect(), name)?;
                let function = || {
                    if name == "lag" {
                        lead_lag::lag_udwf()
                    } else {
                        lead_lag::lead_udwf()
                    }
                };
                let value = values.remove(0);
                let marker = if over.ignores_nulls {
                    value.clone()
                } else {
                    Scalar::boolean(true)
                };
                let shifted = over.build_udwf_call(of, function(), &[value, offset.clone()])?;
                // DataFusion's `lag` and `lead` take only a constant default, so apply the default with a `CASE`.
                let Some(default) = values.pop() else {
                    return Ok(shifted);
                };
                let is_outside = Scalar::predicate(
                    Kind::IsNull { negated: false },
                    [over.build_udwf_call(marker.of, function(), &[marker, offset])?],
                );
                Ok(Scalar::new(of, Kind::Case, [is_outside, default, shifted]))
            }
            _ => Err(invalid(
                "42883",
                format!("window function {name} does not exist, or has other arguments"),
            )),
        }
    }

    fn constant_int(&mut self, function: &str, argument: &Scalar, min: i64) -> Result<Scalar> {
        let is_integer = argument.of.is_integer() || argument.of == Type::Unknown;
        let position = self.convert(argument.clone(), Type::Int4)?;
        match position.as_constant() {
            Some(Value::Int(number)) if is_integer && *number >= min => Ok(position),
            // A parameter has no value while its statement is described.
            Some(Value::Null) if self.parameters.iter().any(|it| it.is_unbound) => Ok(Scalar::constant(Type::Int4, 1)),
            _ => Err(Fault::Unsupported.because(format!("{function} requires a constant integer of at least {min}"))),
        }
    }

    fn bind_over_clause(&mut self, function: &ast::Function) -> Result<OverClause> {
        let spec = match &function.over {
            Some(WindowType::NamedWindow(name)) => self.named_window(name)?,
            Some(WindowType::WindowSpec(spec)) => self.inherit_window(spec)?,
            None => unreachable!("the call has an OVER clause"),
        };
        let partitions = spec
            .partition_by
            .iter()
            .map(|key| self.bind_expr(key).and_then(|key| self.sortable_key(key)));
        let mut keys = partitions.collect::<Result<Vec<_>>>()?;
        let (mut sort_keys, order) = self.bind_sort_keys(&spec.order_by)?;
        let frame = match &spec.window_frame {
            Some(frame) => self.bind_frame(frame, &mut sort_keys)?,
            None => WindowFrame::new((!order.is_empty()).then_some(false)),
        };
        keys.extend(self.ordered_keys(sort_keys)?);
        Ok(OverClause {
            keys,
            order,
            frame,
            ignores_nulls: false,
        })
    }

    fn named_window(&self, name: &Ident) -> Result<WindowSpec> {
        let found = self
            .scopes
            .last()
            .and_then(|scope| scope.windows.iter().find(|(known, _)| *known == normalize_ident(name)));
        found
            .map(|(_, spec)| spec.clone())
            .ok_or_else(|| invalid("42704", format!("window \"{name}\" does not exist")))
    }

    /// Merges a window specification with the named window that it extends.
    pub(super) fn inherit_window(&self, spec: &WindowSpec) -> Result<WindowSpec> {
        let Some(name) = &spec.window_name else {
            return Ok(spec.clone());
        };
        let mut base = self.named_window(name)?;
        if !spec.partition_by.is_empty()
            || base.window_frame.is_some()
            || !(spec.order_by.is_empty() || base.order_by.is_empty())
        {
            return Err(invalid(
                "42P20",
                format!("cannot override a clause of window \"{name}\""),
            ));
        }
        base.order_by.extend(spec.order_by.iter().cloned());
        base.window_frame.clone_from(&spec.window_frame);
        Ok(base)
    }

    fn bind_frame(&mut self, frame: &ast::WindowFrame, keys: &mut [Scalar]) -> Result<WindowFrame> {
        use ast::WindowFrameBound::{CurrentRow, Following, Preceding};
        let units = WindowFrameUnits::from(frame.units);
        let (start, end) = (&frame.start_bound, frame.end_bound.as_ref().unwrap_or(&CurrentRow));
        if matches!(
            (start, end),
            (Following(None), _)
                | (_, Preceding(None))
                | (CurrentRow, Preceding(_))
                | (Following(_), CurrentRow | Preceding(_))
        ) {
            return Err(invalid("42P20", "the window frame ends before it starts"));
        }
        let mut bound = |bound: &ast::WindowFrameBound| -> Result<_> {
            let mut offset = |offset: &Option<Box<Expr>>| match offset {
                Some(offset) => self.bind_frame_offset(offset, units, keys),
                None => Ok(ScalarValue::UInt64(None)),
            };
            Ok(match bound {
                CurrentRow => WindowFrameBound::CurrentRow,
                Preceding(rows) => WindowFrameBound::Preceding(offset(rows)?),
                Following(rows) => WindowFrameBound::Following(offset(rows)?),
            })
        };
        let (mut start, mut end) = (bound(start)?, bound(end)?);
        let offsets = [&mut start, &mut end].into_iter().filter_map(|bound| match bound {
            WindowFrameBound::Preceding(it) | WindowFrameBound::Following(it) => Some(it).filter(|it| !it.is_null()),
            WindowFrameBound::CurrentRow => None,
        });
        match &mut offsets.collect::<Vec<_>>()[..] {
            // Both offsets must have the same type.
            [ScalarValue::IntervalMonthDayNano(_), other] | [other, ScalarValue::IntervalMonthDayNano(_)] => {
                if let ScalarValue::Decimal128(Some(micros), ..) = **other {
                    let nanos = i64::try_from(micros * 1_000).map_err(|_| unsupported("a frame this long"))?;
                    **other = ScalarValue::new_interval_mdn(0, 0, nanos);
                }
            }
            // Pass the `numeric` key as text, which Arrow can parse as a decimal.
            [ScalarValue::Decimal256(..), ..] => keys[0] = self.convert(keys[0].clone(), Type::Text)?,
            _ => {}
        }
        match units {
            WindowFrameUnits::Groups if keys.is_empty() => {
                Err(invalid("42P20", "GROUPS mode requires an ORDER BY clause"))
            }
            // All rows are peers.
            WindowFrameUnits::Range if keys.is_empty() => Ok(WindowFrame::new(None)),
            _ => Ok(WindowFrame::new_bounds(units, start, end)),
        }
    }

    fn bind_frame_offset(
        &mut self,
        offset: &Expr,
        units: WindowFrameUnits,
        keys: &mut [Scalar],
    ) -> Result<ScalarValue> {
        let offset = match offset {
            // The parser treats every string in a frame bound as an interval.
            Expr::Interval(interval) if interval.leading_field.is_none() => self.bind_expr(&interval.value)?,
            _ => self.bind_expr(offset)?,
        };
        let (is_range, is_utc) = (
            units == WindowFrameUnits::Range,
            matches!(
                self.runtime.session.zone.name().trim_start_matches("Etc/"),
                "UTC" | "GMT"
            ),
        );
        let to = match keys {
            _ if !is_range => Type::Int8,
            [key] if key.of.is_integer() && (offset.of.is_integer() || offset.of == Type::Unknown) => Type::Int8,
            [key] if key.of == Type::Numeric => Type::Numeric,
            [key] if matches!(key.of, Type::Float4 | Type::Float8) => Type::Float8,
            [key] if matches!(key.of, Type::Date | Type::Timestamp | Type::TimestampTz) => {
                if key.of == Type::Date {
                    *key = self.convert(key.clone(), Type::Timestamp)?;
                }
                Type::Interval
            }
            [key] => {
                return Err(unsupported(format!(
                    "RANGE with an offset of type {} for type {}",
                    offset.of, key.of
                )));
            }
            _ => {
                return Err(invalid(
                    "42P20",
                    "RANGE with an offset requires exactly one ORDER BY column",
                ));
            }
        };
        let offset = match self.convert(offset, to)?.as_constant() {
            Some(Value::Null) if self.parameters.iter().any(|it| it.is_unbound) => Some(ScalarValue::UInt64(Some(0))),
            Some(Value::Int(count)) if !is_range => u64::try_from(*count).ok().map(|it| it.min(1 << 48).into()),
            Some(Value::Int(distance)) if *distance >= 0 => Some(widen_offset(*distance)),
            Some(Value::Numeric(distance)) if !distance.to_string().starts_with('-') => {
                ScalarValue::try_from_string(distance.to_string(), &DataType::Decimal256(75, 38)).ok()
            }
            Some(Value::Float(distance)) if *distance >= 0.0 && distance.is_finite() => Some((*distance).into()),
            // With daylight saving time, days and months have no fixed length.
            Some(Value::Interval(it))
                if (it.days == 0 && it.months == 0) || is_utc || keys[0].of == Type::Timestamp =>
            {
                let micros = i64::from(it.days)
                    .checked_mul(DAY_MICROS)
                    .and_then(|days| days.checked_add(it.micros));
                match (it.months, micros.filter(|micros| *micros >= 0)) {
                    (0, micros) => micros.map(widen_offset),
                    (months @ 1..=12_000, micros) => micros
                        .and_then(|it| it.checked_mul(1_000))
                        .map(|it| ScalarValue::new_interval_mdn(months, 0, it)),
                    _ => None,
                }
            }
            _ => None,
        };
        offset.ok_or_else(|| {
            Fault::Unsupported.because(
                "a frame offset must be a constant that is not negative; days and months of timestamptz require UTC",
            )
        })
    }
}

/// Converts an offset to 128 bits, so that adding it to a key cannot overflow.
fn widen_offset(offset: i64) -> ScalarValue {
    ScalarValue::Decimal128(Some(offset.into()), 38, 0)
}
