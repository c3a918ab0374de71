//! Has `+`, `-` and `*` refuse a result that does not fit its whole number. DataFusion's own wrap around.

use datafusion::arrow::compute::kernels::numeric;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result as Planned;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{
    BinaryExpr, ColumnarValue, Expr, ExprSchemable, LogicalPlan, Operator, ReturnFieldArgs, ScalarFunctionArgs,
    ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use datafusion::optimizer::AnalyzerRule;
use datafusion::physical_expr_common::datum::apply;
use datafusion::scalar::ScalarValue;

use crate::Fault;

/// It comes behind DataFusion's own rules, which give both sides of an operator one type.
#[derive(Debug)]
pub(crate) struct NoWrapping;

impl AnalyzerRule for NoWrapping {
    fn name(&self) -> &str {
        "no_wrapping"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Planned<LogicalPlan> {
        let checked = plan.transform_up_with_subqueries(|plan| {
            let columns = merge_schema(&plan.inputs());
            plan.map_expressions(|whole| whole.transform_up(|part| Ok(checked(part, &columns))))
        });
        Ok(checked?.data)
    }
}

fn checked(expression: Expr, columns: &DFSchema) -> Transformed<Expr> {
    let is_whole = |side: &Expr| side.get_type(columns).is_ok_and(|of| of.is_integer());
    let (operator, sides) = match expression {
        Expr::BinaryExpr(BinaryExpr {
            left,
            op: op @ (Operator::Plus | Operator::Minus | Operator::Multiply),
            right,
        }) if is_whole(&right) && is_whole(&left) => (op, vec![*left, *right]),
        Expr::Negative(value) if is_whole(&value) => (Operator::Minus, vec![*value]),
        other => return Transformed::no(other),
    };
    let signature = Signature::any(sides.len(), Volatility::Immutable);
    Transformed::yes(ScalarUDF::from(Checked { operator, signature }).call(sides))
}

/// An operator on whole numbers of one type. With one argument, that is taken from 0.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Checked {
    operator: Operator,
    signature: Signature,
}

impl ScalarUDFImpl for Checked {
    fn name(&self) -> &str {
        match self.operator {
            Operator::Plus => "plus",
            Operator::Minus => "minus",
            _ => "times",
        }
    }

    /// The operator's own, by which later steps of the plan know its result.
    fn schema_name(&self, sides: &[Expr]) -> Planned<String> {
        Ok(match sides {
            [left, right] => format!("{} {} {}", left.schema_name(), self.operator, right.schema_name()),
            _ => format!("(- {})", sides[0].schema_name()),
        })
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, given: &[DataType]) -> Planned<DataType> {
        Ok(given[0].clone())
    }

    fn return_field_from_args(&self, given: ReturnFieldArgs<'_>) -> Planned<FieldRef> {
        let sides = given.arg_fields;
        let may_be_null = sides.iter().any(|side| side.is_nullable());
        Ok(Field::new(self.name(), sides[0].data_type().clone(), may_be_null).into())
    }

    fn is_strict(&self) -> bool {
        true
    }

    fn invoke_with_args(&self, called: ScalarFunctionArgs) -> Planned<ColumnarValue> {
        let zero = ColumnarValue::Scalar(ScalarValue::new_zero(called.return_type())?);
        let (left, right) = match &called.args[..] {
            [left, right] => (left, right),
            one => (&zero, &one[0]),
        };
        let operation = match self.operator {
            Operator::Plus => numeric::add,
            Operator::Minus => numeric::sub,
            _ => numeric::mul,
        };
        apply(left, right, operation).map_err(|problem| {
            let advice = "cast one operand to numeric or double precision";
            Fault::Data.because(format!("{}: {advice}", problem.message())).into()
        })
    }
}
