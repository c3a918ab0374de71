//! Appends that wait to be committed.
//!
//! Invariant: results are processed in append order, which is log order. An early result is buffered until all previous
//! ones have arrived.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use storage::record_batch::Marker;

use super::offsets::CommittedOffset;
use super::records::{self, GroupRecordKey, OffsetKey};
use super::runtime::{Response, Token};
use super::timers::TimerKey;

pub use crate::machine::AppendId;

/// What a record does to the committed state.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Change {
    /// Sets a committed offset, or removes it.
    Offset(OffsetKey, Option<CommittedOffset>),
    /// Sets a group's stored metadata, or removes it.
    Metadata { group: Arc<str>, value: Option<Bytes> },
    /// Sets or removes one record of a group whose in-memory state already has the change.
    Record {
        group: Arc<str>,
        part: GroupRecordKey,
        value: Option<Bytes>,
    },
}

impl Change {
    /// Encodes the change as a record key and value.
    pub(crate) fn encode_record(&self) -> (Bytes, Option<Bytes>) {
        match self {
            Change::Offset(key, offset) => (
                records::offset_key(&key.group, &key.topic, key.partition),
                offset.as_ref().map(records::offset_value),
            ),
            Change::Metadata { group, value } => (records::metadata_key(group), value.clone()),
            Change::Record { group, part, value } => (part.encode_key(group), value.clone()),
        }
    }
}

/// An append's role in a producer's transaction.
#[derive(Debug, Clone, Copy)]
pub(crate) enum TransactionalAppend {
    /// Offsets that stay pending until this producer id's transaction ends.
    Offsets(i64),
    /// A transaction marker; the append has no changes.
    End(Marker),
}

/// What a group does when its append is done.
#[derive(Debug)]
pub(crate) enum Completion {
    Nothing,
    /// A generation's assignment was stored: send it to the members.
    Assignment {
        group: Arc<str>,
        generation: i32,
        assignment: BTreeMap<Arc<str>, Bytes>,
    },
    /// Completes a static member's join with its new id, or restores the old id on failure.
    StaticMember(Box<StaticMemberStored>),
}

/// See [`Completion::StaticMember`].
#[derive(Debug)]
pub(crate) struct StaticMemberStored {
    pub(crate) group: Arc<str>,
    pub(crate) generation: i32,
    pub(crate) token: Token,
    pub(crate) new_member_id: Arc<str>,
    /// The leader before the member was replaced, for clients that cannot skip the assignment.
    pub(crate) previous_leader: Option<Arc<str>>,
    pub(crate) can_skip_assignment: bool,
    /// The member before the replacement, without its pending requests.
    pub(crate) previous: super::classic::member::Member,
}

/// A request that gets its response when an append completes.
#[derive(Debug)]
pub(crate) enum Waiter {
    /// A fetch that must see the commits before it.
    OffsetFetch {
        token: Token,
        request: OffsetFetchRequestGroup,
    },
    /// A request that waits for its own records, or its group's, to commit. `response` is sent on success.
    Stored { token: Token, response: Response },
    /// The [`PendingDeletion`] with this id, which may wait for other tombstone appends too.
    Deletion(u64),
    /// This share group's pending share state operation, rather than a client request.
    StateOrder(Arc<str>),
    /// A request to write a transaction marker.
    Marker(Token),
}

/// A delete request whose tombstones may span several appends.
#[derive(Debug)]
pub(crate) struct PendingDeletion {
    pub(crate) token: Token,
    /// The response to send on success.
    pub(crate) response: Response,
    /// Number of appends still pending.
    pub(crate) remaining: usize,
    pub(crate) error: Option<ResponseError>,
}

#[derive(Debug)]
pub(crate) struct PendingAppend {
    pub(crate) changes: Vec<Change>,
    pub(crate) transaction: Option<TransactionalAppend>,
    pub(crate) completion: Completion,
    pub(crate) waiters: Vec<Waiter>,
    pub(crate) timer: Option<TimerKey>,
    /// A result that came before those of earlier appends.
    pub(crate) result: Option<Result<i64, ResponseError>>,
}

/// The pending appends, in log order.
#[derive(Debug, Default)]
pub(crate) struct Appends {
    pending: BTreeMap<AppendId, PendingAppend>,
    last_id: u64,
    pub(crate) deletions: BTreeMap<u64, PendingDeletion>,
}

impl Appends {
    pub(crate) fn next_id(&mut self) -> AppendId {
        self.last_id += 1;
        AppendId(self.last_id)
    }

    pub(crate) fn push(&mut self, id: AppendId, append: PendingAppend) {
        self.pending.insert(id, append);
    }

    pub(crate) fn len(&self) -> usize {
        self.pending.len()
    }

    pub(crate) fn is_pending(&self, id: Option<AppendId>) -> bool {
        id.is_some_and(|id| self.pending.contains_key(&id))
    }

    pub(crate) fn get_mut(&mut self, id: AppendId) -> Option<&mut PendingAppend> {
        self.pending.get_mut(&id)
    }

    /// Records an append's result. Ignored if the append is unknown or already has one.
    pub(crate) fn set_result(&mut self, id: AppendId, result: Result<i64, ResponseError>) {
        if let Some(append) = self.pending.get_mut(&id) {
            append.result.get_or_insert(result);
        }
    }

    /// Removes and returns the oldest append, if its result has arrived.
    pub(crate) fn pop_done(&mut self) -> Option<(PendingAppend, Result<i64, ResponseError>)> {
        let first = self.pending.first_entry()?;
        let result = first.get().result?;
        Some((first.remove(), result))
    }

    /// The changes of all pending appends, in order.
    pub(crate) fn changes(&self) -> impl Iterator<Item = &Change> {
        self.pending.values().flat_map(|append| &append.changes)
    }

    /// Like `changes`, without the appends that are known to have failed.
    pub(crate) fn changes_except_failed(&self) -> impl Iterator<Item = &Change> {
        let live = self
            .pending
            .values()
            .filter(|append| !matches!(append.result, Some(Err(_))));
        live.flat_map(|append| &append.changes)
    }

    /// The changes of one pending append.
    pub(crate) fn changes_of(&self, id: AppendId) -> &[Change] {
        self.pending.get(&id).map_or(&[], |append| &append.changes)
    }

    /// Takes all appends out; their results will be ignored.
    pub(crate) fn take_all(&mut self) -> Vec<PendingAppend> {
        std::mem::take(&mut self.pending).into_values().collect()
    }

    /// Registers a response that waits for `appends` appends, and returns the deletion's id.
    pub(crate) fn new_deletion(&mut self, token: Token, response: Response, appends: usize) -> u64 {
        let number = self.next_id().0;
        let deletion = PendingDeletion {
            token,
            response,
            remaining: appends,
            error: None,
        };
        self.deletions.insert(number, deletion);
        number
    }
}
