//! Evaluates an expression for a batch of rows: with [`kernels`] where they exist, and with the interpreter for its other parts.
//!
//! Invariant: the result is the interpreter's. If anything fails, the interpreter repeats the whole batch, so errors are its too.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, BooleanArray, StringArray, new_null_array};
use datafusion::arrow::buffer::BooleanBuffer;
use datafusion::arrow::compute::kernels::zip::zip;
use datafusion::arrow::compute::{and_kleene, contains, is_not_null, is_null, like, not, nullif, or_kleene};
use values::{Type, Value};

use super::evaluate::Evaluator;
use super::kernels::{self, declined};
use super::program::OuterColumnValues;
use super::{Runtime, arrays};
use crate::Result;
use crate::tree::{ColumnId, Comparison, Kind, Scalar, compares_natively};

/// For fewer rows, allocating arrays costs more than interpreting.
const MIN_KERNEL_ROWS: usize = 8;
/// For a longer `IN` list, the interpreter's hash lookup is faster than one comparison per element.
const MAX_IN_LIST: usize = 16;
/// Limits the average size of intermediate values, which the interpreter would hold for only one row at a time.
const MAX_OPERAND_BYTES: usize = 256;

pub(super) struct Batch<'a> {
    pub(super) runtime: &'a Arc<Runtime>,
    pub(super) parameters: &'a OuterColumnValues,
    /// The column id of each array, in ascending order.
    pub(super) columns: &'a [ColumnId],
    /// An array of one value stands for all rows.
    pub(super) arrays: &'a [ArrayRef],
    pub(super) rows: usize,
}

impl Batch<'_> {
    /// Returns `None` if the caller must interpret each row.
    pub(super) fn try_kernels(&self, scalar: &Scalar) -> Option<ArrayRef> {
        // A subquery that fails must not run twice.
        let runs_subquery = |kind: &Kind| matches!(kind, Kind::Subquery(subquery) if !subquery.has_constant_result());
        if self.rows < MIN_KERNEL_ROWS || scalar.contains(runs_subquery) {
            return None;
        }
        self.apply_kernel(scalar, &BooleanBuffer::new_set(self.rows)).ok()?
    }

    pub(super) fn prefetch_subqueries(&self, scalar: &Scalar) -> Result<()> {
        match &scalar.kind {
            Kind::Subquery(subquery) => subquery.prefetch(&scalar.operands, self),
            _ => scalar.operands.iter().try_for_each(|it| self.prefetch_subqueries(it)),
        }
    }

    pub(super) fn interpret_row(&self, scalar: &Scalar, row: usize) -> Result<Value> {
        let column = |id: ColumnId, of: Type| match self.columns.binary_search(&id) {
            Ok(at) => arrays::get(&self.arrays[at], of, row.min(self.arrays[at].len() - 1)),
            Err(_) => Ok(self.parameters[&id].clone()),
        };
        Evaluator::new(self.runtime, &column).evaluate(scalar)
    }

    /// The result has a value for each row, which is arbitrary unless the row is `needed`.
    fn evaluate(&self, scalar: &Scalar, needed: &BooleanBuffer) -> Result<ArrayRef> {
        let varies = |kind: &Kind| matches!(kind, Kind::Column(id) if self.array(*id).is_some());
        if needed.count_set_bits() == 0 {
            Ok(self.nulls(scalar.of))
        } else if !scalar.contains(varies) && !scalar.is_volatile() {
            self.repeat(scalar.of, &self.interpret_row(scalar, 0)?)
        } else {
            (self.apply_kernel(scalar, needed)?).map_or_else(|| self.interpret(scalar, needed), Ok)
        }
    }

    /// Returns `None` if the outermost operation has no kernel.
    fn apply_kernel(&self, scalar: &Scalar, needed: &BooleanBuffer) -> Result<Option<ArrayRef>> {
        self.runtime.cancellation.check()?;
        let evaluate = |operand| self.evaluate(operand, needed);
        let is_comparable = |of| compares_natively(of) || matches!(of, Type::Numeric | Type::Bpchar);
        Ok(Some(match (&scalar.kind, &scalar.operands[..]) {
            (Kind::Column(id), _) => return Ok(self.array(*id).cloned()),
            (Kind::Cast(modifiers), [value]) if modifiers.is_empty() => match kernels::find_cast(value.of, scalar.of) {
                Some(cast) => cast(&evaluate(value)?)?,
                None => return Ok(None),
            },
            (Kind::Compare(comparison), [left, right]) if is_comparable(left.of) => {
                let (of, left, right) = (left.of, self.comparable(left, needed)?, self.comparable(right, needed)?);
                Arc::new(kernels::compare(*comparison, of, &left, &right)?)
            }
            (Kind::In(_), [value, list]) if is_comparable(value.of) => match list.as_constant() {
                Some(Value::Array(list)) if list.len() <= MAX_IN_LIST => self.is_in_list(value, list, needed)?,
                _ => return Ok(None),
            },
            (Kind::Function(call), [left, right]) if kernels::is_arithmetic(call.function.name, &call.types) => {
                // Kernels skip NULL, so rows that are not needed cannot fail.
                let left = nullif(&evaluate(left)?, &BooleanArray::from(!needed))?;
                kernels::arithmetic(call.function.name, scalar.of, &left, &evaluate(right)?)?
            }
            (Kind::Function(_), _) => return self.like(scalar, needed),
            (Kind::And | Kind::Or, operands) => self.and_or(scalar.kind == Kind::Or, operands, needed)?,
            (Kind::Not, [value]) => Arc::new(not(evaluate(value)?.as_boolean())?),
            (Kind::IsNull { negated }, [value]) if value.of != Type::Record => {
                Arc::new(if *negated { is_not_null } else { is_null }(&evaluate(value)?)?)
            }
            (Kind::Case | Kind::Coalesce, _) => self.first_match(scalar, needed)?,
            _ => return Ok(None),
        }))
    }

    fn interpret(&self, scalar: &Scalar, needed: &BooleanBuffer) -> Result<ArrayRef> {
        let mut results = arrays::Builder::new(scalar.of, self.rows);
        for (row, is_needed) in needed.iter().enumerate() {
            match is_needed {
                true => results.push(&self.interpret_row(scalar, row)?),
                false => results.push(&Value::Null),
            }
            if results.size() > MAX_OPERAND_BYTES * self.rows {
                return Err(declined());
            }
        }
        Ok(results.finish())
    }

    /// Evaluates an operand of [`kernels::compare`].
    fn comparable(&self, scalar: &Scalar, needed: &BooleanBuffer) -> Result<ArrayRef> {
        match (scalar.of, scalar.as_constant()) {
            (Type::Bpchar, Some(Value::Text(text))) => self.repeat(Type::Text, &text.trim_end_matches(' ').into()),
            (Type::Bpchar, _) => Ok(kernels::trim_padding(self.evaluate(scalar, needed)?.as_string())),
            _ => self.evaluate(scalar, needed),
        }
    }

    fn is_in_list(&self, value: &Scalar, list: &[Value], needed: &BooleanBuffer) -> Result<ArrayRef> {
        let (values, mut found) = (self.comparable(value, needed)?, self.booleans(false));
        for element in list {
            let element = self.comparable(&Scalar::constant(value.of, element.clone()), needed)?;
            found = or_kleene(
                &found,
                &kernels::compare(Comparison::Equal, value.of, &values, &element)?,
            )?;
        }
        Ok(Arc::new(found))
    }

    fn like(&self, scalar: &Scalar, needed: &BooleanBuffer) -> Result<Option<ArrayRef>> {
        let Some((pattern, is_negated)) = scalar.as_plain_like() else {
            return Ok(None);
        };
        // The interpreter may have to evaluate the text again.
        if !scalar.operands[0].cannot_fail() {
            return Ok(None);
        }
        let texts = self.evaluate(&scalar.operands[0], needed)?;
        let longest = pattern.split(['%', '_']).max_by_key(|it| it.len()).unwrap_or_default();
        if longest == pattern.trim_matches('%') {
            let matches = like(&texts, &StringArray::new_scalar(pattern))?;
            return Ok(Some(Arc::new(if is_negated { not(&matches)? } else { matches })));
        }
        // For other patterns, Arrow would compile a regular expression for each batch.
        let may_match = contains(&texts, &StringArray::new_scalar(longest))?;
        let results = self.interpret(scalar, &(needed & &rows_with(true, &may_match)))?;
        Ok(Some(Arc::new(match is_negated {
            true => or_kleene(&not(&may_match)?, results.as_boolean())?,
            false => and_kleene(&may_match, results.as_boolean())?,
        })))
    }

    /// `OR` if `decisive` is true, otherwise `AND`.
    fn and_or(&self, decisive: bool, operands: &[Scalar], needed: &BooleanBuffer) -> Result<ArrayRef> {
        let combine = if decisive { or_kleene } else { and_kleene };
        let mut result = self.booleans(!decisive);
        for operand in operands {
            let undecided = needed & &!&rows_with(decisive, &result);
            result = combine(&result, self.evaluate(operand, &undecided)?.as_boolean())?;
        }
        Ok(Arc::new(result))
    }

    /// `CASE` or `COALESCE`.
    fn first_match(&self, scalar: &Scalar, needed: &BooleanBuffer) -> Result<ArrayRef> {
        let (mut result, mut undecided) = (self.nulls(scalar.of), needed.clone());
        for branch in scalar.operands.chunks(if scalar.kind == Kind::Case { 2 } else { 1 }) {
            let first = self.evaluate(&branch[0], &undecided)?;
            let (values, chosen) = match branch.get(1) {
                Some(value) => {
                    let chosen = &undecided & &rows_with(true, first.as_boolean());
                    (self.evaluate(value, &chosen)?, chosen)
                }
                None => (first.clone(), &undecided & is_not_null(&first)?.values()),
            };
            undecided = &undecided & &!&chosen;
            result = zip(&BooleanArray::from(chosen), &values, &result)?;
        }
        Ok(result)
    }

    /// The column's values, unless it has the same value in all rows.
    fn array(&self, id: ColumnId) -> Option<&ArrayRef> {
        Some(&self.arrays[self.columns.binary_search(&id).ok()?]).filter(|array| array.len() == self.rows)
    }

    fn repeat(&self, of: Type, value: &Value) -> Result<ArrayRef> {
        let literal = arrays::literal(of, value)?;
        match literal.size() - size_of_val(&literal) <= MAX_OPERAND_BYTES {
            true => Ok(literal.to_array_of_size(self.rows)?),
            false => Err(declined()),
        }
    }

    fn nulls(&self, of: Type) -> ArrayRef {
        new_null_array(&arrays::storage_type(of), self.rows)
    }

    fn booleans(&self, truth: bool) -> BooleanArray {
        match truth {
            true => BooleanBuffer::new_set(self.rows).into(),
            false => BooleanBuffer::new_unset(self.rows).into(),
        }
    }
}

/// The rows that are not NULL and have this value.
fn rows_with(truth: bool, array: &BooleanArray) -> BooleanBuffer {
    let rows = if truth { array.values().clone() } else { !array.values() };
    array
        .nulls()
        .map_or_else(|| rows.clone(), |nulls| &rows & nulls.inner())
}
