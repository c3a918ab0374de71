//! Binds queries and indexes to the table's declared columns.

use std::borrow::Cow;
use std::sync::Arc;

use model::columns::Columns;
use model::{FieldPath, Find, Index};

use super::Topic;
use crate::store::{all_forms, columns_of, enforced_columns};

impl Topic {
    /// The table's declared columns, or else those from [`Topic::use_registry_columns`].
    pub fn columns(&self) -> Option<Arc<Columns>> {
        columns_of(&self.tables.node.image(), &self.name).or_else(|| self.registry_columns.clone())
    }

    /// The columns that new rows must fit.
    pub(super) fn enforced_columns(&self) -> Option<Arc<Columns>> {
        enforced_columns(&self.tables.node.image(), &self.name)
    }

    /// Makes this handle compare by the types that the node now knows from the registry, and returns whether those are recent.
    /// `None` if the table does not take its types from there.
    pub fn use_registry_columns(&mut self) -> Option<bool> {
        let (codec, image) = (self.tables.schema_codec(&self.name)?, self.tables.node.image());
        columns_of(&image, &self.name).is_none().then(|| {
            let is_recent = !codec.is_outdated();
            self.registry_columns = codec.columns();
            is_recent
        })
    }

    /// Binds a query to the declared columns. Every query method does this itself, except [`Topic::matches`].
    pub fn typed<'f>(&self, find: &'f Find) -> Cow<'f, Find> {
        self.columns()
            .map_or(Cow::Borrowed(find), |columns| Cow::Owned(find.clone().typed(&columns)))
    }

    /// The indexes from which the planner chooses. Values may lack the fields `in_key`, so an index on one would miss rows.
    pub(crate) fn usable_indexes(&self, in_key: &[FieldPath]) -> Vec<Index> {
        let columns = self.columns().filter(|_| self.past().is_none());
        let mut indexes = all_forms(self.indexes(), columns.as_deref());
        indexes.retain(|index| !index.fields().iter().any(|field| is_in_key(field, in_key)));
        indexes
    }
}

pub(crate) fn is_in_key(field: &FieldPath, in_key: &[FieldPath]) -> bool {
    !field.has_lists() && in_key.iter().any(|it| it.names() == field.names())
}
