//! A replica's in-memory state for a view partition, apart from the rows. Like the table, it is rebuilt from the
//! committed log.

use std::collections::{BTreeSet, HashMap};

use foldhash::fast::RandomState;
use twox_hash::XxHash3_128;

use crate::stamp::Stamp;
use crate::tally::Tally;
use crate::{CHECKPOINT_KEY, Checkpoint, FormatError};

/// The record header that holds a row's ordering stamp, a group's aggregate state, or the checkpoint.
pub const STATE_HEADER: &str = "weir.view";

/// Stamps and tallies are split into this many maps, so that growing one takes little time and memory.
const SHARDS: usize = 64;

/// A record of a view's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ViewRecord<'a> {
    pub key: &'a [u8],
    /// The row, or `None` for a tombstone.
    pub value: Option<&'a [u8]>,
    /// The value of [`STATE_HEADER`]. The tombstone of an expired window has none.
    pub header: Option<&'a [u8]>,
}

/// A view partition's last checkpoint, and its per-key state: ordering stamps, or running aggregates (tallies).
#[derive(Debug)]
pub struct State {
    is_aggregate: bool,
    /// Keeps producers from choosing keys whose hashes collide.
    seed: u64,
    /// Indexed by key hash. Deleted keys keep their stamp, so that an older record cannot recreate the row.
    stamps: Vec<HashMap<u128, PackedStamp, RandomState>>,
    /// Indexed by key hash. Stored encoded to save memory.
    tallies: Vec<HashMap<u128, Box<[u8]>, RandomState>>,
    /// The keys of `tallies` by the end of their window.
    windows: BTreeSet<(i64, Box<[u8]>)>,
    /// The allocations of the boxes in `tallies` and `windows`.
    heap_bytes: usize,
    checkpoint: Option<Checkpoint>,
    has_rows_after_checkpoint: bool,
}

/// A [`Stamp`] in 16 bytes, with the age of its tombstone.
#[derive(Debug, Clone, Copy)]
struct PackedStamp {
    timestamp: i64,
    partition: i32,
    /// When the tombstone was appended, rounded up to seconds; `u32::MAX` for a row.
    deleted_s: u32,
}

impl State {
    /// The state of an empty log. `seed` should be random.
    pub fn new(is_aggregate: bool, seed: u64) -> Self {
        State {
            is_aggregate,
            seed,
            stamps: vec![HashMap::default(); SHARDS],
            tallies: vec![HashMap::default(); SHARDS],
            windows: BTreeSet::new(),
            heap_bytes: 0,
            checkpoint: None,
            has_rows_after_checkpoint: false,
        }
    }

    /// Applies the next committed record, which was appended at `appended_ms`.
    pub fn apply(&mut self, record: ViewRecord<'_>, appended_ms: i64) -> Result<(), FormatError> {
        let header = || {
            let missing = || FormatError("a record was not written by the view".to_owned());
            record.header.ok_or_else(missing)
        };
        self.has_rows_after_checkpoint = true;
        if record.key == CHECKPOINT_KEY {
            self.checkpoint = Some(Checkpoint::decode(header()?)?);
            self.has_rows_after_checkpoint = false;
        } else if !self.is_aggregate {
            let Stamp { timestamp, partition } = Stamp::decode(header()?)?;
            let deleted_s = u32::try_from(appended_ms / 1000 + 1).ok();
            let slot = PackedStamp {
                timestamp,
                partition,
                deleted_s: deleted_s.filter(|_| record.value.is_none()).unwrap_or(u32::MAX),
            };
            let hash = self.hash(record.key);
            self.stamps[shard_index(hash)].insert(hash, slot);
        } else if record.value.is_some() {
            self.put_tally(record.key, header()?)?;
        } else {
            self.remove_tally(record.key);
        }
        Ok(())
    }

    /// The last checkpoint; `None` for an empty log. Fails if the log does not end with one, because the view cannot continue then.
    pub fn checkpoint(&self) -> Result<Option<&Checkpoint>, FormatError> {
        match self.has_rows_after_checkpoint {
            true => Err(FormatError("the log does not end with a checkpoint".to_owned())),
            false => Ok(self.checkpoint.as_ref()),
        }
    }

    /// Frees the stamps of tombstones that were appended before this time.
    pub fn forget_tombstones(&mut self, before_ms: i64) {
        let is_kept = |slot: &PackedStamp| slot.deleted_s == u32::MAX || i64::from(slot.deleted_s) * 1000 > before_ms;
        for shard in &mut self.stamps {
            shard.retain(|_, slot| is_kept(slot));
            shard.shrink_to(shard.len() * 2);
        }
    }

    /// The approximate memory in use.
    pub fn bytes(&self) -> usize {
        self.stamps.iter().map(map_bytes).sum::<usize>()
            + self.tallies.iter().map(map_bytes).sum::<usize>()
            // Doubled, because ascending inserts leave the B-tree's nodes half full.
            + self.windows.len() * 2 * size_of::<(i64, Box<[u8]>)>()
            + self.heap_bytes
    }

    pub(crate) fn stamp(&self, key: &[u8]) -> Option<Stamp> {
        let hash = self.hash(key);
        let slot = self.stamps[shard_index(hash)].get(&hash)?;
        Some(Stamp {
            timestamp: slot.timestamp,
            partition: slot.partition,
        })
    }

    pub(crate) fn tally(&self, key: &[u8]) -> Option<Tally> {
        let hash = self.hash(key);
        self.tallies[shard_index(hash)]
            .get(&hash)
            .map(|encoded| decode_tally(encoded))
    }

    /// The keys of the windows that end at or before the horizon.
    pub(crate) fn expired_window_keys(&self, horizon_ms: i64) -> impl Iterator<Item = &[u8]> {
        let expired = self.windows.iter().take_while(move |(end_ms, _)| *end_ms <= horizon_ms);
        expired.map(|(_, key)| &**key)
    }

    fn put_tally(&mut self, key: &[u8], encoded: &[u8]) -> Result<(), FormatError> {
        let (tally, hash): (Tally, _) = (serde_json::from_slice(encoded)?, self.hash(key));
        self.heap_bytes += allocation_size(encoded);
        if let Some(old) = self.tallies[shard_index(hash)].insert(hash, encoded.into()) {
            self.heap_bytes -= allocation_size(&old);
        } else if let Some(end_ms) = tally.window_end_ms {
            self.windows.insert((end_ms, key.into()));
            self.heap_bytes += allocation_size(key);
        }
        Ok(())
    }

    fn remove_tally(&mut self, key: &[u8]) {
        let hash = self.hash(key);
        let tallies = &mut self.tallies[shard_index(hash)];
        let Some(old) = tallies.remove(&hash) else { return };
        tallies.shrink_to(tallies.len() * 2);
        self.heap_bytes -= allocation_size(&old);
        if decode_tally(&old)
            .window_end_ms
            .is_some_and(|end_ms| self.windows.remove(&(end_ms, key.into())))
        {
            self.heap_bytes -= allocation_size(key);
        }
    }

    fn hash(&self, key: &[u8]) -> u128 {
        XxHash3_128::oneshot_with_seed(self.seed, key)
    }
}

fn decode_tally(tally: &[u8]) -> Tally {
    serde_json::from_slice(tally).expect("put_tally validated the tally")
}

/// Skewed so that the first shard gets twice the keys of the last. Equal shards would all resize in the same batch, far
/// exceeding the memory limit.
fn shard_index(hash: u128) -> usize {
    let uniform = f64::from(hash as u32) / (f64::from(u32::MAX) + 1.0);
    (uniform * (2.0 + uniform) / 3.0 * SHARDS as f64) as usize
}

/// The memory of a hash map. Its bucket count is the next power of two above its capacity, and each bucket has a
/// control byte.
fn map_bytes<V>(map: &HashMap<u128, V, RandomState>) -> usize {
    match map.capacity() {
        0 => 0,
        capacity => (capacity + 1).next_power_of_two() * (size_of::<(u128, V)>() + 1),
    }
}

/// The allocator has four size classes per power of two, at least 16 bytes apart.
fn allocation_size(bytes: &[u8]) -> usize {
    bytes
        .len()
        .next_multiple_of((bytes.len().next_power_of_two() / 8).max(16))
}
