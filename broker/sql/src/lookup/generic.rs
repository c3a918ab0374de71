//! Makes a bound query independent of its parameter values, the time and the session's settings.
//!
//! Ordinary (custom) binding folds all of these into constants, and generic binding folds nothing. The two trees must agree,
//! except where the custom one has a constant. There the generic expression becomes a variable, which each execution evaluates
//! once. To the interpreter and to pushdown, variables and parameters are columns of an outer query.

use std::mem::{discriminant, replace};
use std::sync::Arc;

use values::Type;

use crate::Result;
use crate::bind::BoundQuery;
use crate::execute::{OuterColumnValues, Runtime};
use crate::statement::Parameter;
use crate::tree::{ColumnId, Kind, Relation, Scalar};

/// A kept tree is dropped on a connection's thread, which has a small stack.
const MAX_DEPTH: usize = 32;
/// Bounds the memory of a kept tree, in the unit of [`Relation::weighted_node_count`].
const MAX_NODES: usize = 2_000;
/// Besides operators, only these functions may have a variable argument. The binder chooses the implementation of some others,
/// such as `to_char`, by the value of an argument.
const VALUE_INDEPENDENT_FUNCTIONS: [&str; 5] = ["btrim", "concat", "lower", "md5", "upper"];

/// What an execution evaluates before it reads.
#[derive(Default)]
pub(super) struct Variables {
    parameter_types: Vec<Type>,
    expressions: Vec<Scalar>,
}

impl Variables {
    /// Replaces the parts of `generic` that are constant during one execution. Returns `None` if it cannot stand in for `custom`.
    pub(super) fn extract(generic: &mut BoundQuery, custom: &BoundQuery) -> Option<Self> {
        let mut variables = Variables {
            parameter_types: generic.parameter_types.clone(),
            expressions: Vec::new(),
        };
        let agree = (&generic.names, &generic.parameter_types) == (&custom.names, &custom.parameter_types)
            && generic.relation.weighted_node_count() <= MAX_NODES
            && variables.extract_from_relation(&mut generic.relation, &custom.relation, 0);
        agree.then_some(variables)
    }

    pub(super) fn evaluate(&self, parameters: &[Parameter], runtime: &Arc<Runtime>) -> Result<OuterColumnValues> {
        let mut values = OuterColumnValues::default();
        for (number, (of, parameter)) in self.parameter_types.iter().zip(parameters).enumerate() {
            Arc::make_mut(&mut values).insert(variable_id(number), parameter.decode(*of, &runtime.session)?);
        }
        for (number, expression) in (self.parameter_types.len()..).zip(&self.expressions) {
            let value = runtime.eval_with_parameters(expression, &values)?;
            Arc::make_mut(&mut values).insert(variable_id(number), value);
        }
        Ok(values)
    }

    fn extract_from_relation(&mut self, generic: &mut Relation, custom: &Relation, depth: usize) -> bool {
        let outline = |it: &Relation| (discriminant(&it.op), it.scalars.len(), it.inputs.len());
        outline(generic) == outline(custom)
            && generic.columns == custom.columns
            && (generic.scalars.iter_mut().zip(&custom.scalars))
                .all(|(generic, custom)| make_reusable(generic, depth) && self.extract_from_scalar(generic, custom))
            && (generic.inputs.iter_mut().zip(&custom.inputs))
                .all(|(generic, custom)| self.extract_from_relation(generic, custom, depth + 1))
    }

    fn extract_from_scalar(&mut self, generic: &mut Scalar, custom: &Scalar) -> bool {
        if generic.of != custom.of {
            return false;
        }
        if custom.as_constant().is_some() && generic.as_constant().is_none() {
            let id = variable_id(self.parameter_types.len() + self.expressions.len());
            self.expressions
                .push(replace(generic, Scalar::new(custom.of, Kind::Column(id), [])));
            return true;
        }
        let is_same_kind =
            matches!((&generic.kind, &custom.kind), (Kind::In(_), Kind::In(_))) || generic.kind == custom.kind;
        is_same_kind
            && generic.operands.len() == custom.operands.len()
            && (generic.operands.iter_mut().zip(&custom.operands))
                .all(|(generic, custom)| self.extract_from_scalar(generic, custom))
    }
}

/// The binder counts its columns from 0, so variables count from the other end.
fn variable_id(number: usize) -> ColumnId {
    ColumnId::MAX - number
}

/// Turns parameters into columns. Returns `false` if the expression may be valid for only one execution.
fn make_reusable(scalar: &mut Scalar, depth: usize) -> bool {
    let is_variable =
        |it: &Scalar| !it.has_columns() && it.contains(|kind| matches!(kind, Kind::Parameter(_) | Kind::Function(_)));
    let is_reusable = match &scalar.kind {
        Kind::Parameter(number) => {
            scalar.kind = Kind::Column(variable_id(*number));
            scalar.of != Type::Unknown
        }
        // Its cache would keep the list of the first execution.
        Kind::In(_) => {
            scalar.kind = Kind::In(None);
            true
        }
        Kind::Function(call) => {
            !call.function.name.starts_with(char::is_alphabetic)
                || VALUE_INDEPENDENT_FUNCTIONS.contains(&call.function.name)
                || !scalar.operands.iter().any(is_variable)
        }
        // The binder makes a constant of `current_timestamp`.
        Kind::Constant(_) => scalar.of.category() != 'D',
        Kind::Subquery(_) => false,
        _ => true,
    };
    is_reusable && depth < MAX_DEPTH && scalar.operands.iter_mut().all(|it| make_reusable(it, depth + 1))
}
