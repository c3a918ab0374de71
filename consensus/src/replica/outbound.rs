//! Outgoing Raft messages and their batches, which are read from disk without the replica's lock.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use raft::ProgressState;
use raft::eraftpb::{Entry, Message, MessageType};
use storage::disk::read_exact_at;
use storage::log::{LogReader, Slice};
use storage::record_batch::{BatchHeader, HEADER_LEN};

use super::inbound::{PeerMessage, is_batch, matches_descriptor};
use super::membership::strip_protobuf;
use super::read_index::read_context_to_wire;
use super::{Core, Replica, State};
use crate::descriptor::Descriptor;
use crate::error::ReplicaError;
use crate::raft_log::{CatchUp, CaughtUp};

/// Approximate size of a message without its batches.
const MESSAGE_OVERHEAD: usize = 128;
/// Limits for merging consecutive appends into one message.
const MAX_MERGED_BYTES: usize = 1 << 20;
const MAX_MERGED_ENTRIES: usize = 128;
/// From this size on, sending batches directly from their files is cheaper than reading them.
const MIN_SENDFILE_BYTES: usize = 32 << 10;

/// A message whose batches are still to be read.
#[derive(Debug)]
pub struct Outbound {
    message: Message,
    reader: Arc<LogReader>,
    /// The range of all batches, if they are known to be contiguous in one file.
    slice: Option<Slice>,
    /// The total size of the batches.
    bytes: usize,
    /// The follower is in Raft's `Replicate` state: it has accepted the previous appends.
    is_replicating: bool,
    /// The batches were just written and are not committed yet.
    is_fresh: bool,
}

impl Outbound {
    /// The recipient's member id.
    pub fn to(&self) -> u64 {
        self.message.to
    }

    /// Whether this is an append, even an empty one. Appends must stay in order; other messages may overtake them.
    pub fn is_append(&self) -> bool {
        self.message.msg_type == MessageType::MsgAppend
    }

    /// The approximate size on the wire.
    pub fn size(&self) -> usize {
        MESSAGE_OVERHEAD + self.bytes
    }

    /// Whether the message can be sent quickly, without waiting for the disk.
    pub fn is_light(&self) -> bool {
        self.bytes == 0 || (self.is_fresh && self.bytes < MIN_SENDFILE_BYTES)
    }

    /// Merges `next` into this append if they are contiguous and within the limits, and otherwise returns it. The
    /// leader could have sent the merged message instead of `next`.
    pub fn join(&mut self, mut next: Outbound) -> Option<Outbound> {
        let fits = next.bytes == 0 || self.bytes == 0 || self.bytes + next.bytes <= MAX_MERGED_BYTES;
        let fits = fits && self.message.entries.len() + next.message.entries.len() <= MAX_MERGED_ENTRIES;
        if !fits || !Arc::ptr_eq(&self.reader, &next.reader) || !are_contiguous(&self.message, &next.message) {
            return Some(next);
        }
        self.message.commit = next.message.commit;
        for entry in next.message.take_entries() {
            self.message.entries.push(entry);
        }
        self.slice = match (self.slice.take(), next.slice) {
            (first, _) if next.bytes == 0 => first,
            (_, next) if self.bytes == 0 => next,
            (Some(first), Some(next))
                if Arc::ptr_eq(&first.file, &next.file) && first.position + first.len == next.position =>
            {
                let len = first.len + next.len;
                Some(Slice { len, ..first })
            }
            _ => None,
        };
        self.bytes += next.bytes;
        self.is_replicating &= next.is_replicating;
        self.is_fresh &= next.is_fresh;
        None
    }

    /// Returns the message and its batches' file range, if they qualify for zero-copy sending. Only the last header is
    /// checked, which detects any truncation. The follower verifies each batch. If it drops the message it rejects the
    /// next append, and the resend uses [`Self::read`], which detects local corruption.
    pub fn unread(&self) -> Option<(PeerMessage, Slice)> {
        if !self.is_replicating || self.bytes < MIN_SENDFILE_BYTES {
            return None;
        }
        let whole = self.slice.clone();
        let whole = whole.filter(|it| it.position + it.len <= it.file.buffered_from())?;
        let entry = self.message.entries.iter().rfind(|entry| is_batch(entry))?;
        let header = Slice {
            file: whole.file.clone(),
            position: whole.position + whole.len - u64::from(Descriptor::decode(&entry.data)?.size),
            len: HEADER_LEN as u64,
        };
        matching_header(entry, &header.read().ok()?)?;
        let (message, batches) = (self.message.clone(), Vec::new());
        Some((PeerMessage { message, batches }, whole))
    }

    /// Encodes the Raft message without its batches, like [`PeerMessage::encode`].
    pub fn encode(&self, out: &mut BytesMut) -> bool {
        PeerMessage::encode_raft(&self.message, out)
    }

    /// The total size of the batches, if there are any and they were just written.
    pub fn fresh_len(&self) -> Option<usize> {
        Some(self.bytes).filter(|bytes| self.is_fresh && *bytes > 0)
    }

    /// Appends the just-written batches to `out` with one read. As with [`Self::unread`], the follower verifies the
    /// checksums. If this returns `false`, discard the appended bytes and use [`Self::read`].
    pub fn copy_fresh(&self, out: &mut BytesMut) -> bool {
        let Some(whole) = &self.slice else {
            return false;
        };
        let start = out.len();
        out.resize(start + whole.len as usize, 0);
        if read_exact_at(&*whole.file, &mut out[start..], whole.position).is_err() {
            return false;
        }
        let mut batch_entries = self.message.entries.iter().filter(|entry| is_batch(entry));
        let skip_batch = |at: usize, entry| Some(at + matching_header(entry, &out[at..])?.size());
        batch_entries.try_fold(start, skip_batch).is_some()
    }

    /// Reads and verifies the batches. Returns `None` if a batch is unreadable or was truncated meanwhile; the message
    /// is then dropped and Raft retries.
    pub fn read(self) -> Option<PeerMessage> {
        let mut whole = self.slice.and_then(|all| all.read().ok()).map(Bytes::from);
        let mut batches = Vec::with_capacity(self.message.entries.len());
        let batch_entries = self.message.entries.iter().filter(|entry| is_batch(entry));
        for entry in batch_entries {
            let descriptor = Descriptor::decode(&entry.data)?;
            let bytes = match &mut whole {
                Some(whole) => whole.split_to(descriptor.size as usize),
                None => self
                    .reader
                    .read_for_replica(descriptor.base_offset)
                    .ok()??
                    .read()
                    .ok()?
                    .into(),
            };
            if !matches_descriptor(&descriptor, entry.term, &bytes) {
                // Report corruption unless the batch was truncated or compacted. A leader with a corrupt log would
                // block every follower that needs the batch.
                let is_in_log =
                    (self.reader.first_uncleaned()..self.reader.end_offset()).contains(&descriptor.base_offset);
                if is_in_log && self.reader.epoch_of(descriptor.base_offset) == Some(entry.term as i32) {
                    self.reader.report_suspect(
                        descriptor.base_offset,
                        "a batch to send to another replica has changed on disk",
                    );
                }
                return None;
            }
            batches.push(bytes);
        }
        Some(PeerMessage {
            message: self.message,
            batches,
        })
    }
}

/// Parses the header at the start of `bytes`, if it matches the entry's descriptor and term.
fn matching_header(entry: &Entry, bytes: &[u8]) -> Option<BatchHeader> {
    let header = BatchHeader::parse(bytes).ok()?;
    let is_match = Descriptor::of(&header) == Descriptor::decode(&entry.data)?;
    (is_match && header.leader_epoch as u64 == entry.term).then_some(header)
}

/// Whether both messages have type `kind`, no rejection or context, and the same sender, recipient and term.
fn are_mergeable(kind: MessageType, first: &Message, next: &Message) -> bool {
    let is_plain = |it: &Message| it.msg_type == kind && !it.reject && it.context.is_empty();
    is_plain(first) && is_plain(next) && (first.from, first.to, first.term) == (next.from, next.to, next.term)
}

/// Whether append `next` starts where `first` ends.
fn are_contiguous(first: &Message, next: &Message) -> bool {
    are_mergeable(MessageType::MsgAppend, first, next) && first.index + first.entries.len() as u64 == next.index
}

/// Keeps only the last of consecutive successful append responses.
fn drop_superseded_acks(messages: &mut Vec<Message>) {
    messages.dedup_by(|next, first| {
        let is_superseded = are_mergeable(MessageType::MsgAppendResponse, first, next) && first.index <= next.index;
        if is_superseded {
            std::mem::swap(first, next);
        }
        is_superseded
    });
}

impl Replica {
    /// Whether there are messages for the peers.
    pub fn has_outbound(&self) -> bool {
        matches!(&self.state, State::Up(core) if !core.outbound.is_empty())
    }

    /// Whether a slow follower needs entries that are no longer cached: see [`Replica::take_catch_up`].
    pub fn wants_catch_up(&self) -> bool {
        matches!(&self.state, State::Up(core) if core.node.store().has_pending_reads())
    }

    /// The messages for the peers. Read and send them in this order.
    pub fn take_outbound(&mut self) -> Vec<Outbound> {
        self.run_or_take_offline(|core| {
            let mut messages = std::mem::take(&mut core.outbound);
            drop_superseded_acks(&mut messages);
            Ok(messages
                .into_iter()
                .map(|message| core.prepare_outbound(message))
                .collect())
        })
        .unwrap_or_default()
    }

    /// Takes a pending disk read for a slow follower. Run it without the replica's lock and pass the result to
    /// [`Replica::caught_up`].
    pub fn take_catch_up(&mut self) -> Option<CatchUp> {
        self.with_core(|core| Ok(core.raft_log().take_pending_read()))
            .ok()
            .flatten()
    }

    /// Sends a slow follower the entries that were read for it.
    pub fn caught_up(&mut self, read: CaughtUp) -> Result<(), ReplicaError> {
        self.drive_after(|core| {
            if let Some(context) = core.raft_log().complete_read(read) {
                core.node.on_entries_fetched(context);
            }
        })
    }
}

impl Core {
    fn prepare_outbound(&self, mut message: Message) -> Outbound {
        read_context_to_wire(&mut message);
        let progress = self.node.raft.prs().get(message.to);
        // Send probes without batches: most are rejected, and all are while the follower waits for a snapshot.
        let is_probe = progress.is_some_and(|it| it.state == ProgressState::Probe && message.index > it.matched);
        if is_probe && message.entries.iter().any(is_batch) {
            message.entries.clear();
        }
        message.entries.iter_mut().for_each(strip_protobuf);
        let batch_entries = message.entries.iter().filter(|entry| is_batch(entry));
        let descriptors = batch_entries
            .clone()
            .filter_map(|entry| Descriptor::decode(&entry.data));
        let bytes = descriptors.map(|descriptor| descriptor.size as usize).sum();
        let is_replicating = progress.is_some_and(|it| it.state == ProgressState::Replicate);
        let ends = batch_entries.clone().next().zip(batch_entries.clone().next_back());
        let slice = ends.and_then(|(first, last)| self.slice_of(first, last, bytes as u64));
        let reader = self.node.store().log.reader().clone();
        Outbound {
            is_fresh: is_replicating && message.index >= self.node.raft.raft_log.committed,
            message,
            reader,
            slice,
            bytes,
            is_replicating,
        }
    }

    /// The file range of the batches from `first` to `last`, if these entries are cached and in one segment.
    fn slice_of(&self, first: &Entry, last: &Entry, len: u64) -> Option<Slice> {
        let raft_log = self.node.store();
        let (first, end) = (
            raft_log.cached_entry(first.index)?.end,
            raft_log.cached_entry(last.index)?.end,
        );
        let position = end
            .position
            .checked_sub(len)
            .filter(|_| first.segment_base == end.segment_base)?;
        let segments = raft_log.log.reader().segments();
        let found = segments.binary_search_by_key(&end.segment_base, |segment| segment.base_offset());
        let file = segments[found.ok()?].file().clone();
        Some(Slice { file, position, len })
    }
}

#[cfg(test)]
pub(super) mod tests;
