//! Evaluates an expression for one row.

use std::borrow::Cow;
use std::collections::HashSet;
use std::sync::Arc;

use datafusion::execution::memory_pool::MemoryReservation;
use values::{Call, Field, Type, Value, key};

use super::Runtime;
use crate::tree::{Cache, ColumnId, Kind, Overload, Scalar, SubqueryRowSet};
use crate::{Fault, Result};

/// Smaller intermediate values are not counted as query memory.
const MIN_TRACKED_VALUE_BYTES: usize = 64 << 10;

pub(super) struct Evaluator<'a> {
    runtime: &'a Arc<Runtime>,
    column: &'a dyn Fn(ColumnId, Type) -> Result<Value>,
    locals: Vec<Value>,
    /// Memory reserved for the operands of the expressions under evaluation.
    operand_memory: Vec<MemoryReservation>,
}

impl<'a> Evaluator<'a> {
    pub(super) fn new(runtime: &'a Arc<Runtime>, column: &'a dyn Fn(ColumnId, Type) -> Result<Value>) -> Self {
        Evaluator {
            runtime,
            column,
            locals: Vec::new(),
            operand_memory: Vec::new(),
        }
    }

    pub(super) fn evaluate(&mut self, scalar: &Scalar) -> Result<Value> {
        self.runtime.cancellation.check()?;
        let outer = self.operand_memory.len();
        let value = self.eval_node(scalar)?;
        self.operand_memory.truncate(outer);
        if let bytes @ MIN_TRACKED_VALUE_BYTES.. = value.size() {
            let memory = self.runtime.reservation();
            memory.try_grow(bytes)?;
            self.operand_memory.push(memory);
        }
        Ok(value)
    }

    fn eval_node(&mut self, scalar: &Scalar) -> Result<Value> {
        let (operands, session) = (&scalar.operands[..], &self.runtime.session);
        Ok(match &scalar.kind {
            Kind::Column(id) => (self.column)(*id, scalar.of)?,
            Kind::Constant(value) => value.clone(),
            Kind::Function(overload) => self.eval_call(overload, scalar)?,
            Kind::Cast(modifiers) => {
                let value = values::cast(&*self.eval_cow(&operands[0])?, operands[0].of, scalar.of, session)?;
                self.check_size(values::apply_modifiers(value, scalar.of, modifiers, session)?)?
            }
            Kind::TryCast(modifiers) => {
                match values::cast(&*self.eval_cow(&operands[0])?, operands[0].of, scalar.of, session)
                    .and_then(|value| values::apply_modifiers(value, scalar.of, modifiers, session))
                {
                    Err(error) if error.code.starts_with("22") => Value::Null,
                    result => result?,
                }
            }
            Kind::JsonText => self.evaluate(&operands[0])?,
            Kind::Compare(comparison) => match (self.eval_cow(&operands[0])?, self.eval_cow(&operands[1])?) {
                (left, right) if left.is_null() || right.is_null() => Value::Null,
                (left, right) => comparison.holds(values::compare(operands[0].of, &left, &right)).into(),
            },
            Kind::NotDistinct => {
                let (left, right) = (self.eval_cow(&operands[0])?, self.eval_cow(&operands[1])?);
                values::compare(operands[0].of, &left, &right).is_eq().into()
            }
            Kind::And => eval_and_or(false, operands.iter().map(|operand| self.evaluate(operand)))?,
            Kind::Or => eval_and_or(true, operands.iter().map(|operand| self.evaluate(operand)))?,
            Kind::Not => match self.evaluate(&operands[0])? {
                Value::Bool(truth) => Value::Bool(!truth),
                null => null,
            },
            Kind::IsNull { negated } => match &*self.eval_cow(&operands[0])? {
                Value::Record(fields) => fields.iter().all(|field| field.value.is_null() != *negated).into(),
                value => (value.is_null() != *negated).into(),
            },
            Kind::Case => {
                let mut rest = operands;
                while let [condition, result, others @ ..] = rest {
                    if self.evaluate(condition)? == Value::Bool(true) {
                        return self.evaluate(result);
                    }
                    rest = others;
                }
                self.evaluate(&rest[0])?
            }
            Kind::Coalesce => {
                let mut results = operands.iter().map(|operand| self.evaluate(operand));
                results
                    .find(|result| result != &Ok(Value::Null))
                    .transpose()?
                    .unwrap_or_default()
            }
            Kind::Extreme(wanted) => {
                let present = self.eval_all(operands)?.into_iter().filter(|value| !value.is_null());
                let better = |best, next| {
                    if values::compare(scalar.of, &next, &best) == *wanted {
                        next
                    } else {
                        best
                    }
                };
                present.reduce(better).unwrap_or_default()
            }
            Kind::Array => {
                let elements = self.eval_all(operands)?;
                self.check_size(elements.into())?
            }
            Kind::Record(names) => {
                let fields = self.eval_all(operands)?.into_iter().zip(operands).zip(names);
                let fields = fields.map(|((value, operand), name)| Field {
                    name: name.clone(),
                    of: operand.of,
                    value,
                });
                self.check_size(Value::Record(fields.collect()))?
            }
            Kind::Field(at) => match self.evaluate(&operands[0])? {
                Value::Record(mut fields) => fields.swap_remove(*at).value,
                Value::Array(mut row) => row.swap_remove(*at),
                null => null,
            },
            Kind::Let => {
                let value = self.evaluate(&operands[0])?;
                self.with_local_variable(value, |this| this.evaluate(&operands[1]))?
            }
            Kind::Local(depth) => self.locals[self.locals.len() - 1 - depth].clone(),
            Kind::Quantified { is_all } => self.eval_any_all(*is_all, operands)?,
            Kind::In(keys) => self.eval_in_array(keys.as_ref(), &operands[0], &operands[1])?,
            Kind::InRows(index) => self.eval_in_rows(index, operands)?,
            Kind::SortKey => match self.evaluate(&operands[0])? {
                Value::Null => Value::Null,
                Value::Float(number) => Value::Float(number + 0.0),
                value => key(operands[0].of, &value).into(),
            },
            Kind::Subquery(subquery) => subquery.result(&self.eval_all(operands)?, self.runtime)?.into_owned(),
            Kind::Zip => zip_row_sets(self.eval_all(operands)?),
            Kind::Parameter(_) | Kind::Aggregate(_) | Kind::Grouping | Kind::Window(_) => {
                return Err(Fault::Internal.because("an expression was not fully bound"));
            }
        })
    }

    /// Like [`Self::evaluate`], but borrows a constant or an uncorrelated subquery's result instead of copying it.
    fn eval_cow<'s>(&mut self, scalar: &'s Scalar) -> Result<Cow<'s, Value>> {
        match &scalar.kind {
            Kind::Constant(value) => Ok(Cow::Borrowed(value)),
            Kind::Subquery(subquery) if scalar.operands.is_empty() => subquery.result(&[], self.runtime),
            _ => self.evaluate(scalar).map(Cow::Owned),
        }
    }

    fn eval_all(&mut self, operands: &[Scalar]) -> Result<Vec<Value>> {
        let (mut values, mut bytes) = (Vec::with_capacity(operands.len()), 0);
        for operand in operands {
            let value = self.evaluate(operand)?;
            bytes += value.size();
            // Allow twice the limit, so that two values of the maximum size can be combined.
            self.runtime.session.check_size(bytes / 2)?;
            values.push(value);
        }
        Ok(values)
    }

    fn eval_call(&mut self, overload: &Overload, scalar: &Scalar) -> Result<Value> {
        let arguments = self.eval_all(&scalar.operands)?;
        if overload.function.is_strict && arguments.iter().any(Value::is_null) {
            return Ok(Value::Null);
        }
        let call = Call {
            types: &overload.types,
            returns: scalar.of,
            session: &self.runtime.session,
        };
        self.check_size((overload.function.body)(&arguments, &call)?)
    }

    fn check_size(&self, value: Value) -> Result<Value> {
        self.runtime.session.check_size(value.size())?;
        Ok(value)
    }

    fn with_local_variable(&mut self, value: Value, work: impl FnOnce(&mut Self) -> Result<Value>) -> Result<Value> {
        self.locals.push(value);
        let result = work(self);
        self.locals.pop();
        result
    }

    fn eval_any_all(&mut self, is_all: bool, operands: &[Scalar]) -> Result<Value> {
        let (value, array) = (self.evaluate(&operands[0])?, self.eval_cow(&operands[1])?);
        let Value::Array(elements) = &*array else {
            return Ok(Value::Null);
        };
        self.with_local_variable(value, |this| {
            let tests = elements
                .iter()
                .map(|it| this.with_local_variable(it.clone(), |this| this.evaluate(&operands[2])));
            eval_and_or(!is_all, tests)
        })
    }

    fn eval_in_array(
        &mut self,
        keys: Option<&Cache<HashSet<Vec<u8>>>>,
        value: &Scalar,
        array: &Scalar,
    ) -> Result<Value> {
        let (of, value) = (value.of, self.evaluate(value)?);
        if keys.is_none_or(|keys| keys.0.get().is_none()) {
            let array = self.eval_cow(array)?;
            let Value::Array(elements) = &*array else {
                return Ok(Value::Null);
            };
            if let Some(keys) = keys {
                _ = keys.0.set(elements.iter().map(|element| key(of, element)).collect());
            }
            let test =
                |it: &Value| (!it.is_null() && !value.is_null()).then(|| values::compare(of, it, &value).is_eq());
            return eval_and_or(true, elements.iter().map(|element| Ok(test(element).into())));
        }
        Ok(
            match keys.and_then(|keys| keys.0.get()).filter(|keys| !keys.is_empty()) {
                Some(_) if value.is_null() => Value::Null,
                Some(keys) if keys.contains(&key(of, &value)) => Value::Bool(true),
                Some(keys) if keys.contains(&key(of, &Value::Null)) => Value::Null,
                _ => Value::Bool(false),
            },
        )
    }

    fn eval_in_rows(&mut self, index: &Cache<SubqueryRowSet>, operands: &[Scalar]) -> Result<Value> {
        let (rows, fields) = operands.split_last().expect("the last operand is the subquery");
        let (row, rows) = (self.eval_all(fields)?, self.eval_cow(rows)?);
        let (types, rows) = (fields.iter().map(|field| field.of), rows.array());
        let row_key = |row: &[Value]| values::row_key(types.clone(), row);
        let has_null = |row: &[Value]| row.iter().any(Value::is_null);
        let index = index.0.get_or_init(|| SubqueryRowSet {
            keys: rows.iter().map(|row| row_key(row.array())).collect(),
            with_nulls: (0..rows.len()).filter(|at| has_null(rows[*at].array())).collect(),
        });
        let may_equal = |other: &Value| {
            let mut pairs = types.clone().zip(row.iter().zip(other.array()));
            pairs.all(|(of, (one, other))| one.is_null() || other.is_null() || values::compare(of, one, other).is_eq())
        };
        let is_unknown = match has_null(&row) {
            true => rows.iter().any(may_equal),
            false if index.keys.contains(&row_key(&row)) => return Ok(Value::Bool(true)),
            false => index.with_nulls.iter().any(|at| may_equal(&rows[*at])),
        };
        Ok(if is_unknown { Value::Null } else { Value::Bool(false) })
    }
}

/// Three-valued `OR` if `decisive` is true, otherwise `AND`. Stops at the first value equal to `decisive`.
fn eval_and_or(decisive: bool, results: impl Iterator<Item = Result<Value>>) -> Result<Value> {
    let mut otherwise = Value::Bool(!decisive);
    for result in results {
        match result? {
            Value::Bool(truth) if truth == decisive => return Ok(Value::Bool(decisive)),
            Value::Null => otherwise = Value::Null,
            _ => {}
        }
    }
    Ok(otherwise)
}

pub(super) fn zip_row_sets(sets: Vec<Value>) -> Value {
    let rows_of = |set| {
        if let Value::Array(rows) = set {
            rows.into_iter()
        } else {
            Vec::new().into_iter()
        }
    };
    let mut sets: Vec<_> = sets.into_iter().map(rows_of).collect();
    let rows = (1..=sets.iter().map(ExactSizeIterator::len).max().unwrap_or(0)).map(|number| {
        let row = sets.iter_mut().map(|set| set.next().unwrap_or_default());
        Value::Array(row.chain([Value::Int(number as i64)]).collect())
    });
    Value::Array(rows.collect())
}
