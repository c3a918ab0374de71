//! Extracts fields from a row's JSON without building a tree.
//!
//! Only the requested values are decoded, so extraction succeeds for every row that is a JSON object, whatever its strings and numbers.

use std::borrow::Cow;
use std::cmp::Ordering;

use super::{FieldPath, Number, Value};
use crate::json::{FieldFinder, Scanner};
use crate::{Result, instant, json};

/// A field value extracted from a row.
#[derive(Debug, Clone, PartialEq)]
pub enum Found<'r> {
    /// `null`, or no such field.
    Null,
    /// A boolean.
    Bool(bool),
    /// A number.
    Number(Number),
    /// A string.
    Text(Cow<'r, str>),
    /// An array, whose elements are scalars or `Other`. For a path with `[]`, it holds every value that the path
    /// reaches, and these can be arrays themselves.
    List(Vec<Found<'r>>),
    /// An object, or an array nested in an array.
    Other,
}

impl Found<'_> {
    /// Like `*self = value`, but skips the destructor if the old value owns no memory. The destructor is recursive, and
    /// therefore not inlined.
    #[inline(always)]
    pub(crate) fn set(&mut self, value: Self) {
        let old = std::mem::replace(self, value);
        match &old {
            Found::List(_) | Found::Text(Cow::Owned(_)) => {}
            Found::Number(number) if number.is_wide() => {}
            _ => std::mem::forget(old),
        }
    }

    /// The sort order of values: null, false, true, numbers, strings, then arrays and objects, which all compare equal.
    /// Two spellings of one time are a tie.
    pub fn order(&self, other: &Found<'_>) -> Ordering {
        match (self, other) {
            (Found::Text(one), Found::Text(other)) => instant::compare(one, other),
            _ => self.order_by_bytes(other),
        }
    }

    /// Like [`Found::order`], but compares all strings bytewise, so that scalars are a tie only if they are equal.
    pub(crate) fn order_by_bytes(&self, other: &Found<'_>) -> Ordering {
        match (self, other) {
            (Found::Bool(one), Found::Bool(other)) => one.cmp(other),
            (Found::Number(one), Found::Number(other)) => one.cmp(other),
            (Found::Text(one), Found::Text(other)) => one.cmp(other),
            _ => self.type_rank().cmp(&other.type_rank()),
        }
    }

    /// Converts the value to an owned sort key.
    pub fn into_sorted(self) -> Found<'static> {
        match self {
            Found::Null => Found::Null,
            Found::Bool(bool) => Found::Bool(bool),
            Found::Number(number) => Found::Number(number),
            Found::Text(text) => Found::Text(text.into_owned().into()),
            // Arrays and objects all sort as equal.
            Found::List(_) | Found::Other => Found::Other,
        }
    }

    /// Converts the value to JSON for display. Objects become `{}`, because their contents are not extracted.
    pub(crate) fn to_json(&self) -> serde_json::Value {
        match self {
            Found::Null => serde_json::Value::Null,
            Found::Bool(bool) => (*bool).into(),
            Found::Number(number) => number.to_json(),
            Found::Text(text) => text.as_ref().into(),
            Found::List(elements) => elements.iter().map(Found::to_json).collect(),
            Found::Other => serde_json::json!({}),
        }
    }

    /// Like [`Found::to_json`], with all digits of numbers.
    pub(crate) fn to_json_text(&self) -> String {
        match self {
            Found::Number(number) => number.to_string(),
            Found::List(elements) => format!(
                "[{}]",
                Vec::from_iter(elements.iter().map(Found::to_json_text)).join(",")
            ),
            other => other.to_json().to_string(),
        }
    }

    /// Calls `visit` with this value, or with each element of a list and of the lists in it.
    pub(crate) fn each_leaf(&self, visit: &mut impl FnMut(&Self)) {
        match self {
            Found::List(elements) => elements.iter().for_each(|element| element.each_leaf(visit)),
            single => visit(single),
        }
    }

    /// Compares two numbers, two strings or two booleans. Returns `None` for any other pair.
    pub(super) fn compare(&self, other: &Found<'_>) -> Option<Ordering> {
        let comparable =
            self.type_rank() == other.type_rank() && !matches!(self, Found::Null | Found::List(_) | Found::Other);
        comparable.then(|| self.order(other))
    }

    pub(crate) fn type_rank(&self) -> u8 {
        match self {
            Found::Null => 0,
            Found::Bool(_) => 1,
            Found::Number(_) => 2,
            Found::Text(_) => 3,
            Found::List(_) | Found::Other => 4,
        }
    }
}

impl<'v> From<&'v Value> for Found<'v> {
    fn from(value: &'v Value) -> Self {
        match value {
            Value::Null => Found::Null,
            Value::Bool(bool) => Found::Bool(*bool),
            Value::Number(number) => Found::Number(number.clone()),
            Value::Text(text) => Found::Text(Cow::Borrowed(text)),
        }
    }
}

/// Extracts a fixed set of fields from rows. Create it once and reuse it.
#[derive(Debug, Clone)]
pub struct Picker {
    root: PathNode,
    fields: usize,
    /// Fast search for the top-level names in `root.children`.
    finder: Option<FieldFinder>,
}

/// A node in the tree of requested field paths.
#[derive(Debug, Clone, Default)]
struct PathNode {
    /// The output slots that receive this node's value. Empty if only nested fields are requested.
    slots: Vec<usize>,
    /// The slots of paths with a collation, which receive [`json_text`].
    typed_slots: Vec<usize>,
    /// The requested nested fields, sorted by name.
    children: Vec<(String, PathNode)>,
    /// The paths that have `[]` here.
    lists: Vec<ListPath>,
}

/// The rest of a path after a `[]`.
#[derive(Debug, Clone)]
struct ListPath {
    /// The output slot that receives the list of values.
    slot: usize,
    /// Extracts the remaining path from one element into slot 0.
    rest: PathNode,
    /// Whether the remaining path has another `[]`, so that each element contributes any number of values.
    is_nested: bool,
}

impl Picker {
    /// Creates an extractor for these fields.
    pub fn new<'f>(fields: impl IntoIterator<Item = &'f FieldPath>) -> Self {
        let (mut root, mut count) = (PathNode::default(), 0);
        for field in fields {
            root.add_path(field, 0, count);
            count += 1;
        }
        Picker {
            finder: FieldFinder::new(root.children.iter().map(|(name, _)| name.as_str())),
            root,
            fields: count,
        }
    }

    /// Returns the row's values in field order. If a name is duplicated, the last value wins, as in most JSON parsers.
    /// Fails if the row is not a JSON object.
    pub fn pick<'r>(&self, row: &'r [u8]) -> Result<Vec<Found<'r>>> {
        let mut found = vec![Found::Null; self.fields];
        let picked = str::from_utf8(row)
            .ok()
            .and_then(|text| self.root.extract_fields(text, &mut found));
        picked
            .map(|()| found)
            .ok_or_else(|| json::not_an_object("the value", row))
    }

    pub(crate) fn field_count(&self) -> usize {
        self.fields
    }

    /// Like [`Picker::pick`], but faster, for a row that is known to be a valid JSON object. `found` must have one `Null` per field.
    #[inline]
    pub(crate) fn extract_trusted<'r>(&self, row: &'r [u8], found: &mut [Found<'r>]) -> Result<()> {
        if self.fields == 0 {
            return Ok(());
        }
        let take = |number: usize, value: Scanner<'r>| self.root.children[number].1.extract_trusted(value, found);
        if !self.finder.as_ref().is_some_and(|finder| finder.find(row, take)) {
            found.swap_with_slice(&mut self.pick(row)?);
        }
        Ok(())
    }
}

impl PathNode {
    /// Adds a path without its first `skipped` names.
    fn add_path(&mut self, field: &FieldPath, skipped: usize, slot: usize) {
        let list = field.next_list_depth(skipped);
        let names = &field.names()[skipped..list.unwrap_or(field.names().len())];
        let node = names.iter().fold(self, |node, name| node.get_or_insert_child(name));
        let Some(list) = list else {
            return match field.collation() {
                Some(_) => node.typed_slots.push(slot),
                None => node.slots.push(slot),
            };
        };
        let mut rest = PathNode::default();
        rest.add_path(field, list, 0);
        let is_nested = field.next_list_depth(list).is_some();
        node.lists.push(ListPath { slot, rest, is_nested });
    }

    fn get_or_insert_child(&mut self, name: &str) -> &mut PathNode {
        let index = self.find_child(name.as_bytes()).unwrap_or_else(|index| {
            self.children.insert(index, (name.to_owned(), PathNode::default()));
            index
        });
        &mut self.children[index].1
    }

    fn find_child(&self, name: &[u8]) -> Result<usize, usize> {
        self.children.binary_search_by(|(inner, _)| inner.as_bytes().cmp(name))
    }

    /// Extracts the requested fields from a JSON object. The path length bounds the recursion.
    fn extract_fields<'r>(&self, object: &'r str, found: &mut [Found<'r>]) -> Option<()> {
        let mut buffer = Vec::new();
        json::each_member(object, |name, value| {
            if let Ok(index) = self.find_child(name.unescaped(&mut buffer)) {
                self.children[index].1.extract(value, found);
            }
        })
    }

    /// Extracts this node's value and its requested nested fields.
    fn extract<'r>(&self, value: &'r str, found: &mut [Found<'r>]) {
        self.clear_nested_values(found);
        if let Some((last, others)) = self.slots.split_last() {
            let read = parse_value(value);
            others.iter().for_each(|slot| found[*slot] = read.clone());
            found[*last] = read;
        }
        for slot in &self.typed_slots {
            found[*slot].set(json_text(value));
        }
        if !self.children.is_empty() {
            // A value that is not an object has no fields.
            self.extract_fields(value, found);
        }
        for list in &self.lists {
            found[list.slot] = list.extract_from_elements(value);
        }
    }

    /// Like [`PathNode::extract`] for the scanner's next value, with fast paths for integers and strings. The row must
    /// contain no escapes.
    #[inline]
    fn extract_trusted<'r>(&self, mut scanner: Scanner<'r>, found: &mut [Found<'r>]) {
        let is_plain = self.typed_slots.is_empty();
        if is_plain && let Some(integer) = scanner.clone().number().and_then(|number| number.int()) {
            for slot in &self.slots {
                found[*slot].set(Found::Number(integer.into()));
            }
            return;
        }
        let Some(Ok(value)) = scanner.value().map(str::from_utf8) else {
            return;
        };
        match (
            value.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')),
            &self.slots[..],
        ) {
            (Some(text), [slot]) if is_plain => found[*slot].set(Found::Text(text.into())),
            _ => self.extract(value, found),
        }
    }

    /// Resets the nested values extracted from an earlier duplicate of this field.
    fn clear_nested_values(&self, found: &mut [Found<'_>]) {
        for (_, node) in &self.children {
            node.slots.iter().for_each(|slot| found[*slot] = Found::Null);
            node.lists.iter().for_each(|list| found[list.slot] = Found::Null);
            node.clear_nested_values(found);
        }
    }
}

impl ListPath {
    /// Evaluates the path on each element of `array`. Returns `Null` if that is not an array.
    fn extract_from_elements<'r>(&self, array: &'r str) -> Found<'r> {
        let Some(elements) = json::elements(array) else {
            return Found::Null;
        };
        let mut values = Vec::with_capacity(elements.len());
        for element in elements {
            let mut found = [Found::Null];
            self.rest.extract(element, &mut found);
            match found {
                [value] if !self.is_nested => values.push(value),
                [Found::List(inner)] => values.extend(inner),
                _ => {}
            }
        }
        Found::List(values)
    }
}

/// Reads a value from its JSON text. Only arrays are validated: an invalid one is `Other`.
pub(crate) fn parse_value(value: &str) -> Found<'_> {
    match value.starts_with('[').then(|| json::elements(value)).flatten() {
        Some(elements) => Found::List(elements.into_iter().map(parse_scalar).collect()),
        None => parse_scalar(value),
    }
}

/// `Null`, a value's JSON as `Text`, or a `List` of those.
pub(crate) fn json_text<'r>(value: &'r str) -> Found<'r> {
    let single = |json: &'r str| {
        if json == "null" {
            Found::Null
        } else {
            Found::Text(json.into())
        }
    };
    match value.starts_with('[').then(|| json::elements(value)).flatten() {
        Some(elements) => Found::List(elements.into_iter().map(single).collect()),
        None => single(value),
    }
}

fn parse_scalar(value: &str) -> Found<'_> {
    match value.as_bytes() {
        [b'n', ..] => Found::Null,
        [b't', ..] => Found::Bool(true),
        [b'f', ..] => Found::Bool(false),
        [b'[' | b'{', ..] => Found::Other,
        [b'"', ..] => json::string_lossy(value).map_or(Found::Null, Found::Text),
        _ => Number::parse(value).map_or(Found::Null, Found::Number),
    }
}
