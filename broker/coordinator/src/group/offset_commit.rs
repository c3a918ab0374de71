//! OffsetCommit, versions 2–10 (Kafka: `OffsetMetadataManager.commitOffset`).
//!
//! Members commit with their generation. Any client may commit to an empty group with generation −1, which creates a
//! simple group if necessary. The response is sent, and the offsets become visible, only after the records are
//! committed. A commit renews the member's session.
//!
//! With TxnOffsetCommit, a producer that names no member may commit to any group, even during a rebalance, and no
//! session is renewed. The offsets stay [pending](super::txn_offsets) until the transaction ends.
//!
//! Requests must include topic names; for version 10 the caller resolves them from the topic ids.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_commit_request::OffsetCommitRequestPartition;
use kafka_protocol::messages::offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use kafka_protocol::messages::{OffsetCommitRequest, OffsetCommitResponse};
use uuid::Uuid;

use super::appends::{Change, Completion, TransactionalAppend, Waiter};
use super::classic::{ClassicGroup, State, heartbeat};
use super::config::{MAX_NAME_BYTES, MAX_PENDING_APPENDS};
use super::group_entry::{Kind, names_memory_bytes};
use super::offsets::{CommittedOffset, topic_bytes};
use super::records::OffsetKey;
use super::runtime::{Effect, Now, Response, Runtime, Token};
use super::shard::{Shard, names_fit_in_record};
use crate::machine::VerifiedProducer;

/// The first version that returns GROUP_ID_NOT_FOUND for a missing group.
const GROUP_NOT_FOUND_VERSION: i16 = 9;
const NEWEST_VERSION: i16 = 10;
/// The first TxnOffsetCommit version that supports GROUP_ID_NOT_FOUND and STALE_MEMBER_EPOCH (KIP-1319).
const TXN_MEMBER_ERRORS_VERSION: i16 = 6;
const NO_LEADER_EPOCH: i32 = -1;
/// The `retention_time_ms` that selects the broker's retention.
const DEFAULT_RETENTION: i64 = -1;

impl Shard {
    /// Handles an OffsetCommit.
    pub fn offset_commit(&mut self, token: Token, api_version: i16, request: &OffsetCommitRequest, now: Now) {
        self.runtime.now = now;
        let checked = self.check_commit(api_version, request, false);
        self.append_commit(token, request, checked, None);
    }

    /// Handles a TxnOffsetCommit of `api_version`. The request and response use the OffsetCommit types.
    pub fn offset_commit_in(
        &mut self,
        producer: VerifiedProducer,
        token: Token,
        api_version: i16,
        request: &OffsetCommitRequest,
        now: Now,
    ) {
        self.runtime.now = now;
        let checked = match self.check_commit(NEWEST_VERSION, request, true) {
            // Older producers recognize only ILLEGAL_GENERATION for a stale member.
            Err(ResponseError::GroupIdNotFound | ResponseError::StaleMemberEpoch)
                if api_version < TXN_MEMBER_ERRORS_VERSION && !self.is_share_group(&request.group_id) =>
            {
                Err(ResponseError::IllegalGeneration)
            }
            checked => checked,
        };
        self.append_commit(token, request, checked, Some(producer));
    }

    /// Appends the request's offsets, or responds with the error in `checked`. If `producer` is set, the append is part
    /// of its transaction.
    fn append_commit(
        &mut self,
        token: Token,
        request: &OffsetCommitRequest,
        checked: Result<(), ResponseError>,
        producer: Option<VerifiedProducer>,
    ) {
        let (changes, response) = match checked {
            Ok(()) => self.plan_commit(request, producer.is_some()),
            Err(error) => (Vec::new(), error_response(success_response(request), error)),
        };
        let response = Response::OffsetCommit(response);
        if changes.is_empty() {
            return self.runtime.respond(token, response);
        }
        self.runtime.counters.events.offset_commits.add(changes.len());
        let records = changes.iter().map(Change::encode_record).collect();
        let role = producer.map(|producer| TransactionalAppend::Offsets(producer.id));
        let waiters = vec![Waiter::Stored { token, response }];
        let id = self.runtime.track_append(changes, role, Completion::Nothing, waiters);
        self.runtime.effects.push_back(match producer {
            Some(producer) => Effect::AppendInTransaction { id, records, producer },
            None => Effect::Append { id, records },
        });
        self.get_or_create_group(&request.group_id).offsets_append = Some(id);
    }

    fn check_commit(
        &mut self,
        api_version: i16,
        request: &OffsetCommitRequest,
        is_transactional: bool,
    ) -> Result<(), ResponseError> {
        let names = request.topics.iter().map(|topic| &*topic.name.0);
        if !names_fit_in_record(names.chain([&*request.group_id.0])) {
            return Err(ResponseError::InvalidRequest);
        }
        if self.runtime.appends.len() >= MAX_PENDING_APPENDS {
            return Err(ResponseError::CoordinatorLoadInProgress);
        }
        let group_id: &str = &request.group_id;
        let Some(group) = self.groups.get_mut(group_id) else {
            return match request.generation_id_or_member_epoch {
                generation if generation < 0 => Ok(()),
                _ if api_version >= GROUP_NOT_FOUND_VERSION => Err(ResponseError::GroupIdNotFound),
                _ => Err(ResponseError::IllegalGeneration),
            };
        };
        if group.is_being_deleted(&self.runtime.appends) {
            return Err(ResponseError::CoordinatorLoadInProgress);
        }
        let classic = match &mut group.kind {
            Kind::Classic(classic) => classic,
            Kind::Share(_) => return Err(ResponseError::GroupIdNotFound),
            Kind::Streams(streams) => return streams.check_commit(api_version, request, is_transactional),
            Kind::Consumer(consumer) => return consumer.check_commit(api_version, request, is_transactional),
        };
        check_member(classic, request, is_transactional)?;
        if !is_transactional && matches!(classic.state(), State::Stable | State::PreparingRebalance) {
            heartbeat::renew_session(classic, &mut self.runtime, &request.member_id);
        }
        Ok(())
    }

    fn plan_commit(
        &self,
        request: &OffsetCommitRequest,
        is_transactional: bool,
    ) -> (Vec<Change>, OffsetCommitResponse) {
        let now_ms = self.runtime.now.wall_ms;
        let expire_timestamp_ms = match request.retention_time_ms {
            DEFAULT_RETENTION => None,
            retention_ms => Some(now_ms.saturating_add(retention_ms)),
        };
        let existing = self.groups.get(request.group_id.as_str());
        let group: Arc<str> = existing.map_or_else(|| request.group_id.as_str().into(), |group| Arc::clone(&group.id));
        let has_expiry = expire_timestamp_ms.is_some();
        let mut changes = Vec::new();
        let mut response = success_response(request);

        let mut added = if existing.is_some() {
            0
        } else {
            names_memory_bytes(&group, "")
        };
        for (topic, result) in request.topics.iter().zip(&mut response.topics) {
            let name: Arc<str> = topic.name.as_str().into();
            for (partition, result) in topic.partitions.iter().zip(&mut result.partitions) {
                if is_metadata_too_large(&self.runtime, partition, has_expiry) {
                    result.error_code = ResponseError::OffsetMetadataTooLarge.code();
                    continue;
                }
                let offset = CommittedOffset {
                    offset: partition.committed_offset,
                    // The record version with an expiry has no leader epoch or topic id. Nothing is lost, because the
                    // request versions that can set an expiry lack them too.
                    leader_epoch: if has_expiry {
                        NO_LEADER_EPOCH
                    } else {
                        partition.committed_leader_epoch
                    },
                    metadata: partition.committed_metadata.as_deref().unwrap_or_default().into(),
                    commit_timestamp_ms: now_ms,
                    expire_timestamp_ms,
                    topic_id: if has_expiry { Uuid::nil() } else { topic.topic_id },
                    record_offset: -1,
                };
                let additional = existing.map_or_else(
                    || topic_bytes(&name) + offset.memory_bytes(),
                    |group| match is_transactional && group.pending.contains(&name, partition.partition_index) {
                        // The first pending offset will replace the committed one; each further one needs additional
                        // memory.
                        true => offset.memory_bytes(),
                        false => group.offsets.added_bytes(&name, partition.partition_index, &offset),
                    },
                );
                if additional > 0 && !self.runtime.config.offset_memory.fits(added + additional) {
                    result.error_code = ResponseError::PolicyViolation.code();
                    continue;
                }
                added += additional;
                let key = OffsetKey::new(&group, &name, partition.partition_index);
                changes.push(Change::Offset(key, Some(offset)));
            }
        }
        (changes, response)
    }
}

fn check_member(
    group: &ClassicGroup,
    request: &OffsetCommitRequest,
    is_transactional: bool,
) -> Result<(), ResponseError> {
    let generation = request.generation_id_or_member_epoch;
    let is_empty = group.state() == State::Empty;
    if generation < 0 && is_empty {
        return Ok(());
    }
    if generation < 0 && request.member_id.is_empty() && request.group_instance_id.is_none() {
        return is_transactional.then_some(()).ok_or(ResponseError::UnknownMemberId);
    }
    group.validate_member(&request.member_id, request.group_instance_id.as_deref())?;
    if generation != group.generation {
        Err(ResponseError::IllegalGeneration)
    } else if group.state() == State::CompletingRebalance && !is_transactional {
        Err(ResponseError::RebalanceInProgress)
    } else {
        Ok(())
    }
}

fn is_metadata_too_large(runtime: &Runtime, partition: &OffsetCommitRequestPartition, has_expiry: bool) -> bool {
    let Some(metadata) = &partition.committed_metadata else {
        return false;
    };
    // A record with an expiry uses version 1, whose strings have an i16 length.
    metadata.encode_utf16().count() > runtime.config.offset_metadata_max_size
        || (has_expiry && metadata.len() > MAX_NAME_BYTES)
}

fn success_response(request: &OffsetCommitRequest) -> OffsetCommitResponse {
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic
            .partitions
            .iter()
            .map(|partition| OffsetCommitResponsePartition::default().with_partition_index(partition.partition_index));
        OffsetCommitResponseTopic::default()
            .with_name(topic.name.clone())
            .with_topic_id(topic.topic_id)
            .with_partitions(partitions.collect())
    });
    OffsetCommitResponse::default().with_topics(topics.collect())
}

/// Sets `error` on every partition of the response.
pub(crate) fn error_response(mut response: OffsetCommitResponse, error: ResponseError) -> OffsetCommitResponse {
    for partition in response.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        partition.error_code = error.code();
    }
    response
}
