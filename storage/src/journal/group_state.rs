//! The in-memory state built by applying journal records.
//!
//! Invariant: the state is the same whether it is built from appends, by replay at startup, or from a rewritten file.

use std::collections::BTreeMap;

use super::record::{
    Anchor, Caching, Checkpoint, CleanedSegment, DecodedRecord, EpochStart, GroupId, HardState, Home, NodeRecord,
    RaftEntry, Record, SyncedMark, decode,
};

/// A rewrite splits the live state into frames of about this size.
const REWRITE_FRAME_BYTES: usize = 1 << 20;

/// The state of one group.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct GroupState {
    /// Term and vote.
    pub hard_state: HardState,
    /// Non-data Raft entries, ordered by index. The indexes between them belong to batches in the segments.
    pub entries: Vec<RaftEntry>,
    /// The last checkpoint. Each anchor carries a commit and an applied index as well, which may be newer.
    pub checkpoint: Option<Checkpoint>,
    /// The anchors by their segment's base offset.
    pub anchors: BTreeMap<i64, Anchor>,
    /// How far the segments are synced.
    pub synced_mark: Option<SyncedMark>,
    /// The requested log start offset, if any: see [`Record::StartOffset`].
    pub start_offset: Option<i64>,
    /// The compacted segments, by base offset. These are all segments below the first anchor.
    pub cleaned: BTreeMap<i64, CleanedSegment>,
    /// Base offset of a cleaned segment whose swap may be incomplete.
    pub replacing: Option<i64>,
    /// The first offset that has not been compacted.
    pub dirty_from: Option<i64>,
    /// A snapshot from another replica is being installed, and its files may still be in the staging directory.
    pub is_installing: bool,
    /// Start offsets of the terms in the cleaned segments, whose Raft entries have been dropped.
    pub epochs: Vec<EpochStart>,
    /// The Raft member id that owns this state, if recorded.
    pub member: Option<u64>,
    /// Whether acknowledged entries may have been lost. `None` if the replica never acknowledged before syncing.
    pub caching: Option<Caching>,
    /// The log directory that holds the group's log.
    pub home: Home,
}

impl GroupState {
    /// Whether the log must still be empty, because no batch is written before the journal has a term.
    pub fn is_blank(&self) -> bool {
        self.hard_state.term == 0 && self.synced_mark.is_none()
    }

    /// The [`Record::Home`] for this group, or `None` if it is in the default log directory.
    pub fn home_record(&self) -> Option<Record> {
        (self.home != Home::default()).then_some(Record::Home(self.home))
    }

    fn apply(&mut self, record: &Record) {
        match record {
            Record::HardState(hard_state) => self.hard_state = *hard_state,
            Record::Entry(entry) => {
                self.drop_entries_from(entry.index);
                self.entries.push(entry.clone());
            }
            Record::Cut { from_index } => {
                self.drop_entries_from(*from_index);
                // An anchor holds the last index before its segment, so an anchor at `from_index - 1` stays valid.
                self.anchors.retain(|_, anchor| anchor.index < *from_index);
                self.synced_mark = self.synced_mark.filter(|mark| mark.last_index < *from_index);
            }
            Record::Checkpoint(checkpoint) => self.checkpoint = Some(checkpoint.clone()),
            Record::Anchor(anchor) => {
                self.anchors.insert(anchor.segment_base, *anchor);
            }
            Record::AnchorsDropped { below } => {
                self.drop_anchors_below(*below);
                // Keep the epoch that is in effect at the new log start.
                let begun = self.epochs.partition_point(|epoch| epoch.start <= *below);
                self.epochs.drain(..begun.saturating_sub(1));
                self.cleaned = self.cleaned.split_off(below);
                if self.cleaned.is_empty() {
                    // These epochs may be stale, since entries of later terms are dropped with their anchors. The first
                    // remaining anchor has the term.
                    self.epochs.clear();
                }
                self.replacing = self.replacing.filter(|base| base >= below);
            }
            Record::SyncedMark(mark) => self.synced_mark = Some(*mark),
            Record::Cleaned(cleaned) => {
                let (base_offset, end_offset) = (cleaned.base_offset, cleaned.end_offset);
                self.keep_epochs_below(end_offset);
                self.drop_anchors_below(end_offset);
                self.cleaned.retain(|base, _| !(base_offset..end_offset).contains(base));
                self.cleaned.insert(base_offset, *cleaned);
                self.replacing = Some(base_offset);
            }
            Record::CleanedInPlace => self.replacing = None,
            Record::DirtyFrom { offset } => self.dirty_from = Some(*offset),
            Record::Epoch(epoch) => self.push_epoch(*epoch),
            Record::Installed { is_in_place } => self.is_installing = !is_in_place,
            Record::Member(member) => self.member = Some(*member),
            Record::Caching(caching) => self.caching = Some(*caching),
            Record::Home(home) => self.home = *home,
            Record::GroupRemoved => *self = Self::default(),
            Record::StartOffset { offset } => self.start_offset = Some(*offset),
        }
    }

    fn drop_anchors_below(&mut self, base: i64) {
        self.anchors = self.anchors.split_off(&base);
        if let Some((_, first)) = self.anchors.first_key_value() {
            let index = first.index;
            self.entries
                .drain(..self.entries.partition_point(|entry| entry.index <= index));
        }
    }

    /// Saves the start offsets of terms whose entries will be dropped with the anchors below `base`.
    fn keep_epochs_below(&mut self, base: i64) {
        let Some((&first, anchor)) = self.anchors.first_key_value() else {
            return;
        };
        // The first entry of the oldest term was removed by retention or a snapshot, so take the term from the anchor.
        if self.entries.first().is_none_or(|entry| entry.index > 1) {
            self.push_epoch(EpochStart {
                term: anchor.term_before,
                start: first,
            });
        }
        let Some((_, anchor)) = self.anchors.range(base..).next() else {
            return;
        };
        let gone = self.entries.partition_point(|entry| entry.index <= anchor.index);
        let begun: Vec<_> = self.entries[..gone]
            .iter()
            .map(|entry| (entry.term, entry.next_offset))
            .collect();
        for (term, start) in begun {
            self.push_epoch(EpochStart { term, start });
        }
    }

    /// Adds a newer epoch, replacing preceding epochs that have no batches.
    fn push_epoch(&mut self, epoch: EpochStart) {
        if self.epochs.last().is_some_and(|last| last.term >= epoch.term) {
            return;
        }
        while self.epochs.last().is_some_and(|last| last.start >= epoch.start) {
            self.epochs.pop();
        }
        self.epochs.push(epoch);
    }

    /// The records that restore the compaction state. A segment whose swap is incomplete comes last.
    fn cleaned_records(&self) -> impl Iterator<Item = Record> {
        let is_replacing = |base: &i64| Some(*base) == self.replacing;
        let in_place = self.cleaned.iter().filter(move |(base, _)| !is_replacing(base));
        let replacing = self.cleaned.iter().filter(move |(base, _)| is_replacing(base));
        let epochs = self.epochs.iter().copied().map(Record::Epoch);
        epochs
            .chain(in_place.map(|(_, cleaned)| Record::Cleaned(*cleaned)))
            .chain((!self.cleaned.is_empty()).then_some(Record::CleanedInPlace))
            .chain(replacing.map(|(_, cleaned)| Record::Cleaned(*cleaned)))
            .chain(self.dirty_from.map(|offset| Record::DirtyFrom { offset }))
    }

    fn drop_entries_from(&mut self, index: u64) {
        self.entries
            .truncate(self.entries.partition_point(|entry| entry.index < index));
    }

    /// A minimal sequence of records that rebuilds this state.
    fn live_records(&self) -> impl Iterator<Item = Record> {
        // `Cleaned` records drop anchors when applied, so they must come before the anchors.
        std::iter::once(Record::HardState(self.hard_state))
            .chain(self.cleaned_records())
            .chain(self.entries.iter().cloned().map(Record::Entry))
            .chain(self.anchors.values().copied().map(Record::Anchor))
            .chain(self.checkpoint.iter().cloned().map(Record::Checkpoint))
            .chain(self.synced_mark.into_iter().map(Record::SyncedMark))
            .chain(self.start_offset.map(|offset| Record::StartOffset { offset }))
            .chain(self.member.map(Record::Member))
            .chain(self.caching.map(Record::Caching))
            .chain(self.home_record())
            .chain(self.is_installing.then_some(Record::Installed { is_in_place: false }))
    }
}

/// The state of all groups and of the node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct JournalImage {
    pub(super) groups: BTreeMap<GroupId, GroupState>,
    /// Boot id of the last startup.
    pub(super) boot_id: Option<String>,
    /// Whether the last record says that the node stopped.
    pub(super) stopped: bool,
    /// Whether the file's `Complete` record has been seen.
    pub(super) complete: bool,
    /// Encoded size of the records in [`Self::encode_live`], without frame headers.
    live_bytes: usize,
}

impl JournalImage {
    pub(super) fn apply(&mut self, group: GroupId, record: &Record) {
        self.stopped = false;
        if matches!(record, Record::GroupRemoved) {
            if let Some(state) = self.groups.remove(&group) {
                self.live_bytes -= state.live_records().map(|record| record.size()).sum::<usize>();
            }
            return;
        }
        let state = self.groups.entry(group).or_insert_with(|| {
            self.live_bytes += HardState::SIZE;
            GroupState::default()
        });
        // Only what this record touches is measured: a group may have thousands of anchors.
        let measure = |state: &GroupState| match record {
            Record::HardState(_) | Record::GroupRemoved => 0,
            Record::Entry(RaftEntry { index: from_index, .. }) | Record::Cut { from_index } => {
                let from = state.entries.partition_point(|entry| entry.index < *from_index);
                let entries: usize = state.entries[from..].iter().map(RaftEntry::size).sum();
                entries + state.anchors.len() * Anchor::SIZE + state.synced_mark.map_or(0, |_| SyncedMark::SIZE)
            }
            Record::Checkpoint(_) => state.checkpoint.as_ref().map_or(0, Checkpoint::size),
            Record::Anchor(_) => state.anchors.len() * Anchor::SIZE,
            Record::AnchorsDropped { .. }
            | Record::Cleaned(_)
            | Record::CleanedInPlace
            | Record::Epoch(_)
            | Record::DirtyFrom { .. } => {
                let cleaned: usize = state.cleaned_records().map(|record| record.size()).sum();
                let entries: usize = state.entries.iter().map(RaftEntry::size).sum();
                state.anchors.len() * Anchor::SIZE + entries + cleaned
            }
            Record::SyncedMark(_) => state.synced_mark.map_or(0, |_| SyncedMark::SIZE),
            Record::StartOffset { .. } => state.start_offset.map_or(0, |_| record.size()),
            Record::Installed { .. } => usize::from(state.is_installing) * record.size(),
            Record::Member(_) => state.member.map_or(0, |_| record.size()),
            Record::Caching(_) => state.caching.map_or(0, |_| record.size()),
            Record::Home(_) => state.home_record().map_or(0, |_| record.size()),
        };
        let before = measure(state);
        state.apply(record);
        self.live_bytes = self.live_bytes + measure(state) - before;
    }

    pub(super) fn apply_node(&mut self, record: &NodeRecord) {
        match record {
            NodeRecord::Started { boot_id } => {
                self.boot_id = Some(boot_id.clone());
                self.stopped = false;
            }
            NodeRecord::Stopped => self.stopped = true,
            NodeRecord::Complete => self.complete = true,
        }
    }

    /// Decodes and applies the records of a validated frame.
    pub(super) fn apply_frame(&mut self, mut body: &[u8]) -> Result<(), &'static str> {
        while !body.is_empty() {
            match decode(&mut body)? {
                DecodedRecord::Group(group, record) => self.apply(group, &record),
                DecodedRecord::Node(record) => self.apply_node(&record),
            }
        }
        Ok(())
    }

    /// Approximate size of the journal after a rewrite.
    pub(super) fn live_bytes(&self) -> usize {
        self.live_bytes
    }

    /// Encodes the live state as a list of frame bodies.
    pub(super) fn encode_live(&self) -> Vec<Vec<u8>> {
        let mut bodies = Vec::new();
        let mut body = Vec::new();
        if let Some(boot_id) = self.boot_id.clone() {
            NodeRecord::Started { boot_id }.encode(&mut body);
        }
        for (group, state) in &self.groups {
            for record in state.live_records() {
                record.encode(*group, &mut body);
                if body.len() >= REWRITE_FRAME_BYTES {
                    bodies.push(std::mem::take(&mut body));
                }
            }
        }
        if self.stopped {
            NodeRecord::Stopped.encode(&mut body);
        }
        if !body.is_empty() {
            bodies.push(body);
        }
        bodies
    }
}
