//! Produce, versions 3 to 13 (0 to 2 are advertised and closed on, as in Kafka).
//!
//! Every batch of a request is checked and appended before this returns, so that requests of one connection append in
//! the order of their arrival; but for those that take long to decompress or recompress: they, and what the connection
//! produces after them, go to a bounded pool ([`validation_pool`]), in that order. The same holds for those that
//! begin a transaction in their partition, and wait for its coordinator ([`transactional`]). acks=0 is not answered, and an error then closes the connection; acks=1 is answered after
//! the leader's write; acks=all once the high watermark has passed the batch, or with REQUEST_TIMED_OUT after the
//! request's timeout. A repeat of an idempotent batch is answered as the original, once that is committed.

mod conditional;
mod error;
mod row_validation;
mod schema_validation;
mod table_wait;
mod transactional;
mod validation_pool;

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use consensus::{Append, AppendError};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::messages::{ProduceResponse, TopicName};
use storage::record_batch::{BatchError, BatchHeader, TimestampType, check_front, only_batch};
use tokio::time::Instant;

use node::metadata::topic_name::is_internal_topic;
use node::{Commit, Committed, Partition};
use tables::Layout;
pub(super) use validation_pool::ValidationPool;
use weir_coordinator::error_codes as errors;
use weir_metrics::Limit;
use weir_network::connection::{ConnectionInfo, Outcome, Request};
use weir_registry::{AT_END, Demand};
use weir_wire::produce::{self, ProducePartition, ProduceTopic};
use weir_wire::{ApiSpec, RequestHeader};

use super::partition_lookup::{self, here};
use super::{Context, leader_hints};
use error::{ProduceError, refused, rests_on, tells_log_start};
use transactional::{Transactional, Verifications};

const ALL: i16 = -1;

/// From this version on topics come by id.
const TOPIC_IDS_FROM: i16 = 13;
/// From this version on zstd is allowed.
const ZSTD_FROM: i16 = 7;

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let version = request.header.api_version;
    let mut body = or_close!(produce::decode(&request.body, version));
    if body.acks == AT_END && request.connection.identity().is_node() {
        return conditional::handle(context.clone(), request.header, body);
    }
    let front = look_at_fronts(&body.topics);
    settle(&mut body.topics);
    let (connection, timeout_ms) = (request.connection.id, body.timeout_ms);
    let mut work = Work {
        context: context.clone(),
        connection: request.connection.clone(),
        api: request.header.api,
        version,
        acks: body.acks,
        responses: Vec::with_capacity(body.topics.len()),
        topics: body.topics,
        next: (0, 0),
        waiting: Vec::new(),
        verifications: None,
    };
    let transactional = match (front, body.transactional_id) {
        (Ok(BatchKind::Plain), _) => Ok(None),
        (Ok(BatchKind::Transactional), Some(id)) => {
            Transactional::of(context, context.authorizer(&request), id, &work.topics, version)
        }
        (Ok(BatchKind::Transactional), None) => Err((ResponseError::TransactionalIdAuthorizationFailed, None)),
        (Err(error), _) => Err((errors::of_batch(&error), Some(error.to_string()))),
    };
    let mut unverified = match transactional {
        Ok(transactional) => transactional,
        Err((error, message)) => {
            work.refuse_rest(error, message.as_deref());
            return finish(request.header, work, timeout_ms);
        }
    };
    let pool = &context.validation_pool;
    let mut weight = None;
    // Else behind what this connection has in the pool, so that its batches stay in order.
    if !pool.is_busy(connection) {
        work.verifications = unverified
            .as_ref()
            .and_then(|unverified| unverified.verify_locally(context));
        unverified = unverified.filter(|_| work.verifications.is_none());
        if unverified.is_none() {
            weight = work.run(context, ValidationSite::Connection);
            if weight.is_none() {
                return finish(request.header, work, timeout_ms);
            }
        }
    }
    if pool.is_full() && unverified.is_none() {
        // It waits for others, or is told to try again.
        context.limits.reached(Limit::HeavyBatches);
    }
    let Some(room) = pool.room(request.body.len()) else {
        work.refuse_rest(ResponseError::RequestTimedOut, None);
        return finish(request.header, work, timeout_ms);
    };
    work.hurry();
    let done = match unverified {
        None => pool.run(connection, room, weight, work, Work::run_in_pool),
        Some(unverified) => {
            let asked = async move {
                work.verifications = Some(unverified.verify(&work.context).await);
                work
            };
            pool.run_prepared(connection, room, asked, Work::run_in_pool)
        }
    };
    let header = request.header;
    Outcome::later(async move {
        match done.await {
            Ok(work) => match finish(header, work, timeout_ms) {
                Outcome::Later(later) => later.await,
                known => known,
            },
            Err(_) => Outcome::Close("cannot validate the batches of a Produce request".into()),
        }
    })
}

/// Each topic once, where it is named first, and of a partition that is named twice what is said last; topics without
/// partitions are left out, all as in Kafka.
fn settle(topics: &mut Vec<ProduceTopic>) {
    if let [topic] = topics.as_slice()
        && topic.partitions.len() == 1
    {
        return;
    }
    let mut places = HashMap::new();
    let mut settled: Vec<ProduceTopic> = Vec::with_capacity(topics.len());
    for mut topic in topics.drain(..).filter(|topic| !topic.partitions.is_empty()) {
        let place = *places.entry((topic.name.clone(), topic.id)).or_insert(settled.len());
        match settled.get_mut(place) {
            Some(known) => known.partitions.append(&mut topic.partitions),
            None => settled.push(topic),
        }
    }
    for topic in &mut settled {
        let mut seen = HashSet::with_capacity(topic.partitions.len());
        topic.partitions.reverse();
        topic.partitions.retain(|partition| seen.insert(partition.index));
        topic.partitions.reverse();
    }
    *topics = settled;
}

/// Whether a request contains transactional batches.
enum BatchKind {
    Plain,
    /// One of them says that it is part of a transaction.
    Transactional,
}

/// Looks at the first batch of each partition, up to one of a transaction, as Kafka does: where one is not even framed as
/// a batch, the whole request is refused.
fn look_at_fronts(topics: &[ProduceTopic]) -> Result<BatchKind, BatchError> {
    let partitions = topics.iter().flat_map(|topic| &topic.partitions);
    for batch in partitions.filter_map(|partition| partition.records.as_ref()) {
        check_front(batch)?;
        if BatchHeader::parse(batch).is_ok_and(|header| header.attributes.is_transactional()) {
            return Ok(BatchKind::Transactional);
        }
    }
    Ok(BatchKind::Plain)
}

/// Answers, once what is to be committed is.
fn finish(header: RequestHeader, work: Work, timeout_ms: i32) -> Outcome {
    let Work {
        acks,
        responses,
        waiting,
        context,
        connection,
        ..
    } = work;
    let response = ProduceResponse::default().with_responses(responses);
    if acks == 0 {
        return match first_error(&response) {
            None => Outcome::Silent,
            Some(code) => Outcome::Close(format!("a Produce request with acks=0 failed with error {code}").into()),
        };
    }
    if waiting.is_empty() {
        return answer(&context, &connection, &header, response);
    }
    let deadline = Instant::now() + Duration::from_millis(timeout_ms.max(0) as u64);
    Outcome::later(async move {
        let mut response = response;
        // Begun in its turn, when all that arrived with it is written, so that one flush takes that all; and what the
        // same flush took is found committed, without a wait of its own.
        for Waiting {
            topic,
            partition,
            commit,
        } in waiting
        {
            if commit.settle(&context.node) {
                continue;
            }
            let written = commit.partition().clone();
            let outcome = tokio::time::timeout_at(deadline, commit.done()).await;
            let place = &mut response.responses[topic].partition_responses[partition];
            match outcome {
                Ok(Committed::Yes) => {}
                Ok(Committed::Never) => {
                    let error =
                        errors::unless_deleted(ResponseError::KafkaStorageError, &context.node, written.id.topic_id);
                    *place = refused(place.index, error, None);
                }
                Ok(Committed::Overruled) => *place = refused(place.index, ResponseError::NotLeaderOrFollower, None),
                Ok(Committed::Unknown) if written.leader_epoch().is_some() && written.lacks_replicas() => {
                    place.error_code = ResponseError::NotEnoughReplicasAfterAppend.code();
                }
                // It is in the log, and says where, as in Kafka. Where another node leads by now it may still be committed there.
                Ok(Committed::Unknown) | Err(_) => place.error_code = ResponseError::RequestTimedOut.code(),
            }
        }
        answer(&context, &connection, &header, response)
    })
}

fn answer(
    context: &Context,
    connection: &ConnectionInfo,
    header: &RequestHeader,
    mut response: ProduceResponse,
) -> Outcome {
    let failed = first_error(&response).is_some();
    if failed {
        leader_hints::tell_producer(context, connection, header.api_version, &mut response);
    }
    produce::encode_response(header, response)
        .map(|encoded| encoded.failed(failed))
        .into()
}

fn first_error(response: &ProduceResponse) -> Option<i16> {
    let mut partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    partitions.find_map(|partition| (partition.error_code != 0).then_some(partition.error_code))
}

/// A batch whose commit the answer waits for, and its place in the answer.
struct Waiting {
    topic: usize,
    partition: usize,
    commit: Commit,
}

/// Where batches are validated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ValidationSite {
    /// On the connection's task, which must not be kept for long: heavy ones are left.
    Connection,
    /// On a thread of the pool, with room for the batch.
    Pool,
}

/// A request, as far as its batches are appended.
struct Work {
    context: Arc<Context>,
    connection: Arc<ConnectionInfo>,
    api: &'static ApiSpec,
    version: i16,
    acks: i16,
    topics: Vec<ProduceTopic>,
    /// The topic and the partition in it that are next.
    next: (usize, usize),
    responses: Vec<TopicProduceResponse>,
    waiting: Vec<Waiting>,
    /// Of a request with batches of a transaction.
    verifications: Option<Verifications>,
}

impl Work {
    /// Goes on with the request's batches: the next one at this place, those after it as on the connection's task. Stops
    /// before one that is too heavy for that, with the bytes that it may take.
    ///
    /// `context` is passed in because all threads contend for its reference count.
    fn run(&mut self, context: &Context, mut place: ValidationSite) -> Option<usize> {
        let topics = std::mem::take(&mut self.topics);
        let mut stopped = None;
        while stopped.is_none()
            && let Some(topic) = topics.get(self.next.0)
        {
            stopped = self.topic(context, topic, &mut place);
            if stopped.is_none() {
                self.next = (self.next.0 + 1, 0);
            }
        }
        self.topics = topics;
        stopped
    }

    /// As [`Work::run`], in the pool: the rest may take its time, and nobody may look at the answer for long.
    fn run_in_pool(&mut self, place: ValidationSite) -> Option<usize> {
        let stopped = self.run(&self.context.clone(), place);
        self.hurry();
        stopped
    }

    /// Has flushed what it has appended.
    fn hurry(&self) {
        self.waiting.iter().for_each(|waiting| waiting.commit.hurry());
    }

    /// Answers what is not appended yet with an error.
    fn refuse_rest(&mut self, error: ResponseError, message: Option<&str>) {
        for topic in std::mem::take(&mut self.topics).iter().skip(self.next.0) {
            for produced in topic.partitions.iter().skip(self.responses_of(topic).len()) {
                self.connection.sequence.note_refused(topic, produced, error);
                let response = refused(produced.index, error, message.map(String::from));
                self.responses_of(topic).push(response);
            }
            self.next.0 += 1;
        }
    }

    /// The answers for the topic that is next.
    fn responses_of(&mut self, topic: &ProduceTopic) -> &mut Vec<PartitionProduceResponse> {
        if self.responses.len() == self.next.0 {
            let response = TopicProduceResponse::default()
                .with_name(TopicName(topic.name.clone()))
                .with_topic_id(topic.id)
                .with_partition_responses(Vec::with_capacity(topic.partitions.len()));
            self.responses.push(response);
        }
        &mut self.responses[self.next.0].partition_responses
    }

    fn topic(&mut self, context: &Context, topic: &ProduceTopic, place: &mut ValidationSite) -> Option<usize> {
        let locator = context.node.locator();
        let key = partition_lookup::key(&topic.name, topic.id, self.version >= TOPIC_IDS_FROM);
        let allowed = context.authorizer_on(&self.connection, self.api).topic_by(key);
        self.responses_of(topic);
        for produced in &topic.partitions[self.next.1..] {
            let response = match allowed.and_then(|()| here(locator.find(key, produced.index), key)) {
                Ok(partition) => match self.in_order(partition, topic, produced, *place) {
                    Ok(response) => response,
                    Err(weight) => return Some(weight),
                },
                Err(error) => {
                    self.connection.sequence.note_refused(topic, produced, error);
                    refused(produced.index, error, None)
                }
            };
            *place = ValidationSite::Connection;
            self.responses_of(topic).push(response);
            self.next.1 += 1;
        }
        None
    }

    /// As [`Work::partition`], unless the batch follows one that was turned away, or lost with an earlier lead.
    fn in_order(
        &mut self,
        partition: &Arc<Partition>,
        topic: &ProduceTopic,
        produced: &ProducePartition,
        place: ValidationSite,
    ) -> Result<PartitionProduceResponse, usize> {
        let lead = || {
            Some((
                partition.id,
                partition.has_company().then(|| partition.leader_epoch())??,
            ))
        };
        // Of a producer that it does not know a partition takes any sequence.
        let is_new = |id| partition.with_producers(|known| known.get(id).is_none()) == Some(true);
        let lead_before = lead();
        if let Some(error) = self
            .connection
            .sequence
            .error_behind(topic, produced, lead_before, is_new)
        {
            return Ok(refused(produced.index, error, None));
        }
        let response = self.partition(partition, produced, place)?;
        let sequence = &self.connection.sequence;
        let is_gap = response.error_code == ResponseError::OutOfOrderSequenceNumber.code();
        if is_gap && let Some(error) = sequence.error_behind(topic, produced, lead(), |_| true) {
            return Ok(refused(produced.index, error, None));
        }
        sequence.note_answered(topic, produced, lead_before.or_else(lead), response.error_code);
        Ok(response)
    }

    /// The answer for a partition, or the bytes that its batch may take if it is too heavy for this place.
    fn partition(
        &mut self,
        partition: &Arc<Partition>,
        produced: &ProducePartition,
        place: ValidationSite,
    ) -> Result<PartitionProduceResponse, usize> {
        match self.append(partition, produced, place) {
            Ok((response, commit)) => {
                if let Some(commit) = commit {
                    self.waiting.push(Waiting {
                        topic: self.next.0,
                        partition: self.next.1,
                        commit,
                    });
                }
                Ok(response)
            }
            Err(Stop::TooHeavy(weight)) => Err(weight),
            Err(Stop::Refused(ProduceError {
                error,
                message,
                records,
                limit,
                of_request,
                rests_on,
            })) => {
                self.waiting.extend(rests_on.map(|end| Waiting {
                    topic: self.next.0,
                    partition: self.next.1,
                    commit: Commit::new(partition.clone(), end),
                }));
                limit.inspect(|limit| self.context.limits.reached(*limit));
                let mut response = refused(produced.index, error, message);
                response.record_errors = records;
                if !of_request && tells_log_start(error) {
                    response.log_start_offset = partition.log_start_offset();
                }
                Ok(response)
            }
        }
    }

    /// Appends a batch; with it comes what to wait for before it may be answered.
    fn append(
        &self,
        partition: &Arc<Partition>,
        produced: &ProducePartition,
        place: ValidationSite,
    ) -> Result<(PartitionProduceResponse, Option<Commit>), Stop> {
        let node = &self.context.node;
        let settings = partition.settings();
        let records = produced.records.as_ref().ok_or(ResponseError::InvalidRecord)?;
        let zstd_allowed = self.version >= ZSTD_FROM;
        let admitted = self
            .verifications
            .as_ref()
            .map(|verifications| verifications.of(partition, produced));
        let refused = if !matches!(self.acks, ALL | 0 | 1) {
            Some(ResponseError::InvalidRequiredAcks)
        } else if is_internal_topic(&partition.topic) {
            // Only the broker itself writes there: a foreign record could not be read back (Kafka:
            // `ReplicaManager.appendRecordsToLeader` without `internalTopicsAllowed`).
            Some(ResponseError::InvalidTopicException)
        } else if self.acks == ALL && partition.leader_epoch().is_some() && partition.lacks_replicas() {
            Some(ResponseError::NotEnoughReplicas)
        } else {
            None
        };
        if let Some(error) = refused {
            // What the request itself has wrong comes first.
            only_batch(records, zstd_allowed)?;
            return Err(error.into());
        }
        if settings.link.is_some() {
            partition.check_not_linked().map_err(|linked| ProduceError {
                message: Some(linked.to_string()),
                ..ProduceError::from(errors::of_append(&linked))
            })?;
        }
        if settings.row_check != node::RowCheck::None && tables::is_view(&node.image(), &partition.topic) {
            return Err(Stop::Refused(ProduceError {
                message: Some(tables::view_is_read_only(&partition.topic)),
                ..ProduceError::from(ResponseError::PolicyViolation)
            }));
        }
        let now_ms = node.clock().wall_ms();
        let admitted = admitted.transpose()?.unwrap_or_default();
        let max_record_bytes = || validation_pool::max_record_bytes(&self.context, &partition.topic);
        let mut batch =
            validation_pool::validate(records, &settings.rules, max_record_bytes, zstd_allowed, now_ms, place)?;
        batch.admitted = admitted;
        row_validation::check(&self.context, partition, &batch, now_ms, || {
            Layout::of(&node.image(), &partition.topic)
        })?;
        if settings.checks_schemas {
            let demand = Demand::OfTopic(&partition.topic);
            schema_validation::check(&self.context, partition, &batch, now_ms, place, demand)?;
        }
        if settings.row_check == node::RowCheck::Schema {
            schema_validation::check(&self.context, partition, &batch, now_ms, place, Demand::Rows)?;
        }
        let append = || {
            if settings.log.compact
                && let Some(tables) = self.context.tables.get().and_then(Weak::upgrade)
            {
                tables.admit_producer(partition, &batch.header)?;
            }
            if settings.row_check != node::RowCheck::None {
                tables::skip_reused_offsets(node, partition)?;
            }
            match self.acks {
                ALL => node.append_awaited(partition, &batch),
                _ => node.append(partition, &batch),
            }
        };
        let append = || match append() {
            Err(AppendError::NotReady) if partition.established_epoch().is_some() => match place {
                ValidationSite::Connection => Err(AppendError::Held),
                ValidationSite::Pool => node.append_after_journal_sync(partition, append),
            },
            appended => appended,
        };
        let appended = match append() {
            Err(AppendError::Held) if place == ValidationSite::Connection => return Err(Stop::TooHeavy(records.len())),
            Err(AppendError::Held) => table_wait::when_released(&self.context, partition, append),
            appended => appended,
        };
        let appended = match appended {
            Ok(appended) => appended,
            Err(error) => {
                return Err(Stop::Refused(ProduceError {
                    error: errors::unless_deleted(errors::of_append(&error), node, partition.id.topic_id),
                    message: Some(error.to_string()),
                    records: row_validation::named(&error),
                    limit: errors::limit_of_append(&error),
                    of_request: false,
                    rests_on: rests_on(&error),
                }));
            }
        };
        let (base_offset, append_time) = match &appended {
            Append::Written(written) => (written.header.base_offset, None),
            Append::Duplicate {
                base_offset, timestamp, ..
            } => (*base_offset, Some(*timestamp)),
        };
        let stamped = batch.header.attributes.timestamp_type() == TimestampType::LogAppendTime;
        let log_append_time = match append_time {
            // A repeat is told the first one's timestamp whatever its type, as in Kafka; it is the same batch.
            Some(first) if stamped => first,
            None if !stamped => -1,
            _ => batch.header.max_timestamp,
        };
        let waits = self.acks == ALL || append_time.is_some();
        let response = PartitionProduceResponse::default()
            .with_index(produced.index)
            .with_base_offset(base_offset)
            .with_log_append_time_ms(log_append_time)
            .with_log_start_offset(partition.log_start_offset());
        let commit = || Commit::new(partition.clone(), appended.end());
        Ok((response, waits.then(commit)))
    }
}

/// Why a batch is not appended here.
enum Stop {
    /// It is refused.
    Refused(ProduceError),
    /// It is for the pool, and may take so many bytes there.
    TooHeavy(usize),
}

impl<R: Into<ProduceError>> From<R> for Stop {
    fn from(refusal: R) -> Self {
        Stop::Refused(refusal.into())
    }
}

#[cfg(test)]
mod tests;
