//! Incremental fetch sessions (KIP-227). A session stores a consumer's partitions and the offsets last sent for each,
//! so that requests and responses carry only changes.
//!
//! Invariant: a session's epoch increases by one per request, which detects lost and duplicated requests. The number of
//! sessions is limited (`max.incremental.fetch.session.cache.slots`), and so is their total number of partitions
//! (`weir.max.fetch.session.partitions`), of which one session may use half. At a limit, a new consumer gets session id
//! 0 and continues with full fetches. A session that grows too large ends with FETCH_SESSION_ID_NOT_FOUND.
//!
//! As in Kafka, unknown partitions stay in the session and appear in every response, because the consumer does not
//! resend them and they may be created later. A request with a session may name at most [`MAX_UNKNOWN_PARTITIONS`] of them. For a
//! duplicated partition the last entry wins, as in Kafka.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use dashmap::DashMap;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::protocol::StrBytes;
use parking_lot::Mutex;
use security::Principal;
use uuid::Uuid;
use weir_metrics::{Limit, LimitCounters};

/// The epoch of a request that begins a session.
pub const INITIAL_EPOCH: i32 = 0;
/// The epoch of a request that ends or has no session.
pub const FINAL_EPOCH: i32 = -1;

/// The idle time after which a session can be evicted for a new one, as in Kafka.
const MIN_IDLE_BEFORE_EVICTION_MS: u64 = 120_000;

/// The maximum number of unknown partitions in a request that creates or extends a session.
const MAX_UNKNOWN_PARTITIONS: usize = 1_000;

/// A partition, by topic name or (Fetch v13 on) by id.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct FetchKey {
    /// Empty if the request uses topic ids.
    pub topic: StrBytes,
    /// Nil if the request uses topic names.
    pub topic_id: Uuid,
    pub partition: i32,
}

impl FetchKey {
    pub fn is_of_same_topic(&self, other: &FetchKey) -> bool {
        self.topic_id == other.topic_id && self.topic == other.topic
    }
}

/// The fetch parameters for one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionRequest {
    pub key: FetchKey,
    /// The leader epoch that the consumer believes to be current, −1 for none.
    pub current_leader_epoch: i32,
    pub fetch_offset: i64,
    /// The epoch of the consumer's last record, −1 for none.
    pub last_fetched_epoch: i32,
    /// The size limit, which the first batch may exceed.
    pub max_bytes: i32,
}

/// The offsets of a partition that were last sent to the consumer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReportedOffsets {
    pub high_watermark: i64,
    pub log_start_offset: i64,
}

#[derive(Debug, Default)]
pub struct Session {
    /// The read order. It starts as that of the first response; partitions that return data move to the end.
    order: Vec<FetchKey>,
    partitions: HashMap<FetchKey, (PartitionRequest, Option<ReportedOffsets>)>,
    next_epoch: i32,
    uses_topic_ids: bool,
    last_used_ms: u64,
    /// The number of partitions included in [`SessionCacheTotals::partitions`].
    counted: usize,
    /// Set on removal, so that a request that still holds the session cannot add to it.
    is_closed: bool,
    /// The principal that created the session, if authorization is enabled.
    owner: Option<Principal>,
}

/// The partitions and session of one Fetch request.
#[derive(Debug)]
pub struct Fetching {
    pub session: Option<(i32, Arc<Mutex<Session>>)>,
    /// Whether the response contains only changed partitions.
    pub incremental: bool,
    /// The partitions, in read order.
    pub asked: Vec<PartitionRequest>,
}

impl Fetching {
    /// Makes `principal` the owner of the session, if this request created it.
    pub fn claim(&self, principal: &Principal) {
        if let Some((_, session)) = self.session.as_ref().filter(|_| !self.incremental) {
            session.lock().owner = Some(principal.clone());
        }
    }
}

#[derive(Debug)]
pub struct FetchSessions {
    slots: usize,
    max_partitions: usize,
    limits: Arc<LimitCounters>,
    /// The sessions by id. An incremental fetch does not lock `totals` unless its partition count changes.
    sessions: DashMap<i32, Arc<Mutex<Session>>>,
    /// Locked to add, remove or recount a session, so that the limits hold. Acquire it before a session's lock.
    totals: Mutex<SessionCacheTotals>,
}

#[derive(Debug, Default)]
struct SessionCacheTotals {
    /// The total over all sessions.
    partitions: usize,
    evicted: u64,
}

impl FetchSessions {
    /// Allows at most `slots` sessions, with `max_partitions` partitions in total.
    pub fn new(slots: usize, max_partitions: usize) -> Self {
        FetchSessions {
            slots,
            max_partitions,
            limits: Arc::default(),
            sessions: DashMap::new(),
            totals: Mutex::default(),
        }
    }

    /// Counts rejections in `limits`.
    #[must_use]
    pub fn counted_in(self, limits: Arc<LimitCounters>) -> Self {
        FetchSessions { limits, ..self }
    }

    /// The current number of sessions, and the total number of evictions.
    pub fn counts(&self) -> (usize, u64) {
        // Hold the lock, because the map is counted shard by shard: a removal from one shard and an insertion into a
        // later one would both be counted.
        let totals = self.totals.lock();
        (self.sessions.len(), totals.evicted)
    }

    /// Partitions in all sessions.
    pub fn partitions(&self) -> usize {
        self.totals.lock().partitions
    }

    /// Whether this principal has [claimed](Fetching::claim) the session of this id.
    pub fn is_of(&self, id: i32, principal: &Principal) -> bool {
        let found = self.sessions.get(&id).map(|session| session.clone());
        found.is_some_and(|session| session.lock().owner.as_ref() == Some(principal))
    }

    /// Resolves a request's partitions, and creates, updates or closes its session. `exists` checks whether a partition
    /// exists; `new_id` returns a random session id.
    ///
    /// # Errors
    /// The session does not exist, has another epoch, or differs in its use of topic ids.
    pub fn begin(
        &self,
        request: &FetchRequest,
        version: i16,
        now_ms: u64,
        exists: impl Fn(&FetchKey) -> bool,
        new_id: impl FnMut() -> i32,
    ) -> Result<Fetching, ResponseError> {
        let uses_topic_ids = version >= 13;
        if version < 7 || request.session_epoch == FINAL_EPOCH {
            self.remove(request.session_id);
            return Ok(Fetching {
                session: None,
                incremental: false,
                asked: partitions_of(request),
            });
        }
        if request.session_epoch == INITIAL_EPOCH {
            self.remove(request.session_id);
            let requested = partitions_of(request);
            let is_small = requested.len() <= self.max_partitions / 2;
            if !is_small {
                self.limits.reached(Limit::MaxFetchSessionPartitions);
            }
            let fits = is_small && within_unknown_partition_limit(&requested, &exists);
            let session = fits.then(|| self.create(&requested, uses_topic_ids, now_ms, new_id));
            return Ok(Fetching {
                session: session.flatten(),
                incremental: false,
                asked: requested,
            });
        }
        self.resume(request, uses_topic_ids, now_ms, exists)
    }

    fn resume(
        &self,
        request: &FetchRequest,
        uses_topic_ids: bool,
        now_ms: u64,
        exists: impl Fn(&FetchKey) -> bool,
    ) -> Result<Fetching, ResponseError> {
        let id = request.session_id;
        let found = self.sessions.get(&id).map(|session| session.clone());
        let found = found.ok_or(ResponseError::FetchSessionIdNotFound)?;
        let mut session = found.lock();
        session.validate_request(request, uses_topic_ids)?;
        let named = partitions_of(request);
        let mut fits = within_unknown_partition_limit(&named, &exists);
        let requested = session.apply_incremental_fetch(request, named, now_ms);
        let is_unchanged = session.partitions.len() == session.counted;
        drop(session);
        if !is_unchanged {
            let has_room = self.totals.lock().recount_partitions(&found, self.max_partitions);
            if !has_room {
                self.limits.reached(Limit::MaxFetchSessionPartitions);
            }
            fits &= has_room;
        }
        if !fits {
            self.remove(id);
            return Err(ResponseError::FetchSessionIdNotFound);
        }
        if requested.is_empty() {
            // As in Kafka, an empty session ends, which session id 0 signals. Partitions that were both named and
            // forgotten are still fetched.
            self.remove(id);
            return Ok(Fetching {
                session: None,
                incremental: false,
                asked: partitions_of(request),
            });
        }
        Ok(Fetching {
            session: Some((id, found)),
            incremental: true,
            asked: requested,
        })
    }

    /// Returns the session id for a throttled, empty response. A session that this request created is removed.
    pub fn throttled_session_id(&self, fetching: &Fetching) -> i32 {
        let id = fetching.session.as_ref().map_or(0, |(id, _)| *id);
        if fetching.incremental {
            return id;
        }
        self.remove(id);
        0
    }

    fn remove(&self, id: i32) {
        if id != 0 {
            self.remove_and_update_totals(&mut self.totals.lock(), id);
        }
    }

    fn create(
        &self,
        requested: &[PartitionRequest],
        uses_topic_ids: bool,
        now_ms: u64,
        mut new_id: impl FnMut() -> i32,
    ) -> Option<(i32, Arc<Mutex<Session>>)> {
        let mut totals = self.totals.lock();
        while self.sessions.len() >= self.slots || totals.partitions + requested.len() > self.max_partitions {
            if !self.evict(&mut totals, now_ms) {
                self.limits.reached(if self.sessions.len() >= self.slots {
                    Limit::MaxFetchSessions
                } else {
                    Limit::MaxFetchSessionPartitions
                });
                return None;
            }
        }
        let mut session = Session {
            next_epoch: 1,
            uses_topic_ids,
            last_used_ms: now_ms,
            ..Session::default()
        };
        requested
            .iter()
            .for_each(|requested| session.upsert_partition(requested.clone()));
        session.counted = session.partitions.len();
        totals.partitions += session.counted;
        let session = Arc::new(Mutex::new(session));
        loop {
            let id = new_id();
            if id > 0 && !self.sessions.contains_key(&id) {
                self.sessions.insert(id, session.clone());
                return Some((id, session));
            }
        }
    }

    fn remove_and_update_totals(&self, totals: &mut SessionCacheTotals, id: i32) {
        if let Some((_, session)) = self.sessions.remove(&id) {
            let mut session = session.lock();
            session.is_closed = true;
            totals.partitions -= session.counted;
        }
    }

    /// Evicts the least recently used session, if it has been idle long enough.
    fn evict(&self, totals: &mut SessionCacheTotals, now_ms: u64) -> bool {
        let sessions = self.sessions.iter();
        let oldest = sessions.map(|entry| (entry.lock().last_used_ms, *entry.key())).min();
        match oldest {
            Some((used, id)) if now_ms.saturating_sub(used) >= MIN_IDLE_BEFORE_EVICTION_MS => {
                self.remove_and_update_totals(totals, id);
                totals.evicted += 1;
                true
            }
            _ => false,
        }
    }
}

fn within_unknown_partition_limit(requested: &[PartitionRequest], exists: impl Fn(&FetchKey) -> bool) -> bool {
    requested.iter().filter(|requested| !exists(&requested.key)).count() <= MAX_UNKNOWN_PARTITIONS
}

impl SessionCacheTotals {
    /// Updates the total for a session. Returns `false` if the session has grown beyond a limit.
    fn recount_partitions(&mut self, session: &Mutex<Session>, max_partitions: usize) -> bool {
        let mut session = session.lock();
        let (before, after) = (session.counted, session.partitions.len());
        if session.is_closed || before == after {
            return true;
        }
        self.partitions = self.partitions - before + after;
        session.counted = after;
        after < before || (after <= max_partitions / 2 && self.partitions <= max_partitions)
    }
}

impl Session {
    fn upsert_partition(&mut self, requested: PartitionRequest) {
        match self.partitions.get_mut(&requested.key) {
            Some((known, _)) => *known = requested,
            None => {
                self.order.push(requested.key.clone());
                self.partitions.insert(requested.key.clone(), (requested, None));
            }
        }
    }

    fn validate_request(&self, request: &FetchRequest, uses_topic_ids: bool) -> Result<(), ResponseError> {
        if self.is_closed {
            Err(ResponseError::FetchSessionIdNotFound)
        } else if request.session_epoch != self.next_epoch {
            Err(ResponseError::InvalidFetchSessionEpoch)
        } else if self.uses_topic_ids != uses_topic_ids {
            Err(ResponseError::FetchSessionTopicIdError)
        } else {
            Ok(())
        }
    }

    fn apply_incremental_fetch(
        &mut self,
        request: &FetchRequest,
        named: Vec<PartitionRequest>,
        now_ms: u64,
    ) -> Vec<PartitionRequest> {
        self.next_epoch = self.next_epoch.checked_add(1).unwrap_or(1);
        self.last_used_ms = now_ms;
        for requested in named {
            self.upsert_partition(requested);
        }
        // As in Kafka, removals come last, so a partition that is both named and forgotten is removed.
        for forgotten in &request.forgotten_topics_data {
            for &partition in &forgotten.partitions {
                let topic = copy_name(&forgotten.topic);
                self.partitions.remove(&FetchKey {
                    topic,
                    topic_id: forgotten.topic_id,
                    partition,
                });
            }
        }
        if !request.forgotten_topics_data.is_empty() {
            self.order.retain(|key| self.partitions.contains_key(key));
        }
        let requested = self.order.iter().filter_map(|key| self.partitions.get(key));
        requested.map(|(requested, _)| requested.clone()).collect()
    }

    /// Whether these offsets differ from the ones last sent to the consumer.
    pub fn has_new_offsets(&self, key: &FetchKey, offsets: ReportedOffsets) -> bool {
        self.partitions
            .get(key)
            .is_none_or(|(_, known)| *known != Some(offsets))
    }

    /// Records the offsets in a response; `None` after an error, so that the next response includes the partition.
    /// Partitions that returned data move to the end of the read order to prevent starvation. As in Kafka, the first
    /// response only sets the order.
    pub fn record_offsets(&mut self, results: &[(FetchKey, Option<ReportedOffsets>, bool)], incremental: bool) {
        for (key, offsets, _) in results {
            if let Some((_, known)) = self.partitions.get_mut(key) {
                *known = *offsets;
            }
        }
        if !incremental {
            let position: HashMap<&FetchKey, usize> = results.iter().map(|(key, ..)| key).zip(0..).collect();
            self.order
                .sort_by_key(|key| position.get(key).copied().unwrap_or(usize::MAX));
            return;
        }
        let gave_data: std::collections::HashSet<&FetchKey> = results
            .iter()
            .filter(|(_, _, gave)| *gave)
            .map(|(key, _, _)| key)
            .collect();
        if !gave_data.is_empty() {
            let (last, first): (Vec<_>, Vec<_>) = std::mem::take(&mut self.order)
                .into_iter()
                .partition(|key| gave_data.contains(key));
            self.order = first;
            self.order.extend(last);
        }
    }
}

/// The request's partitions, deduplicated.
fn partitions_of(request: &FetchRequest) -> Vec<PartitionRequest> {
    let mut requested: Vec<PartitionRequest> =
        Vec::with_capacity(request.topics.iter().map(|topic| topic.partitions.len()).sum());
    for topic in &request.topics {
        let name = copy_name(&topic.topic);
        requested.extend(topic.partitions.iter().map(|partition| PartitionRequest {
            key: FetchKey {
                topic: name.clone(),
                topic_id: topic.topic_id,
                partition: partition.partition,
            },
            current_leader_epoch: partition.current_leader_epoch,
            fetch_offset: partition.fetch_offset,
            last_fetched_epoch: partition.last_fetched_epoch,
            max_bytes: partition.partition_max_bytes,
        }));
    }
    let is_ascending = |a: &PartitionRequest, b: &PartitionRequest| a.key.partition < b.key.partition;
    if !requested.is_sorted_by(is_ascending) {
        deduplicate(&mut requested);
    }
    requested
}

/// Keeps each partition's last entry, at the position of its first.
fn deduplicate(requested: &mut Vec<PartitionRequest>) {
    let mut positions: HashMap<FetchKey, usize> = HashMap::with_capacity(requested.len());
    let mut kept: Vec<PartitionRequest> = Vec::with_capacity(requested.len());
    for requested in requested.drain(..) {
        match positions.entry(requested.key.clone()) {
            Entry::Occupied(position) => kept[*position.get()] = requested,
            Entry::Vacant(position) => {
                position.insert(kept.len());
                kept.push(requested);
            }
        }
    }
    *requested = kept;
}

/// A copy that does not hold on to the request's frame.
fn copy_name(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_string())
}

#[cfg(test)]
mod tests;
