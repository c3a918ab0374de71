//! A program creates the indexes that its row types declare only once, so that an operator can drop one.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use crate::background::lock;

/// For each topic and set of indexes, the backend's record of having created them.
#[derive(Debug, Default)]
pub(crate) struct DeclaredIndexes<T>(Mutex<HashMap<(String, String), Arc<T>>>);

impl<T: Default> DeclaredIndexes<T> {
    /// Returns the record shared by all handles with this topic and index list.
    pub(crate) fn entry(&self, topic: &str, indexes: &str) -> Arc<T> {
        let mut entries = lock(&self.0);
        entries
            .entry((topic.to_owned(), indexes.to_owned()))
            .or_default()
            .clone()
    }
}
