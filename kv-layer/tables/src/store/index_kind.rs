//! What an index covers.

use std::fmt;

/// What an index covers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum IndexKind {
    /// The keys, in any value format.
    Keys,
    /// Fields of the values, which are JSON.
    Fields(model::Index),
}

impl IndexKind {
    /// The kind for an index's fields. A unique and a plain index over the same fields share it.
    pub(crate) fn for_index_fields(index: &model::Index) -> Self {
        IndexKind::Fields(index.clone().plain())
    }

    pub(crate) fn is_primary_key(&self) -> bool {
        matches!(self, IndexKind::Fields(index) if index.is_primary_key())
    }
}

impl fmt::Display for IndexKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            IndexKind::Keys => f.write_str("of the keys"),
            IndexKind::Fields(index) => index.fmt(f),
        }
    }
}
