//! The committed positions of watcher groups. An embedded database has no group coordinator, so they are stored in a
//! table.

use model::{Precondition, Result, Values, WatchPlace};
use tables::Topic;

use super::Table;

/// Created by the first commit. Keys are `TOPIC/GROUP`, and values are cursors as text.
const POSITIONS_TOPIC: &str = "_weir_watches";

impl Table {
    pub(crate) async fn committed_position(&self, group: &str) -> Result<Option<WatchPlace>> {
        let (table, key) = self.table_and_key(group);
        let row = table.get(key.as_bytes()).await?;
        row.map(|row| String::from_utf8_lossy(&row.value).parse()).transpose()
    }

    pub(crate) async fn commit_position(&self, group: &str, position: &WatchPlace) -> Result<()> {
        let ((table, key), position) = (self.table_and_key(group), position.to_string().into());
        table.put(key.as_bytes(), position, Precondition::None).await.map(drop)
    }

    fn table_and_key(&self, group: &str) -> (Topic, String) {
        let table = Topic::new(self.db.tables().clone(), POSITIONS_TOPIC, Values::Bytes, Vec::new());
        (table, format!("{}/{group}", self.name()))
    }
}
