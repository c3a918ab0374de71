//! Writes with ids, and the outcomes of their earlier attempts.

use std::collections::BTreeMap;

use bytes::Bytes;
use model::{Error, Result};
use storage::journal::GroupId;

use super::Topic;
use crate::catalog::Needed;
use crate::store::{EarlierAttempt, WriteId};

impl Topic {
    /// The same for one try of some writes, each with its id, in the order in which they are asked for together. If another try has done
    /// one of them, it and those that go with it are refused ([`WriteId::overtaken`]).
    pub fn with_ids(mut self, ids: Vec<WriteId>) -> Self {
        self.ids = (ids.into(), 0);
        self
    }

    /// The same for the writes behind so many.
    pub fn behind(&self, writes: usize) -> Self {
        let mut topic = self.clone();
        topic.ids.1 += writes;
        topic
    }

    /// The ids of its writes; none where they have none.
    pub fn ids(&self) -> &[WriteId] {
        self.ids.0.get(self.ids.1..).unwrap_or_default()
    }

    /// Those of the writes at these places.
    pub(super) fn ids_at(&self, places: &[usize]) -> Vec<WriteId> {
        places
            .iter()
            .filter_map(|place| self.ids().get(*place).copied())
            .collect()
    }

    /// What other tries have made of its writes, which are of these keys; each with its row's partition.
    pub async fn earlier(&self, keys: &[Bytes]) -> Result<Vec<Option<(i32, EarlierAttempt)>>> {
        let mut found = vec![None; keys.len()];
        if keys.is_empty() || !self.exists().await? {
            return Ok(found);
        }
        let Some((topic_id, layout)) = self.tables.layout_of(&self.name)? else {
            return Ok(found);
        };
        let mut asked: BTreeMap<i32, (Vec<usize>, Vec<_>)> = BTreeMap::new();
        for (place, (key, once)) in keys.iter().zip(self.ids()).enumerate() {
            // What is no key was not written.
            if let Ok(key) = layout.keys.stored(key) {
                let (places, writes) = asked.entry(layout.partition(&key)).or_default();
                places.push(place);
                writes.push((Bytes::copy_from_slice(&key), *once));
            }
        }
        for (partition, (places, writes)) in asked {
            let id = GroupId { topic_id, partition };
            let told = match self.is_distributed {
                true => self.tables.cluster()?.earlier(id, writes).await?,
                false => match self.local(Needed::Keys(keys)).await? {
                    Some(local) if local.layout == layout => local.get(partition)?.earlier(&writes).await?,
                    Some(_) => {
                        return Err(Error::Unavailable(format!(
                            "table {} was just redefined: retry",
                            self.name
                        )));
                    }
                    None => continue,
                },
            };
            for (place, earlier) in places.into_iter().zip(told) {
                found[place] = earlier.map(|earlier| (partition, earlier));
            }
        }
        Ok(found)
    }
}
