//! The percentiles that DataFusion computes, and `nth_value` as an aggregate.

use datafusion::functions_aggregate::all_default_aggregate_functions;
use datafusion::sql::sqlparser::ast::{self, FunctionArguments};
use values::{Type, Value};

use crate::Result;
use crate::bind::call::positional_argument;
use crate::bind::{Binder, invalid, unsupported};
use crate::tree::{AggregateImpl, Scalar, SortDirection};

pub(in crate::bind) const PERCENTILE_FUNCTIONS: [&str; 3] = [
    "percentile_cont",
    "approx_percentile_cont",
    "approx_percentile_cont_with_weight",
];
/// A t-digest allocates its centroids before they count against the memory limit.
const MAX_CENTROIDS: i64 = 100_000;

impl Binder<'_> {
    /// Binds a percentile aggregate. Its arguments are the input value (unless the sort key supplies it), a weight
    /// (only in the weighted variant), the fraction and an optional number of centroids.
    pub(in crate::bind) fn percentile(
        &mut self,
        name: &str,
        mut arguments: Vec<Scalar>,
        keys: &[Scalar],
        order: &[SortDirection],
    ) -> Result<(Type, AggregateImpl, Vec<Scalar>)> {
        let invalid = || invalid("42883", format!("function {name} has other arguments"));
        let fraction = if name.ends_with("weight") { 2 } else { 1 };
        match keys {
            [] => {}
            [key] => arguments.insert(0, key.clone()),
            _ => return Err(invalid()),
        }
        let (numbers, centroids) = arguments.split_at_checked(fraction + 1).ok_or_else(invalid)?;
        let mut operands = numbers
            .iter()
            .map(|it| self.float_argument(name, it.clone()))
            .collect::<Result<Vec<_>>>()?;
        if order.iter().any(|it| it.is_descending) {
            operands[fraction] = self.bind_call(
                "-",
                vec![Scalar::constant(Type::Float8, 1.0), operands[fraction].clone()],
            )?;
        }
        match centroids.iter().map(Scalar::as_constant).collect::<Vec<_>>()[..] {
            [] => {}
            [Some(Value::Int(count))] => operands.push(Scalar::constant(Type::Int8, MAX_CENTROIDS.min(*count))),
            _ => return Err(invalid()),
        }
        let function = all_default_aggregate_functions()
            .into_iter()
            .find(|it| it.name() == name);
        Ok((
            Type::Float8,
            AggregateImpl::Native(function.ok_or_else(invalid)?),
            operands,
        ))
    }

    /// Binds the aggregate `nth_value` as an element of `array_agg`. A negative position counts from the end.
    pub(in crate::bind) fn nth_value_aggregate(&mut self, function: &ast::Function) -> Result<Scalar> {
        let mut all = function.clone();
        let position = match &mut all.args {
            FunctionArguments::List(list) if list.args.len() == 2 => list.args.remove(1),
            _ => return Err(unsupported(function)),
        };
        let (all, mut position) = (
            self.bind_aggregate_call("array_agg", &all)?,
            self.bind_expr(positional_argument(&position)?)?,
        );
        if let Some(Value::Int(back @ ..0)) = position.as_constant() {
            let operands = vec![
                self.bind_call("cardinality", vec![all.clone()])?,
                Scalar::constant(Type::Int8, back + 1),
            ];
            position = self.bind_call("+", operands)?;
        }
        self.bind_call("[]", vec![all, position])
    }
}
