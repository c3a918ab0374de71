//! Wraps an expression as a DataFusion scalar UDF of the columns that it uses.

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, ListArray};
use datafusion::arrow::buffer::OffsetBuffer;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::error::Result as Planned;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, TypeSignature, Volatility,
};
use values::Value;

use super::batch::Batch;
use super::{Runtime, arrays, guard};
use crate::Result;
use crate::tree::{ByAddress, ColumnId, Kind, Scalar};

/// The values of outer columns during one run of a correlated subquery.
pub(crate) type OuterColumnValues = Arc<HashMap<ColumnId, Value>>;

pub(crate) struct Program {
    pub(crate) scalar: Scalar,
    /// The column id of each argument.
    columns: Vec<ColumnId>,
    parameters: OuterColumnValues,
    runtime: Arc<Runtime>,
    /// A sequence number that follows the order of the conditions in the query, inner queries first.
    number: usize,
    name: String,
    signature: Signature,
}

impl Program {
    /// Wraps `scalar` in a UDF call. If `is_pinned`, the optimizer neither copies nor moves the call.
    pub(super) fn wrap_in_udf(
        scalar: &Scalar,
        is_pinned: bool,
        parameters: &OuterColumnValues,
        runtime: &Arc<Runtime>,
    ) -> Expr {
        let columns: Vec<_> = scalar
            .columns()
            .into_iter()
            .filter(|id| !parameters.contains_key(id))
            .collect();
        // DataFusion would evaluate a constant subquery while it plans.
        let is_volatile = is_pinned || scalar.is_volatile() || columns.is_empty();
        let volatility = if is_volatile {
            Volatility::Volatile
        } else {
            Volatility::Immutable
        };
        let (arguments, number) = (
            columns.iter().map(|id| super::lower_scalar::column(*id)).collect(),
            runtime.next_program_number(),
        );
        let program = Program {
            scalar: scalar.clone(),
            columns,
            parameters: parameters.clone(),
            runtime: runtime.clone(),
            number,
            name: format!("expression{number}"),
            signature: Signature::one_of(vec![TypeSignature::Nullary, TypeSignature::VariadicAny], volatility),
        };
        ScalarUDF::from(ByAddress(Arc::new(program))).call(arguments)
    }

    /// The highest number among the programs in an expression that can fail.
    pub(super) fn max_sequence_number(expression: &Expr) -> Option<usize> {
        let mut last = None;
        _ = expression.apply(|part| {
            let fallible = Program::called_by(part).filter(|program| !program.scalar.cannot_fail());
            last = last.max(fallible.map(|program| program.number));
            Ok(TreeNodeRecursion::Continue)
        });
        last
    }

    pub(crate) fn called_by(expression: &Expr) -> Option<&Program> {
        match expression {
            Expr::ScalarFunction(call) => Some(call.func.inner().downcast_ref::<ByAddress<Program>>()?),
            _ => None,
        }
    }

    /// The value of a part of the program, if it is the same for all rows.
    pub(crate) fn constant(&self, part: &Scalar) -> Option<Value> {
        let (runtime, parameters) = (&self.runtime, self.parameters.clone());
        super::lower_scalar::Lowering { runtime, parameters }.try_eval_constant(part)
    }

    fn run(&self, arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
        let memory = self.runtime.reservation();
        let batch = Batch {
            runtime: &self.runtime,
            parameters: &self.parameters,
            columns: &self.columns,
            arrays: arguments,
            rows,
        };
        if let Some(results) = batch.try_kernels(&self.scalar) {
            if matches!(results.data_type(), DataType::Utf8 | DataType::Binary) {
                memory.try_grow(guard::size(&results))?;
                self.runtime.attach_reservation(&results, memory);
            }
            return Ok(results);
        }
        batch.prefetch_subqueries(&self.scalar)?;
        let is_set = self.scalar.kind == Kind::Zip;
        let (mut results, mut lengths) = (arrays::Builder::new(self.scalar.of, rows), Vec::new());
        for row in 0..rows {
            match batch.interpret_row(&self.scalar, row)? {
                Value::Array(set) if is_set => {
                    lengths.push(set.len());
                    set.iter().for_each(|row| results.push(row));
                }
                value => results.push(&value),
            }
            if results.size() > memory.size() {
                memory.try_resize(results.size() + results.size() / 8)?;
            }
        }
        let mut results = results.finish();
        if let DataType::List(field) = self.result_data_type() {
            results = Arc::new(ListArray::try_new(
                field,
                OffsetBuffer::from_lengths(lengths),
                results,
                None,
            )?);
        }
        self.runtime.attach_reservation(&results, memory);
        Ok(results)
    }

    fn result_data_type(&self) -> DataType {
        match self.scalar.kind {
            Kind::Zip => DataType::new_list(DataType::Binary, true),
            _ => arrays::storage_type(self.scalar.of),
        }
    }
}

impl ScalarUDFImpl for ByAddress<Program> {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Planned<DataType> {
        Ok(self.result_data_type())
    }

    fn invoke_with_args(&self, called: ScalarFunctionArgs) -> Planned<ColumnarValue> {
        let arguments = called.args.into_iter().map(|argument| argument.into_array(1));
        Ok(ColumnarValue::Array(
            self.run(&arguments.collect::<Planned<Vec<_>>>()?, called.number_rows)?,
        ))
    }
}
