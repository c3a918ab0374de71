//! Compiled conditions: each field is extracted once per row, and `in` lists use binary search.

use std::cmp::Ordering;

use super::{Condition, FieldPath, Found, Picker, QuotedTest, Test, Value};
use crate::typed::TypedTest;
use crate::{Error, Result, instant};

/// A condition compiled for evaluation on many rows.
#[derive(Debug, Clone)]
pub struct Filter {
    picker: Picker,
    root: CompiledCondition,
}

/// A stored value that fails a test only because of quotes.
type Ambiguous<'f, 'r> = (&'f FieldPath, &'f Found<'r>);

/// Mirrors [`Condition`], but refers to each field by its slot in the extracted values.
#[derive(Debug, Clone)]
enum CompiledCondition {
    All,
    Test(usize, Test),
    /// A test of a path with `[]`.
    AnyElement(usize, Test),
    Typed(usize, Box<TypedTest>),
    /// A `Test` or `AnyElement` whose result can depend on quotes.
    Quoted(usize, Box<(CompiledCondition, QuotedTest, FieldPath)>),
    And(Vec<CompiledCondition>),
    Or(Vec<CompiledCondition>),
    Not(Box<CompiledCondition>),
}

impl Filter {
    /// Compiles a condition.
    pub fn new(condition: &Condition) -> Self {
        Filter::with_extra_fields(condition, [])
    }

    /// A filter whose picker returns `extra` after the condition's own fields.
    pub(crate) fn with_extra_fields<'f>(
        condition: &'f Condition,
        extra: impl IntoIterator<Item = &'f FieldPath>,
    ) -> Self {
        let fields = condition.fields();
        Filter {
            picker: Picker::new(fields.iter().copied().chain(extra)),
            root: compile(condition, &fields),
        }
    }

    /// Evaluates the condition on the values as they are stored. Fails if the row is not a JSON object.
    pub fn holds(&self, row: &[u8]) -> Result<bool> {
        let found = self.picker.pick(row)?;
        Ok(self.root.evaluate(&found))
    }

    /// Like [`Filter::holds`], but also fails if the result depends on quotes, as `age > 18` does for `"44"`.
    pub fn matches(&self, row: &[u8]) -> Result<bool> {
        self.matches_fields(&self.picker.pick(row)?)
    }

    /// Like [`Filter::holds`], but `None` if the result depends on a value of the wrong type, such as `"1000"` in `n > 5`.
    pub fn decide(&self, row: &[u8]) -> Result<Option<bool>> {
        Ok(self.root.decide(&self.picker.pick(row)?))
    }

    /// Like [`Filter::matches`], but faster, for a row that is known to be a valid JSON object.
    pub(crate) fn matches_valid_json<'r>(&self, row: &'r [u8]) -> Result<bool> {
        let holds = |found: &mut [Found<'r>]| {
            self.picker
                .extract_trusted(row, found)
                .and_then(|()| self.matches_fields(found))
        };
        match self.picker.field_count() {
            1 => holds(&mut [Found::Null]),
            2 => holds(&mut [Found::Null, Found::Null]),
            fields => holds(&mut vec![Found::Null; fields]),
        }
    }

    pub(crate) fn picker(&self) -> &Picker {
        &self.picker
    }

    /// Whether a row matches, given what [`Filter::picker`] has extracted from it.
    #[inline]
    pub(crate) fn matches_fields(&self, found: &[Found<'_>]) -> Result<bool> {
        self.root.check(found).map_err(ambiguity_error)
    }
}

#[cold]
fn ambiguity_error((field, found): Ambiguous<'_, '_>) -> Error {
    let (stored, operand) = match found {
        Found::Text(_) => ("the string ", "a value without quotes"),
        _ => ("", "a string"),
    };
    Error::invalid(format!(
        "field {field} is {stored}{:.60}, but the condition compares it with {operand}: correct the condition, or declare the \
         field's type with `weir kv columns`",
        found.to_json_text()
    ))
}

fn compile(condition: &Condition, fields: &[&FieldPath]) -> CompiledCondition {
    let nodes = |parts: &[Condition]| parts.iter().map(|part| compile(part, fields)).collect();
    match condition {
        Condition::All => CompiledCondition::All,
        Condition::Test { field, test } => {
            let slot = fields.partition_point(|other| *other < field);
            if let Some(typed) = TypedTest::new(field, test) {
                return CompiledCondition::Typed(slot, Box::new(typed));
            }
            let plain = match field.has_lists() && !matches!(test, Test::Matches(_)) {
                true => CompiledCondition::AnyElement(slot, prepare_operands(test.clone())),
                false => CompiledCondition::Test(slot, prepare_operands(test.clone())),
            };
            match QuotedTest::new(field, test) {
                Some(quoted) => CompiledCondition::Quoted(slot, Box::new((plain, quoted, field.clone()))),
                None => plain,
            }
        }
        Condition::And(parts) => CompiledCondition::And(nodes(parts)),
        Condition::Or(parts) => CompiledCondition::Or(nodes(parts)),
        Condition::Not(inner) => CompiledCondition::Not(Box::new(compile(inner, fields))),
    }
}

impl CompiledCondition {
    fn evaluate(&self, found: &[Found<'_>]) -> bool {
        match self {
            CompiledCondition::All => true,
            CompiledCondition::Test(slot, test) => satisfies_predicate(test, &found[*slot]),
            CompiledCondition::AnyElement(slot, test) => {
                matches!(&found[*slot], Found::List(elements) if elements.iter().any(|one| satisfies_predicate(test, one)))
            }
            CompiledCondition::Typed(slot, test) => test.passes(&found[*slot]),
            CompiledCondition::Quoted(_, test) => test.0.evaluate(found),
            CompiledCondition::And(parts) => parts.iter().all(|part| part.evaluate(found)),
            CompiledCondition::Or(parts) => parts.iter().any(|part| part.evaluate(found)),
            CompiledCondition::Not(inner) => !inner.evaluate(found),
        }
    }

    /// An ambiguous test is an error only if the other tests do not decide the result.
    fn check<'f, 'r>(&'f self, found: &'f [Found<'r>]) -> Result<bool, Ambiguous<'f, 'r>> {
        let (parts, decisive) = match self {
            CompiledCondition::And(parts) => (parts, false),
            CompiledCondition::Or(parts) => (parts, true),
            CompiledCondition::Not(inner) => return inner.check(found).map(|holds| !holds),
            CompiledCondition::Quoted(slot, test) => {
                let (plain, quoted, field) = &**test;
                return match plain.evaluate(found) {
                    true => Ok(true),
                    false => quoted.find(&found[*slot]).map_or(Ok(false), |it| Err((field, it))),
                };
            }
            _ => return Ok(self.evaluate(found)),
        };
        let mut result = Ok(!decisive);
        for part in parts {
            match part.check(found) {
                Ok(holds) if holds == decisive => return Ok(decisive),
                outcome => result = result.and(outcome),
            }
        }
        result
    }

    /// Three-valued logic, as in SQL.
    fn decide(&self, found: &[Found<'_>]) -> Option<bool> {
        let combine = |parts: &[CompiledCondition], decisive: bool| {
            let mut result = Some(!decisive);
            for part in parts {
                match part.decide(found) {
                    Some(holds) if holds == decisive => return Some(decisive),
                    Some(_) => {}
                    None => result = None,
                }
            }
            result
        };
        match self {
            CompiledCondition::And(parts) => combine(parts, false),
            CompiledCondition::Or(parts) => combine(parts, true),
            CompiledCondition::Not(inner) => inner.decide(found).map(|holds| !holds),
            _ if self.evaluate(found) => Some(true),
            CompiledCondition::Quoted(slot, test) if test.1.find(&found[*slot]).is_some() => None,
            CompiledCondition::Quoted(_, test) => test.0.decide(found),
            CompiledCondition::Test(slot, test) if has_wrong_type(test, &found[*slot]) => None,
            CompiledCondition::Typed(slot, test) if test.is_misfit(&found[*slot]) => None,
            _ => Some(false),
        }
    }
}

/// Whether a value cannot be ordered against the test's bound.
fn has_wrong_type(test: &Test, found: &Found<'_>) -> bool {
    let is_unordered =
        |bound: &Value| !matches!(found, Found::Null) && found.type_rank() != Found::from(bound).type_rank();
    match test {
        Test::Lt(bound) | Test::Lte(bound) | Test::Gt(bound) | Test::Gte(bound) | Test::Between(bound, _) => {
            is_unordered(bound)
        }
        _ => false,
    }
}

/// Sorts the values of `in`, and converts bounds that are times to UTC once instead of for each row.
pub(crate) fn prepare_operands(test: Test) -> Test {
    let bound = |value: &Value| match value {
        Value::Text(text) => Value::Text(instant::sort_text(text).into_owned()),
        other => other.clone(),
    };
    match test {
        Test::OneOf(mut values) => {
            values.sort_by(|one, other| Found::from(one).order_by_bytes(&Found::from(other)));
            Test::OneOf(values)
        }
        Test::Lt(value) => Test::Lt(bound(&value)),
        Test::Lte(value) => Test::Lte(bound(&value)),
        Test::Gt(value) => Test::Gt(bound(&value)),
        Test::Gte(value) => Test::Gte(bound(&value)),
        Test::Between(low, high) => Test::Between(bound(&low), bound(&high)),
        test => test,
    }
}

/// Whether a field passes a test. The values of `OneOf` are sorted.
#[inline]
pub(crate) fn satisfies_predicate(test: &Test, found: &Found<'_>) -> bool {
    let compared = |value: &Value| match (found, value) {
        (Found::Number(number), Value::Number(other)) => Some(number.cmp(other)),
        _ => found.compare(&value.into()),
    };
    match test {
        Test::Eq(value) => equal(found, value),
        Test::Lt(value) => compared(value).is_some_and(Ordering::is_lt),
        Test::Lte(value) => compared(value).is_some_and(Ordering::is_le),
        Test::Gt(value) => compared(value).is_some_and(Ordering::is_gt),
        Test::Gte(value) => compared(value).is_some_and(Ordering::is_ge),
        Test::OneOf(values) => values
            .binary_search_by(|value| Found::from(value).order_by_bytes(found))
            .is_ok(),
        Test::IsNull => *found == Found::Null,
        Test::StartsWith(prefix) => matches!(found, Found::Text(text) if text.starts_with(prefix.as_str())),
        Test::Contains(part) => match found {
            Found::Text(text) => text.contains(part.as_str()),
            Found::List(elements) => elements.contains(&Found::Text(part.into())),
            _ => false,
        },
        Test::Between(low, high) => {
            compared(low).is_some_and(Ordering::is_ge) && compared(high).is_some_and(Ordering::is_le)
        }
        Test::Like(pattern) => matches!(found, Found::Text(text) if pattern.matches(text)),
        Test::Matches(words) => words.matches(found),
        Test::Has(value) => matches!(found, Found::List(elements) if elements.iter().any(|one| equal(one, value))),
    }
}

#[inline]
fn equal(found: &Found<'_>, value: &Value) -> bool {
    match (found, value) {
        (Found::Null, Value::Null) => true,
        (Found::Bool(one), Value::Bool(other)) => one == other,
        (Found::Number(one), Value::Number(other)) => one == other,
        (Found::Text(one), Value::Text(other)) => one == other,
        _ => false,
    }
}
