//! The column types that a topic has from its registered schemas.

use std::collections::HashMap;
use std::sync::Arc;

use model::columns::Columns;
use schemas::registry::Values;
use uuid::Uuid;
use weir_view::debezium::registered_columns;

use super::Registry;
use super::cache::RegistryCache;
use super::values::value_subject_name;

/// The cache is emptied when it has this many subjects.
const MAX_SUBJECTS: usize = 1024;

/// The id of the registry's topic, and a subject's schema ids. Ids are reused if that topic is recreated.
type Versions = (Uuid, Vec<i32>);

/// The columns of each subject, and the versions that they were derived from.
pub(super) type ColumnCache = HashMap<String, (Versions, Option<Arc<Columns>>)>;

impl Registry {
    pub(super) fn columns_of(&self, cache: &RegistryCache, topic: &str) -> Option<Arc<Columns>> {
        let subject = value_subject_name(topic);
        let versions: Versions = (cache.position?.topic, cache.state.schema_ids(&subject).collect());
        if versions.1.is_empty() {
            return None;
        }
        if let Some((_, columns)) = self.columns.lock().get(&subject).filter(|it| it.0 == versions) {
            return columns.clone();
        }
        let values = Values::briefly(&cache.state, &self.parsed_schemas);
        let columns = registered_columns(values.connect_schemas(&subject)).map(Arc::new);
        let mut cached = self.columns.lock();
        if cached.len() >= MAX_SUBJECTS {
            cached.clear();
        }
        cached.insert(subject, (versions, columns.clone()));
        columns
    }
}

#[cfg(test)]
mod tests;
