//! Repeated reads by one key or index value, without planning and without waiting.
//!
//! Invariant: a read returns every row that an ordinary read would, or `None`. It does not report errors: the ordinary read does.

use std::sync::{Arc, Weak};

use futures_util::FutureExt;
use model::{Index, KvRow, Value};

use crate::catalog::Tables;
use crate::store::{IndexKind, Layout};
use crate::table::{ReadBudget, Table};

/// Reads a table whose partitions are all open on a single node. It is valid until the metadata changes.
pub struct PointReader {
    layout: Layout,
    /// An idle reader must not keep a deleted table in memory.
    partitions: Vec<Weak<Table>>,
    index: Option<IndexKind>,
}

impl PointReader {
    /// `index` is the primary key, or an index in its typed form. Returns `None` in a cluster, where a read waits for a barrier.
    pub fn open(tables: &Tables, topic: &str, index: Option<&Index>) -> Option<Self> {
        let layout = (!tables.is_clustered()).then(|| Layout::of(&tables.node.image(), topic))?;
        tables.check_recovered().ok()?;
        let open = tables.tables_if_all_serving(tables.topic_id_of(topic)?, layout.partitions)?;
        let partitions = open.iter().map(|table| table.as_ref().ok().map(Arc::downgrade));
        Some(PointReader {
            partitions: partitions.collect::<Option<_>>()?,
            index: index.map(IndexKind::for_index_fields),
            layout,
        })
    }

    /// The row with this displayed key, if there is one.
    pub fn get(&self, key: &[u8]) -> Option<Vec<KvRow>> {
        let key = self.layout.keys.stored(key).ok()?;
        let table = serving(&self.partitions[self.layout.partition(&key) as usize])?;
        table.released(&key).now_or_never()?.ok()?;
        let is_cached = table.is_nearly_applied() && ReadBudget::default().admits(&table, table.keydir.hash(&key));
        let row = is_cached.then(|| table.get(&key))?.ok()?;
        Some(Vec::from_iter(row.map(|row| table.to_kv(row))))
    }

    /// The rows whose first indexed fields may have these values. The caller must filter them.
    pub fn candidates(&self, values: &[Value]) -> Option<Vec<KvRow>> {
        let Some(kind @ IndexKind::Fields(index)) = &self.index else {
            return None;
        };
        let (range, key) = index.point_lookup(values)?;
        let (ranges, mut rows, mut budget) = ([range], Vec::new(), ReadBudget::default());
        for partition in &self.partitions {
            let table = serving(partition)?;
            table.all_released().now_or_never()?.ok()?;
            let found = table.search_cached(kind, &ranges, key.as_slice(), &mut budget)?;
            rows.extend(found.into_iter().map(|row| table.to_kv(row)));
        }
        Some(rows)
    }
}

fn serving(partition: &Weak<Table>) -> Option<Arc<Table>> {
    let table = partition.upgrade()?;
    let needs_barrier = table.is_replicated() || table.participant.is_some();
    (table.serves() && !needs_barrier && !table.partition.dir().is_blocked()).then_some(table)
}
