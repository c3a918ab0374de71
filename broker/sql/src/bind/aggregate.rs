//! Binds calls of aggregates.

use datafusion::functions_aggregate::{count, min_max};
use datafusion::sql::sqlparser::ast::{
    self, DuplicateTreatment, FunctionArg, FunctionArgExpr, FunctionArgumentClause, FunctionArguments, OrderByExpr,
    OrderBySort,
};
use values::Type;

use super::call::positional_argument;
use super::{Binder, invalid, names, unsupported};
use crate::Result;
use crate::execute::{EARLIEST, FIRST, LATEST, MAX, MIN};
use crate::tree::{AggregateCall, AggregateImpl, Kind, Scalar, SortDirection, compares_natively};

const BUILTIN_AGGREGATES: &str = "count min max any_value";

pub(super) fn is_aggregate(name: &str) -> bool {
    BUILTIN_AGGREGATES.split(' ').any(|it| it == name) || values::aggregates().any(|aggregate| aggregate.name == name)
}

pub(super) fn sort_direction(key: &OrderByExpr) -> Result<SortDirection> {
    let is_descending = match &key.options.sort {
        None | Some(OrderBySort::Asc) => false,
        Some(OrderBySort::Desc) => true,
        Some(OrderBySort::Using(_)) => return Err(unsupported("ORDER BY … USING")),
    };
    Ok(SortDirection {
        is_descending,
        nulls_first: key.options.nulls_first.unwrap_or(is_descending),
    })
}

impl Binder<'_> {
    pub(super) fn bind_aggregate_call(&mut self, name: &str, function: &ast::Function) -> Result<Scalar> {
        let (of, call, operands) = self.bind_aggregate_parts(name, function)?;
        for operand in &operands {
            super::expression::require_per_row_expr(operand, "an aggregate's arguments")?;
        }
        Ok(Scalar::new(of, Kind::Aggregate(call), operands))
    }

    /// Binds an aggregate call and returns its result type, the call and its operands.
    pub(super) fn bind_aggregate_parts(
        &mut self,
        name: &str,
        function: &ast::Function,
    ) -> Result<(Type, AggregateCall, Vec<Scalar>)> {
        let FunctionArguments::List(list) = &function.args else {
            return Err(unsupported(function));
        };
        let takes_treatment = function.null_treatment.is_none() || name == "array_agg";
        let order = match &list.clauses[..] {
            [] if takes_treatment => &function.within_group,
            [FunctionArgumentClause::OrderBy(keys)] if function.within_group.is_empty() && takes_treatment => keys,
            _ => return Err(unsupported(function)),
        };
        let (mut keys, mut directions) = self.bind_sort_keys(order)?;
        let mut arguments = Vec::new();
        for argument in &list.args {
            arguments.push(match argument {
                FunctionArg::Unnamed(FunctionArgExpr::Wildcard) if name == "count" => Scalar::boolean(true),
                FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(table)) => {
                    self.bind_whole_row(&names::parts(table))?
                }
                _ => self.bind_expr(positional_argument(argument)?)?,
            });
        }
        let is_ordered_set = !function.within_group.is_empty();
        if is_ordered_set {
            if arguments.iter().any(Scalar::has_columns) {
                return Err(unsupported(
                    "a column as the direct argument of an ordered-set aggregate",
                ));
            }
            arguments.extend(keys.iter().cloned());
        }
        let mut is_distinct = list.duplicate_treatment == Some(DuplicateTreatment::Distinct);
        if is_distinct {
            arguments
                .iter()
                .try_for_each(|argument| self.require_sortable(argument.of))?;
            if !keys.iter().all(|key| arguments.contains(key)) {
                return Err(invalid(
                    "42P10",
                    "in an aggregate with DISTINCT, ORDER BY expressions must appear in argument list",
                ));
            }
        }
        let mut filter = match &function.filter {
            Some(filter) => self
                .bind_expr(filter)
                .and_then(|filter| self.require_boolean(filter, "FILTER"))?,
            None => Scalar::boolean(true),
        };
        if let (true, [value]) = (
            name == "any_value" || function.null_treatment == Some(ast::NullTreatment::IgnoreNulls),
            &arguments[..],
        ) {
            filter = Scalar::conjunction([
                filter,
                Scalar::predicate(
                    Kind::IsNull { negated: true },
                    [self.coerce_unknown_to_text(value.clone())?],
                ),
            ]);
        }
        let (of, reducer, mut operands) = self.resolve_aggregate(name, arguments, is_ordered_set, is_distinct)?;
        if let AggregateImpl::Native(function) = &reducer {
            is_distinct &= !matches!(function.name(), "min" | "max");
            (keys, directions) = (Vec::new(), Vec::new());
        }
        operands.extend(self.ordered_keys(keys)?.into_iter().chain([filter]));
        Ok((
            of,
            AggregateCall {
                reducer,
                is_distinct,
                order: directions,
            },
            operands,
        ))
    }

    fn resolve_aggregate(
        &mut self,
        name: &str,
        arguments: Vec<Scalar>,
        is_ordered_set: bool,
        is_distinct: bool,
    ) -> Result<(Type, AggregateImpl, Vec<Scalar>)> {
        let overloads: Vec<_> = values::aggregates()
            .filter(|it| it.name == name && it.is_ordered_set == is_ordered_set)
            .collect();
        let value = match (name, &arguments[..]) {
            (_, [value]) if !is_ordered_set && BUILTIN_AGGREGATES.split(' ').any(|it| it == name) => {
                self.coerce_unknown_to_text(value.clone())?
            }
            _ => {
                let signatures: Vec<_> = overloads.iter().map(|aggregate| aggregate.signature).collect();
                // If no overload takes text, the cause is why the column is text.
                let cause = self.has_instants(&arguments, false).err();
                let resolved = self.resolve_overload(name, &signatures, arguments);
                let (resolved, operands) = resolved.map_err(|error| cause.unwrap_or(error))?;
                return Ok((
                    resolved.returns,
                    AggregateImpl::Rowwise(overloads[resolved.index]),
                    operands,
                ));
            }
        };
        let (of, reducer, value) = match name {
            "count" => (
                Type::Int8,
                AggregateImpl::Native(count::count_udaf()),
                if is_distinct { value.into_sort_key() } else { value },
            ),
            "any_value" => (value.of, AggregateImpl::Rowwise(&FIRST), value),
            "min" if self.has_instants([&value], false)? => (value.of, AggregateImpl::Rowwise(&EARLIEST), value),
            "max" if self.has_instants([&value], false)? => (value.of, AggregateImpl::Rowwise(&LATEST), value),
            "min" | "max" if values::is_ordered(value.of) && !matches!(value.of, Type::Jsonb | Type::Record) => {
                let of = if matches!(value.of, Type::Varchar | Type::Name) {
                    Type::Text
                } else {
                    value.of
                };
                // DataFusion's `min` and `max` start from the extreme finite float, so they mishandle infinities.
                let reducer = match (
                    name,
                    compares_natively(of) && !matches!(of, Type::Float4 | Type::Float8),
                ) {
                    ("min", true) => AggregateImpl::Native(min_max::min_udaf()),
                    ("min", false) => AggregateImpl::Rowwise(&MIN),
                    (_, true) => AggregateImpl::Native(min_max::max_udaf()),
                    (_, false) => AggregateImpl::Rowwise(&MAX),
                };
                (of, reducer, self.convert(value, of)?)
            }
            _ => {
                return Err(invalid(
                    "42883",
                    format!("function {name}({}) does not exist", value.of),
                ));
            }
        };
        Ok((of, reducer, vec![value]))
    }

    pub(super) fn bind_sort_keys(&mut self, keys: &[OrderByExpr]) -> Result<(Vec<Scalar>, Vec<SortDirection>)> {
        keys.iter()
            .map(|key| {
                Ok((
                    self.bind_expr(&key.expr).and_then(|key| self.sortable_key(key))?,
                    sort_direction(key)?,
                ))
            })
            .collect()
    }

    /// Prepares an expression for sorting or grouping.
    pub(super) fn sortable_key(&mut self, scalar: Scalar) -> Result<Scalar> {
        self.require_sortable(scalar.of)?;
        self.coerce_unknown_to_text(scalar)
    }
}
