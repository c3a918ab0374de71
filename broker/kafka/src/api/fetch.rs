//! Fetch, versions 4 to 18.
//!
//! The handler does not read records: the response holds file ranges, which are sent with `sendfile`. A fetch that
//! finds fewer than `min_bytes` waits until a high watermark advances or `max_wait_ms` expires. The first batch is
//! returned whole, even if it starts before the fetch offset or exceeds the limits. `records` is never null.
//!
//! With read_committed, the records end at the last stable offset, and the response lists the aborted transactions that
//! may overlap them. Kafka finds the end of the range in a sparse index, so it may also list later transactions.
//!
//! Kafka fills the requested size with a partial trailing batch. Weir does not send those bytes but counts them, so the
//! limits behave the same, and a consumer whose `min_bytes` equals its maximum does not wait needlessly.
//!
//! A read error or a diverging epoch completes the fetch immediately. As in Kafka, unknown and unauthorized partitions
//! do not: their errors are returned with the other results, so that a consumer of a deleted topic does not busy-loop.
//! A fetch of only such partitions does not wait.
//!
//! Records in the remote store come from its cache. A miss counts as no records yet, and its download wakes the fetch. With nothing
//! else to return, a fetch waits for that up to `remote.fetch.max.wait.ms`, even if `max_wait_ms` is shorter. A store that fails gives
//! KAFKA_STORAGE_ERROR after the wait, where Kafka gives UNKNOWN_SERVER_ERROR.
//!
//! If the records exceed the consumer's quota, the response is empty except for the throttle time, and the fetch
//! session is unchanged.

mod preferred_replica;
mod read;
mod read_ahead;
mod remote;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::protocol::StrBytes;
use node::traffic::Traffic;
use node::{Isolation, Located, Locator, Partition, TopicKey};
use security::quota::Kind;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};
use weir_network::connection::limits::SMALL_FRAME;
use weir_network::connection::{ConnectionInfo, Outcome, Request};
use weir_network::quotas::Client;
use weir_wire::fetch_response::{FetchPartition, FetchResponse, FetchTopic};
use weir_wire::{Part, RequestHeader};

use super::fetch_interrupt::FetchInterrupt;
use super::group_response::without_client_id;
use super::guard::Authorizer;
use super::partition_lookup::{self, isolation_of};
use super::{Context, leader_hints};
use crate::fetch_session::{FetchKey, Fetching, PartitionRequest, ReportedOffsets};
use preferred_replica::ReplicaSelector;
pub(super) use read_ahead::MAX_READS_AHEAD;
use read_ahead::NextFetch;
use remote::RemoteWait;

/// The first version that identifies topics by id.
const TOPIC_ID_VERSION: i16 = 13;
/// The first version with the replica id in `replica_state`.
const REPLICA_STATE_VERSION: i16 = 15;

const OFFSET_NOT_AVAILABLE: i16 = ResponseError::OffsetNotAvailable.code();

/// How long to wait for a majority to confirm this node's leadership.
const LEADER_CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// Caps `max_wait_ms`, so that a fetch cannot hold resources indefinitely.
const MAX_WAIT: Duration = Duration::from_secs(600);

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let version = request.header.api_version;
    let mut body: FetchRequest = or_close!(request.decode());
    let Some(isolation) = isolation_of(body.isolation_level) else {
        return reject(&request.header, &body, ResponseError::UnknownServerError);
    };
    let now = context.node.clock().monotonic_ms();
    let locator = context.node.locator();
    let (authorizer, principal) = (context.authorizer(&request), &request.connection.identity().principal);
    if authorizer.is_enabled() && !context.fetch_sessions.is_of(body.session_id, principal) {
        // A client may neither use nor close another principal's session.
        body.session_id = 0;
    }
    let exists = |key: &FetchKey| {
        locate_partition(&locator, key, version).exists()
            && authorizer
                .unaudited()
                .check_topic_by_key(topic_key(key, version))
                .is_ok()
    };
    let began = context
        .fetch_sessions
        .begin(&body, version, now, exists, rand::random::<i32>);
    drop(locator);
    let fetching = match began {
        Ok(fetching) => fetching,
        Err(error) => {
            let response = FetchResponse {
                error_code: error.code(),
                ..FetchResponse::default()
            };
            return response.into_response(&request.header).into();
        }
    };
    let from_replica = replica_id(&body, version) >= 0;
    let (mut auth_errors, mut authorized_at) = (Vec::new(), None);
    if authorizer.is_enabled() {
        authorized_at = Some(context.node.image().offset());
        fetching.claim(principal);
        auth_errors = authorize(authorizer, &fetching.asked, version, from_replica);
    }
    let quota_client = context.quota_client(&request).map(Box::new);
    let quota_cap = quota_client
        .as_ref()
        .map_or(u64::MAX, |client| client.max_fetch_bytes());
    let fetch = Fetch {
        auth_errors,
        quota_client,
        connection: request.connection.clone(),
        header: request.header,
        limits: Limits {
            min_bytes: quota_cap.min(body.min_bytes.max(0) as u64),
            max_bytes: quota_cap
                .min(body.max_bytes.max(0) as u64)
                .min(context.config.load().network.fetch_max_bytes as u64),
        },
        isolation,
        from_replica,
        selector: ReplicaSelector::for_request(context, &body, version),
        fetching,
        has_read: AtomicBool::new(false),
    };
    let will_wait = body.max_wait_ms > 0 && body.min_bytes > 0 && fetch.is_at_log_ends(context);
    if !will_wait && !fetch.may_read_from_disk(context) {
        let reads = fetch.read(context, None);
        let is_complete = (body.max_wait_ms <= 0 && !remote::is_awaiting_download(&reads))
            || fetch.is_satisfied(&reads, &missing_partition_flags(&reads));
        if is_complete && !needs_leader_check(&reads) {
            return fetch.respond(context, reads);
        }
    }
    let max_wait = Duration::from_millis(body.max_wait_ms.max(0) as u64);
    let deadline = Instant::now() + max_wait.min(MAX_WAIT);
    let interrupt = context.fetch_interrupter.subscribe(request.body.len() > SMALL_FRAME);
    let context = context.clone();
    let fetch = Arc::new(Fetch {
        header: without_client_id(&fetch.header),
        ..fetch
    });
    Outcome::later(async move {
        let mut reads = fetch.wait_for_records(&context, (deadline, will_wait), interrupt).await;
        if needs_leader_check(&reads) {
            confirm_leadership(&mut reads).await;
        }
        if authorized_at.is_some_and(|offset| offset != context.node.image().offset()) {
            fetch.withhold_revoked(&context, &mut reads);
        }
        fetch.respond(&context, reads)
    })
}

/// Authorizes each partition, on every request of a session. A client that claims to be a replica needs ClusterAction.
fn authorize(
    authorizer: Authorizer<'_>,
    requested: &[PartitionRequest],
    version: i16,
    from_replica: bool,
) -> Vec<Option<ResponseError>> {
    if from_replica {
        let is_denied = authorizer.check_cluster().is_err();
        return vec![is_denied.then_some(ResponseError::TopicAuthorizationFailed); requested.len()];
    }
    let mut auth_errors = Vec::with_capacity(requested.len());
    for of_topic in requested.chunk_by(|a, b| a.key.is_of_same_topic(&b.key)) {
        let error = authorizer
            .check_topic_by_key(topic_key(&of_topic[0].key, version))
            .err();
        auth_errors.resize(auth_errors.len() + of_topic.len(), error);
    }
    auth_errors
}

/// Whether a replicated partition returns OFFSET_OUT_OF_RANGE. That error resets the consumer's position, so leadership
/// must be confirmed first: another replica may have become leader and have that offset.
fn needs_leader_check(found: &[PartitionRead]) -> bool {
    found.iter().any(|found| found.unconfirmed.is_some())
}

/// Replaces OFFSET_OUT_OF_RANGE with NOT_LEADER_OR_FOLLOWER unless a majority confirms that this node leads.
async fn confirm_leadership(found: &mut [PartitionRead]) {
    let deadline = Instant::now() + LEADER_CHECK_TIMEOUT;
    let checks = found.iter_mut().filter_map(|found| {
        let confirmed = found.unconfirmed.take()?.confirm_lead();
        Some((found, confirmed))
    });
    for (found, confirmed) in checks.collect::<Vec<_>>() {
        if !matches!(timeout_at(deadline, confirmed).await, Ok(Ok(()))) {
            found.data = partition_error(found.data.index, ResponseError::NotLeaderOrFollower);
        }
    }
}

/// The id of the fetching broker; negative for a consumer.
fn replica_id(request: &FetchRequest, version: i16) -> i32 {
    if version >= REPLICA_STATE_VERSION {
        request.replica_state.replica_id.0
    } else {
        request.replica_id.0
    }
}

/// Flags the unknown and unauthorized partitions, whose errors do not end the wait.
fn missing_partition_flags(found: &[PartitionRead]) -> Vec<bool> {
    found.iter().map(|found| !found.exists).collect()
}

/// Rejects the whole request. Before version 13, each partition also carries the error.
fn reject(header: &RequestHeader, body: &FetchRequest, error: ResponseError) -> Outcome {
    let mut response = FetchResponse {
        error_code: error.code(),
        session_id: body.session_id,
        ..FetchResponse::default()
    };
    if header.api_version < TOPIC_ID_VERSION {
        let topics = body.topics.iter().map(|topic| FetchTopic {
            name: StrBytes::clone(&topic.topic),
            id: topic.topic_id,
            partitions: topic
                .partitions
                .iter()
                .map(|partition| FetchPartition::error(partition.partition, error.code()))
                .collect(),
        });
        response.topics = topics.collect();
    }
    response.into_response(header).into()
}

struct Limits {
    min_bytes: u64,
    max_bytes: u64,
}

struct Fetch {
    header: RequestHeader,
    connection: Arc<ConnectionInfo>,
    limits: Limits,
    isolation: Isolation,
    /// Whether the sender claims to be a follower replica.
    from_replica: bool,
    selector: ReplicaSelector,
    fetching: Fetching,
    /// Each partition's authorization error. Empty without an authorizer.
    auth_errors: Vec<Option<ResponseError>>,
    /// The consumer, if it has quotas.
    quota_client: Option<Box<Client>>,
    /// A fetch that waits reads several times, but counts once.
    has_read: AtomicBool,
}

struct PartitionRead {
    key: FetchKey,
    data: FetchPartition,
    /// `false` if the partition is unknown or unauthorized.
    exists: bool,
    /// Set if a replicated partition returns OFFSET_OUT_OF_RANGE, until its leadership is confirmed.
    unconfirmed: Option<Arc<Partition>>,
    /// The partition's counters, if `data` has records or a storage error.
    traffic: Option<Arc<Traffic>>,
    stats: ReadStats,
}

/// The facts about one partition's read. Most decide whether the fetch keeps waiting.
#[derive(Default)]
struct ReadStats {
    /// Bytes that count against the request's limit.
    used: u64,
    /// Records in the returned batches.
    records: u64,
    /// Bytes that this partition could return, ignoring the request's limit.
    available: u64,
    /// Whether the records are from before the active segment.
    is_old_segment: bool,
    /// Why a remote read returned no records.
    remote_wait: Option<RemoteWait>,
    /// Set if the consumer is far behind.
    next: Option<NextFetch>,
}

impl Fetch {
    /// Rereads whenever a partition advances, until the fetch is satisfied, times out or is interrupted.
    async fn wait_for_records(
        self: &Arc<Self>,
        context: &Arc<Context>,
        (deadline, is_at_log_ends): (Instant, bool),
        mut interrupt: FetchInterrupt,
    ) -> Vec<PartitionRead> {
        let (mut missing, began, mut is_woken) = (None, Instant::now(), false);
        if is_at_log_ends {
            let wakeup = Arc::new(Notify::new());
            if self.watch_if_caught_up(context, &wakeup) {
                (missing, is_woken) = (Some(vec![false; self.fetching.asked.len()]), true);
                if !is_woken_in_time(&wakeup, deadline, &mut interrupt).await {
                    return self.read_async(context, &wakeup).await;
                }
            }
        }
        loop {
            let wakeup = Arc::new(Notify::new());
            // Read after registering the watches, so that no update is missed. The read after a wake-up usually ends the fetch.
            if !is_woken {
                self.any_local_partition(context, |partition, _| {
                    partition.watch(wakeup.clone());
                    false
                });
            }
            let reads = self.read_async(context, &wakeup).await;
            let deadline = match remote::is_awaiting_download(&reads) {
                true => deadline.max(began + remote::max_wait(context).min(MAX_WAIT)),
                false => deadline,
            };
            let missing = missing.get_or_insert_with(|| missing_partition_flags(&reads));
            if self.is_satisfied(&reads, missing) || Instant::now() >= deadline {
                return reads;
            }
            if std::mem::take(&mut is_woken) {
                continue;
            }
            is_woken = is_woken_in_time(&wakeup, deadline, &mut interrupt).await;
            if !is_woken {
                return reads;
            }
        }
    }

    /// Watches the partitions for as long as each is led here, and has neither records nor an error to report. Returns whether that
    /// holds for all, so that the fetch can wait without reading them.
    fn watch_if_caught_up(&self, context: &Context, wakeup: &Arc<Notify>) -> bool {
        if self.from_replica || self.selector.allows_follower || self.auth_errors.iter().any(Option::is_some) {
            return false;
        }
        let mut caught_up = 0;
        self.any_local_partition(context, |partition, requested| {
            partition.watch(wakeup.clone());
            let (reader, from) = (partition.reader(), requested.fetch_offset);
            let claimed = [requested.current_leader_epoch, requested.last_fetched_epoch];
            let is_current = |epoch| claimed.iter().all(|it| *it < 0 || *it == epoch);
            let is_caught_up = from == reader.committed()
                && partition.leader_epoch().is_some_and(is_current)
                && !partition.dir().is_blocked()
                && reader.check_damage(from).is_ok();
            caught_up += usize::from(is_caught_up);
            !is_caught_up
        });
        caught_up > 0 && caught_up == self.fetching.asked.len()
    }

    /// Drops the records that the client has lost the permission for while it waited.
    fn withhold_revoked(&self, context: &Context, reads: &mut [PartitionRead]) {
        let authorizer = context.authorizer_for(&self.connection, self.header.api);
        for read in reads.iter_mut().filter(|read| has_records(&read.data)) {
            let allowed = match self.from_replica {
                true => authorizer
                    .check_cluster()
                    .map_err(|_| ResponseError::TopicAuthorizationFailed),
                false => authorizer.check_topic_by_key(topic_key(&read.key, self.header.api_version)),
            };
            if let Err(error) = allowed {
                // A client would take a denial for stale ACLs as final.
                let is_stale = context.access.is_stale_for(&self.connection);
                let error = if is_stale {
                    ResponseError::NotLeaderOrFollower
                } else {
                    error
                };
                (read.data, read.traffic) = (FetchPartition::error(read.data.index, error.code()), None);
            }
        }
    }

    /// Reads on the blocking pool if the read may need disk I/O, and inline otherwise.
    async fn read_async(self: &Arc<Self>, context: &Arc<Context>, wakeup: &Arc<Notify>) -> Vec<PartitionRead> {
        if !self.may_read_from_disk(context) {
            return self.read(context, Some(wakeup));
        }
        let (fetch, node, notify) = (self.clone(), context.clone(), wakeup.clone());
        let read = tokio::task::spawn_blocking(move || fetch.read(&node, Some(&notify)));
        read.await.unwrap_or_else(|_| self.read(context, Some(wakeup)))
    }

    /// Whether locating the records may block on the disk. The connection handles the I/O for sending them.
    fn may_read_from_disk(&self, context: &Context) -> bool {
        self.any_local_partition(context, |partition, requested| {
            let from = requested.fetch_offset;
            let may_wait = partition.fetch_may_wait(from, requested.max_bytes.max(0) as u64)
                || self.isolation == Isolation::Committed && partition.reader().aborted_may_wait(from);
            may_wait && from >= partition.first_local_read()
        })
    }

    /// Whether no partition has new records.
    fn is_at_log_ends(&self, context: &Context) -> bool {
        !self.any_local_partition(context, |it, requested| {
            requested.fetch_offset != it.reader().committed()
        })
    }

    /// Visits the requested partitions that this node has, until `found` returns true.
    fn any_local_partition(
        &self,
        context: &Context,
        mut found: impl FnMut(&Partition, &PartitionRequest) -> bool,
    ) -> bool {
        let (locator, version) = (context.node.locator(), self.header.api_version);
        let mut by_topic = self.fetching.asked.chunk_by(|a, b| a.key.is_of_same_topic(&b.key));
        by_topic.any(|of_topic| {
            locator
                .local_topic(topic_key(&of_topic[0].key, version))
                .is_some_and(|topic| {
                    let mut of_topic = of_topic.iter();
                    of_topic.any(|it| {
                        topic
                            .partitions
                            .get(&it.key.partition)
                            .is_some_and(|local| found(local, it))
                    })
                })
        })
    }

    /// Whether to respond now: on enough bytes, an error, a diverging epoch, or if there is nothing to wait for.
    /// `missing` flags the partitions that did not exist at the first read.
    fn is_satisfied(&self, found: &[PartitionRead], missing: &[bool]) -> bool {
        let sum = |of: fn(&ReadStats) -> u64| found.iter().map(|found| of(&found.stats)).sum::<u64>();
        sum(|stats| stats.used).max(sum(|stats| stats.available)) >= self.limits.min_bytes
            || found.iter().any(|found| found.stats.is_old_segment)
            || missing.iter().all(|missing| *missing)
            || found.iter().zip(missing).any(|(found, missing)| {
                let data = &found.data;
                // Keep waiting if a follower lacks the offset, which may arrive soon, or if the remote store fails,
                // because clients would retry without backoff.
                let has_failed =
                    !matches!(data.error_code, 0 | OFFSET_NOT_AVAILABLE) && found.stats.remote_wait.is_none();
                !missing && (has_failed || data.diverging_epoch.is_some() || data.preferred_read_replica >= 0)
            })
    }

    fn respond(&self, context: &Context, mut found: Vec<PartitionRead>) -> Outcome {
        let mut response = FetchResponse::default();
        if let Some(client) = &self.quota_client
            && let bytes @ 1.. = found.iter().flat_map(|it| &it.data.records).map(Part::len).sum::<u64>()
        {
            let verdict = client.try_charge(Kind::Consume, bytes as f64);
            response.throttle_time_ms = i32::try_from(verdict.pause_ms).unwrap_or(i32::MAX);
            if !verdict.is_granted {
                response.session_id = context.fetch_sessions.throttled_session_id(&self.fetching);
                return response.into_response(&self.header).into();
            }
        }
        found.iter().for_each(PartitionRead::count_as_sent);
        let next = found.iter_mut().filter_map(|it| it.stats.next.take());
        read_ahead::start(next.collect(), &context.reads_ahead);

        // As in Kafka, missing partitions come last: unknown topic ids first, then unknown partitions.
        let unknown_id = ResponseError::UnknownTopicId.code();
        found.sort_by_key(|found| (!found.exists, found.data.error_code != unknown_id));
        if let Some((id, session)) = &self.fetching.session {
            response.session_id = *id;
            let mut session = session.lock();
            let updates: Vec<_> = found
                .iter()
                .map(|it| (it.key.clone(), reported_offsets(&it.data), has_records(&it.data)))
                .collect();
            if self.fetching.incremental {
                found.retain(|found| {
                    has_records(&found.data)
                        || reported_offsets(&found.data)
                            .is_none_or(|offsets| session.has_new_offsets(&found.key, offsets))
                        || found.data.diverging_epoch.is_some()
                        || found.data.preferred_read_replica >= 0
                });
            }
            session.record_offsets(&updates, self.fetching.incremental);
        }
        let leaders = found.iter().filter_map(|found| found.data.current_leader);
        let named = leaders.map(|leader| leader.leader_id).collect();
        response.node_endpoints = leader_hints::endpoints(context, &self.connection.listener, named).collect();
        response.topics = group_by_topic(found);
        response.into_response(&self.header).into()
    }
}

/// Waits for `wakeup`. Returns `false` if the fetch must end first.
async fn is_woken_in_time(wakeup: &Notify, deadline: Instant, interrupt: &mut FetchInterrupt) -> bool {
    tokio::select! {
        biased;
        () = wakeup.notified() => true,
        () = tokio::time::sleep_until(deadline) => false,
        () = interrupt.triggered() => false,
    }
}

/// Looks up a partition by topic name or id, depending on the request version.
fn locate_partition<'t>(locator: &'t Locator<'_>, key: &FetchKey, version: i16) -> Located<'t> {
    locator.find(topic_key(key, version), key.partition)
}

fn topic_key(key: &FetchKey, version: i16) -> TopicKey<'_> {
    partition_lookup::topic_key(&key.topic, key.topic_id, version >= TOPIC_ID_VERSION)
}

/// An error result for a local partition.
fn partition_error(index: i32, error: ResponseError) -> FetchPartition {
    let mut data = FetchPartition::error(index, error.code());
    // Kafka sends null aborted transactions after a failed read, unlike for an unknown partition.
    data.aborted_transactions = None;
    data
}

fn has_records(data: &FetchPartition) -> bool {
    !data.records.is_empty()
}

fn reported_offsets(data: &FetchPartition) -> Option<ReportedOffsets> {
    (data.error_code == 0).then_some(ReportedOffsets {
        high_watermark: data.high_watermark,
        log_start_offset: data.log_start_offset,
    })
}

/// Groups adjacent partitions of the same topic.
fn group_by_topic(reads: Vec<PartitionRead>) -> Vec<FetchTopic> {
    let mut topics: Vec<FetchTopic> = Vec::new();
    for PartitionRead { key, data, .. } in reads {
        let FetchKey { topic, topic_id, .. } = key;
        match topics.last_mut() {
            Some(last) if last.name == topic && last.id == topic_id => last.partitions.push(data),
            _ => topics.push(FetchTopic {
                name: StrBytes::clone(&topic),
                id: topic_id,
                partitions: vec![data],
            }),
        }
    }
    topics
}

#[cfg(test)]
mod tests;
