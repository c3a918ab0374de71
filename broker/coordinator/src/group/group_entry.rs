//! What the coordinator knows of one group id: the group, by its type, and its committed offsets.

use std::sync::Arc;

use bytes::Bytes;

use super::appends::{AppendId, Appends};
use super::classic::{ClassicGroup, State};
use super::consumer::ConsumerGroup;
use super::consumer_protocol::CONSUMER;
use super::member_memory::Charge;
use super::offset_memory::OffsetMemory;
use super::offsets::Offsets;
use super::persistence::Stored;
use super::records::GroupMetadata;
use super::share::{SHARE, ShareGroup};
use super::streams::{STREAMS, StreamsGroup};
use super::txn_offsets::PendingOffsets;

/// See the module.
#[derive(Debug)]
pub(crate) struct Group {
    pub(crate) id: Arc<str>,
    pub(crate) kind: Kind,
    pub(crate) offsets: Offsets,
    pub(crate) pending: PendingOffsets,
    /// The last committed metadata record: what a restart would find. The group itself may be ahead of it.
    pub(crate) stored_metadata: Option<Bytes>,
    /// The same for a group that is stored in parts.
    pub(crate) stored: Stored,
    /// The last append of parts.
    pub(crate) parts_append: Option<AppendId>,
    /// The last append that changes offsets.
    pub(crate) offsets_append: Option<AppendId>,
    /// The last append of the group's deletion. Until it is done the group takes no members and no commits.
    pub(crate) deletion_append: Option<AppendId>,
    /// What its names hold, with or without members: they stay as long as its offsets, and count with them.
    names: Charge,
}

/// What the names of a group take: its own and its protocol's, in memory more than once. How many groups there are has
/// a limit of its own.
pub(crate) fn names_bytes(id: &str, protocol_type: &str) -> usize {
    2 * (id.len() + protocol_type.len())
}

/// The types of groups.
#[derive(Debug)]
pub(crate) enum Kind {
    /// Rebalances by JoinGroup and SyncGroup. Also simple groups, which only commit offsets.
    Classic(ClassicGroup),
    /// Its members share partitions (KIP-932).
    Share(ShareGroup),
    /// Is assigned by the coordinator (KIP-848).
    Consumer(ConsumerGroup),
    /// Is an application of Kafka Streams, whose tasks the coordinator assigns (KIP-1071).
    Streams(StreamsGroup),
}

impl Kind {
    /// As ListGroups says it, and as its filter is compared (without case).
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Kind::Classic(_) => "classic",
            Kind::Share(_) => SHARE,
            Kind::Consumer(_) => "consumer",
            Kind::Streams(_) => STREAMS,
        }
    }

    /// As ListGroups says it.
    pub(crate) fn state_name(&self) -> &'static str {
        match self {
            Kind::Classic(classic) => classic.state().name(),
            Kind::Share(share) => share.state().name(),
            Kind::Consumer(consumer) => consumer.state().name(),
            Kind::Streams(streams) => streams.state().name(),
        }
    }

    /// Empty where it has never had a member.
    pub(crate) fn protocol_type(&self) -> &str {
        match self {
            Kind::Classic(classic) => classic.protocol_type.as_deref().unwrap_or_default(),
            Kind::Share(_) => SHARE,
            Kind::Consumer(_) => CONSUMER,
            Kind::Streams(_) => STREAMS,
        }
    }

    /// Whether it is in the state Empty.
    pub(crate) fn is_empty(&self) -> bool {
        match self {
            Kind::Classic(classic) => classic.state() == State::Empty,
            Kind::Share(share) => share.size() == 0,
            Kind::Consumer(consumer) => consumer.size() == 0,
            Kind::Streams(streams) => streams.size() == 0,
        }
    }

    /// Whether members read this topic, or may.
    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        match self {
            Kind::Classic(classic) => classic.is_subscribed_to(topic),
            Kind::Share(share) => share.is_subscribed_to(topic),
            Kind::Consumer(consumer) => consumer.is_subscribed_to(topic),
            Kind::Streams(streams) => streams.is_subscribed_to(topic),
        }
    }
}

impl Group {
    pub(crate) fn classic_mut(&mut self) -> Option<&mut ClassicGroup> {
        match &mut self.kind {
            Kind::Classic(classic) => Some(classic),
            _ => None,
        }
    }

    /// A classic group without members.
    pub(crate) fn new(id: Arc<str>, wall_ms: i64, memory: &OffsetMemory) -> Self {
        let mut names = memory.charge();
        names.set(names_bytes(&id, ""));
        Self {
            names,
            kind: Kind::Classic(ClassicGroup::new(Arc::clone(&id), wall_ms)),
            id,
            offsets: Offsets::default(),
            pending: PendingOffsets::default(),
            stored_metadata: None,
            stored: Stored::new(),
            parts_append: None,
            offsets_append: None,
            deletion_append: None,
        }
    }

    /// Counts what its names hold now: the protocol's has come or gone.
    pub(crate) fn weigh(&mut self) {
        self.names.set(names_bytes(&self.id, self.kind.protocol_type()));
    }

    /// The clock jumped forward by so much, and is at `wall_ms`: nothing of the group is older by that. What lies ahead of a clock
    /// that was set back stays so, for that clock may be the wrong one, and put right while the broker is stopped.
    pub(crate) fn follow_clock(&mut self, jumped_ms: i64, wall_ms: i64) {
        let follow = |since: i64| since.saturating_add(jumped_ms).min(wall_ms).max(since);
        if let Kind::Classic(classic) = &mut self.kind {
            classic.follow_clock(follow);
        }
        self.offsets.follow_clock(follow);
        if let Some(Ok(mut stored)) = self.stored_metadata.as_deref().map(GroupMetadata::decode) {
            stored.state_timestamp_ms = stored.state_timestamp_ms.map(follow);
            self.stored_metadata = Some(stored.encode());
        }
    }

    pub(crate) fn is_being_deleted(&self, appends: &Appends) -> bool {
        appends.is_pending(self.deletion_append)
    }

    /// Whether nothing would be lost with the group: it was never stored, has no offsets, and nobody is in it or about
    /// to be.
    pub(crate) fn is_vacant(&self, appends: &Appends) -> bool {
        let Kind::Classic(classic) = &self.kind else {
            return false;
        };
        classic.state() == State::Empty
            && classic.generation == 0
            && classic.pending_joins.is_empty()
            && self.stored_metadata.is_none()
            && self.stored.is_empty()
            && !appends.is_pending(self.parts_append)
            && self.offsets.is_empty()
            && self.pending.is_empty()
            && !appends.is_pending(self.offsets_append)
            && !appends.is_pending(self.deletion_append)
    }
}
