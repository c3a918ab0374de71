//! The coordinator of one partition of `__share_group_state`.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use kafka_protocol::ResponseError;
use uuid::Uuid;

use super::fence::{Fence, OrderId};
use super::partition_state::{Span, Stored, UNSET};
use super::record::{self, Snapshot};
use crate::group::append_error;
use crate::machine::{AppendId, Effect, Now, Token};
use crate::share::{Key, Refused};

/// Maximum number of spans that fit in a record. A queue produces at most half as many.
const MAX_SPANS: usize = 45_000;
/// Maximum number of queued requests per key. The partition's leader has only one in flight.
const MAX_QUEUED_REQUESTS: usize = 16;
/// Approximate memory per key, excluding the group id and the spans.
const ENTRY_BYTES: usize = 250;

/// A request to the share coordinator about one share-partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StateRequest {
    /// The group coordinator creates or resets the state.
    Initialize {
        /// Must not be lower than the stored state epoch.
        state_epoch: i32,
        /// −1 leaves the choice to `share.auto.offset.reset`.
        start_offset: i64,
    },
    /// A partition leader loads the state, fencing earlier leaders.
    Read {
        leader_epoch: i32,
    },
    /// The partition leader saves delivery progress.
    Write(Stored),
    Delete,
    /// Reads the state without fencing.
    Summary,
    /// A request from a Weir broker, with stricter checks than Kafka's: a write must match the stored epochs exactly,
    /// and a duplicate first initialization does not erase delivery progress. The fence is a further condition.
    Strict(Option<Fence>, Box<StateRequest>),
}

impl StateRequest {
    /// Returns the request without its `Strict` wrapper.
    pub fn plain(&self) -> &StateRequest {
        match self {
            StateRequest::Strict(_, request) => request,
            request => request,
        }
    }

    /// Wraps the request in `Strict`.
    #[must_use]
    pub fn strict(self, fence: Option<Fence>) -> StateRequest {
        StateRequest::Strict(fence, Box::new(self))
    }
}

/// The response to a [`StateRequest`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reply {
    /// The state after the request.
    pub result: Result<Arc<Stored>, Refused>,
    /// Whether the request committed a record. If not, the coordinator may have been deposed, and the caller must
    /// [confirm](crate::coordinator::Coordinator::confirm) its leadership.
    pub is_written: bool,
}

/// All keys of one partition. See the [module](super).
#[derive(Debug, Default)]
pub struct Shard {
    /// The committed state of each key.
    pub(super) states: BTreeMap<Key, Snapshot>,
    /// The keys with an append in flight, and their queued requests. Internal requests have no token.
    pub(super) busy: BTreeMap<Key, VecDeque<(Option<Token>, StateRequest)>>,
    pub(super) appends: BTreeMap<AppendId, PendingAppend>,
    last_append: u64,
    pub(super) effects: VecDeque<Effect<Reply>>,
    /// Approximate memory of `states`.
    pub(super) bytes: usize,
    /// The offset after the last applied record.
    pub(super) applied: i64,
}

#[derive(Debug)]
pub(super) struct PendingAppend {
    key: Key,
    next: Option<Snapshot>,
    pub(super) token: Option<Token>,
}

impl Shard {
    /// Handles a request.
    pub fn submit(&mut self, token: Token, key: &Key, ask: StateRequest, now: Now) {
        match self.busy.get(key) {
            Some(waiting) if waiting.len() >= MAX_QUEUED_REQUESTS => {
                self.reply(Some(token), Err(ResponseError::CoordinatorLoadInProgress.into()), false);
            }
            _ => self.process(Some(token), key, ask, now),
        }
    }

    /// Deletes all groups' state for deleted topics.
    pub fn forget_topics(&mut self, is_deleted: impl Fn(Uuid) -> bool, now: Now) {
        let gone = |key: &&Key| is_deleted(key.topic_id) && !self.busy.contains_key(key);
        for key in self.states.keys().filter(gone).cloned().collect::<Vec<_>>() {
            self.process(None, &key, StateRequest::Delete, now);
        }
    }

    /// Returns the summary of each share-partition.
    pub fn summaries(&self) -> impl Iterator<Item = (&Key, crate::share::Summary)> {
        self.states.iter().map(|(key, snapshot)| (key, snapshot.stored.summary))
    }

    /// Returns the committed state of a key.
    pub fn get(&self, key: &Key) -> Option<&Arc<Stored>> {
        self.states.get(key).map(|snapshot| &snapshot.stored)
    }

    fn process(&mut self, token: Option<Token>, key: &Key, request: StateRequest, now: Now) {
        if let Some(waiting) = self.busy.get_mut(key) {
            return waiting.push_back((token, request));
        }
        let stored = self.get(key).cloned();
        let initialized_by = self.states.get(key).and_then(|last| last.order);
        let order = match (&request, request.plain()) {
            (StateRequest::Strict(Some(Fence::Order(order)), _), StateRequest::Initialize { .. }) => Some(*order),
            (_, StateRequest::Initialize { .. }) => None,
            _ => initialized_by,
        };
        let next = match decide_with_fencing(stored.as_deref(), initialized_by, &request) {
            Ok(Decision::Respond) => return self.reply(token, Ok(stored.unwrap_or_default()), false),
            Err(refused) => return self.reply(token, Err(refused), false),
            Ok(Decision::Delete) => None,
            Ok(Decision::Write(next)) => Some(Snapshot {
                epoch: self.states.get(key).map_or(0, |last| last.epoch.wrapping_add(1)),
                written_ms: now.wall_ms,
                stored: Arc::new(next),
                order,
            }),
        };
        self.last_append += 1;
        let (id, key) = (AppendId(self.last_append), key.clone());
        let records = vec![(record::encode_key(&key), next.as_ref().map(record::encode_value))];
        self.effects.push_back(Effect::Append { id, records });
        self.busy.insert(key.clone(), VecDeque::new());
        self.appends.insert(id, PendingAppend { key, next, token });
    }

    /// See [`Machine::appended`](crate::machine::Machine::appended).
    pub(super) fn on_append_result(&mut self, id: AppendId, result: Result<i64, ResponseError>, now: Now) {
        let Some(PendingAppend { key, next, token }) = self.appends.remove(&id) else {
            return;
        };
        let result = result.map(|offset| {
            self.applied = self.applied.max(offset + 1);
            self.set_snapshot(&key, next);
            self.get(&key).cloned().unwrap_or_default()
        });
        self.reply(token, result.map_err(|error| append_error(error).into()), true);
        for (token, request) in self.busy.remove(&key).expect("a key is busy while it is appended") {
            self.process(token, &key, request, now);
        }
    }

    pub(super) fn set_snapshot(&mut self, key: &Key, next: Option<Snapshot>) {
        let size = |it: &Snapshot| ENTRY_BYTES + key.group.len() + it.stored.spans.len() * size_of::<Span>();
        self.bytes += next.as_ref().map_or(0, size);
        let before = match next {
            Some(next) => self.states.insert(key.clone(), next),
            None => self.states.remove(key),
        };
        self.bytes -= before.as_ref().map_or(0, size);
    }

    pub(super) fn reply(&mut self, token: Option<Token>, result: Result<Arc<Stored>, Refused>, is_written: bool) {
        let response = Reply { result, is_written };
        self.effects
            .extend(token.map(|token| Effect::Respond { token, response }));
    }
}

enum Decision {
    Respond,
    Write(Stored),
    Delete,
}

fn decide_with_fencing(
    stored: Option<&Stored>,
    initialized_by: Option<OrderId>,
    request: &StateRequest,
) -> Result<Decision, Refused> {
    match (request, stored) {
        (StateRequest::Strict(Some(Fence::Order(order)), _), _)
            if initialized_by.is_some_and(|last| order.precedes(last)) =>
        {
            Err(Refused::new(
                ResponseError::FencedStateEpoch,
                "A newer request of the group coordinator has initialized this state.",
            ))
        }
        // If the epoch differs, another leader has read and truncated the state in the meantime.
        (StateRequest::Strict(Some(Fence::EpochEnd(end)), _), Some(stored))
            if end.leader_epoch == stored.summary.leader_epoch =>
        {
            decide(Some(&stored.truncated(end.end_offset)), request)
        }
        _ => decide(stored, request),
    }
}

fn decide(stored: Option<&Stored>, request: &StateRequest) -> Result<Decision, Refused> {
    let check = |claimed: i32, current: i32, error: ResponseError| match claimed != UNSET && claimed < current {
        true => Err(Refused::new(
            error,
            format!("Epoch {claimed} is older than the current epoch {current}."),
        )),
        false => Ok(()),
    };
    match (request, stored) {
        (StateRequest::Strict(_, request), stored) => {
            match (&**request, stored.map(|stored| stored.summary)) {
                // Require equality, because epochs restart when a group is deleted.
                (StateRequest::Write(Stored { summary, .. }), Some(current))
                    if (summary.state_epoch, summary.leader_epoch) != (current.state_epoch, current.leader_epoch) =>
                {
                    let message = "The partition has a new leader, or the group's state was reset.";
                    Err(Refused::new(ResponseError::FencedStateEpoch, message))
                }
                (
                    &StateRequest::Initialize {
                        state_epoch,
                        start_offset: ..0,
                    },
                    Some(current),
                ) if state_epoch == current.state_epoch && current.leader_epoch != UNSET => Ok(Decision::Respond),
                _ => decide(stored, request),
            }
        }
        (StateRequest::Summary, _) | (StateRequest::Delete, None) => Ok(Decision::Respond),
        (StateRequest::Delete, Some(_)) => Ok(Decision::Delete),
        (
            &StateRequest::Initialize {
                state_epoch,
                start_offset,
            },
            stored,
        ) => {
            let current = stored.map_or(UNSET, |stored| stored.summary.state_epoch);
            check(state_epoch, current, ResponseError::FencedStateEpoch)?;
            Ok(Decision::Write(Stored::initialized(state_epoch, start_offset)))
        }
        (StateRequest::Read { .. } | StateRequest::Write(_), None) => Err(Refused::new(
            ResponseError::InvalidRequest,
            "The group has no state for this partition: a member must subscribe to the topic first.",
        )),
        (&StateRequest::Read { leader_epoch }, Some(stored)) => {
            let mut next = stored.clone();
            next.summary.leader_epoch = leader_epoch;
            match leader_epoch.cmp(&stored.summary.leader_epoch) {
                std::cmp::Ordering::Less => Err(ResponseError::FencedLeaderEpoch.into()),
                std::cmp::Ordering::Equal => Ok(Decision::Respond),
                std::cmp::Ordering::Greater => Ok(Decision::Write(next)),
            }
        }
        (StateRequest::Write(write), Some(stored)) => {
            let (claimed, current) = (write.summary, stored.summary);
            check(
                claimed.leader_epoch,
                current.leader_epoch,
                ResponseError::FencedLeaderEpoch,
            )?;
            check(
                claimed.state_epoch,
                current.state_epoch,
                ResponseError::FencedStateEpoch,
            )?;
            let next = (write.spans.len() <= MAX_SPANS).then(|| stored.overlaid(write));
            let Some(next) = next.filter(|next| next.spans.len() <= MAX_SPANS) else {
                let message = format!("A state can have at most {MAX_SPANS} batches.");
                return Err(Refused::new(ResponseError::InvalidRequest, message));
            };
            let start = next.summary.start_offset;
            debug_assert!(
                start >= current.start_offset && next.undeliverable_from(start) >= stored.undeliverable_from(start),
                "a write would undo a completed delivery"
            );
            Ok(Decision::Write(next))
        }
    }
}
