//! What goes out to the peers: messages, and the batches that their entries name. The disk is read without the replica.

use std::sync::Arc;

use bytes::Bytes;
use raft::eraftpb::{Entry, Message, MessageType};
use storage::log::{LogReader, Slice};

use super::membership::in_own_form;
use super::peer::{PeerMessage, is_batch, names};
use super::reading::to_be_sent;
use super::{Core, Replica, State};
use crate::descriptor::Descriptor;
use crate::error::ReplicaError;
use crate::raft_log::{CatchUp, CaughtUp};

/// About what a message takes beside its batches.
const HEAD: usize = 128;

/// A message whose batches are still to be read.
#[derive(Debug)]
pub struct Outbound {
    message: Message,
    reader: Arc<LogReader>,
    /// Where the batch of each entry that names one stands, if that is known.
    places: Vec<Option<Slice>>,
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
        let named = self
            .message
            .entries
            .iter()
            .filter_map(|entry| Descriptor::decode(&entry.data));
        HEAD + named.map(|descriptor| descriptor.size as usize).sum::<usize>()
    }

    /// The message with its batches, each checked. `None` where one cannot be read, or was overruled meanwhile: then it stays
    /// here, and Raft sends it again.
    pub fn read(self) -> Option<PeerMessage> {
        let mut batches = Vec::with_capacity(self.places.len());
        let named = self.message.entries.iter().filter(|entry| is_batch(entry));
        for (entry, place) in named.zip(self.places) {
            let descriptor = Descriptor::decode(&entry.data)?;
            let find = || self.reader.read_for_replica(descriptor.base_offset).ok().flatten();
            let bytes: Bytes = place.or_else(find)?.read().ok()?.into();
            if !names(&descriptor, entry.term, &bytes) {
                // Unless it was overruled. One who leads on a damaged log would keep it from all that lack it.
                let is_there = descriptor.base_offset < self.reader.end_offset();
                if is_there && self.reader.epoch_of(descriptor.base_offset) == Some(entry.term as i32) {
                    self.reader
                        .doubt(descriptor.base_offset, "a batch for another replica is not what it was");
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
            let messages = std::mem::take(&mut core.outbound);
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
        message.entries.iter_mut().for_each(in_own_form);
        let named = message.entries.iter().filter(|entry| is_batch(entry));
        let places = named.map(|entry| self.place_of(entry)).collect();
        let reader = self.node.store().log.reader().clone();
        Outbound {
            message,
            reader,
            places,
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
