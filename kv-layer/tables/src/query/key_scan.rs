//! Pages through the keys of a topic in hash order.
//!
//! Invariant: a key that exists throughout is returned at least once, and exactly once if each partition is read on one replica.
//!
//! The order depends on a node's hash secret, so the cursor identifies the replica. Any other replica restarts the
//! cursor's partition from its beginning. The cursor stays valid across a restart, and is a `u64` with these bit
//! fields:
//!
//! ```text
//! 12 partition │ 6 shard │ 28 high bits of the next hash │ 6 bits that depend on the secret │ 12 low bits of the node id
//! ```

use std::sync::Arc;

use bytes::Bytes;
use model::{Error, Result};

use crate::store::SHARDS;
use crate::table::Table;
use crate::topic::Topic;

/// The widths of a cursor's fields.
const HASH_BITS: u32 = 28;
const SHARD_BITS: u32 = SHARDS.ilog2();
const REPLICA_TAG_BITS: u32 = 18;
const NODE_BITS: u32 = 12;
const PARTITION_SHIFT: u32 = SHARD_BITS + HASH_BITS + REPLICA_TAG_BITS;
/// Each page scans a whole keydir shard, so this limits how often a shard is scanned.
const MAX_PAGES_PER_SHARD: usize = 256;

/// A page of keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Keys {
    pub keys: Vec<Bytes>,
    /// The cursor of the next page, or 0 after the last page.
    pub next: u64,
}

impl Keys {
    /// The partition in which a cursor continues.
    pub fn partition(cursor: u64) -> i32 {
        (cursor >> PARTITION_SHIFT) as i32
    }

    /// Whether this node can continue at a cursor without repeating keys.
    pub fn continues_on(cursor: u64, node: i32) -> bool {
        low_bits(cursor, PARTITION_SHIFT) == 0 || low_bits(cursor ^ node as u64, NODE_BITS) == 0
    }
}

impl Topic {
    /// Returns about `count` keys from `cursor`, which is 0 or the `next` of a previous page. A page may be empty
    /// without being the last. May block on disk reads.
    pub async fn keys(&self, cursor: u64, count: usize) -> Result<Keys> {
        scan_key_page(&self.caught_up_tables().await?, cursor, count)
    }
}

fn low_bits(number: u64, bits: u32) -> u64 {
    number & ((1 << bits) - 1)
}

fn replica_tag(table: &Table) -> u64 {
    let of_secret = u64::from(table.keydir.hash(b"").to_bytes()[0]);
    low_bits(
        of_secret << NODE_BITS | low_bits(table.node.meta().node_id as u64, NODE_BITS),
        REPLICA_TAG_BITS,
    )
}

/// Reads one page of keys. `tables` may lack some partitions: a page ends before a missing partition, and a cursor that
/// points into one continues in the next table.
pub(crate) fn scan_key_page(tables: &[Arc<Table>], cursor: u64, count: usize) -> Result<Keys> {
    let tables = &tables[tables.partition_point(|table| table.partition_index() < Keys::partition(cursor))..];
    let mut keys = Vec::new();
    let Some(first) = tables.first() else {
        return Ok(Keys { keys, next: 0 });
    };
    let (mut number, tag) = (first.partition_index(), replica_tag(first));
    let (mut shard, mut from) = match number == Keys::partition(cursor) && low_bits(cursor, REPLICA_TAG_BITS) == tag {
        true => (
            (cursor >> (HASH_BITS + REPLICA_TAG_BITS)) as usize % SHARDS,
            low_bits(cursor >> REPLICA_TAG_BITS, HASH_BITS),
        ),
        false => (0, 0),
    };
    while let Some(table) = tables
        .get((number - first.partition_index()) as usize)
        .filter(|it| it.partition_index() == number)
    {
        if (shard, from) == (0, 0) {
            table.apply_committed()?;
        }
        let wanted = count.saturating_sub(keys.len()).max(1);
        let (hashes, next) = table
            .keydir
            .page_by_hash(shard, u64::BITS - HASH_BITS, from, wanted, MAX_PAGES_PER_SHARD);
        for hash in hashes {
            // The row may have been deleted meanwhile.
            let row = table.unless_expired(hash, table.stored_row(hash)?)?;
            keys.extend(row.map(|row| table.with_display_key(row).key));
        }
        (number, shard, from) = match next.filter(|next| next >> HASH_BITS == 0) {
            Some(next) => (number, shard, next),
            None if shard + 1 < SHARDS => (number, shard + 1, 0),
            None => (number + 1, 0, 0),
        };
        if keys.len() >= count {
            break;
        }
    }
    let within = ((shard as u64) << HASH_BITS | from) << REPLICA_TAG_BITS;
    let next = match number {
        _ if number >= first.layout.partitions => 0,
        _ if number >> (u64::BITS - PARTITION_SHIFT) > 0 => {
            return Err(Error::invalid(
                "the table has too many partitions for a numeric scan cursor",
            ));
        }
        _ => (number as u64) << PARTITION_SHIFT | if within == 0 { 0 } else { within | tag },
    };
    Ok(Keys { keys, next })
}
