//! Rebuilds an index after its table gets a new schema, whose defaults and aliases change the fields of stored rows.
//!
//! Invariant: all entries of an index, and its saved file, come from one schema. A query fails rather than read an index
//! of another schema than the latest.

use super::{IndexDefinition, index_dropped_error};
use crate::store::IndexKind;
use crate::table::Table;

impl IndexDefinition {
    pub(super) fn is_outdated(&self) -> bool {
        self.codec.as_ref().is_some_and(|it| it.latest_id() != self.schema_id)
    }
}

impl Table {
    /// The schema that a new index reads rows with.
    pub(super) fn schema_id_for(&self, kind: &IndexKind) -> Option<i32> {
        self.schema_codec().filter(|_| *kind != IndexKind::Keys)?.latest_id()
    }

    /// May block to learn the latest schema.
    pub(super) fn drop_outdated_index(&self, kind: &IndexKind) {
        let Some(codec) = self.schema_codec().filter(|_| *kind != IndexKind::Keys) else {
            return;
        };
        if codec.is_outdated() {
            codec.sync_schemas();
        }
        let current = self.indexes.definitions().into_iter().find(|it| it.kind == *kind);
        if let Some(definition) = current.filter(|it| it.is_outdated()) {
            self.remove_index(&definition, || Some(index_dropped_error(kind)));
            self.remove_undeclared_files();
        }
    }
}
