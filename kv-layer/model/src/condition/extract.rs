//! Extracts fields from a row's JSON without building a tree.
//!
//! Only the requested values are decoded, so extraction succeeds for every row that is a JSON object, whatever its strings and numbers.

use std::borrow::Cow;
use std::cmp::Ordering;

use super::{FieldPath, Number, Value};
use crate::encode::TEXT_SORTED;
use crate::json::{FieldFinder, Scanner};
use crate::{Result, json};

/// What a row has at a field.
#[derive(Debug, Clone, PartialEq)]
pub enum Found<'r> {
    /// `null`, or no such field.
    Null,
    /// Yes or no.
    Bool(bool),
    /// A number.
    Number(Number),
    /// A text.
    Text(Cow<'r, str>),
    /// A list. Its elements are single values or `Other`. For a path with `[]` it has each value that the path reaches, which can be
    /// such a list.
    List(Vec<Found<'r>>),
    /// An object; or, within a list, another list.
    Other,
}

impl Found<'_> {
    /// Assigns a value. For most old values this saves a call to the destructor, which is recursive and therefore not inlined.
    #[inline(always)]
    pub(crate) fn set(&mut self, value: Self) {
        let old = std::mem::replace(self, value);
        if !matches!(old, Found::List(_) | Found::Text(Cow::Owned(_))) {
            std::mem::forget(old);
        }
    }

    /// The order of rows that are sorted by a field: nothing, false, true, numbers, texts, then lists and objects,
    /// which are all alike.
    pub fn order(&self, other: &Found<'_>) -> Ordering {
        match (self, other) {
            (Found::Bool(one), Found::Bool(other)) => one.cmp(other),
            (Found::Number(one), Found::Number(other)) => one.cmp(other),
            (Found::Text(one), Found::Text(other)) => one.cmp(other),
            _ => self.kind().cmp(&other.kind()),
        }
    }

    /// What an order sees of it, kept beyond the row's text: of a long text the first [`TEXT_SORTED`] bytes.
    pub fn into_sorted(self) -> Found<'static> {
        match self {
            Found::Null => Found::Null,
            Found::Bool(bool) => Found::Bool(bool),
            Found::Number(number) => Found::Number(number),
            Found::Text(text) => Found::Text(text[..text.floor_char_boundary(TEXT_SORTED)].to_owned().into()),
            // In an order they are all alike.
            Found::List(_) | Found::Other => Found::Other,
        }
    }

    /// As JSON, for people: what was not read of an object is left out.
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

    /// Calls `visit` with this value, or with each element of a list and of the lists in it.
    pub(crate) fn each_leaf(&self, visit: &mut impl FnMut(&Self)) {
        match self {
            Found::List(elements) => elements.iter().for_each(|element| element.each_leaf(visit)),
            single => visit(single),
        }
    }

    /// How the two compare if both are numbers, texts or booleans.
    pub(super) fn compare(&self, other: &Found<'_>) -> Option<Ordering> {
        let comparable = self.kind() == other.kind() && !matches!(self, Found::Null | Found::List(_) | Found::Other);
        comparable.then(|| self.order(other))
    }

    fn kind(&self) -> u8 {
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
            Value::Number(number) => Found::Number(*number),
            Value::Text(text) => Found::Text(Cow::Borrowed(text)),
        }
    }
}

/// Picks certain fields out of rows. Make it once and use it for many rows.
#[derive(Debug, Clone)]
pub struct Picker {
    root: Node,
    fields: usize,
    /// For the names of `root.inner`.
    finder: Option<FieldFinder>,
}

/// The wanted fields of one object, or of the values that lie at one field.
#[derive(Debug, Clone, Default)]
struct Node {
    /// Where the value itself goes, if it is wanted.
    places: Vec<usize>,
    /// The wanted fields inside it, sorted by name.
    inner: Vec<(String, Node)>,
    /// The paths that have `[]` here.
    lists: Vec<ListPath>,
}

/// The rest of a path after a `[]`.
#[derive(Debug, Clone)]
struct ListPath {
    /// Where the list of its values goes.
    place: usize,
    /// Extracts it from one element, to place 0.
    rest: Node,
    /// Whether it has another `[]`, so that each element contributes any number of values.
    is_nested: bool,
}

impl Picker {
    /// A picker of these fields.
    pub fn new<'f>(fields: impl IntoIterator<Item = &'f FieldPath>) -> Self {
        let (mut root, mut count) = (Node::default(), 0);
        for field in fields {
            root.add(field, 0, count);
            count += 1;
        }
        Picker {
            finder: FieldFinder::new(root.inner.iter().map(|(name, _)| name.as_str())),
            root,
            fields: count,
        }
    }

    /// What a row has at the fields, in their order. The last of several fields with one name counts, as in most
    /// languages. A row that is no JSON object is an error.
    pub fn pick<'r>(&self, row: &'r [u8]) -> Result<Vec<Found<'r>>> {
        let mut found = vec![Found::Null; self.fields];
        let picked = str::from_utf8(row)
            .ok()
            .and_then(|text| self.root.pick(text, &mut found));
        picked
            .map(|()| found)
            .ok_or_else(|| json::not_an_object("the value", row))
    }

    pub(crate) fn fields(&self) -> usize {
        self.fields
    }

    /// Like [`Picker::pick`], but faster, for a row that is known to be a valid JSON object. `found` must have one `Null` per field.
    #[inline]
    pub(crate) fn pick_valid<'r>(&self, row: &'r [u8], found: &mut [Found<'r>]) -> Result<()> {
        if self.fields == 0 {
            return Ok(());
        }
        let take = |number: usize, value: Scanner<'r>| self.root.inner[number].1.take_valid(value, found);
        if !self.finder.as_ref().is_some_and(|finder| finder.find(row, take)) {
            found.swap_with_slice(&mut self.pick(row)?);
        }
        Ok(())
    }
}

impl Node {
    /// Adds a path without its first `skipped` names.
    fn add(&mut self, field: &FieldPath, skipped: usize, place: usize) {
        let list = field.next_list(skipped);
        let names = &field.names()[skipped..list.unwrap_or(field.names().len())];
        let node = names.iter().fold(self, |node, name| node.child(name));
        let Some(list) = list else {
            return node.places.push(place);
        };
        let mut rest = Node::default();
        rest.add(field, list, 0);
        let is_nested = field.next_list(list).is_some();
        node.lists.push(ListPath { place, rest, is_nested });
    }

    fn child(&mut self, name: &str) -> &mut Node {
        let place = self.find(name.as_bytes()).unwrap_or_else(|place| {
            self.inner.insert(place, (name.to_owned(), Node::default()));
            place
        });
        &mut self.inner[place].1
    }

    fn find(&self, name: &[u8]) -> Result<usize, usize> {
        self.inner.binary_search_by(|(inner, _)| inner.as_bytes().cmp(name))
    }

    /// Takes what is wanted of an object's text. Paths bound how deep this goes.
    fn pick<'r>(&self, object: &'r str, found: &mut [Found<'r>]) -> Option<()> {
        let mut buffer = Vec::new();
        json::each_member(object, |name, value| {
            if let Ok(index) = self.find(name.unescaped(&mut buffer)) {
                self.inner[index].1.take(value, found);
            }
        })
    }

    /// Takes the value of this node, and what is wanted inside it.
    fn take<'r>(&self, value: &'r str, found: &mut [Found<'r>]) {
        self.clear(found);
        if let Some((last, others)) = self.places.split_last() {
            let read = read(value);
            others.iter().for_each(|place| found[*place] = read.clone());
            found[*last] = read;
        }
        if !self.inner.is_empty() {
            // A value that is not an object has no fields.
            self.pick(value, found);
        }
        for list in &self.lists {
            found[list.place] = list.values(value);
        }
    }

    /// Like [`Node::take`] for the value before `scanner`, with shortcuts for integers and for strings, which have no escapes.
    #[inline]
    fn take_valid<'r>(&self, mut scanner: Scanner<'r>, found: &mut [Found<'r>]) {
        if let Some(integer) = scanner.clone().number().and_then(|number| number.int()) {
            for place in &self.places {
                found[*place].set(Found::Number(integer.into()));
            }
            return;
        }
        let Some(Ok(value)) = scanner.value().map(str::from_utf8) else {
            return;
        };
        match (
            value.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')),
            &self.places[..],
        ) {
            (Some(text), [place]) => found[*place].set(Found::Text(text.into())),
            _ => self.take(value, found),
        }
    }

    /// Forgets what an earlier field of the same name had inside.
    fn clear(&self, found: &mut [Found<'_>]) {
        for (_, node) in &self.inner {
            node.places.iter().for_each(|place| found[*place] = Found::Null);
            node.lists.iter().for_each(|list| found[list.place] = Found::Null);
            node.clear(found);
        }
    }
}

impl ListPath {
    /// The values that it reaches in the elements of `array`, or `Null` if that is not an array.
    fn values<'r>(&self, array: &'r str) -> Found<'r> {
        let Some(elements) = json::elements(array) else {
            return Found::Null;
        };
        let mut values = Vec::with_capacity(elements.len());
        for element in elements {
            let mut found = [Found::Null];
            self.rest.take(element, &mut found);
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
pub(crate) fn read(value: &str) -> Found<'_> {
    match value.starts_with('[').then(|| json::elements(value)).flatten() {
        Some(elements) => Found::List(elements.into_iter().map(single).collect()),
        None => single(value),
    }
}

fn single(value: &str) -> Found<'_> {
    match value.as_bytes() {
        [b'n', ..] => Found::Null,
        [b't', ..] => Found::Bool(true),
        [b'f', ..] => Found::Bool(false),
        [b'[' | b'{', ..] => Found::Other,
        [b'"', ..] => json::string_lossy(value).map_or(Found::Null, Found::Text),
        _ => Number::parse(value).map_or(Found::Null, Found::Number),
    }
}
