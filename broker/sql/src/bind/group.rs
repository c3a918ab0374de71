//! Binds `GROUP BY`, and moves aggregate, window and set-returning calls from expressions into operators.

use datafusion::logical_expr::JoinType;
use datafusion::sql::sqlparser::ast::{Expr, GroupByExpr};
use values::{Type, Value};

use super::expression::require_single_row;
use super::names::normalized;
use super::scope::{NamedColumn, find};
use super::{Binder, invalid, reject_clauses, unsupported};
use crate::tree::{Column, Id, Kind, Op, Relation, Scalar};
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
    pub(super) fn uses(&self, column: &Scalar) -> bool {
        self.keys
            .iter()
            .any(|(_, key)| key.contains(|kind| *kind == column.kind))
    }
}

impl Binder<'_> {
    pub(super) fn grouping(&mut self, clause: &GroupByExpr, outputs: &[NamedColumn]) -> Result<Grouping> {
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
                    self.group_key(key, outputs)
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
            self.count_copied(grouping.sets.iter().map(Vec::len).sum::<usize>() / 8)?;
        }
        Ok(grouping)
    }

    /// Unlike in `ORDER BY`, an input column takes precedence over an output column.
    fn group_key(&mut self, key: &Expr, outputs: &[NamedColumn]) -> Result<Scalar> {
        let is_input = match (key, self.scopes.last()) {
            (Expr::Identifier(name), Some(scope)) => {
                let name = std::slice::from_ref(name);
                let is_output = outputs.iter().any(|output| output.name == normalized(&name[0]));
                match find(&scope.columns, name, is_output) {
                    Err(_) if is_output && self.is_datafusion() => false,
                    found => found?.is_some(),
                }
            }
            _ => false,
        };
        if is_input {
            self.expression(key)
        } else {
            self.output_or_expression(key, outputs, "GROUP BY")
        }
    }

    fn add_key(&mut self, grouping: &mut Grouping, key: Scalar) -> Result<usize> {
        let key = self.sortable_key(key)?;
        if !key.contains(Kind::returns_set) || key.contains(|kind| kind.is_aggregate() || kind.is_window()) {
            require_single_row(&key, "GROUP BY")?;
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
    pub(super) fn group(
        &mut self,
        input: Relation,
        mut grouping: Grouping,
        scalars: &mut [&mut Scalar],
    ) -> Result<Relation> {
        // A constant key is NULL in the sets that omit it, but references to it look the same as equal literals.
        let is_partial = |at: &usize| !grouping.sets.iter().all(|set| set.contains(at));
        let has_constant = (0..grouping.keys.len())
            .filter(is_partial)
            .any(|at| grouping.keys[at].1.value().is_some());
        reject_clauses([(has_constant, "a constant key in only some grouping sets")])?;
        for scalar in scalars {
            self.rewrite_grouped(scalar, &input, &mut grouping)?;
        }
        let Grouping {
            mut keys,
            sets,
            set,
            mut calls,
        } = grouping;
        let mut input = self.expand_sets(input, &mut keys.iter_mut().map(|(_, key)| key).collect::<Vec<_>>());
        if sets.len() > 1 {
            // Each row is repeated for each set. An empty set has a group even without rows, which the outer join provides.
            let (is_row, truth) = self.column_for(Scalar::boolean(true));
            let numbers = (0..sets.len())
                .map(|number| Scalar::constant(Type::Int4, number as i64))
                .collect();
            let numbers = Relation::new(Op::Values(sets.len()), [], numbers, vec![set]);
            let has_group = Scalar::predicate(Kind::Or, [is_row.read(), in_grouping_sets(set, &sets, <[_]>::is_empty)]);
            input = numbers
                .join(input.extend([(is_row, truth.clone())]), JoinType::Left, truth)
                .filter(has_group);
            for (at, (_, key)) in keys.iter_mut().enumerate() {
                *key = key
                    .clone()
                    .only_if(in_grouping_sets(set, &sets, |keys| keys.contains(&at)));
            }
            for filter in calls.iter_mut().filter_map(|(_, call)| call.operands.last_mut()) {
                *filter = filter.clone().only_if(is_row.read());
            }
            keys.push((set, set.read()));
        }
        Ok(input.compute(Op::Aggregate, keys.into_iter().chain(calls)))
    }

    fn rewrite_grouped(&mut self, scalar: &mut Scalar, input: &Relation, grouping: &mut Grouping) -> Result<()> {
        if let Some((column, _)) = grouping
            .keys
            .iter()
            .find(|(_, key)| key == scalar && key.value().is_none())
        {
            *scalar = column.read();
            return Ok(());
        }
        match scalar.kind {
            Kind::Aggregate(_) if scalar.has_columns() && !scalar.columns().iter().any(|id| input.has(*id)) => {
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
                    grouping.set.read()
                } else {
                    Scalar::constant(Type::Int4, 0)
                };
                let position = self.call("+", vec![set, Scalar::constant(Type::Int4, 1)])?;
                *scalar = self.call("[]", vec![masks, position])?;
            }
            Kind::Column(id)
                if self.is_datafusion()
                    && grouping.sets.len() == 1
                    && depends_on_keys(
                        input,
                        id,
                        &grouping.keys.iter().map(|(_, key)| key.clone()).collect::<Vec<_>>(),
                    ) =>
            {
                let key = self.add_key(grouping, scalar.clone())?;
                grouping.sets[0].push(key);
                *scalar = grouping.keys[key].0.read();
            }
            Kind::Column(id) if input.has(id) => {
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
                .try_for_each(|operand| self.rewrite_grouped(operand, input, grouping))?,
        }
        Ok(())
    }

    pub(super) fn apply_windows(&mut self, input: Relation, scalars: &mut [&mut Scalar]) -> Relation {
        let mut calls = Vec::new();
        scalars
            .iter_mut()
            .for_each(|scalar| self.extract_innermost(scalar, Kind::is_window, &mut calls));
        let (columns, calls): (Vec<_>, Vec<_>) = calls.into_iter().unzip();
        if calls.is_empty() {
            input
        } else {
            input.then(Op::Window, calls, &columns)
        }
    }

    /// Moves set-returning calls into `Unnest` operators. Calls at the same nesting level run in lockstep.
    pub(super) fn expand_sets(&mut self, mut input: Relation, scalars: &mut [&mut Scalar]) -> Relation {
        loop {
            let mut calls = Vec::new();
            scalars
                .iter_mut()
                .for_each(|scalar| self.extract_innermost(scalar, Kind::returns_set, &mut calls));
            if calls.is_empty() {
                return input;
            }
            let (mut columns, calls): (Vec<_>, Vec<_>) = calls.into_iter().unzip();
            columns.push(self.new_column(Type::Int8));
            input = input.then(Op::Unnest { is_outer: false }, calls, &columns);
        }
    }

    pub(super) fn extract_innermost(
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
                .for_each(|operand| self.extract_innermost(operand, is_call, calls));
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
        column.read()
    }
}

fn in_grouping_sets(set: Column, sets: &[Vec<usize>], test: impl Fn(&[usize]) -> bool) -> Scalar {
    let numbers = sets
        .iter()
        .zip(0_i64..)
        .filter(|(keys, _)| test(keys))
        .map(|(_, number)| Value::Int(number));
    let numbers = Scalar::constant(Type::Array(&Type::Int4), numbers.collect::<Vec<_>>());
    Scalar::predicate(Kind::In(Some(Default::default())), [set.read(), numbers])
}

/// Whether column `id` comes from a grouped subquery whose grouping keys are all in `keys`.
fn depends_on_keys(relation: &Relation, id: Id, keys: &[Scalar]) -> bool {
    let mut computed = relation.columns.iter().zip(&relation.scalars);
    match relation.op {
        _ if !relation.has(id) => false,
        Op::Aggregate => computed.all(|(column, scalar)| scalar.kind.is_aggregate() || keys.contains(&column.read())),
        Op::Project => {
            let keys = computed.clone().filter(|(column, _)| keys.contains(&column.read()));
            let keys: Vec<_> = keys.map(|(_, scalar)| scalar.clone()).collect();
            computed.any(|(column, scalar)| match scalar.kind {
                Kind::Column(source) if column.id == id => depends_on_keys(&relation.inputs[0], source, &keys),
                _ => false,
            })
        }
        Op::Union | Op::Recursive { .. } => false,
        _ => relation.inputs.iter().any(|input| depends_on_keys(input, id, keys)),
    }
}
