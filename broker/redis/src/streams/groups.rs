//! The consumer groups of a stream, in its [`StreamMetadataMap`]. Numbers are big-endian, and `G` is a group's number.
//!
//! | Key | Value |
//! |---|---|
//! | 0 (8 bytes), `g`, group name | `G` (8), last delivered id (16), entries read or -1 (8) |
//! | 0 (8 bytes), `d`, `G` | none: the group was destroyed, and some of its keys are left |
//! | `G`, `c`, consumer name | time last seen (8) |
//! | `G`, `p`, id | delivery time (8), delivery count (8), consumer name |
//! | `G`, `o`, length (2) and name of the consumer, id | none |
//!
//! Invariant: a pending entry has one `p` key, and one `o` key for its consumer. So both lists are counted and searched in logarithmic time.

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};

use super::id::{self, Id};
use super::limit_ranks;
use crate::collection::{CORRUPT, Collection, StreamMetadataMap};
use crate::rows::{Done, Halt, Rows};

const GROUP_KEY_PREFIX: &[u8] = b"\0\0\0\0\0\0\0\0g";
const DESTROYED_GROUP_PREFIX: &[u8] = b"\0\0\0\0\0\0\0\0d";
/// Maximum length of a group or consumer name. Several must fit in one page.
const MAX_NAME_BYTES: usize = 4 << 10;
/// Each write removes up to this many keys of a destroyed group.
const CLEANUP_KEYS_PER_WRITE: u64 = 2_000;
/// Pending entries read at a time.
pub(super) const PENDING_READ_CHUNK: u64 = 1_000;

pub(super) struct Group {
    pub(super) name: Bytes,
    number: u64,
    pub(super) last_delivered: Id,
    pub(super) entries_read: Option<i64>,
}

impl Group {
    fn decode(name: Bytes, mut value: Bytes) -> Result<Self, Halt> {
        if value.len() != 32 {
            return Err(CORRUPT.into());
        }
        Ok(Group {
            name,
            number: value.get_u64(),
            last_delivered: value.get_u128(),
            entries_read: Some(value.get_i64()).filter(|read| *read >= 0),
        })
    }

    fn key(&self, tag: u8, rest: &[u8]) -> Vec<u8> {
        [&self.number.to_be_bytes()[..], &[tag], rest].concat()
    }

    /// The key prefix of the group's pending list, or of one consumer's.
    fn pending_prefix(&self, consumer: Option<&[u8]>) -> Vec<u8> {
        match consumer {
            // Clamping the length is safe, because no existing consumer has such a long name.
            Some(name) => self.key(b'o', &[&(name.len().min(0xFFFF) as u16).to_be_bytes(), name].concat()),
            None => self.key(b'p', b""),
        }
    }

    fn pending_key(&self, consumer: Option<&[u8]>, id: Id) -> Vec<u8> {
        let mut key = self.pending_prefix(consumer);
        key.put_u128(id);
        key
    }
}

/// An entry that was delivered and not acknowledged.
pub(super) struct PendingEntry {
    pub(super) id: Id,
    pub(super) consumer: Bytes,
    pub(super) delivered_ms: i64,
    pub(super) deliveries: i64,
}

impl PendingEntry {
    fn decode(id: Id, mut value: Bytes) -> Result<Self, Halt> {
        Ok(PendingEntry {
            id,
            delivered_ms: value.try_get_i64().map_err(|_| CORRUPT)?,
            deliveries: value.try_get_i64().map_err(|_| CORRUPT)?,
            consumer: value,
        })
    }

    pub(super) fn idle_ms(&self, now_ms: i64) -> i64 {
        now_ms.saturating_sub(self.delivered_ms).max(0)
    }
}

/// The groups of one stream, while a command works on them.
pub(super) struct Groups(StreamMetadataMap);

impl Groups {
    pub(super) fn open(rows: &mut dyn Rows, stream: &Collection) -> Result<Self, Halt> {
        stream.open_stream_metadata(rows).map(Groups)
    }

    pub(super) fn save(mut self, rows: &mut dyn Rows) -> Done {
        if self.0.has_changed() {
            self.purge_destroyed_group(rows)?;
        }
        self.0.save(rows)
    }

    fn purge_destroyed_group(&mut self, rows: &mut dyn Rows) -> Done {
        let destroyed = self.0.prefix_ranks(rows, DESTROYED_GROUP_PREFIX)?;
        let Some((key, _)) = self.0.entries(rows, limit_ranks(destroyed, 1))?.pop() else {
            return Ok(());
        };
        let left = self
            .0
            .prefix_ranks(rows, key.get(DESTROYED_GROUP_PREFIX.len()..).ok_or(CORRUPT)?)?;
        self.0.remove(rows, limit_ranks(left.clone(), CLEANUP_KEYS_PER_WRITE))?;
        if left.end - left.start <= CLEANUP_KEYS_PER_WRITE {
            self.0.put(rows, &key, None)?;
        }
        Ok(())
    }

    pub(super) fn get(&self, rows: &mut dyn Rows, name: &Bytes) -> Result<Option<Group>, Halt> {
        let value = self.0.get(rows, &[GROUP_KEY_PREFIX, name].concat())?;
        value.map(|value| Group::decode(name.clone(), value)).transpose()
    }

    /// All groups, sorted by name.
    pub(super) fn all(&self, rows: &mut dyn Rows) -> Result<Vec<Group>, Halt> {
        let found = self.scan_prefix(rows, GROUP_KEY_PREFIX)?.into_iter();
        found.map(|(name, value)| Group::decode(name, value)).collect()
    }

    /// The entries whose keys start with `prefix`, with the prefix stripped.
    fn scan_prefix(&self, rows: &mut dyn Rows, prefix: &[u8]) -> Result<Vec<(Bytes, Bytes)>, Halt> {
        let ranks = self.0.prefix_ranks(rows, prefix)?;
        let strip = |(key, value): (Bytes, Bytes)| match key.starts_with(prefix) {
            true => Ok((key.slice(prefix.len()..), value)),
            false => Err(CORRUPT.into()),
        };
        self.0.entries(rows, ranks)?.into_iter().map(strip).collect()
    }

    /// Allocates a group. It is not stored until [`Groups::update`] is called.
    pub(super) fn new_group(&mut self, name: &Bytes) -> Result<Group, Halt> {
        check_name(name)?;
        Ok(Group {
            name: name.clone(),
            number: self.0.allocate_sequence_number(),
            last_delivered: 0,
            entries_read: None,
        })
    }

    pub(super) fn update(&mut self, rows: &mut dyn Rows, group: &Group) -> Done {
        let mut value = Vec::new();
        value.put_u64(group.number);
        value.put_u128(group.last_delivered);
        value.put_i64(group.entries_read.unwrap_or(-1));
        self.0
            .put(rows, &[GROUP_KEY_PREFIX, &group.name].concat(), Some(&value))
            .map(drop)
    }

    pub(super) fn destroy(&mut self, rows: &mut dyn Rows, group: &Group) -> Done {
        self.0.put(rows, &[GROUP_KEY_PREFIX, &group.name].concat(), None)?;
        let marker = [DESTROYED_GROUP_PREFIX, &group.number.to_be_bytes()].concat();
        self.0.put(rows, &marker, Some(b"")).map(drop)
    }

    /// The names of a group's consumers in order, each with the time when it was last seen.
    pub(super) fn consumers(&self, rows: &mut dyn Rows, group: &Group) -> Result<Vec<(Bytes, i64)>, Halt> {
        let decode = |(name, mut seen): (Bytes, Bytes)| Ok((name, seen.try_get_i64().map_err(|_| CORRUPT)?));
        self.scan_prefix(rows, &group.key(b'c', b""))?
            .into_iter()
            .map(decode)
            .collect()
    }

    pub(super) fn has_consumer(&self, rows: &mut dyn Rows, group: &Group, name: &[u8]) -> Result<bool, Halt> {
        Ok(self.0.get(rows, &group.key(b'c', name))?.is_some())
    }

    /// Updates a consumer's last-seen time, creating the consumer if necessary.
    pub(super) fn touch_consumer(&mut self, rows: &mut dyn Rows, group: &Group, name: &[u8]) -> Done {
        check_name(name)?;
        let now = rows.now_ms().to_be_bytes();
        self.0.put(rows, &group.key(b'c', name), Some(&now)).map(drop)
    }

    /// Deletes a consumer and its pending entries. Returns the number of entries.
    pub(super) fn delete_consumer(&mut self, rows: &mut dyn Rows, group: &Group, name: &[u8]) -> Result<u64, Halt> {
        self.0.put(rows, &group.key(b'c', name), None)?;
        let count = self.pending_count(rows, group, Some(name))?;
        for _ in 0..count.div_ceil(PENDING_READ_CHUNK) {
            let ranks = limit_ranks(
                self.0.prefix_ranks(rows, &group.pending_prefix(Some(name)))?,
                PENDING_READ_CHUNK,
            );
            let owned = self.0.entries(rows, ranks.clone())?;
            self.0.remove(rows, ranks)?;
            for (key, _) in owned {
                self.0
                    .put(rows, &group.pending_key(None, id_from_key_suffix(&key)), None)?;
            }
        }
        Ok(count)
    }

    pub(super) fn pending_count(
        &self,
        rows: &mut dyn Rows,
        group: &Group,
        consumer: Option<&[u8]>,
    ) -> Result<u64, Halt> {
        let ranks = self.0.prefix_ranks(rows, &group.pending_prefix(consumer))?;
        Ok(ranks.end - ranks.start)
    }

    /// The ranks of the group's or a consumer's pending entries in `lowest..=highest`. Any change to the map
    /// invalidates them.
    pub(super) fn pending_ranks(
        &self,
        rows: &mut dyn Rows,
        group: &Group,
        consumer: Option<&[u8]>,
        (lowest, highest): (Id, Id),
    ) -> Result<Range<u64>, Halt> {
        let start = self.0.rank(rows, &group.pending_key(consumer, lowest))?;
        let end = self.0.prefix_ranks(rows, &group.pending_key(consumer, highest))?.end;
        Ok(start..end.max(start))
    }

    /// Reads the pending entries at ranks from [`Groups::pending_ranks`].
    pub(super) fn pending_at(
        &self,
        rows: &mut dyn Rows,
        group: &Group,
        ranks: Range<u64>,
    ) -> Result<Vec<PendingEntry>, Halt> {
        let mut found = Vec::new();
        for (key, value) in self.0.entries(rows, ranks)? {
            found.push(match value.is_empty() {
                true => self.pending(rows, group, id_from_key_suffix(&key))?.ok_or(CORRUPT)?,
                false => PendingEntry::decode(id_from_key_suffix(&key), value)?,
            });
        }
        Ok(found)
    }

    pub(super) fn pending(&self, rows: &mut dyn Rows, group: &Group, id: Id) -> Result<Option<PendingEntry>, Halt> {
        let value = self.0.get(rows, &group.pending_key(None, id))?;
        value.map(|value| PendingEntry::decode(id, value)).transpose()
    }

    /// Inserts or replaces a pending entry. Call [`Groups::touch_consumer`] for its consumer first.
    pub(super) fn set_pending(&mut self, rows: &mut dyn Rows, group: &Group, pending: &PendingEntry) -> Done {
        let (id, mut value) = (pending.id, Vec::new());
        value.put_i64(pending.delivered_ms);
        value.put_i64(pending.deliveries);
        value.put_slice(&pending.consumer);
        if let Some(previous) = self.0.put(rows, &group.pending_key(None, id), Some(&value))? {
            let owner = PendingEntry::decode(id, previous)?.consumer;
            if owner == pending.consumer {
                return Ok(());
            }
            self.0.put(rows, &group.pending_key(Some(&owner), id), None)?;
        }
        let owned = group.pending_key(Some(&pending.consumer), id);
        self.0.put(rows, &owned, Some(b"")).map(drop)
    }

    /// Removes an entry from the pending list. Returns whether it was there.
    pub(super) fn acknowledge(&mut self, rows: &mut dyn Rows, group: &Group, id: Id) -> Result<bool, Halt> {
        let Some(value) = self.0.put(rows, &group.pending_key(None, id), None)? else {
            return Ok(false);
        };
        let owner = PendingEntry::decode(id, value)?.consumer;
        self.0
            .put(rows, &group.pending_key(Some(&owner), id), None)
            .map(|_| true)
    }
}

fn id_from_key_suffix(key: &[u8]) -> Id {
    id::decode(&key[key.len().saturating_sub(size_of::<Id>())..])
}

fn check_name(name: &[u8]) -> Done {
    match name.len() <= MAX_NAME_BYTES {
        true => Ok(()),
        false => Err("ERR the name of a consumer group or consumer exceeds 4 KiB".into()),
    }
}
