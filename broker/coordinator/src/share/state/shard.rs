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

/// So many spans fit into a record. A queue has at most half as many.
const MAX_SPANS: usize = 45_000;
/// So many requests wait for one key. Its leader has one under way.
const MAX_WAITING: usize = 16;
/// About what a key takes beside its group's name and its spans.
const ENTRY_BYTES: usize = 250;

/// A request to the share coordinator about one share-partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StateRequest {
    /// The group's coordinator has it begin anew.
    Initialize {
        /// Not below the last one.
        state_epoch: i32,
        /// −1: where `share.auto.offset.reset` says.
        start_offset: i64,
    },
    /// A leader of the partition takes it over.
    Read {
        /// Its epoch.
        leader_epoch: i32,
    },
    /// That leader tells what it has settled.
    Write(Stored),
    /// It is forgotten.
    Delete,
    /// Somebody looks.
    Summary,
    /// One of those from a broker of Weir, which is held to more than Kafka asks: a write counts only in the very epochs that were
    /// read last, and a first initialization that comes twice does not wipe out what was delivered in between.
    Strict(Box<StateRequest>),
    /// As [`StateRequest::Strict`], with a further condition. A coordinator of an older release ignores that.
    Fenced(Fence, Box<StateRequest>),
}

impl StateRequest {
    /// What is asked, strictly or not.
    pub fn plain(&self) -> &StateRequest {
        match self {
            StateRequest::Strict(ask) | StateRequest::Fenced(_, ask) => ask,
            ask => ask,
        }
    }

    /// The same as a broker of Weir asks it.
    #[must_use]
    pub fn strict(self, fence: Option<Fence>) -> StateRequest {
        match fence {
            Some(fence) => StateRequest::Fenced(fence, Box::new(self)),
            None => StateRequest::Strict(Box::new(self)),
        }
    }
}

/// The answer to a [`StateRequest`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reply {
    /// The state afterwards.
    pub result: Result<Arc<Stored>, Refused>,
    /// Whether a record was committed for it. Else the coordinator may be none any more, and is to
    /// [confirm](crate::coordinator::Coordinator::confirm) it.
    pub is_written: bool,
}

/// All keys of one partition. See the [module](super).
#[derive(Debug, Default)]
pub struct Shard {
    /// What is committed.
    pub(super) states: BTreeMap<Key, Snapshot>,
    /// The keys that have an append under way, and what was asked since. Nobody waits for what the coordinator does by itself.
    pub(super) busy: BTreeMap<Key, VecDeque<(Option<Token>, StateRequest)>>,
    pub(super) appends: BTreeMap<AppendId, Appending>,
    last_append: u64,
    pub(super) effects: VecDeque<Effect<Reply>>,
    /// What the states take.
    pub(super) bytes: usize,
    /// The end of the committed records that they contain.
    pub(super) applied: i64,
}

#[derive(Debug)]
pub(super) struct Appending {
    key: Key,
    next: Option<Snapshot>,
    pub(super) token: Option<Token>,
}

impl Shard {
    /// Handles a request.
    pub fn ask(&mut self, token: Token, key: &Key, ask: StateRequest, now: Now) {
        match self.busy.get(key) {
            Some(waiting) if waiting.len() >= MAX_WAITING => {
                self.reply(Some(token), Err(ResponseError::CoordinatorLoadInProgress.into()), false);
            }
            _ => self.take(Some(token), key, ask, now),
        }
    }

    /// Forgets what all groups have of topics that were deleted.
    pub fn forget_topics(&mut self, is_deleted: impl Fn(Uuid) -> bool, now: Now) {
        let gone = |key: &&Key| is_deleted(key.topic_id) && !self.busy.contains_key(key);
        for key in self.states.keys().filter(gone).cloned().collect::<Vec<_>>() {
            self.take(None, &key, StateRequest::Delete, now);
        }
    }

    /// Where each key stands.
    pub fn summaries(&self) -> impl Iterator<Item = (&Key, crate::share::Summary)> {
        self.states.iter().map(|(key, snapshot)| (key, snapshot.stored.summary))
    }

    /// What is committed of a key.
    pub fn get(&self, key: &Key) -> Option<&Arc<Stored>> {
        self.states.get(key).map(|snapshot| &snapshot.stored)
    }

    fn take(&mut self, token: Option<Token>, key: &Key, ask: StateRequest, now: Now) {
        if let Some(waiting) = self.busy.get_mut(key) {
            return waiting.push_back((token, ask));
        }
        let stored = self.get(key).cloned();
        let initialized_by = self.states.get(key).and_then(|last| last.order);
        let order = match (&ask, ask.plain()) {
            (StateRequest::Fenced(Fence::Order(order), _), StateRequest::Initialize { .. }) => Some(*order),
            (_, StateRequest::Initialize { .. }) => None,
            _ => initialized_by,
        };
        let next = match decide_fenced(stored.as_deref(), initialized_by, &ask) {
            Ok(Step::Answer) => return self.reply(token, Ok(stored.unwrap_or_default()), false),
            Err(refused) => return self.reply(token, Err(refused), false),
            Ok(Step::Delete) => None,
            Ok(Step::Write(next)) => Some(Snapshot {
                epoch: self.states.get(key).map_or(0, |last| last.epoch.wrapping_add(1)),
                written_ms: now.wall_ms,
                stored: Arc::new(next),
                order,
            }),
        };
        self.last_append += 1;
        let (id, key) = (AppendId(self.last_append), key.clone());
        let records = vec![(record::key(&key), next.as_ref().map(record::value))];
        self.effects.push_back(Effect::Append { id, records });
        self.busy.insert(key.clone(), VecDeque::new());
        self.appends.insert(id, Appending { key, next, token });
    }

    /// See [`Machine::appended`](crate::machine::Machine::appended).
    pub(super) fn take_result(&mut self, id: AppendId, result: Result<i64, ResponseError>, now: Now) {
        let Some(Appending { key, next, token }) = self.appends.remove(&id) else {
            return;
        };
        let result = result.map(|offset| {
            self.applied = self.applied.max(offset + 1);
            self.set(&key, next);
            self.get(&key).cloned().unwrap_or_default()
        });
        self.reply(token, result.map_err(|error| append_error(error).into()), true);
        for (token, ask) in self.busy.remove(&key).expect("a key is busy while it is appended") {
            self.take(token, &key, ask, now);
        }
    }

    pub(super) fn set(&mut self, key: &Key, next: Option<Snapshot>) {
        let weigh = |it: &Snapshot| ENTRY_BYTES + key.group.len() + it.stored.spans.len() * size_of::<Span>();
        self.bytes += next.as_ref().map_or(0, weigh);
        let before = match next {
            Some(next) => self.states.insert(key.clone(), next),
            None => self.states.remove(key),
        };
        self.bytes -= before.as_ref().map_or(0, weigh);
    }

    pub(super) fn reply(&mut self, token: Option<Token>, result: Result<Arc<Stored>, Refused>, is_written: bool) {
        let response = Reply { result, is_written };
        self.effects
            .extend(token.map(|token| Effect::Respond { token, response }));
    }
}

enum Step {
    Answer,
    Write(Stored),
    Delete,
}

fn decide_fenced(
    stored: Option<&Stored>,
    initialized_by: Option<OrderId>,
    ask: &StateRequest,
) -> Result<Step, Refused> {
    match (ask, stored) {
        (StateRequest::Fenced(Fence::Order(order), _), _)
            if initialized_by.is_some_and(|last| order.precedes(last)) =>
        {
            Err(Refused::new(
                ResponseError::FencedStateEpoch,
                "A newer request of the group coordinator has initialized this state.",
            ))
        }
        // With any other epoch another leader has read the state meanwhile, and has truncated it.
        (StateRequest::Fenced(Fence::EpochEnd(end), _), Some(stored))
            if end.leader_epoch == stored.summary.leader_epoch =>
        {
            decide(Some(&stored.truncated(end.end_offset)), ask)
        }
        _ => decide(stored, ask),
    }
}

fn decide(stored: Option<&Stored>, ask: &StateRequest) -> Result<Step, Refused> {
    let check = |claimed: i32, known: i32, error: ResponseError| match claimed != UNSET && claimed < known {
        true => Err(Refused::new(
            error,
            format!("Epoch {claimed} is older than the current epoch {known}."),
        )),
        false => Ok(()),
    };
    match (ask, stored) {
        (StateRequest::Strict(ask) | StateRequest::Fenced(_, ask), stored) => {
            match (&**ask, stored.map(|stored| stored.summary)) {
                // The epochs of a group that was deleted begin anew.
                (StateRequest::Write(Stored { summary, .. }), Some(known))
                    if (summary.state_epoch, summary.leader_epoch) != (known.state_epoch, known.leader_epoch) =>
                {
                    let why = "The partition has a new leader, or the group's state was reset.";
                    Err(Refused::new(ResponseError::FencedStateEpoch, why))
                }
                (
                    &StateRequest::Initialize {
                        state_epoch,
                        start_offset: ..0,
                    },
                    Some(known),
                ) if state_epoch == known.state_epoch && known.leader_epoch != UNSET => Ok(Step::Answer),
                _ => decide(stored, ask),
            }
        }
        (StateRequest::Summary, _) | (StateRequest::Delete, None) => Ok(Step::Answer),
        (StateRequest::Delete, Some(_)) => Ok(Step::Delete),
        (
            &StateRequest::Initialize {
                state_epoch,
                start_offset,
            },
            stored,
        ) => {
            let known = stored.map_or(UNSET, |stored| stored.summary.state_epoch);
            check(state_epoch, known, ResponseError::FencedStateEpoch)?;
            Ok(Step::Write(Stored::initialized(state_epoch, start_offset)))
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
                std::cmp::Ordering::Equal => Ok(Step::Answer),
                std::cmp::Ordering::Greater => Ok(Step::Write(next)),
            }
        }
        (StateRequest::Write(write), Some(stored)) => {
            let (claimed, known) = (write.summary, stored.summary);
            check(
                claimed.leader_epoch,
                known.leader_epoch,
                ResponseError::FencedLeaderEpoch,
            )?;
            check(claimed.state_epoch, known.state_epoch, ResponseError::FencedStateEpoch)?;
            let next = (write.spans.len() <= MAX_SPANS).then(|| stored.overlaid(write));
            let next = next.filter(|next| next.spans.len() <= MAX_SPANS);
            next.map(Step::Write).ok_or_else(|| {
                let message = format!("A state can have at most {MAX_SPANS} batches.");
                Refused::new(ResponseError::InvalidRequest, message)
            })
        }
    }
}
