//! What an index covers.

use std::fmt;

/// What an index covers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum IndexKind {
    /// The keys, whatever the values are.
    Keys,
    /// Fields of the values, which are JSON.
    Fields(model::Index),
}

impl IndexKind {
    /// That over the fields of an index, which serves a unique one as well.
    pub(crate) fn fields(index: &model::Index) -> Self {
        IndexKind::Fields(index.clone().plain())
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
