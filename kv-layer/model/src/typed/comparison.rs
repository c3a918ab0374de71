//! Tests on a field that has a collation.

use super::{Collation, stored_value};
use crate::condition::{prepare_operands, satisfies_predicate};
use crate::{FieldPath, Found, Test, Value};

/// A compiled test. A value that does not fit the type is compared as it is stored.
#[derive(Debug, Clone)]
pub(crate) struct TypedTest {
    collation: Collation,
    on_keys: Test,
    on_stored: Test,
    /// How many arrays enclose the tested values: one for `[]`, and one for `has`.
    depth: usize,
}

impl TypedTest {
    /// `None` if the field has no collation.
    pub(crate) fn new(field: &FieldPath, test: &Test) -> Option<Self> {
        let for_element = |test| match test {
            Test::Has(value) => Test::Eq(value),
            test => prepare_operands(test),
        };
        Some(TypedTest {
            collation: field.collation()?,
            on_keys: for_element(field.test_on_keys(test)?),
            on_stored: for_element(test.clone()),
            depth: usize::from(field.has_lists()) + usize::from(matches!(test, Test::Has(_))),
        })
    }

    pub(crate) fn passes(&self, picked: &Found<'_>) -> bool {
        self.passes_at(self.depth, picked)
    }

    /// Whether the tested value is a scalar that does not fit its type.
    pub(crate) fn is_misfit(&self, picked: &Found<'_>) -> bool {
        self.depth == 0 && self.on_stored != Test::IsNull && self.collation.key(picked).is_none()
    }

    fn passes_at(&self, depth: usize, picked: &Found<'_>) -> bool {
        if depth > 0 {
            return matches!(picked, Found::List(elements) if elements.iter().any(|it| self.passes_at(depth - 1, it)));
        }
        match self.collation.key(picked) {
            Some(key) => satisfies_predicate(&self.on_keys, &key),
            None => satisfies_predicate(&self.on_stored, &stored_value(picked)),
        }
    }
}

impl FieldPath {
    /// The test with its operands replaced by their keys. `None` if it cannot be evaluated on keys.
    pub(crate) fn test_on_keys(&self, test: &Test) -> Option<Test> {
        let collation = self.collation()?;
        let key = |value: &Value| match value {
            Value::Null => Some(Value::Null),
            _ => Value::try_from_scalar(collation.key_of_json(&value.to_json_text())?).ok(),
        };
        Some(match test {
            Test::IsNull => Test::IsNull,
            // An operand that does not fit equals no value that does.
            Test::Eq(value) => key(value).map_or(Test::OneOf(Vec::new()), Test::Eq),
            Test::OneOf(values) => Test::OneOf(values.iter().filter_map(key).collect()),
            Test::Has(value) => Test::Has(key(value)?),
            Test::Lt(value) => Test::Lt(key(value)?),
            Test::Lte(value) => Test::Lte(key(value)?),
            Test::Gt(value) => Test::Gt(key(value)?),
            Test::Gte(value) => Test::Gte(key(value)?),
            Test::Between(low, high) => Test::Between(key(low)?, key(high)?),
            Test::StartsWith(_) | Test::Like(_) | Test::Contains(_) | Test::Matches(_) => return None,
        })
    }
}
