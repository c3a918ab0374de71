//! The state of one group id: the group, of any type, and its committed offsets.

use std::sync::Arc;

use bytes::Bytes;

use super::appends::{AppendId, Appends};
use super::classic::{ClassicGroup, State};
use super::consumer::ConsumerGroup;
use super::consumer_protocol::CONSUMER_PROTOCOL_TYPE;
use super::member_memory::MemoryCharge;
use super::offset_memory::OffsetMemory;
use super::offsets::Offsets;
use super::persistence::StoredRecords;
use super::records::GroupMetadata;
use super::share::{SHARE_GROUP_TYPE, ShareGroup};
use super::streams::{STREAMS_GROUP_TYPE, StreamsGroup};
use super::txn_offsets::PendingOffsets;

#[derive(Debug)]
pub(crate) struct Group {
    pub(crate) id: Arc<str>,
    pub(crate) kind: Kind,
    pub(crate) offsets: Offsets,
    pub(crate) pending: PendingOffsets,
    /// The last committed metadata record, which a restart would load. The in-memory group may be ahead of it.
    pub(crate) stored_metadata: Option<Bytes>,
    /// The committed records of a consumer, share or streams group.
    pub(crate) stored: StoredRecords,
    /// The last append of consumer, share or streams group records.
    pub(crate) records_append: Option<AppendId>,
    /// The last append that changes offsets.
    pub(crate) offsets_append: Option<AppendId>,
    /// The last append of the group's deletion. While it is pending, the group rejects joins and offset commits.
    pub(crate) deletion_append: Option<AppendId>,
    /// Memory of the group id and protocol type. Charged to the offset budget, because they live as long as the
    /// offsets.
    names_charge: MemoryCharge,
}

/// Memory used by the copies of a group's id and protocol type. The number of groups is limited separately.
pub(crate) fn names_memory_bytes(id: &str, protocol_type: &str) -> usize {
    2 * (id.len() + protocol_type.len())
}

/// The types of groups.
#[derive(Debug)]
pub(crate) enum Kind {
    /// Rebalances by JoinGroup and SyncGroup. Also simple groups, which only commit offsets.
    Classic(ClassicGroup),
    /// Its members share partitions (KIP-932).
    Share(ShareGroup),
    /// Uses server-side assignment (KIP-848).
    Consumer(ConsumerGroup),
    /// A Kafka Streams application, whose tasks the coordinator assigns (KIP-1071).
    Streams(StreamsGroup),
}

impl Kind {
    /// The group type in ListGroups responses and filters.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Kind::Classic(_) => "classic",
            Kind::Share(_) => SHARE_GROUP_TYPE,
            Kind::Consumer(_) => "consumer",
            Kind::Streams(_) => STREAMS_GROUP_TYPE,
        }
    }

    /// The state in ListGroups responses.
    pub(crate) fn state_name(&self) -> &'static str {
        match self {
            Kind::Classic(classic) => classic.state().name(),
            Kind::Share(share) => share.state().name(),
            Kind::Consumer(consumer) => consumer.state().name(),
            Kind::Streams(streams) => streams.state().name(),
        }
    }

    /// Empty for a classic group that has never had a member.
    pub(crate) fn protocol_type(&self) -> &str {
        match self {
            Kind::Classic(classic) => classic.protocol_type.as_deref().unwrap_or_default(),
            Kind::Share(_) => SHARE_GROUP_TYPE,
            Kind::Consumer(_) => CONSUMER_PROTOCOL_TYPE,
            Kind::Streams(_) => STREAMS_GROUP_TYPE,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        match self {
            Kind::Classic(classic) => classic.state() == State::Empty,
            Kind::Share(share) => share.size() == 0,
            Kind::Consumer(consumer) => consumer.size() == 0,
            Kind::Streams(streams) => streams.size() == 0,
        }
    }

    /// Whether any member subscribes, or might subscribe, to the topic.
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
        let mut names_charge = memory.new_charge();
        names_charge.set(names_memory_bytes(&id, ""));
        Self {
            names_charge,
            kind: Kind::Classic(ClassicGroup::new(Arc::clone(&id), wall_ms)),
            id,
            offsets: Offsets::default(),
            pending: PendingOffsets::default(),
            stored_metadata: None,
            stored: StoredRecords::new(),
            records_append: None,
            offsets_append: None,
            deletion_append: None,
        }
    }

    /// Recomputes the memory charged for names, after the protocol type has changed.
    pub(crate) fn update_memory_charge(&mut self) {
        self.names_charge
            .set(names_memory_bytes(&self.id, self.kind.protocol_type()));
    }

    /// Shifts the group's timestamps after the clock jumped forward by `jumped_ms` to `wall_ms`. Timestamps never move
    /// back: a clock that was set back may be wrong, and be corrected while the broker is stopped.
    pub(crate) fn adjust_timestamps(&mut self, jumped_ms: i64, wall_ms: i64) {
        let adjust = |since: i64| since.saturating_add(jumped_ms).min(wall_ms).max(since);
        if let Kind::Classic(classic) = &mut self.kind {
            classic.adjust_timestamps(adjust);
        }
        self.offsets.adjust_timestamps(adjust);
        if let Some(Ok(mut stored)) = self.stored_metadata.as_deref().map(GroupMetadata::decode) {
            stored.state_timestamp_ms = stored.state_timestamp_ms.map(adjust);
            self.stored_metadata = Some(stored.encode());
        }
    }

    pub(crate) fn is_being_deleted(&self, appends: &Appends) -> bool {
        appends.is_pending(self.deletion_append)
    }

    /// Whether the group can be dropped without losing state: it has no records, offsets, members or pending joins.
    pub(crate) fn is_unused(&self, appends: &Appends) -> bool {
        let Kind::Classic(classic) = &self.kind else {
            return false;
        };
        classic.state() == State::Empty
            && classic.generation == 0
            && classic.pending_joins.is_empty()
            && self.stored_metadata.is_none()
            && self.stored.is_empty()
            && !appends.is_pending(self.records_append)
            && self.offsets.is_empty()
            && self.pending.is_empty()
            && !appends.is_pending(self.offsets_append)
            && !appends.is_pending(self.deletion_append)
    }
}
