//! A replica's in-memory state for a view partition, apart from the rows. Like the table, it is rebuilt from the
//! committed log.

use std::collections::HashMap;

use foldhash::fast::RandomState;
use twox_hash::XxHash3_128;

use crate::entry::Entry;
use crate::packed_map::PackedMap;
use crate::pseudonym::Pseudonyms;
use crate::ranks::Ranks;
use crate::stamp::Stamp;
use crate::tally::Tally;
use crate::varint::{get_optional, put_optional};
use crate::{CHECKPOINT_KEY, Checkpoint, FormatError, Mapper};

/// The record header that holds a row's ordering stamp, a group's aggregate state, or the checkpoint.
pub const STATE_HEADER: &str = "weir.view";
/// With a source key, this forms the key of a state record, which holds the entry of a row that the view does not show.
pub const STATE_KEY_PREFIX: &[u8] = b"__weir_view_state/";

/// A group's key is replaced by a hash of this length, unless it is shorter.
const GROUP_HASH_BYTES: usize = 12;
/// Stamps are split into this many maps, so that growing one takes little time and memory.
const SHARDS: usize = 64;
/// The number of stamps that are inserted together, so that their cache misses overlap.
const MAX_QUEUED_STAMPS: usize = 64;

/// A record of a view's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ViewRecord<'a> {
    pub key: &'a [u8],
    /// The row, or `None` for a tombstone.
    pub value: Option<&'a [u8]>,
    /// The value of [`STATE_HEADER`]. The tombstone of a group has none, nor has a row that a claim derives.
    pub header: Option<&'a [u8]>,
}

/// A view partition's last checkpoint, and its per-key state: ordering stamps, entries and running aggregates.
#[derive(Debug)]
pub struct State {
    row_header: RowHeader,
    keeps_entries: bool,
    /// Set if the stamps of excluded keys are stored under other names.
    pseudonyms: Option<Pseudonyms>,
    /// Keeps producers from choosing keys whose hashes collide.
    seed: u64,
    /// Indexed by key hash. Deleted keys keep their stamp, so that an older record cannot recreate the row.
    stamps: Vec<HashMap<u128, PackedStamp, RandomState>>,
    /// The latest stamps, oldest first, which override `stamps`. Empty after a checkpoint.
    queued_stamps: Vec<(u128, PackedStamp)>,
    /// By source key: the optional offset of its state record, and its entry. A key with an entry is not in `stamps`.
    entries: PackedMap,
    pub(crate) ranks: Ranks,
    /// Packed tallies or encoded totals.
    groups: PackedMap,
    /// The end of each group's window, followed by its key.
    windows: PackedMap,
    checkpoint: Option<Checkpoint>,
    has_rows_after_checkpoint: bool,
}

/// What the header of a view's row holds.
#[derive(Debug, Clone, Copy)]
enum RowHeader {
    Stamp,
    Entry,
    Group,
    Nothing,
}

/// A [`Stamp`] in 16 bytes, with the age of its tombstone.
#[derive(Debug, Clone, Copy)]
struct PackedStamp {
    timestamp: i64,
    partition: i32,
    /// When the tombstone was appended, rounded up to seconds; `u32::MAX` for a row.
    deleted_s: u32,
}

impl PackedStamp {
    fn is_row(&self) -> bool {
        self.deleted_s == u32::MAX
    }
}

/// Whether a record of a view's log is a checkpoint or a state record.
pub fn is_reserved_key(key: &[u8]) -> bool {
    key == CHECKPOINT_KEY || key.starts_with(STATE_KEY_PREFIX)
}

pub(crate) fn state_key(source_key: &[u8]) -> Vec<u8> {
    [STATE_KEY_PREFIX, source_key].concat()
}

impl State {
    /// The state of a version-1 view's empty log. `seed` should be random.
    pub fn new(is_aggregate: bool, seed: u64) -> Self {
        State {
            row_header: if is_aggregate {
                RowHeader::Group
            } else {
                RowHeader::Stamp
            },
            keeps_entries: false,
            pseudonyms: None,
            seed,
            stamps: vec![HashMap::default(); SHARDS],
            queued_stamps: Vec::new(),
            entries: PackedMap::default(),
            ranks: Ranks::default(),
            groups: PackedMap::default(),
            windows: PackedMap::default(),
            checkpoint: None,
            has_rows_after_checkpoint: false,
        }
    }

    /// Like [`Self::new`], for a view of any version.
    pub fn for_view(mapper: &Mapper, seed: u64) -> Self {
        let mut state = State::new(mapper.definition().is_aggregate(), seed);
        state.keeps_entries = mapper.keeps_entries;
        state.pseudonyms = mapper.pseudonyms;
        state.ranks.first_slot = mapper.measures.iter().take_while(|it| !it.is_extreme()).count();
        state.row_header = match state.row_header {
            RowHeader::Stamp if mapper.definition().retracts() => RowHeader::Nothing,
            RowHeader::Stamp if mapper.keeps_entries => RowHeader::Entry,
            other => other,
        };
        state
    }

    /// Applies the next committed record, which was appended at `appended_ms`.
    pub fn apply(&mut self, record: ViewRecord<'_>, appended_ms: i64) -> Result<(), FormatError> {
        self.apply_at(record, 0, appended_ms)
    }

    /// Like [`Self::apply`], and keeps the record's offset for [`Self::state_record_offset`].
    pub fn apply_at(&mut self, record: ViewRecord<'_>, offset: i64, appended_ms: i64) -> Result<(), FormatError> {
        let header = || {
            let missing = || FormatError("a record was not written by the view".to_owned());
            record.header.ok_or_else(missing)
        };
        self.has_rows_after_checkpoint = true;
        if record.key == CHECKPOINT_KEY {
            self.checkpoint = Some(Checkpoint::decode(header()?)?);
            self.has_rows_after_checkpoint = false;
            self.flush_stamps();
            return Ok(());
        }
        let (key, offset, kind) = match record.key.strip_prefix(STATE_KEY_PREFIX) {
            Some(source_key) if self.keeps_entries => (source_key, Some(offset), RowHeader::Entry),
            _ => (record.key, None, self.row_header),
        };
        match (kind, record.value) {
            (RowHeader::Nothing, _) => Ok(()),
            (RowHeader::Group, None) => self.remove_group(key),
            (RowHeader::Group, Some(_)) => self.put_group(key, header()?),
            (RowHeader::Entry, Some(_)) => self.put_entry(key, offset, header()?),
            (RowHeader::Stamp, Some(_)) => self.put_stamp(key, header()?, None),
            (RowHeader::Entry | RowHeader::Stamp, None) => {
                self.replace_entry(key, None);
                self.put_stamp(key, header()?, Some(appended_ms))
            }
        }
    }

    /// The offset of the current state record with this key. The table does not index such records.
    pub fn state_record_offset(&self, key: &[u8]) -> Option<i64> {
        unpack_entry(self.entries.get(key.strip_prefix(STATE_KEY_PREFIX)?)?).0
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
        let is_kept = |slot: &PackedStamp| slot.is_row() || i64::from(slot.deleted_s) * 1000 > before_ms;
        self.flush_stamps();
        self.queued_stamps.shrink_to_fit();
        for shard in &mut self.stamps {
            shard.retain(|_, slot| is_kept(slot));
            shard.shrink_to(shard.len() * 2);
        }
    }

    /// The approximate memory in use.
    pub fn bytes(&self) -> usize {
        self.stamps.iter().map(map_bytes).sum::<usize>()
            + self.entries.bytes()
            + self.ranks.bytes()
            + self.groups.bytes()
            + self.windows.bytes()
    }

    /// The stamp of a key that has no entry.
    pub(crate) fn stamp(&self, key: &[u8]) -> Option<Stamp> {
        let unpack = |slot: &PackedStamp| Stamp {
            timestamp: slot.timestamp,
            partition: slot.partition,
        };
        let own = self.packed_stamp(key);
        let Some(pseudonyms) = self.pseudonyms.filter(|_| !own.is_some_and(PackedStamp::is_row)) else {
            return own.map(unpack);
        };
        let pseudonym = pseudonyms.state_key(key);
        let start = if self.keeps_entries { STATE_KEY_PREFIX.len() } else { 0 };
        own.map(unpack).max(self.packed_stamp(&pseudonym[start..]).map(unpack))
    }

    /// Whether a latest-value view that does not retract has a row with this key.
    pub(crate) fn shows(&self, key: &[u8]) -> bool {
        match self.keeps_entries {
            true => self.entries.get(key).is_some_and(|it| unpack_entry(it).0.is_none()),
            false => self.packed_stamp(key).is_some_and(PackedStamp::is_row),
        }
    }

    pub(crate) fn entry(&self, source_key: &[u8]) -> Option<Entry<'_>> {
        Some(unpack_entry(self.entries.get(source_key)?).1)
    }

    pub(crate) fn entries_from<'s>(&'s self, start: &[u8]) -> impl Iterator<Item = (&'s [u8], Entry<'s>)> {
        self.entries.ascending(start).map(|(key, it)| (key, unpack_entry(it).1))
    }

    pub(crate) fn group(&self, key: &[u8]) -> Option<&[u8]> {
        self.groups.get(&self.group_id(key))
    }

    /// The keys of the windows that end at or before the horizon.
    pub(crate) fn expired_window_keys(&self, horizon_ms: i64) -> impl Iterator<Item = &[u8]> {
        let horizon = window_key(horizon_ms, &[]);
        let windows = self.windows.ascending(&[]).map(|it| it.0.split_at(size_of::<i64>()));
        windows.take_while(move |(end, _)| **end <= *horizon).map(|it| it.1)
    }

    fn packed_stamp(&self, key: &[u8]) -> Option<&PackedStamp> {
        let hash = self.hash(key);
        let queued = self.queued_stamps.iter().rfind(|it| it.0 == hash).map(|it| &it.1);
        queued.or_else(|| self.stamps[shard_index(hash)].get(&hash))
    }

    fn put_stamp(&mut self, key: &[u8], header: &[u8], deleted_ms: Option<i64>) -> Result<(), FormatError> {
        let Stamp { timestamp, partition } = Stamp::decode(header)?;
        let deleted_s = deleted_ms.and_then(|ms| u32::try_from(ms / 1000 + 1).ok());
        let slot = PackedStamp {
            timestamp,
            partition,
            deleted_s: deleted_s.unwrap_or(u32::MAX),
        };
        self.queued_stamps.push((self.hash(key), slot));
        if self.queued_stamps.len() == MAX_QUEUED_STAMPS {
            self.flush_stamps();
        }
        Ok(())
    }

    fn flush_stamps(&mut self) {
        for (hash, slot) in self.queued_stamps.drain(..) {
            self.stamps[shard_index(hash)].insert(hash, slot);
        }
    }

    fn put_entry(&mut self, key: &[u8], offset: Option<i64>, header: &[u8]) -> Result<(), FormatError> {
        if let Some(member) = Entry::decode(header)?.member {
            self.ranks.apply(member, 1);
        }
        let (mut packed, hash) = (Vec::with_capacity(header.len() + 8), self.hash(key));
        put_optional(&mut packed, offset);
        packed.extend_from_slice(header);
        self.replace_entry(key, Some(&packed));
        self.flush_stamps();
        self.stamps[shard_index(hash)].remove(&hash);
        Ok(())
    }

    fn replace_entry(&mut self, key: &[u8], packed: Option<&[u8]>) {
        let old = self.entries.set(key, packed);
        if let Some(member) = old.as_deref().and_then(|old| unpack_entry(old).1.member) {
            self.ranks.apply(member, -1);
        }
    }

    fn put_group(&mut self, key: &[u8], header: &[u8]) -> Result<(), FormatError> {
        let packed = match header {
            [b'{', ..] => &serde_json::from_slice::<Tally>(header)?.pack(),
            totals => totals,
        };
        let window_end_ms = get_optional(&mut { packed })?;
        if let (None, Some(end_ms)) = (self.groups.set(&self.group_id(key), Some(packed)), window_end_ms) {
            self.windows.set(&window_key(end_ms, key), Some(&[]));
        }
        Ok(())
    }

    fn remove_group(&mut self, key: &[u8]) -> Result<(), FormatError> {
        if let Some(old) = self.groups.set(&self.group_id(key), None)
            && let Some(end_ms) = get_optional(&mut &old[..])?
        {
            self.windows.set(&window_key(end_ms, key), None);
        }
        Ok(())
    }

    fn group_id(&self, key: &[u8]) -> Vec<u8> {
        match key.len() < GROUP_HASH_BYTES {
            true => key.to_vec(),
            false => self.hash(key).to_le_bytes()[..GROUP_HASH_BYTES].to_vec(),
        }
    }

    fn hash(&self, key: &[u8]) -> u128 {
        XxHash3_128::oneshot_with_seed(self.seed, key)
    }
}

fn unpack_entry(mut packed: &[u8]) -> (Option<i64>, Entry<'_>) {
    let offset = get_optional(&mut packed).expect("put_entry encoded the offset");
    (offset, Entry::decode(packed).expect("put_entry validated the entry"))
}

fn window_key(end_ms: i64, key: &[u8]) -> Vec<u8> {
    [&(end_ms ^ i64::MIN).to_be_bytes(), key].concat()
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
