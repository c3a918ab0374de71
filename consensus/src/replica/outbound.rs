//! What goes out to the peers: messages, and the batches that their entries name. The disk is read without the replica.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use raft::ProgressState;
use raft::eraftpb::{Entry, Message, MessageType};
use storage::disk::read_exact_at;
use storage::log::{LogReader, Slice};
use storage::record_batch::{BatchHeader, HEADER_LEN};

use super::idle::offer_coalescing;
use super::inbound::{PeerMessage, is_batch, names};
use super::membership::in_own_form;
use super::read_index::to_be_sent;
use super::{Core, Replica, State};
use crate::descriptor::Descriptor;
use crate::error::ReplicaError;
use crate::raft_log::{CatchUp, CaughtUp};

/// About what a message takes beside its batches.
const HEAD: usize = 128;
/// Appends become one up to so many bytes,
const JOINED_BYTES: usize = 1 << 20;
/// and so many entries.
const JOINED_ENTRIES: usize = 128;
/// From so many bytes on it costs less to send batches from their files than to read them.
const UNREAD_FROM: usize = 32 << 10;

/// A message whose batches are still to be read.
#[derive(Debug)]
pub struct Outbound {
    message: Message,
    reader: Arc<LogReader>,
    /// Where the batch of each entry that names one stands, if that is known.
    places: Vec<Option<Slice>>,
    /// The bytes of those batches.
    bytes: usize,
    /// The member has taken what it was sent before.
    is_flowing: bool,
    /// Its batches were written just now: they are not committed yet.
    is_fresh: bool,
}

impl Outbound {
    /// The member that it is for.
    pub fn to(&self) -> u64 {
        self.message.to
    }

    /// Whether it brings entries, or their place: those keep their order, and others may overtake them.
    pub fn is_append(&self) -> bool {
        self.message.msg_type == MessageType::MsgAppend
    }

    /// About the bytes that it has on its way.
    pub fn size(&self) -> usize {
        HEAD + self.bytes
    }

    /// Whether it can be sent without a wait for the disk, and in little time.
    pub fn is_light(&self) -> bool {
        self.bytes == 0 || (self.is_fresh && self.bytes < UNREAD_FROM)
    }

    /// Takes in the append that comes next, if that goes on where this one ends; else it is given back. Together they are what the
    /// leader could have sent in the place of the second.
    pub fn join(&mut self, mut next: Outbound) -> Option<Outbound> {
        let fits = next.bytes == 0 || self.bytes == 0 || self.bytes + next.bytes <= JOINED_BYTES;
        let fits = fits && self.message.entries.len() + next.message.entries.len() <= JOINED_ENTRIES;
        if !fits || !Arc::ptr_eq(&self.reader, &next.reader) || !goes_on(&self.message, &next.message) {
            return Some(next);
        }
        self.message.commit = next.message.commit;
        for entry in next.message.take_entries() {
            self.message.entries.push(entry);
        }
        self.places.append(&mut next.places);
        self.bytes += next.bytes;
        self.is_flowing &= next.is_flowing;
        self.is_fresh &= next.is_fresh;
        None
    }

    /// The message without its batches, and where these lie, if they are to be sent from there. Only the last header is looked at,
    /// which any cut would have taken. The member checks each batch: where it drops the message it refuses the next one, and what
    /// is sent after a refusal is [read](Self::read), so that damage here is found.
    pub fn unread(&self) -> Option<(PeerMessage, Slice)> {
        if !self.is_flowing || self.bytes < UNREAD_FROM {
            return None;
        }
        let whole = self.in_one_piece()?;
        let entry = self.message.entries.iter().rfind(|entry| is_batch(entry))?;
        let header = Slice {
            len: HEADER_LEN as u64,
            ..self.places.last()?.clone()?
        };
        header_of(entry, &header.read().ok()?)?;
        let (message, batches) = (self.message.clone(), Vec::new());
        Some((PeerMessage { message, batches }, whole))
    }

    /// Writes Raft's part, as [`PeerMessage::encode`] does.
    pub fn encode(&self, out: &mut BytesMut) -> bool {
        PeerMessage::encode_raft(&self.message, out)
    }

    /// The bytes of its batches, if it has some and they were written just now.
    pub fn fresh_len(&self) -> Option<usize> {
        Some(self.bytes).filter(|bytes| self.is_fresh && *bytes > 0)
    }

    /// Appends such batches to `out` with one read. As with [`Self::unread`], their checksums are left to the follower. If it returns
    /// `false`, discard what it appended and use [`Self::read`].
    pub fn copy_fresh(&self, out: &mut BytesMut) -> bool {
        let Some(whole) = self.in_one_piece() else { return false };
        let start = out.len();
        out.resize(start + whole.len as usize, 0);
        if read_exact_at(&*whole.file, &mut out[start..], whole.position).is_err() {
            return false;
        }
        let mut named = self.message.entries.iter().filter(|entry| is_batch(entry));
        let skip_batch = |at: usize, entry| Some(at + header_of(entry, &out[at..])?.size());
        named.try_fold(start, skip_batch).is_some()
    }

    /// All its batches, if they are known to lie behind each other in one file.
    fn in_one_piece(&self) -> Option<Slice> {
        let (first, others) = self.places.split_first()?;
        others.iter().try_fold(first.clone()?, |mut whole, next| {
            let next = next.as_ref()?;
            let follows = Arc::ptr_eq(&whole.file, &next.file) && whole.position + whole.len == next.position;
            whole.len += next.len;
            follows.then_some(whole)
        })
    }

    /// The message with its batches, each checked. `None` where one cannot be read, or was overruled meanwhile: then it stays
    /// here, and Raft sends it again.
    pub fn read(self) -> Option<PeerMessage> {
        let mut whole = self.in_one_piece().and_then(|all| all.read().ok()).map(Bytes::from);
        let mut batches = Vec::with_capacity(self.places.len());
        let named = self.message.entries.iter().filter(|entry| is_batch(entry));
        for (entry, place) in named.zip(self.places) {
            let descriptor = Descriptor::decode(&entry.data)?;
            let find = || self.reader.read_for_replica(descriptor.base_offset).ok().flatten();
            let bytes = match &mut whole {
                Some(whole) => whole.split_to(descriptor.size as usize),
                None => place.or_else(find)?.read().ok()?.into(),
            };
            if !names(&descriptor, entry.term, &bytes) {
                // Unless it was overruled, or cleaned. One who leads on a damaged log would keep it from all that lack it.
                let is_there =
                    (self.reader.first_uncleaned()..self.reader.end_offset()).contains(&descriptor.base_offset);
                if is_there && self.reader.epoch_of(descriptor.base_offset) == Some(entry.term as i32) {
                    self.reader.doubt(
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

/// The header at the start of `bytes`, if it is that of the batch that the entry names.
fn header_of(entry: &Entry, bytes: &[u8]) -> Option<BatchHeader> {
    let header = BatchHeader::parse(bytes).ok()?;
    let is_named = Descriptor::of(&header) == Descriptor::decode(&entry.data)?;
    (is_named && header.leader_epoch as u64 == entry.term).then_some(header)
}

/// Whether both are of this type, and of the same talk between two members.
fn are_both(kind: MessageType, first: &Message, next: &Message) -> bool {
    let is_plain = |it: &Message| it.msg_type == kind && !it.reject && it.context.is_empty();
    is_plain(first) && is_plain(next) && (first.from, first.to, first.term) == (next.from, next.to, next.term)
}

/// Whether an append begins where the one before it ends.
fn goes_on(first: &Message, next: &Message) -> bool {
    are_both(MessageType::MsgAppend, first, next) && first.index + first.entries.len() as u64 == next.index
}

/// Of answers that accept, one behind the other, the last says it all.
fn drop_outdone(messages: &mut Vec<Message>) {
    messages.dedup_by(|next, first| {
        let is_outdone = are_both(MessageType::MsgAppendResponse, first, next) && first.index <= next.index;
        if is_outdone {
            std::mem::swap(first, next);
        }
        is_outdone
    });
}

impl Replica {
    /// Whether there are messages for the peers.
    pub fn has_outbound(&self) -> bool {
        matches!(&self.state, State::Up(core) if !core.outbound.is_empty())
    }

    /// Whether a slow follower lacks what memory has no more: see [`Replica::take_catch_up`].
    pub fn wants_catch_up(&self) -> bool {
        matches!(&self.state, State::Up(core) if core.node.store().is_wanted())
    }

    /// The messages for the peers. Read and send them in this order.
    pub fn take_outbound(&mut self) -> Vec<Outbound> {
        self.run(|core| {
            let mut messages = std::mem::take(&mut core.outbound);
            drop_outdone(&mut messages);
            Ok(messages.into_iter().map(|message| core.placed(message)).collect())
        })
        .unwrap_or_default()
    }

    /// What a slow follower lacks and memory has no more. Read it without the replica, and hand it to
    /// [`Replica::caught_up`].
    pub fn take_catch_up(&mut self) -> Option<CatchUp> {
        self.run(|core| Ok(core.raft_log().take_wanted())).ok().flatten()
    }

    /// What was read for a slow follower, which is sent to it now.
    pub fn caught_up(&mut self, read: CaughtUp) -> Result<(), ReplicaError> {
        self.run(|core| {
            if let Some(context) = core.raft_log().take_fetched(read) {
                core.node.on_entries_fetched(context);
            }
            core.pump()
        })
    }
}

impl Core {
    fn placed(&self, mut message: Message) -> Outbound {
        to_be_sent(&mut message);
        offer_coalescing(&mut message);
        let progress = self.node.raft.prs().get(message.to);
        // Who is asked how far he is refuses most often, and for as long as he waits for files: that needs no batches.
        let is_probe = progress.is_some_and(|it| it.state == ProgressState::Probe && message.index > it.matched);
        if is_probe && message.entries.iter().any(is_batch) {
            message.entries.clear();
        }
        message.entries.iter_mut().for_each(in_own_form);
        let named = message.entries.iter().filter(|entry| is_batch(entry));
        let descriptors = named.clone().filter_map(|entry| Descriptor::decode(&entry.data));
        let bytes = descriptors.map(|descriptor| descriptor.size as usize).sum();
        let is_flowing = progress.is_some_and(|it| it.state == ProgressState::Replicate);
        let places = named.map(|entry| self.place_of(entry)).collect();
        let reader = self.node.store().log.reader().clone();
        Outbound {
            is_fresh: is_flowing && message.index >= self.node.raft.raft_log.committed,
            message,
            reader,
            places,
            bytes,
            is_flowing,
        }
    }

    /// Where the batch of an entry stands, if memory has the entry.
    fn place_of(&self, entry: &Entry) -> Option<Slice> {
        let raft_log = self.node.store();
        let end = raft_log.slot(entry.index)?.end;
        let segments = raft_log.log.reader().segments();
        let found = segments.binary_search_by_key(&end.segment_base, |segment| segment.base_offset());
        let len = u64::from(Descriptor::decode(&entry.data)?.size);
        Some(Slice {
            file: segments[found.ok()?].file().clone(),
            position: end.position.checked_sub(len)?,
            len,
        })
    }
}

#[cfg(test)]
pub(super) mod tests;
