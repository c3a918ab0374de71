//! Locates fields in JSON values, without parsing the fields' own values.

use model::json::{FieldFinder, Scanner};

use super::convert::json_text;
use crate::json;

const NAMES_PER_FINDER: usize = 8;
/// Each finder passes over the row. Beyond this many, tokenizing it once is cheaper.
const MAX_FINDERS: usize = 3;

/// Finds the same fields in many rows.
#[derive(Debug)]
pub(super) struct FieldLocator {
    root: FieldNode,
    /// Fast searches for the top-level fields. Only set if all values are known to be valid JSON.
    finders: Option<Vec<FieldFinder>>,
    field_count: usize,
}

/// A node in the tree of wanted fields.
#[derive(Debug, Default)]
struct FieldNode {
    /// The field's index among the wanted fields, if it is wanted itself.
    slot: Option<usize>,
    /// Nested fields, sorted by name.
    children: Vec<(String, FieldNode)>,
}

/// The position of each wanted field in each row. A missing field is `null`.
pub(super) struct Located<'j> {
    values: Vec<Scanner<'j>>,
    /// The rows that are not JSON, so that it is unknown which fields they have.
    pub(super) undecodable: Vec<usize>,
    field_count: usize,
}

impl FieldLocator {
    /// The paths must be distinct.
    pub(super) fn new(paths: &[&[String]], has_valid_json: bool) -> Self {
        let mut root = FieldNode::default();
        for (slot, path) in paths.iter().enumerate() {
            let earlier = path
                .iter()
                .fold(&mut root, |node, name| node.child(name))
                .slot
                .replace(slot);
            assert!(earlier.is_none(), "a field is wanted twice");
        }
        let finders = root.children.chunks(NAMES_PER_FINDER);
        let finders = finders.map(|fields| FieldFinder::new(fields.iter().map(|(name, _)| name.as_str())));
        FieldLocator {
            finders: (has_valid_json && finders.len() <= MAX_FINDERS)
                .then(|| finders.collect())
                .flatten(),
            root,
            field_count: paths.len(),
        }
    }

    pub(super) fn locate<'j>(&self, rows: impl ExactSizeIterator<Item = &'j [u8]>) -> Located<'j> {
        let field_count = self.field_count;
        let mut values = vec![null(); rows.len() * field_count];
        let mut undecodable = Vec::new();
        for (at, (found, row)) in values.chunks_mut(field_count.max(1)).zip(rows).enumerate() {
            let text = || str::from_utf8(row).unwrap_or_default();
            if !self.locate_without_validation(row, found) && !self.root.locate_children(text(), found) {
                found.fill(null());
                undecodable.extend((!row.is_empty() && !model::json::is_value(text().as_bytes())).then_some(at));
            }
        }
        Located {
            values,
            undecodable,
            field_count,
        }
    }

    /// Returns `false` if this fast path does not apply.
    #[inline]
    fn locate_without_validation<'j>(&self, row: &'j [u8], found: &mut [Scanner<'j>]) -> bool {
        let Some(finders) = &self.finders else { return false };
        finders.iter().enumerate().all(|(at, finder)| {
            finder.find(row, |number, value| {
                match &self.root.children[at * NAMES_PER_FINDER + number].1 {
                    FieldNode {
                        slot: Some(slot),
                        children,
                    } if children.is_empty() => found[*slot] = value,
                    node => node.locate(json_text(value), found),
                }
            })
        })
    }
}

impl<'j> Located<'j> {
    #[inline]
    pub(super) fn get(&self, row: usize, slot: usize) -> Scanner<'j> {
        self.values[row * self.field_count + slot].clone()
    }
}

impl FieldNode {
    fn child(&mut self, name: &str) -> &mut FieldNode {
        let index = self.find(name.as_bytes()).unwrap_or_else(|index| {
            self.children.insert(index, (name.to_owned(), FieldNode::default()));
            index
        });
        &mut self.children[index].1
    }

    fn find(&self, name: &[u8]) -> Result<usize, usize> {
        self.children.binary_search_by(|(inner, _)| inner.as_bytes().cmp(name))
    }

    /// Returns `false` if `object` is not a JSON object. Of duplicate fields, the last wins.
    fn locate_children<'j>(&self, object: &'j str, found: &mut [Scanner<'j>]) -> bool {
        json::for_each_field(object, |name, value| {
            if let Ok(index) = self.find(name) {
                self.children[index].1.locate(value, found);
            }
        })
    }

    /// Stores this field's value and locates its wanted nested fields.
    fn locate<'j>(&self, value: &'j str, found: &mut [Scanner<'j>]) {
        self.store_value(value, found);
        if !self.children.is_empty() {
            self.locate_children(value, found);
        }
    }

    /// Stores this field's value and resets its nested fields to `null`.
    fn store_value<'j>(&self, value: &'j str, found: &mut [Scanner<'j>]) {
        if let Some(slot) = self.slot {
            found[slot] = Scanner::new(value.as_bytes());
        }
        self.children
            .iter()
            .for_each(|(_, node)| node.store_value("null", found));
    }
}

fn null() -> Scanner<'static> {
    Scanner::new(b"null")
}
