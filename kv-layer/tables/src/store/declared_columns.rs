//! Reads a topic's declared columns, and derives the indexes that they imply.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::Index;
use model::columns::{Columns, SETTING};
use node::metadata::image::{Image, ResourceType};
use parking_lot::RwLock;

use super::{indexes_of, uses_schema};

/// The cache is cleared when the texts of its declarations exceed this size.
const MAX_CACHED_BYTES: usize = 4 << 20;

/// Parsed declarations by their text, and the total size of the texts.
static PARSED: RwLock<(BTreeMap<String, Arc<Columns>>, usize)> = RwLock::new((BTreeMap::new(), 0));

/// The columns that a topic declares, if any. Cheap enough to call for each request.
pub fn columns_of(image: &Image, topic: &str) -> Option<Arc<Columns>> {
    let text = image.overrides(ResourceType::Topic, topic).get(SETTING)?;
    if let Some(columns) = PARSED.read().0.get(text) {
        return Some(columns.clone());
    }
    // Invalid values were rejected when they were set.
    let columns = Arc::new(text.parse::<Columns>().ok().filter(|it| !it.is_empty())?);
    let (parsed, bytes) = &mut *PARSED.write();
    if *bytes > MAX_CACHED_BYTES {
        (*parsed, *bytes) = Default::default();
    }
    *bytes += text.len();
    Some(parsed.entry(text.clone()).or_insert(columns).clone())
}

/// The columns against which a table checks its rows. With `kv.value=schema`, the schemas decide instead.
pub fn enforced_columns(image: &Image, topic: &str) -> Option<Arc<Columns>> {
    columns_of(image, topic).filter(|it| it.is_enforced() && !uses_schema(image.overrides(ResourceType::Topic, topic)))
}

/// The listed indexes, and the typed form of each unique one as a second constraint. A change of the declaration adds or drops only
/// that one, so the first is enforced throughout, and also covers the values that do not fit their type.
pub(crate) fn indexes_with_typed_constraints(image: &Image, topic: &str) -> Vec<Index> {
    with_typed_constraints(indexes_of(image, topic), columns_of(image, topic).as_deref())
}

pub(super) fn with_typed_constraints(mut indexes: Vec<Index>, columns: Option<&Columns>) -> Vec<Index> {
    if let Some(columns) = columns {
        let typed = indexes.iter().filter(|it| it.is_unique()).map(|it| it.typed(columns));
        let typed = Vec::from_iter(typed.filter(|it| !indexes.contains(it)));
        indexes.extend(typed);
    }
    indexes
}

/// The form of an index that is built before a query needs it. A unique constraint has only the given form.
pub(crate) fn main_form(index: &Index, columns: Option<&Columns>) -> Index {
    columns
        .filter(|_| !index.is_unique())
        .map_or_else(|| index.clone(), |columns| index.typed(columns))
}

/// Every index that a query can use: each listed one by stored and by typed values, and the primary key. Of equally good ones, the last
/// is the cheapest.
pub(crate) fn all_forms(listed: Vec<Index>, columns: Option<&Columns>) -> Vec<Index> {
    let Some(columns) = columns else { return listed };
    let mut forms = Vec::new();
    for index in listed {
        let typed = index.typed(columns);
        forms.extend([index, typed]);
    }
    forms.dedup();
    forms.extend(Index::primary_key(columns));
    forms
}
