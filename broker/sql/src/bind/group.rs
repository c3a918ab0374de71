//! Binds `GROUP BY`, and moves aggregate, window and set-returning calls from expressions into operators.

use datafusion::logical_expr::JoinType;
use datafusion::sql::sqlparser::ast::{Expr, GroupByExpr};
use values::{Type, Value};

use super::expression::require_per_row_expr;
use super::names::normalize_ident;
use super::scope::{NamedColumn, find_column_in};
use super::{Binder, invalid, reject_clauses, unsupported};
use crate::execute::FIRST;
use crate::tree::{AggregateCall, AggregateImpl, Column, ColumnId, Kind, Op, Relation, Scalar};
use crate::{Fault, Result};

/// PostgreSQL's limit.
const MAX_GROUPING_SETS: usize = 4_096;

/// The keys of `GROUP BY`, and its grouping sets as indexes into `keys`.
pub(super) struct Grouping {
    keys: Vec<(Column, Scalar)>,
    sets: Vec<Vec<usize>>,
    /// The index of the grouping set that a group belongs to.
    set: Column,
    calls: Vec<(Column, Scalar)>,
}

impl Grouping {
    fn is_in_every_set(&self, id: ColumnId) -> bool {
        let key = self.keys.iter().position(|(_, key)| key.kind == Kind::Column(id));
        key.is_some_and(|key| self.sets.iter().all(|set| set.contains(&key)))
    }
}

impl Binder<'_> {
    pub(super) fn bind_group_by(&mut self, clause: &GroupByExpr, outputs: &[NamedColumn]) -> Result<Grouping> {
        let mut grouping = Grouping {
            keys: Vec::new(),
            sets: vec![Vec::new()],
            set: self.new_column(Type::Int4),
            calls: Vec::new(),
        };
        let items = match clause {
            GroupByExpr::Expressions(items, modifiers) if modifiers.is_empty() => items,
            GroupByExpr::All(modifiers) if modifiers.is_empty() => {
                for output in outputs
                    .iter()
                    .filter(|it| !it.value.contains(|kind| kind.is_aggregate() || kind.is_window()))
                {
                    let key = self.add_key(&mut grouping, output.value.clone())?;
                    grouping.sets[0].push(key);
                }
                return Ok(grouping);
            }
            _ => return Err(unsupported(clause)),
        };
        for item in items {
            let mut lists = |lists: &[Vec<Expr>]| -> Result<Vec<Vec<usize>>> {
                let mut key = |key| {
                    self.bind_group_key(key, outputs)
                        .and_then(|key| self.add_key(&mut grouping, key))
                };
                lists.iter().map(|list| list.iter().map(&mut key).collect()).collect()
            };
            let choices: Vec<Vec<usize>> = match item {
                Expr::GroupingSets(sets) => lists(sets)?,
                Expr::Rollup(parts) => {
                    lists(parts).map(|parts| (0..=parts.len()).rev().map(|end| parts[..end].concat()).collect())?
                }
                Expr::Cube(parts) => {
                    let parts = lists(parts)?;
                    let subset = |mask: usize| {
                        parts
                            .iter()
                            .enumerate()
                            .filter(move |(at, _)| mask >> at.min(&13) & 1 == 0)
                    };
                    (0..1 << parts.len().min(13))
                        .map(|mask| subset(mask).flat_map(|(_, part)| part.clone()).collect())
                        .collect()
                }
                Expr::Tuple(keys) => lists(std::slice::from_ref(keys))?,
                key => lists(&[vec![key.clone()]])?,
            };
            if grouping.sets.len() * choices.len() > MAX_GROUPING_SETS {
                return Err(Fault::TooLarge.because(format!("the query exceeds {MAX_GROUPING_SETS} grouping sets")));
            }
            grouping.sets = grouping
                .sets
                .iter()
                .flat_map(|set| choices.iter().map(move |more| [&set[..], more].concat()))
                .collect();
            self.count_copied_nodes(grouping.sets.iter().map(Vec::len).sum::<usize>() / 8)?;
        }
        Ok(grouping)
    }

    /// Unlike in `ORDER BY`, an input column takes precedence over an output column.
    fn bind_group_key(&mut self, key: &Expr, outputs: &[NamedColumn]) -> Result<Scalar> {
        let is_input = match (key, self.scopes.last()) {
            (Expr::Identifier(name), Some(scope)) => {
                let name = std::slice::from_ref(name);
                let is_output = outputs.iter().any(|output| output.name == normalize_ident(&name[0]));
                find_column_in(&scope.columns, name, is_output)?.is_some()
            }
            _ => false,
        };
        if is_input {
            self.bind_expr(key)
        } else {
            self.trace.needs_all_fields |= matches!(key, Expr::Identifier(_));
            self.bind_output_ref_or_expr(key, outputs, "GROUP BY")
        }
    }

    fn add_key(&mut self, grouping: &mut Grouping, key: Scalar) -> Result<usize> {
        let key = self.sortable_key(key)?;
        if !key.contains(Kind::returns_set) || key.contains(|kind| kind.is_aggregate() || kind.is_window()) {
            require_per_row_expr(&key, "GROUP BY")?;
        }
        Ok(grouping
            .keys
            .iter()
            .position(|(_, known)| *known == key)
            .unwrap_or_else(|| {
                grouping.keys.push(self.column_for(key));
                grouping.keys.len() - 1
            }))
    }

    /// Groups the input, and rewrites the expressions to use the groups' columns.
    pub(super) fn apply_grouping(
        &mut self,
        input: Relation,
        mut grouping: Grouping,
        scalars: &mut [&mut Scalar],
    ) -> Result<Relation> {
        // Reject a constant key that some grouping sets omit. It must be NULL in those sets, but a reference to the key
        // cannot be told apart from an equal literal.
        let is_partial = |at: &usize| !grouping.sets.iter().all(|set| set.contains(at));
        let has_constant = (0..grouping.keys.len())
            .filter(is_partial)
            .any(|at| grouping.keys[at].1.as_constant().is_some());
        reject_clauses([(has_constant, "a constant key in only some grouping sets")])?;
        for scalar in scalars {
            self.rewrite_grouped_expr(scalar, &input, &mut grouping)?;
        }
        let Grouping {
            mut keys,
            sets,
            set,
            mut calls,
        } = grouping;
        let mut input =
            self.expand_set_returning_calls(input, &mut keys.iter_mut().map(|(_, key)| key).collect::<Vec<_>>());
        if sets.len() > 1 {
            // Repeat each row for each grouping set. The outer join gives the empty set `()` a group even if the input
            // has no rows.
            let (is_row, truth) = self.column_for(Scalar::boolean(true));
            let numbers = (0..sets.len())
                .map(|number| Scalar::constant(Type::Int4, number as i64))
                .collect();
            let numbers = Relation::new(Op::Values(sets.len()), [], numbers, vec![set]);
            let has_group = Scalar::predicate(
                Kind::Or,
                [is_row.to_scalar(), in_grouping_sets(set, &sets, <[_]>::is_empty)],
            );
            input = numbers
                .join(input.append_columns([(is_row, truth.clone())]), JoinType::Left, truth)
                .filter(has_group);
            for (at, (_, key)) in keys.iter_mut().enumerate() {
                *key = key
                    .clone()
                    .null_unless(in_grouping_sets(set, &sets, |keys| keys.contains(&at)));
            }
            for filter in calls.iter_mut().filter_map(|(_, call)| call.operands.last_mut()) {
                *filter = filter.clone().null_unless(is_row.to_scalar());
            }
            keys.push((set, set.to_scalar()));
        }
        Ok(input.project_or_aggregate(Op::Aggregate, keys.into_iter().chain(calls)))
    }

    fn rewrite_grouped_expr(&mut self, scalar: &mut Scalar, input: &Relation, grouping: &mut Grouping) -> Result<()> {
        if let Some((column, _)) = grouping
            .keys
            .iter()
            .find(|(_, key)| key == scalar && key.as_constant().is_none())
        {
            *scalar = column.to_scalar();
            return Ok(());
        }
        match scalar.kind {
            Kind::Aggregate(_) if scalar.has_columns() && !scalar.columns().iter().any(|id| input.has_column(*id)) => {
                return Err(unsupported("an aggregate of only an outer query's columns"));
            }
            Kind::Aggregate(_) => *scalar = self.extract_call(scalar, &mut grouping.calls),
            Kind::Grouping => {
                let keys = scalar
                    .operands
                    .iter()
                    .map(|operand| grouping.keys.iter().position(|(_, key)| key == operand));
                let ungrouped = || invalid("42803", "arguments to GROUPING must be grouping expressions");
                let keys = keys.collect::<Option<Vec<_>>>().ok_or_else(ungrouped)?;
                let mask = |set: &Vec<usize>| {
                    Value::Int(
                        keys.iter()
                            .fold(0, |mask, key| mask * 2 + i64::from(!set.contains(key))),
                    )
                };
                let masks = Scalar::constant(
                    Type::Array(&Type::Int4),
                    grouping.sets.iter().map(mask).collect::<Vec<_>>(),
                );
                let set = if grouping.sets.len() > 1 {
                    grouping.set.to_scalar()
                } else {
                    Scalar::constant(Type::Int4, 0)
                };
                let position = self.bind_call("+", vec![set, Scalar::constant(Type::Int4, 1)])?;
                *scalar = self.bind_call("[]", vec![masks, position])?;
            }
            Kind::Column(id)
                if input.has_column(id) && self.has_grouped_key(id, |key| grouping.is_in_every_set(key)) =>
            {
                // Rows can share a primary key that is not enforced, so a further grouping key could split their group.
                let first = AggregateCall {
                    reducer: AggregateImpl::Rowwise(&FIRST),
                    is_distinct: false,
                    order: Vec::new(),
                };
                let call = Scalar::new(
                    scalar.of,
                    Kind::Aggregate(first),
                    [scalar.clone(), Scalar::boolean(true)],
                );
                *scalar = self.extract_call(&call, &mut grouping.calls);
            }
            Kind::Column(id) if input.has_column(id) => {
                let mut columns = self
                    .scopes
                    .iter()
                    .flat_map(|scope| &scope.ranges)
                    .flat_map(|range| &range.columns);
                let name = columns
                    .find(|column| column.value.columns().contains(&id))
                    .map_or("*", |column| &column.name);
                let message =
                    format!("column \"{name}\" must appear in the GROUP BY clause or be used in an aggregate function");
                return Err(invalid("42803", message));
            }
            _ => scalar
                .operands
                .iter_mut()
                .try_for_each(|operand| self.rewrite_grouped_expr(operand, input, grouping))?,
        }
        Ok(())
    }

    pub(super) fn apply_windows(&mut self, input: Relation, scalars: &mut [&mut Scalar]) -> Relation {
        let mut calls = Vec::new();
        scalars
            .iter_mut()
            .for_each(|scalar| self.extract_innermost_calls(scalar, Kind::is_window, &mut calls));
        let (columns, calls): (Vec<_>, Vec<_>) = calls.into_iter().unzip();
        if calls.is_empty() {
            input
        } else {
            input.apply_op(Op::Window, calls, &columns)
        }
    }

    /// Moves set-returning calls into `Unnest` operators. Calls at the same nesting level run in lockstep.
    pub(super) fn expand_set_returning_calls(&mut self, mut input: Relation, scalars: &mut [&mut Scalar]) -> Relation {
        loop {
            let mut calls = Vec::new();
            scalars
                .iter_mut()
                .for_each(|scalar| self.extract_innermost_calls(scalar, Kind::returns_set, &mut calls));
            if calls.is_empty() {
                return input;
            }
            let (mut columns, calls): (Vec<_>, Vec<_>) = calls.into_iter().unzip();
            columns.push(self.new_column(Type::Int8));
            input = input.apply_op(Op::Unnest { is_outer: false }, calls, &columns);
        }
    }

    pub(super) fn extract_innermost_calls(
        &mut self,
        scalar: &mut Scalar,
        is_call: fn(&Kind) -> bool,
        calls: &mut Vec<(Column, Scalar)>,
    ) {
        if is_call(&scalar.kind) && !scalar.operands.iter().any(|operand| operand.contains(is_call)) {
            *scalar = self.extract_call(scalar, calls);
        } else {
            scalar
                .operands
                .iter_mut()
                .for_each(|operand| self.extract_innermost_calls(operand, is_call, calls));
        }
    }

    /// Adds `call` to `calls` and returns a reference to its column. Identical calls share a column.
    fn extract_call(&mut self, call: &Scalar, calls: &mut Vec<(Column, Scalar)>) -> Scalar {
        let existing = calls
            .iter()
            .find(|(_, existing)| existing == call)
            .map(|(column, _)| *column);
        let column = existing.unwrap_or_else(|| {
            calls.push(self.column_for(call.clone()));
            calls[calls.len() - 1].0
        });
        column.to_scalar()
    }
}

fn in_grouping_sets(set: Column, sets: &[Vec<usize>], test: impl Fn(&[usize]) -> bool) -> Scalar {
    let numbers = sets
        .iter()
        .zip(0_i64..)
        .filter(|(keys, _)| test(keys))
        .map(|(_, number)| Value::Int(number));
    let numbers = Scalar::constant(Type::Array(&Type::Int4), numbers.collect::<Vec<_>>());
    Scalar::predicate(Kind::In(Some(Default::default())), [set.to_scalar(), numbers])
}
