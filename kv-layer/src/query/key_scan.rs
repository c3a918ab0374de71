//! Pages through the keys of a topic in hash order.
//!
//! Invariant: a key's position in this order never changes, so a key that exists throughout is returned exactly once.
//!
//! The cursor is a number, and survives a restart:
//!
//! ```text
//! 12 partition │ 6 shard │ 46 high bits of the hash: from here on the next page looks
//! ```

use std::sync::Arc;

use bytes::Bytes;
use model::{Error, Result};

use crate::store::SHARDS;
use crate::table::Table;
use crate::topic::Topic;

/// Bits of a hash in a cursor, and of a shard's number.
const HASH_BITS: u32 = 46;
const SHARD_BITS: u32 = SHARDS.ilog2();
/// To find a page one part of the table is looked through. So a page has at least this share of it.
const LEAST_SHARE: usize = 256;

/// A page of keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Keys {
    /// The keys.
    pub keys: Vec<Bytes>,
    /// Where the next page begins; 0 behind the last one.
    pub next: u64,
}

impl Topic {
    /// About `count` keys from `cursor` on, which is 0 or the `next` of another page. There may be none in a page, and more to
    /// come. It may wait for the disk.
    pub async fn keys(&self, cursor: u64, count: usize) -> Result<Keys> {
        page(&self.caught_up().await?, cursor, count)
    }
}

pub(crate) fn page(tables: &[Arc<Table>], cursor: u64, count: usize) -> Result<Keys> {
    let mut number = (cursor >> (HASH_BITS + SHARD_BITS)) as usize;
    let mut shard = (cursor >> HASH_BITS) as usize % SHARDS;
    let mut from = cursor & ((1 << HASH_BITS) - 1);
    let mut keys = Vec::new();
    while let Some(table) = tables.get(number) {
        if number >> (u64::BITS - HASH_BITS - SHARD_BITS) > 0 {
            return Err(Error::invalid(
                "the table has too many partitions for a numeric scan cursor",
            ));
        }
        if (shard, from) == (0, 0) {
            table.apply_to(table.reader.high_watermark().offset)?;
        }
        let wanted = count.saturating_sub(keys.len()).max(1);
        let (hashes, next) = table
            .keydir
            .in_order(shard, u64::BITS - HASH_BITS, from, wanted, LEAST_SHARE);
        for hash in hashes {
            // It may have been deleted since.
            let row = table.unless_over(hash, table.stored(hash)?)?;
            keys.extend(row.map(|row| table.shown(row).key));
        }
        (number, shard, from) = match next {
            Some(next) => (number, shard, next),
            None if shard + 1 < SHARDS => (number, shard + 1, 0),
            None => (number + 1, 0, 0),
        };
        if keys.len() >= count {
            break;
        }
    }
    let next = match number < tables.len() {
        true => (number as u64) << (HASH_BITS + SHARD_BITS) | (shard as u64) << HASH_BITS | from,
        false => 0,
    };
    Ok(Keys { keys, next })
}
