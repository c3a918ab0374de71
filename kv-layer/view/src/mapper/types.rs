//! The types by which a record is read: the declared ones, and for other fields those in the record's own schema.

use std::sync::{Arc, Mutex, PoisonError};

use model::columns::{ColumnType, Columns};
use model::{Condition, FieldPath, Filter};

use crate::FormatError;

/// The cache is cleared if a source has more variants of the fields that a view uses.
const MAX_CACHED_SCHEMAS: usize = 16;

#[derive(Debug)]
pub(crate) struct RowTypes {
    columns: Columns,
    pub(super) filter: Option<Filter>,
}

/// Compiles a view's condition once for each schema.
#[derive(Debug)]
pub(crate) struct TypeCache {
    condition: Option<Condition>,
    pub(crate) declared: Arc<RowTypes>,
    by_schema: Mutex<Vec<(Vec<u8>, Arc<RowTypes>)>>,
}

impl RowTypes {
    fn new(condition: Option<&Condition>, columns: Columns) -> Arc<Self> {
        let filter = condition.map(|it| Filter::new(&it.typed(&columns)));
        Arc::new(RowTypes { columns, filter })
    }

    pub(super) fn of(&self, field: &FieldPath) -> Option<ColumnType> {
        crate::declaration::type_of(&self.columns, field)
    }
}

impl TypeCache {
    pub(super) fn new(condition: Option<Condition>, declared: Columns) -> Self {
        TypeCache {
            declared: RowTypes::new(condition.as_ref(), declared),
            condition,
            by_schema: Mutex::default(),
        }
    }

    /// The text of a record's columns that the view uses and that are not declared.
    pub(super) fn describe(&self, schema: Option<&Columns>, used: &[String]) -> String {
        let undeclared = used.iter().filter(|name| self.declared.columns.get(name).is_none());
        Vec::from_iter(undeclared.filter_map(|name| Some(schema?.get(name)?.to_string()))).join(",")
    }

    /// The types for a result of [`Self::describe`].
    pub(crate) fn get(&self, text: &[u8]) -> Result<Arc<RowTypes>, FormatError> {
        if text.is_empty() {
            return Ok(self.declared.clone());
        }
        let mut cached = self.by_schema.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, types)) = cached.iter().find(|(other, _)| other == text) {
            return Ok(types.clone());
        }
        let parsed = String::from_utf8_lossy(text).parse::<Columns>();
        let columns = self
            .declared
            .columns
            .merge(&parsed.map_err(|error| FormatError(error.to_string()))?);
        if cached.len() == MAX_CACHED_SCHEMAS {
            cached.clear();
        }
        let types = RowTypes::new(self.condition.as_ref(), columns);
        cached.push((text.to_vec(), types.clone()));
        Ok(types)
    }
}
