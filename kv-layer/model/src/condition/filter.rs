//! A condition made ready for many rows: each field is picked once a row, and long lists of values are searched by
//! halves.

use std::cmp::Ordering;

use super::{Condition, FieldPath, Found, Picker, Test, Value};
use crate::Result;

/// A condition that is ready to be asked of many rows.
#[derive(Debug, Clone)]
pub struct Filter {
    picker: Picker,
    root: Node,
}

/// As [`Condition`], with a field's place among the picked ones instead of its name.
#[derive(Debug, Clone)]
enum Node {
    All,
    Test(usize, Test),
    /// A test of a path with `[]`.
    AnyElement(usize, Test),
    And(Vec<Node>),
    Or(Vec<Node>),
    Not(Box<Node>),
}

impl Filter {
    /// Makes a condition ready.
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
            root: node(condition, &fields),
        }
    }

    /// Whether a row, given as its JSON text, meets the condition. A row that is no JSON object is an error.
    pub fn holds(&self, row: &[u8]) -> Result<bool> {
        let found = self.picker.pick(row)?;
        Ok(self.root.holds(&found))
    }

    /// Like [`Filter::holds`], but faster, for a row that is known to be a valid JSON object.
    pub(crate) fn holds_for_valid<'r>(&self, row: &'r [u8]) -> Result<bool> {
        let holds = |found: &mut [Found<'r>]| self.picker.pick_valid(row, found).map(|()| self.root.holds(found));
        match self.picker.fields() {
            1 => holds(&mut [Found::Null]),
            2 => holds(&mut [Found::Null, Found::Null]),
            fields => holds(&mut vec![Found::Null; fields]),
        }
    }

    pub(crate) fn picker(&self) -> &Picker {
        &self.picker
    }

    /// Whether a row matches, given what [`Filter::picker`] has extracted from it.
    pub(crate) fn holds_for(&self, found: &[Found<'_>]) -> bool {
        self.root.holds(found)
    }
}

fn node(condition: &Condition, fields: &[&FieldPath]) -> Node {
    let nodes = |parts: &[Condition]| parts.iter().map(|part| node(part, fields)).collect();
    match condition {
        Condition::All => Node::All,
        Condition::Test { field, test } => {
            let place = fields.partition_point(|other| *other < field);
            let mut test = test.clone();
            if let Test::OneOf(values) = &mut test {
                values.sort_by(|one, other| Found::from(one).order(&Found::from(other)));
            }
            match field.has_lists() && !test.is_full_text() {
                true => Node::AnyElement(place, test),
                false => Node::Test(place, test),
            }
        }
        Condition::And(parts) => Node::And(nodes(parts)),
        Condition::Or(parts) => Node::Or(nodes(parts)),
        Condition::Not(inner) => Node::Not(Box::new(node(inner, fields))),
    }
}

impl Node {
    fn holds(&self, found: &[Found<'_>]) -> bool {
        match self {
            Node::All => true,
            Node::Test(place, test) => passes(test, &found[*place]),
            Node::AnyElement(place, test) => {
                matches!(&found[*place], Found::List(elements) if elements.iter().any(|one| passes(test, one)))
            }
            Node::And(parts) => parts.iter().all(|part| part.holds(found)),
            Node::Or(parts) => parts.iter().any(|part| part.holds(found)),
            Node::Not(inner) => !inner.holds(found),
        }
    }
}

/// Whether a field passes a test. The values of `OneOf` are sorted.
fn passes(test: &Test, found: &Found<'_>) -> bool {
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
        Test::OneOf(values) => values.binary_search_by(|value| Found::from(value).order(found)).is_ok(),
        Test::IsNull => *found == Found::Null,
        Test::StartsWith(begin) => matches!(found, Found::Text(text) if text.starts_with(begin.as_str())),
        Test::Contains(part) => match found {
            Found::Text(text) => text.contains(part.as_str()),
            Found::List(elements) => elements.contains(&Found::Text(part.into())),
            _ => false,
        },
        Test::Matches(words) => match words.extended() {
            Some(test) => test.passes(found),
            None => words.are_in(found),
        },
        Test::Has(value) => matches!(found, Found::List(elements) if elements.iter().any(|one| equal(one, value))),
    }
}

/// A value is never a list or an object, so in the order of all kinds only what is equal is alike.
fn equal(found: &Found<'_>, value: &Value) -> bool {
    found.order(&value.into()).is_eq()
}
