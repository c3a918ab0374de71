//! Decompressed record batches of all tables, so that reading a row does not decompress its batch again.
//!
//! Invariant: an entry is returned only for the segment file that it was read from. A record that compaction has removed is therefore
//! never found here.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use model::Result;
use parking_lot::RwLock;
use storage::compression::decompress;
use storage::disk::DiskFile;
use storage::record_batch::{BatchHeader, HEADER_LEN, KeyedRecords};

use crate::store::unavailable;

/// The memory overhead of an entry, excluding its records.
const ENTRY_OVERHEAD_BYTES: usize = 256;

/// Identifies a table in the cache.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CacheOwner(u64);

/// A cache with second-chance (CLOCK) eviction. A hit takes only a read lock.
#[derive(Default)]
pub(crate) struct BatchCache {
    entries: RwLock<Entries>,
    bytes: AtomicUsize,
    owners: AtomicU64,
}

#[derive(Default)]
struct Entries {
    /// By owner and last offset.
    batches: BTreeMap<(CacheOwner, i64), Arc<DecompressedBatch>>,
    /// The keys of `batches`, the next candidate for eviction first.
    queue: VecDeque<(CacheOwner, i64)>,
}

/// The records of one batch, with an index by offset.
pub(crate) struct DecompressedBatch {
    file: Weak<dyn DiskFile>,
    header: BatchHeader,
    records: Box<[u8]>,
    /// The offset delta and start of each record.
    index: Box<[(i32, u32)]>,
    was_read: AtomicBool,
}

impl BatchCache {
    pub(crate) fn new_owner(&self) -> CacheOwner {
        CacheOwner(self.owners.fetch_add(1, Ordering::Relaxed))
    }

    /// The memory that the entries take.
    #[inline]
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// The batch of `file` whose offsets include `offset`.
    #[inline]
    pub(crate) fn get(
        &self,
        owner: CacheOwner,
        file: &Arc<dyn DiskFile>,
        offset: i64,
    ) -> Option<Arc<DecompressedBatch>> {
        let entries = self.entries.read();
        let (_, batch) = entries.batches.range((owner, offset)..(owner, i64::MAX)).next()?;
        if batch.header.base_offset > offset || !std::ptr::addr_eq(batch.file.as_ptr(), Arc::as_ptr(file)) {
            return None;
        }
        batch.was_read.store(true, Ordering::Relaxed);
        Some(batch.clone())
    }

    /// Adds a batch, after evicting others to stay within `capacity` bytes. A larger batch becomes the only entry.
    pub(crate) fn insert(&self, owner: CacheOwner, batch: Arc<DecompressedBatch>, capacity: usize) {
        self.shrink_to(capacity.saturating_sub(batch.size()));
        let (mut entries, key) = (self.entries.write(), (owner, batch.header.last_offset()));
        self.bytes.fetch_add(batch.size(), Ordering::Relaxed);
        match entries.batches.insert(key, batch) {
            Some(replaced) => self.release_memory(&replaced),
            None => entries.queue.push_back(key),
        }
    }

    /// Evicts batches until the rest take at most `capacity` bytes.
    pub(crate) fn shrink_to(&self, capacity: usize) {
        if self.bytes() <= capacity {
            return;
        }
        let Entries { batches, queue } = &mut *self.entries.write();
        while self.bytes() > capacity
            && let Some(key) = queue.pop_front()
        {
            if batches[&key].was_read.swap(false, Ordering::Relaxed) {
                queue.push_back(key);
            } else if let Some(evicted) = batches.remove(&key) {
                self.release_memory(&evicted);
            }
        }
    }

    /// Frees the batches of a table that end within `offsets`.
    pub(crate) fn remove(&self, owner: CacheOwner, offsets: Range<i64>) {
        let keys = (owner, offsets.start)..(owner, offsets.end);
        if self.entries.read().batches.range(keys.clone()).next().is_none() {
            return;
        }
        let mut entries = self.entries.write();
        entries.queue.retain(|key| !keys.contains(key));
        let removed: Vec<_> = entries.batches.extract_if(keys, |_, _| true).collect();
        removed.iter().for_each(|(_, batch)| self.release_memory(batch));
        // Freeing gigabytes must not block readers.
        drop(entries);
    }

    fn release_memory(&self, batch: &DecompressedBatch) {
        self.bytes.fetch_sub(batch.size(), Ordering::Relaxed);
    }
}

impl DecompressedBatch {
    /// Decompresses a batch that was read from `file`.
    pub(crate) fn new(file: &Arc<dyn DiskFile>, header: &BatchHeader, batch: &[u8], max_bytes: usize) -> Result<Self> {
        let records = decompress_records(header, batch, max_bytes.min(u32::MAX as usize))?;
        let index = KeyedRecords::new(header, &records).map(|record| {
            let record = record.map_err(unavailable)?;
            Ok((record.offset_delta, record.start as u32))
        });
        Ok(DecompressedBatch {
            file: Arc::downgrade(file),
            header: *header,
            index: index.collect::<Result<_>>()?,
            records: records.into(),
            was_read: AtomicBool::new(false),
        })
    }

    /// The bytes of the record at `offset`, unless compaction has removed it.
    #[inline]
    pub(crate) fn record(&self, offset: i64) -> Option<&[u8]> {
        let delta = i32::try_from(offset - self.header.base_offset).ok()?;
        let found = match self.index.get(usize::try_from(delta).ok()?) {
            // If the batch has no offset gaps, a record's offset delta is its position in `index`.
            Some((found, _)) if *found == delta => delta as usize,
            _ => self.index.binary_search_by_key(&delta, |(delta, _)| *delta).ok()?,
        };
        let next = self.index.get(found + 1);
        let end = next.map_or(self.records.len(), |(_, start)| *start as usize);
        Some(&self.records[self.index[found].1 as usize..end])
    }

    fn size(&self) -> usize {
        ENTRY_OVERHEAD_BYTES + self.records.len() + size_of_val(&*self.index)
    }
}

/// The records of a compressed batch.
pub(crate) fn decompress_records(header: &BatchHeader, batch: &[u8], max_bytes: usize) -> Result<Vec<u8>> {
    // A batch that compaction has emptied may not even have an empty stream.
    if header.record_count == 0 {
        return Ok(Vec::new());
    }
    let codec = header.attributes.codec().map_err(unavailable)?;
    decompress(codec, &batch[HEADER_LEN..header.size()], max_bytes).map_err(unavailable)
}
