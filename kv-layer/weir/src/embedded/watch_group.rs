//! The committed positions of watcher groups. Without a broker there is no coordinator of groups, so their places are rows of a
//! table.

use model::{Precondition, Result, Values, WatchPlace};
use tables::Topic;

use super::Table;

/// It is made by the first confirmation. A key is `TOPIC/GROUP`, a value the place as text.
const PLACES: &str = "_weir_watches";

impl Table {
    pub(crate) async fn confirmed(&self, group: &str) -> Result<Option<WatchPlace>> {
        let (places, key) = self.row_of(group);
        let row = places.get(key.as_bytes()).await?;
        row.map(|row| String::from_utf8_lossy(&row.value).parse()).transpose()
    }

    pub(crate) async fn confirm(&self, group: &str, place: &WatchPlace) -> Result<()> {
        let ((places, key), place) = (self.row_of(group), place.to_string().into());
        places.put(key.as_bytes(), place, Precondition::None).await.map(drop)
    }

    fn row_of(&self, group: &str) -> (Topic, String) {
        let places = Topic::new(self.db.tables().clone(), PLACES, Values::Bytes, Vec::new());
        (places, format!("{}/{group}", self.name()))
    }
}
