//! Fetch, versions 4 to 18.
//!
//! Records are not read here: the answer names file ranges, which go to the socket with `sendfile`. A fetch that finds
//! fewer than `min_bytes` waits, until a high watermark moves or `max_wait_ms` is over. A whole batch is answered even
//! where it begins before the asked offset or exceeds the limits, if it is the first. `records` is empty, never null.
//!
//! With read_committed the records end at the last stable offset, and the answer names the aborted transactions that they may be part
//! of. Kafka, which looks up their end in a sparse index, may name later ones, too.
//!
//! Bytes are counted as in Kafka, which fills the asked size with the first bytes of one more batch: they are not sent, but
//! count as read. So limits act alike, and a consumer whose `min_bytes` are as many as it takes does not wait in vain.
//!
//! An error or a divergence that reading a partition finds is answered at once. Partitions that do not exist are put
//! aside, as in Kafka: they get their error when the others have theirs, so that a consumer of a topic that is gone does
//! not ask without pause. So are those that the rules refuse. Where all are put aside, there is nothing to wait for.
//!
//! Records in the remote store come from its cache. A miss counts as no records yet, and its download wakes the fetch. With nothing
//! else to return, a fetch waits for that up to `remote.fetch.max.wait.ms`, even if `max_wait_ms` is shorter. A store that fails gives
//! KAFKA_STORAGE_ERROR after the wait, where Kafka gives UNKNOWN_SERVER_ERROR.
//!
//! Records that the consumer's quota has no room for are left out with all else: the answer says how long to pause, and a session stays
//! as it was.

mod preferred_replica;
mod read;
mod remote;

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::protocol::StrBytes;
use node::{Isolation, Located, Locator, Partition, TopicKey};
use security::quota::Kind;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};
use weir_network::connection::limits::SMALL_FRAME;
use weir_network::connection::{ConnectionInfo, Outcome, Request};
use weir_network::quotas::Client;
use weir_wire::fetch_response::{FetchPartition, FetchResponse, FetchTopic, NodeEndpoint};
use weir_wire::{Part, RequestHeader};

use super::fetch_interrupt::FetchInterrupt;
use super::group_response::detached;
use super::guard::Authorizer;
use super::partition_lookup::{self, isolation_of};
use super::{Context, leader_hints};
use crate::fetch_session::{FetchKey, Fetching, PartitionRequest, ReportedOffsets};
use preferred_replica::ReplicaSelector;
use remote::RemoteWait;

/// From this version on topics come by id.
const TOPIC_IDS_FROM: i16 = 13;
/// From this version on the broker that asks is named apart.
const REPLICA_STATE_FROM: i16 = 15;

/// The code of OFFSET_NOT_AVAILABLE.
const NOT_AVAILABLE: i16 = 78;

/// So long the other replicas may take to confirm a leader.
const CONFIRMED_WITHIN: Duration = Duration::from_secs(1);

/// The longest that a fetch waits, whatever it asks: what waits for ever is held for ever.
const MAX_WAIT: Duration = Duration::from_secs(600);

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let version = request.header.api_version;
    let mut body: FetchRequest = or_close!(request.decode());
    let Some(isolation) = isolation_of(body.isolation_level) else {
        return refuse(&request.header, &body, ResponseError::UnknownServerError);
    };
    let now = context.node.clock().monotonic_ms();
    let locator = context.node.locator();
    let (authorizer, principal) = (context.authorizer(&request), &request.connection.identity().principal);
    if authorizer.is_on() && !context.fetch_sessions.is_of(body.session_id, principal) {
        // It can neither go on with another's session, nor end it.
        body.session_id = 0;
    }
    let exists = |key: &FetchKey| {
        locate(&locator, key, version).exists() && authorizer.quiet().topic_by(topic_key(key, version)).is_ok()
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
    let by_replica = replica_id(&body, version) >= 0;
    let mut barred = Vec::new();
    if authorizer.is_on() {
        fetching.claim(principal);
        barred = bar(authorizer, &fetching.asked, version, by_replica);
    }
    let metered = context.metered(&request).map(Box::new);
    let most = metered.as_ref().map_or(u64::MAX, |client| client.most_read());
    let fetch = Fetch {
        barred,
        metered,
        connection: request.connection.clone(),
        header: request.header,
        limits: Limits {
            min_bytes: most.min(body.min_bytes.max(0) as u64),
            max_bytes: most
                .min(body.max_bytes.max(0) as u64)
                .min(context.config.load().network.fetch_max_bytes as u64),
        },
        isolation,
        by_replica,
        selector: if by_replica {
            ReplicaSelector::default()
        } else {
            ReplicaSelector::of(context, &body, version)
        },
        fetching,
    };
    if !fetch.may_read_from_disk(context) {
        let found = fetch.read(context, None);
        let is_over =
            (body.max_wait_ms <= 0 && !remote::is_awaited(&found)) || fetch.is_enough(&found, &put_aside(&found));
        if is_over && !resets_among_others(&found) {
            return fetch.answer(context, found);
        }
    }
    let max_wait = Duration::from_millis(body.max_wait_ms.max(0) as u64);
    let deadline = Instant::now() + max_wait.min(MAX_WAIT);
    let interrupt = context.patience.wait(request.body.len() > SMALL_FRAME);
    let context = context.clone();
    let fetch = Arc::new(Fetch {
        header: detached(&fetch.header),
        ..fetch
    });
    Outcome::later(async move {
        let mut found = fetch.wait(&context, deadline, interrupt).await;
        if resets_among_others(&found) {
            confirm_resets(&mut found).await;
        }
        fetch.answer(&context, found)
    })
}

/// What the rules say of each partition, at every request of a session. Who claims to be a replica needs the right of brokers.
fn bar(
    authorizer: Authorizer<'_>,
    asked: &[PartitionRequest],
    version: i16,
    by_replica: bool,
) -> Vec<Option<ResponseError>> {
    if by_replica {
        let is_denied = authorizer.cluster().is_err();
        return vec![is_denied.then_some(ResponseError::TopicAuthorizationFailed); asked.len()];
    }
    let mut barred = Vec::with_capacity(asked.len());
    for of_topic in asked.chunk_by(|a, b| (&a.key.topic, a.key.topic_id) == (&b.key.topic, b.key.topic_id)) {
        let error = authorizer.topic_by(topic_key(&of_topic[0].key, version)).err();
        barred.resize(barred.len() + of_topic.len(), error);
    }
    barred
}

/// Whether consumers would go elsewhere by this answer, of partitions that other nodes have, too: one of those may lead by now, and
/// have what is asked for.
fn resets_among_others(found: &[PartitionRead]) -> bool {
    found.iter().any(|found| found.reset_by.is_some())
}

/// Lets only those be told that an offset is not there whom a majority confirms as leaders.
async fn confirm_resets(found: &mut [PartitionRead]) {
    let until = Instant::now() + CONFIRMED_WITHIN;
    let asked = found.iter_mut().filter_map(|found| {
        let told = found.reset_by.take()?.confirm_lead();
        Some((found, told))
    });
    for (found, told) in asked.collect::<Vec<_>>() {
        if !matches!(timeout_at(until, told).await, Ok(Ok(()))) {
            found.answer = refused(found.answer.index, ResponseError::NotLeaderOrFollower);
        }
    }
}

/// The broker that asks; negative: a consumer.
fn replica_id(request: &FetchRequest, version: i16) -> i32 {
    if version >= REPLICA_STATE_FROM {
        request.replica_state.replica_id.0
    } else {
        request.replica_id.0
    }
}

/// Which of the partitions do not exist: they end no waiting.
fn put_aside(found: &[PartitionRead]) -> Vec<bool> {
    found.iter().map(|found| !found.exists).collect()
}

/// Answers a request that is refused as a whole; before version 13 each partition has the error, too.
fn refuse(header: &RequestHeader, body: &FetchRequest, error: ResponseError) -> Outcome {
    let mut response = FetchResponse {
        error_code: error.code(),
        session_id: body.session_id,
        ..FetchResponse::default()
    };
    if header.api_version < TOPIC_IDS_FROM {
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
    /// Whether it is a broker that asks, to replicate.
    by_replica: bool,
    selector: ReplicaSelector,
    fetching: Fetching,
    /// For each partition, why the rules refuse it. Empty without an authorizer.
    barred: Vec<Option<ResponseError>>,
    /// The consumer, if it has quotas.
    metered: Option<Box<Client>>,
}

/// The result of reading one partition.
struct PartitionRead {
    key: FetchKey,
    answer: FetchPartition,
    /// Whether there is such a partition.
    exists: bool,
    /// The partition, where it answers that the offset is out of range, and other nodes have replicas.
    reset_by: Option<Arc<Partition>>,
    room: ReadLimit,
}

/// How much of the requested data a partition may return.
#[derive(Default)]
struct ReadLimit {
    /// Bytes that count against the request's limit.
    used: u64,
    /// Bytes that the partition alone could give.
    there: u64,
    /// Whether the log has been continued in another segment.
    is_older: bool,
    /// Why there is nothing from the remote store.
    remote_wait: Option<RemoteWait>,
}

impl Fetch {
    /// Reads again whenever a partition moves, until there is enough, the deadline passes or the wait is interrupted.
    async fn wait(
        self: &Arc<Self>,
        context: &Arc<Context>,
        deadline: Instant,
        mut interrupt: FetchInterrupt,
    ) -> Vec<PartitionRead> {
        let (mut aside, began) = (None, Instant::now());
        loop {
            let moved = Arc::new(Notify::new());
            for partition in self.partitions(context) {
                partition.watch(moved.clone());
            }
            // After the watch is set: what moved before it is seen here, what moves after it wakes.
            let found = self.read_apart(context, &moved).await;
            let deadline = match remote::is_awaited(&found) {
                true => deadline.max(began + remote::max_wait(context).min(MAX_WAIT)),
                false => deadline,
            };
            let aside = aside.get_or_insert_with(|| put_aside(&found));
            if self.is_enough(&found, aside) || Instant::now() >= deadline {
                return found;
            }
            tokio::select! {
                () = moved.notified() => {}
                () = tokio::time::sleep_until(deadline) => return found,
                () = interrupt.over() => return found,
            }
        }
    }

    /// Reads, on a thread that may wait for the disk where that may be needed.
    async fn read_apart(self: &Arc<Self>, context: &Arc<Context>, moved: &Arc<Notify>) -> Vec<PartitionRead> {
        if !self.may_read_from_disk(context) {
            return self.read(context, Some(moved));
        }
        let (fetch, node, woken) = (self.clone(), context.clone(), moved.clone());
        let read = tokio::task::spawn_blocking(move || fetch.read(&node, Some(&woken)));
        read.await.unwrap_or_else(|_| self.read(context, Some(moved)))
    }

    /// Whether finding the records may have to wait for the disk. Sending them is the connection's affair.
    fn may_read_from_disk(&self, context: &Context) -> bool {
        let locator = context.node.locator();
        self.fetching.asked.iter().any(|asked| {
            locate(&locator, &asked.key, self.header.api_version)
                .here()
                .is_some_and(|partition| {
                    let from = asked.fetch_offset;
                    let may_wait = partition.fetch_may_wait_for(from, asked.max_bytes.max(0) as u64)
                        || self.isolation == Isolation::Committed && partition.reader().aborted_may_wait(from);
                    may_wait && from >= partition.first_local_read()
                })
        })
    }

    fn partitions(&self, context: &Context) -> Vec<Arc<Partition>> {
        let locator = context.node.locator();
        self.fetching
            .asked
            .iter()
            .filter_map(|asked| locate(&locator, &asked.key, self.header.api_version).here().cloned())
            .collect()
    }

    /// Whether the answer goes out at once: enough bytes, an error, a divergence, or nothing to wait for. `aside` says
    /// which partitions did not exist at first.
    fn is_enough(&self, found: &[PartitionRead], aside: &[bool]) -> bool {
        let sum = |of: fn(&ReadLimit) -> u64| found.iter().map(|found| of(&found.room)).sum::<u64>();
        sum(|room| room.used).max(sum(|room| room.there)) >= self.limits.min_bytes
            || found.iter().any(|found| found.room.is_older)
            || aside.iter().all(|aside| *aside)
            || found.iter().zip(aside).any(|(found, aside)| {
                let answer = &found.answer;
                // What a follower lacks may be on its way. Clients would retry a failing remote store without pause.
                let has_failed = !matches!(answer.error_code, 0 | NOT_AVAILABLE) && found.room.remote_wait.is_none();
                !aside && (has_failed || answer.diverging_epoch.is_some() || answer.preferred_read_replica >= 0)
            })
    }

    fn answer(&self, context: &Context, mut found: Vec<PartitionRead>) -> Outcome {
        let mut response = FetchResponse::default();
        if let Some(client) = &self.metered
            && let bytes @ 1.. = found
                .iter()
                .flat_map(|it| &it.answer.records)
                .map(Part::len)
                .sum::<u64>()
        {
            let verdict = client.ask(Kind::Consume, bytes as f64);
            response.throttle_time_ms = i32::try_from(verdict.pause_ms).unwrap_or(i32::MAX);
            if !verdict.is_granted {
                response.session_id = context.fetch_sessions.withhold(&self.fetching);
                return response.into_response(&self.header).into();
            }
        }

        // What does not exist stands last, as in Kafka, ids that nobody knows before partitions that there are not.
        let unknown_id = ResponseError::UnknownTopicId.code();
        found.sort_by_key(|found| (!found.exists, found.answer.error_code != unknown_id));
        if let Some((id, session)) = &self.fetching.session {
            response.session_id = *id;
            let mut session = session.lock();
            let news: Vec<_> = found
                .iter()
                .map(|PartitionRead { key, answer, .. }| (key.clone(), told(answer), gave(answer)))
                .collect();
            if self.fetching.incremental {
                found.retain(|found| {
                    gave(&found.answer)
                        || told(&found.answer).is_none_or(|told| session.is_news(&found.key, told))
                        || found.answer.diverging_epoch.is_some()
                        || found.answer.preferred_read_replica >= 0
                });
            }
            session.tell(&news, self.fetching.incremental);
        }
        let leaders = found.iter().filter_map(|found| found.answer.current_leader);
        let named = leaders.map(|leader| leader.leader_id).collect();
        response.node_endpoints =
            leader_hints::endpoints(context, &self.connection.listener, named, |broker, endpoint| {
                NodeEndpoint {
                    node_id: broker.id,
                    host: StrBytes::from_string(endpoint.host.clone()),
                    port: endpoint.port.into(),
                    rack: broker.rack.clone().map(StrBytes::from_string),
                }
            });
        response.topics = by_topic(found);
        response.into_response(&self.header).into()
    }
}

/// Where the partition is that a request of this version names so.
fn locate<'t>(locator: &'t Locator<'_>, key: &FetchKey, version: i16) -> Located<'t> {
    locator.find(topic_key(key, version), key.partition)
}

fn topic_key(key: &FetchKey, version: i16) -> TopicKey<'_> {
    partition_lookup::key(&key.topic, key.topic_id, version >= TOPIC_IDS_FROM)
}

/// A partition that is here, and answers nothing but an error.
fn refused(index: i32, error: ResponseError) -> FetchPartition {
    let mut answer = FetchPartition::error(index, error.code());
    // Nothing was read: unlike for a partition that does not exist, Kafka then says nothing of transactions.
    answer.aborted_transactions = None;
    answer
}

fn gave(answer: &FetchPartition) -> bool {
    !answer.records.is_empty()
}

fn told(answer: &FetchPartition) -> Option<ReportedOffsets> {
    (answer.error_code == 0).then_some(ReportedOffsets {
        high_watermark: answer.high_watermark,
        log_start_offset: answer.log_start_offset,
    })
}

/// Groups partitions of one topic that stand beside each other.
fn by_topic(found: Vec<PartitionRead>) -> Vec<FetchTopic> {
    let mut topics: Vec<FetchTopic> = Vec::new();
    for PartitionRead { key, answer, .. } in found {
        let FetchKey { topic, topic_id, .. } = key;
        match topics.last_mut() {
            Some(last) if last.name == topic && last.id == topic_id => last.partitions.push(answer),
            _ => topics.push(FetchTopic {
                name: StrBytes::clone(&topic),
                id: topic_id,
                partitions: vec![answer],
            }),
        }
    }
    topics
}

#[cfg(test)]
mod tests;
