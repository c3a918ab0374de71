//! Produce, versions 3 to 13. As in Kafka, versions 0 to 2 are advertised but close the connection.
//!
//! A connection's requests append in arrival order. Most wait for the node's next round ([`staging`]). The others are appended
//! directly, before the handler returns unless an earlier request is still staged.
//! Batches that are slow to decompress or recompress, or that need partition verification ([`transactional`]), go to a
//! bounded pool ([`validation_pool`]), followed in order by the connection's later batches.
//!
//! acks=0 gets no response, and an error closes the connection. acks=1 is acknowledged after the leader's write, and
//! acks=all after the high watermark passes the batch, or with REQUEST_TIMED_OUT. A duplicate of an idempotent batch
//! gets the original's result after that is committed.

mod conditional;
mod error;
mod id_collision;
mod row_validation;
mod schema_validation;
mod staging;
mod table_wait;
mod transactional;
mod validation_pool;

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Weak};

use consensus::{Append, AppendError};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::messages::{ProduceResponse, TopicName};
use storage::record_batch::{BatchError, BatchHeader, TimestampType, check_front, only_batch};
use tokio::time::Instant;

use node::metadata::topic_name::is_internal_topic;
use node::{Commit, Committed, Partition, RoundOutcome, Ticket};
pub(super) use validation_pool::ValidationPool;
use weir_coordinator::error_codes as errors;
use weir_metrics::Limit;
use weir_network::connection::{ConnectionInfo, Outcome, Request};
use weir_registry::{AT_END, Demand};
use weir_wire::produce::{self, ProducePartition, ProduceTopic};
use weir_wire::{ApiSpec, RequestHeader};

use super::partition_lookup::{self, require_local};
use super::{Context, leader_hints};
use error::{ProduceError, commit_dependency, includes_log_start, rejection_response};
use transactional::{TransactionalBatches, Verifications};

const ACKS_ALL: i16 = -1;

/// The first version that identifies topics by id.
pub(super) const TOPIC_ID_VERSION: i16 = 13;
/// The first version that allows zstd.
const ZSTD_VERSION: i16 = 7;

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let version = request.header.api_version;
    let mut body = or_close!(produce::decode(&request.body, version));
    if body.acks == AT_END && request.connection.identity().is_node() {
        return conditional::handle(context.clone(), request.header, body);
    }
    let kind = classify_batches(&body.topics);
    deduplicate(&mut body.topics);
    let deadline = Instant::now() + super::metadata_change::timeout_of(body.timeout_ms);
    let mut job = ProduceJob {
        context: context.clone(),
        connection: request.connection.clone(),
        api: request.header.api,
        version,
        acks: body.acks,
        responses: Vec::with_capacity(body.topics.len()),
        topics: body.topics,
        next: (0, 0),
        answered: 0,
        waiting: Vec::new(),
        verifications: None,
        round: RoundOutcome::default(),
    };
    let transactional = match (kind, body.transactional_id) {
        (Ok(BatchKind::Plain), _) => Ok(None),
        (Ok(BatchKind::Transactional), Some(id)) => {
            TransactionalBatches::from_request(context, context.authorizer(&request), id, &job.topics, version)
        }
        (Ok(BatchKind::Transactional), None) => Err((ResponseError::TransactionalIdAuthorizationFailed, None)),
        (Err(error), _) => Err((errors::of_batch(&error), Some(error.to_string()))),
    };
    let unverified = match transactional {
        Ok(transactional) => transactional,
        Err((error, message)) => {
            job.reject_remaining(error, message.as_deref());
            return respond_after_commit(request.header, job, deadline);
        }
    };
    let (lane, limits) = (&request.connection.sequence.lane, (request.body.len(), deadline));
    let may_stage = lane.begin_request() && unverified.is_none();
    if let Some(staged) = may_stage.then(|| job.try_stage(context)).flatten() {
        return Outcome::later(async move {
            let ticket = job.await_round(staged, deadline).await;
            append_in_turn(ticket, request.header, job, None, limits).await
        });
    }
    match lane.defer_if_busy() {
        Some(ticket) => Outcome::later(append_in_turn(ticket, request.header, job, unverified, limits)),
        None => append_directly(context, request.header, job, unverified, limits),
    }
}

/// Calls [`append_directly`] after the connection's earlier requests are appended.
async fn append_in_turn(
    ticket: Ticket,
    header: RequestHeader,
    job: ProduceJob,
    unverified: Option<TransactionalBatches>,
    limits: (usize, Instant),
) -> Outcome {
    ticket.turn().await;
    let outcome = append_directly(&job.context.clone(), header, job, unverified, limits);
    drop(ticket);
    resolved(outcome).await
}

async fn resolved(outcome: Outcome) -> Outcome {
    match outcome {
        Outcome::Later(later) => later.await,
        known => known,
    }
}

/// Appends the batches that no round has appended, and responds.
fn append_directly(
    context: &Context,
    header: RequestHeader,
    mut job: ProduceJob,
    mut unverified: Option<TransactionalBatches>,
    (request_bytes, deadline): (usize, Instant),
) -> Outcome {
    let (pool, connection) = (&context.validation_pool, job.connection.id);
    let mut weight = None;
    // If this connection has work in the pool, queue behind it to keep the batches in order.
    if !pool.has_requests_from(connection) {
        job.verifications = unverified
            .as_ref()
            .and_then(|unverified| unverified.verify_locally(context));
        unverified = unverified.filter(|_| job.verifications.is_none());
        if unverified.is_none() {
            weight = job.run(context, ValidationSite::Connection);
            if weight.is_none() {
                return respond_after_commit(header, job, deadline);
            }
        }
    }
    if pool.is_full() && unverified.is_none() {
        // The request will be queued, or rejected with a retriable error.
        context.limits.reached(Limit::HeavyBatches);
    }
    let Some(slot) = pool.try_reserve(request_bytes) else {
        job.reject_remaining(ResponseError::RequestTimedOut, None);
        return respond_after_commit(header, job, deadline);
    };
    job.request_flush();
    let done = match unverified {
        None => pool.run(connection, slot, weight, job, ProduceJob::run_in_pool),
        Some(unverified) => {
            let verified = async move {
                job.verifications = Some(unverified.verify(&job.context).await);
                job
            };
            pool.prepare_and_run(connection, slot, verified, ProduceJob::run_in_pool)
        }
    };
    Outcome::later(async move {
        match done.await {
            Ok(job) => resolved(respond_after_commit(header, job, deadline)).await,
            Err(_) => Outcome::Close("cannot validate the batches of a Produce request".into()),
        }
    })
}

/// As Kafka does, merges duplicate topics at their first position, keeps the last entry of a duplicate partition, and
/// drops topics without partitions.
fn deduplicate(topics: &mut Vec<ProduceTopic>) {
    let is_distinct = |topic: &ProduceTopic| {
        let mut indexes: Vec<_> = topic.partitions.iter().map(|it| it.index).collect();
        indexes.sort_unstable();
        !indexes.is_empty() && indexes.is_sorted_by(|a, b| a < b)
    };
    if let [topic] = topics.as_slice()
        && (topic.partitions.len() == 1 || is_distinct(topic))
    {
        return;
    }
    let mut positions = HashMap::new();
    let mut merged: Vec<ProduceTopic> = Vec::with_capacity(topics.len());
    for mut topic in topics.drain(..).filter(|topic| !topic.partitions.is_empty()) {
        let position = *positions.entry((topic.name.clone(), topic.id)).or_insert(merged.len());
        match merged.get_mut(position) {
            Some(known) => known.partitions.append(&mut topic.partitions),
            None => merged.push(topic),
        }
    }
    for topic in &mut merged {
        let mut seen = HashSet::with_capacity(topic.partitions.len());
        topic.partitions.reverse();
        topic.partitions.retain(|partition| seen.insert(partition.index));
        topic.partitions.reverse();
    }
    *topics = merged;
}

/// Whether a request contains transactional batches.
enum BatchKind {
    Plain,
    /// At least one batch has the transactional flag.
    Transactional,
}

/// Like Kafka, inspects each partition's first batch, and stops at the first transactional one. Bad framing fails the
/// request.
fn classify_batches(topics: &[ProduceTopic]) -> Result<BatchKind, BatchError> {
    let partitions = topics.iter().flat_map(|topic| &topic.partitions);
    for batch in partitions.filter_map(|partition| partition.records.as_ref()) {
        check_front(batch)?;
        if BatchHeader::parse(batch).is_ok_and(|header| header.attributes.is_transactional()) {
            return Ok(BatchKind::Transactional);
        }
    }
    Ok(BatchKind::Plain)
}

/// Responds after the pending batches are committed.
fn respond_after_commit(header: RequestHeader, job: ProduceJob, deadline: Instant) -> Outcome {
    let ProduceJob {
        acks,
        responses,
        waiting,
        context,
        connection,
        ..
    } = job;
    let response = ProduceResponse::default().with_responses(responses);
    if acks == 0 {
        return match first_error(&response) {
            None => Outcome::Silent,
            Some(code) => Outcome::Close(format!("a Produce request with acks=0 failed with error {code}").into()),
        };
    }
    if waiting.is_empty() {
        return respond(&context, &connection, &header, response);
    }
    Outcome::later(async move {
        let mut response = response;
        // This future first runs after all pipelined requests are appended, so one flush covers them all. Batches that
        // the same flush has committed need no further wait.
        for PendingCommit {
            topic,
            partition,
            commit,
        } in waiting
        {
            if commit.is_done() {
                continue;
            }
            let written = commit.partition().clone();
            let outcome = tokio::time::timeout_at(deadline, commit.done()).await;
            let result = &mut response.responses[topic].partition_responses[partition];
            match outcome {
                Ok(Committed::Yes) => {}
                Ok(Committed::Never) => {
                    let error =
                        errors::unless_deleted(ResponseError::KafkaStorageError, &context.node, written.id.topic_id);
                    *result = rejection_response(result.index, error, None);
                }
                Ok(Committed::Overwritten) => {
                    *result = rejection_response(result.index, ResponseError::NotLeaderOrFollower, None)
                }
                Ok(Committed::Unknown) if written.leader_epoch().is_some() && written.lacks_replicas() => {
                    result.error_code = ResponseError::NotEnoughReplicasAfterAppend.code();
                }
                Ok(Committed::Unknown) if written.waits_for_disk() => {
                    *result = rejection_response(result.index, ResponseError::KafkaStorageError, None)
                }
                // The batch is in the log, so keep its offset, as in Kafka. A new leader may still commit it.
                Ok(Committed::Unknown) | Err(_) => result.error_code = ResponseError::RequestTimedOut.code(),
            }
        }
        respond(&context, &connection, &header, response)
    })
}

fn respond(
    context: &Context,
    connection: &ConnectionInfo,
    header: &RequestHeader,
    mut response: ProduceResponse,
) -> Outcome {
    let failed = first_error(&response).is_some();
    if failed {
        leader_hints::add_to_produce(context, connection, header.api_version, &mut response);
    }
    produce::encode_response(header, response)
        .map(|encoded| encoded.failed(failed))
        .into()
}

fn first_error(response: &ProduceResponse) -> Option<i16> {
    let mut partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    partitions.find_map(|partition| (partition.error_code != 0).then_some(partition.error_code))
}

/// A batch whose commit the response waits for, and its position in the response.
struct PendingCommit {
    topic: usize,
    partition: usize,
    commit: Commit,
}

/// Where batches are validated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ValidationSite {
    /// On the connection's task, which must not be blocked: heavy batches are deferred to the pool.
    Connection,
    /// On a pool thread, with memory reserved for the batch.
    Pool,
}

/// A Produce request in progress.
struct ProduceJob {
    context: Arc<Context>,
    connection: Arc<ConnectionInfo>,
    api: &'static ApiSpec,
    version: i16,
    acks: i16,
    topics: Vec<ProduceTopic>,
    /// The topic and partition indexes of the next batch.
    next: (usize, usize),
    /// The number of batches before it.
    answered: usize,
    responses: Vec<TopicProduceResponse>,
    waiting: Vec<PendingCommit>,
    /// Set if the request has transactional batches.
    verifications: Option<Verifications>,
    /// Empty unless the request was staged.
    round: RoundOutcome,
}

impl ProduceJob {
    /// Appends the remaining batches: the first with the limits of `site`, the rest with those of the connection's
    /// task. Stops at a batch that exceeds them, and returns the bytes that it may need.
    ///
    /// `context` is passed in to avoid cloning `self.context`, whose reference count all threads contend for.
    fn run(&mut self, context: &Context, mut site: ValidationSite) -> Option<usize> {
        let topics = std::mem::take(&mut self.topics);
        let mut stopped = None;
        while stopped.is_none()
            && let Some(topic) = topics.get(self.next.0)
        {
            stopped = self.append_topic_batches(context, topic, &mut site);
            if stopped.is_none() {
                self.next = (self.next.0 + 1, 0);
            }
        }
        self.topics = topics;
        stopped
    }

    /// Like [`ProduceJob::run`], but requests a flush, because later batches and the response may be slow.
    fn run_in_pool(&mut self, site: ValidationSite) -> Option<usize> {
        let stopped = self.run(&self.context.clone(), site);
        self.request_flush();
        stopped
    }

    /// Requests a flush of the batches appended so far.
    fn request_flush(&self) {
        self.waiting.iter().for_each(|waiting| waiting.commit.expedite());
    }

    /// Fails every batch that has not been appended yet.
    fn reject_remaining(&mut self, error: ResponseError, message: Option<&str>) {
        for topic in std::mem::take(&mut self.topics).iter().skip(self.next.0) {
            for produced in topic.partitions.iter().skip(self.responses_of(topic).len()) {
                let response = self.next_placed(topic, produced).unwrap_or_else(|| {
                    self.connection.sequence.note_refused(topic, produced, error);
                    rejection_response(produced.index, error, message.map(String::from))
                });
                self.answer(topic, response);
            }
            self.next = (self.next.0 + 1, 0);
        }
    }

    /// Adds the response for the next batch.
    fn answer(&mut self, topic: &ProduceTopic, response: PartitionProduceResponse) {
        self.responses_of(topic).push(response);
        self.next.1 += 1;
        self.answered += 1;
    }

    /// The partition responses of the current topic.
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

    fn append_topic_batches(
        &mut self,
        context: &Context,
        topic: &ProduceTopic,
        site: &mut ValidationSite,
    ) -> Option<usize> {
        let locator = context.node.locator();
        let key = partition_lookup::topic_key(&topic.name, topic.id, self.version >= TOPIC_ID_VERSION);
        let allowed = context
            .authorizer_for(&self.connection, self.api)
            .check_topic_by_key(key);
        self.responses_of(topic);
        for produced in &topic.partitions[self.next.1..] {
            if let Some(response) = self.next_placed(topic, produced) {
                self.answer(topic, response);
                continue;
            }
            let response = match allowed.and_then(|()| require_local(locator.find(key, produced.index), key)) {
                Ok(partition) => match self.append_in_order(partition, topic, produced, *site) {
                    Ok(response) => response,
                    Err(weight) => return Some(weight),
                },
                Err(error) => {
                    self.connection.sequence.note_refused(topic, produced, error);
                    rejection_response(produced.index, error, None)
                }
            };
            *site = ValidationSite::Connection;
            self.answer(topic, response);
        }
        None
    }

    /// Like [`ProduceJob::append_partition_batch`], but rejects a batch that would overtake an earlier one that was
    /// rejected, or lost in a leader change.
    fn append_in_order(
        &mut self,
        partition: &Arc<Partition>,
        topic: &ProduceTopic,
        produced: &ProducePartition,
        site: ValidationSite,
    ) -> Result<PartitionProduceResponse, usize> {
        let term = || {
            Some((
                partition.id,
                partition.may_be_replicated().then(|| partition.leader_epoch())??,
            ))
        };
        // A partition accepts any sequence number from an unknown producer, so it cannot detect that producer's gaps.
        let is_new = |id| partition.with_producers(|known| known.get(id).is_none()) == Some(true);
        let term_before = term();
        if let Some(error) = self
            .connection
            .sequence
            .error_behind(topic, produced, term_before, is_new)
        {
            return Ok(rejection_response(produced.index, error, None));
        }
        let response = self.append_partition_batch(partition, produced, site)?;
        let sequence = &self.connection.sequence;
        let is_gap = response.error_code == ResponseError::OutOfOrderSequenceNumber.code();
        if is_gap && let Some(error) = sequence.error_behind(topic, produced, term(), |_| true) {
            return Ok(rejection_response(produced.index, error, None));
        }
        sequence.note_answered(topic, produced, term_before.or_else(term), response.error_code);
        Ok(response)
    }

    /// Returns the partition's response, or the bytes that its batch may need if it is too heavy for `site`.
    fn append_partition_batch(
        &mut self,
        partition: &Arc<Partition>,
        produced: &ProducePartition,
        site: ValidationSite,
    ) -> Result<PartitionProduceResponse, usize> {
        let (response, commit) = match self.append(partition, produced, site) {
            Ok(appended) => appended,
            Err(NotAppended::TooHeavy(weight)) => return Err(weight),
            Err(NotAppended::Rejected(rejected)) => {
                rejected.limit.inspect(|limit| self.context.limits.reached(*limit));
                rejected.count(partition.traffic(), produced.records.as_ref().map_or(0, |it| it.len()));
                let mut response = rejection_response(produced.index, rejected.error, rejected.message);
                response.record_errors = rejected.records;
                if !rejected.is_request_error && includes_log_start(rejected.error) {
                    response.log_start_offset = partition.log_start_offset();
                }
                let commit = rejected.depends_on.map(|end| Commit::new(partition.clone(), end));
                (response, commit)
            }
        };
        if let Some(commit) = commit {
            self.waiting.push(PendingCommit {
                topic: self.next.0,
                partition: self.next.1,
                commit,
            });
        }
        Ok(response)
    }

    /// Appends a batch. Also returns the commit to wait for before acknowledging it, if any.
    fn append(
        &self,
        partition: &Arc<Partition>,
        produced: &ProducePartition,
        site: ValidationSite,
    ) -> Result<(PartitionProduceResponse, Option<Commit>), NotAppended> {
        let node = &self.context.node;
        let settings = partition.settings();
        let records = produced.records.as_ref().ok_or(ResponseError::InvalidRecord)?;
        let zstd_allowed = self.version >= ZSTD_VERSION;
        let admitted = self
            .verifications
            .as_ref()
            .map(|verifications| verifications.get(partition, produced));
        let refused = if !matches!(self.acks, ACKS_ALL | 0 | 1) {
            Some(ResponseError::InvalidRequiredAcks)
        } else if is_internal_topic(&partition.topic) {
            // Only the broker writes to internal topics, because it could not load a client's records (Kafka:
            // `ReplicaManager.appendRecordsToLeader` without `internalTopicsAllowed`).
            Some(ResponseError::InvalidTopicException)
        } else if self.acks == ACKS_ALL && partition.leader_epoch().is_some() && partition.lacks_replicas() {
            Some(ResponseError::NotEnoughReplicas)
        } else {
            None
        };
        if let Some(error) = refused {
            // Request-level errors take precedence.
            only_batch(records, zstd_allowed)?;
            return Err(error.into());
        }
        if settings.link.is_some() {
            partition.check_not_linked().map_err(ProduceError::of_append)?;
        }
        if settings.row_check != node::RowCheck::None && tables::is_view(&node.image(), &partition.topic) {
            let message = tables::view_is_read_only(&partition.topic);
            return Err(ProduceError::new(ResponseError::PolicyViolation, message).into());
        }
        let now_ms = node.clock().wall_ms();
        let admitted = admitted.transpose()?.unwrap_or_default();
        let max_record_bytes = || validation_pool::max_record_bytes(&self.context, &partition.topic);
        let mut batch =
            validation_pool::validate(records, &settings.rules, max_record_bytes, zstd_allowed, now_ms, site)?;
        batch.admitted = admitted;
        row_validation::check(&self.context, partition, &batch, now_ms)?;
        if settings.checks_schemas {
            let demand = Demand::OfTopic(&partition.topic);
            schema_validation::check(&self.context, partition, &batch, now_ms, site, demand)?;
        }
        if settings.row_check == node::RowCheck::Schema {
            schema_validation::check(&self.context, partition, &batch, now_ms, site, Demand::Rows)?;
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
                ACKS_ALL => node.append_awaited(partition, &batch),
                _ => node.append(partition, &batch),
            }
        };
        let append = || match append() {
            Err(AppendError::NotReady) if partition.established_epoch().is_some() => match site {
                ValidationSite::Connection => Err(AppendError::Held),
                ValidationSite::Pool => node.append_after_journal_sync(partition, append),
            },
            appended => appended,
        };
        let appended = match append() {
            Err(AppendError::Held) if site == ValidationSite::Connection => {
                return Err(NotAppended::TooHeavy(records.len()));
            }
            Err(AppendError::Held) => table_wait::retry_while_blocked(&self.context, partition, append),
            appended => appended,
        };
        id_collision::check(node, partition, &batch, &appended)?;
        let appended = appended.map_err(|error| ProduceError {
            error: errors::unless_deleted(errors::of_append(&error), node, partition.id.topic_id),
            message: Some(error.to_string()),
            records: row_validation::record_errors(&error),
            limit: errors::limit_of_append(&error),
            is_request_error: false,
            depends_on: commit_dependency(&error),
        })?;
        let (base_offset, append_time) = match &appended {
            Append::Written(written) => (written.header.base_offset, None),
            Append::Duplicate {
                base_offset, timestamp, ..
            } => (*base_offset, Some(*timestamp)),
        };
        let stamped = batch.header.attributes.timestamp_type() == TimestampType::LogAppendTime;
        let log_append_time = match append_time {
            // As in Kafka, a duplicate gets the original's timestamp, whatever the timestamp type.
            Some(first) if stamped => first,
            None if !stamped => -1,
            _ => batch.header.max_timestamp,
        };
        let waits = self.acks == ACKS_ALL || append_time.is_some();
        let response = PartitionProduceResponse::default()
            .with_index(produced.index)
            .with_base_offset(base_offset)
            .with_log_append_time_ms(log_append_time)
            .with_log_start_offset(partition.log_start_offset());
        let commit = || Commit::new(partition.clone(), appended.end());
        Ok((response, waits.then(commit)))
    }
}

enum NotAppended {
    Rejected(ProduceError),
    /// The batch must be handled in the pool, where it may need this many bytes.
    TooHeavy(usize),
}

impl<R: Into<ProduceError>> From<R> for NotAppended {
    fn from(refusal: R) -> Self {
        NotAppended::Rejected(refusal.into())
    }
}

#[cfg(test)]
mod tests;
