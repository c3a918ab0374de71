//! Hands a request with acks=all to the node's next round, if it needs no more than validation. The round is only faster: whatever it
//! declines is appended directly, which also decides every error.

use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use node::metadata::topic_name::is_internal_topic;
use node::{Commit, Staged, StagedBatch, Ticket};
use storage::journal::GroupId;
use storage::log::MAX_TAIL_BATCH_BYTES;
use storage::record_batch::TimestampType;
use tokio::time::{Instant, timeout_at};
use weir_wire::produce::{ProducePartition, ProduceTopic};

use super::{
    ACKS_ALL, PendingCommit, ProduceJob, TOPIC_ID_VERSION, ValidationSite, ZSTD_VERSION, partition_lookup,
    validation_pool,
};
use crate::api::Context;

impl ProduceJob {
    /// Validates and stages all batches, or none. They must not be transactional.
    pub(super) fn try_stage(&self, context: &Context) -> Option<Staged> {
        let (connection, lane) = (&self.connection, &self.connection.sequence.lane);
        if self.acks != ACKS_ALL || connection.identity().is_node() {
            return None;
        }
        let is_in_order =
            !connection.sequence.has_rejections() && !context.validation_pool.has_requests_from(connection.id);
        let batches = is_in_order.then(|| self.validate_all(context)).flatten();
        if batches.is_none() {
            lane.prefer_direct();
        }
        Some(context.node.stage(lane, batches?))
    }

    fn validate_all(&self, context: &Context) -> Option<Vec<StagedBatch>> {
        let (locator, now_ms) = (context.node.locator(), context.node.clock().wall_ms());
        let authorizer = context.authorizer_for(&self.connection, self.api).unaudited();
        let zstd_allowed = self.version >= ZSTD_VERSION;
        let mut batches = Vec::with_capacity(self.topics.iter().map(|it| it.partitions.len()).sum());
        for topic in &self.topics {
            let key = partition_lookup::topic_key(&topic.name, topic.id, self.version >= TOPIC_ID_VERSION);
            let local = locator.local_topic(key)?;
            // All partitions of a topic have the same settings, but only a leader knows its quorum.
            let any = local.partitions.get(&topic.partitions.first()?.index)?;
            if !context.node.has_rounds_for(any) || is_internal_topic(&local.name) {
                return None;
            }
            authorizer.check_topic_by_key(key).ok()?;
            let (settings, site) = (any.settings(), ValidationSite::Connection);
            let max_record_bytes = || validation_pool::max_record_bytes(context, &local.name);
            for ProducePartition { index, records } in &topic.partitions {
                let records = records.as_ref()?;
                let batch =
                    validation_pool::validate(records, &settings.rules, max_record_bytes, zstd_allowed, now_ms, site);
                batches.push(StagedBatch {
                    partition: GroupId::new(local.id, *index),
                    batch: batch.ok().filter(|it| it.bytes.len() <= MAX_TAIL_BATCH_BYTES)?,
                    placed: None,
                });
            }
        }
        (!batches.is_empty()).then_some(batches)
    }

    /// Waits for the round. Keep the ticket until the declined batches are appended.
    pub(super) async fn await_round(&mut self, staged: Staged, deadline: Instant) -> Ticket {
        if timeout_at(deadline, staged.finished()).await.is_err() {
            staged.interrupt();
            staged.finished().await;
        }
        let ticket;
        (self.round, ticket) = staged.into_outcome();
        ticket
    }

    /// The response for the next batch, if a round has appended it.
    pub(super) fn next_placed(
        &mut self,
        topic: &ProduceTopic,
        produced: &ProducePartition,
    ) -> Option<PartitionProduceResponse> {
        let StagedBatch { batch, placed, .. } = self.round.batches.get(self.answered)?;
        let (header, placed) = (&batch.header, (*placed)?);
        let partition = &self.round.partitions[placed.partition];
        if header.has_producer() && partition.may_be_replicated() {
            let lead = Some((partition.id, placed.end.epoch));
            self.connection.sequence.note_answered(topic, produced, lead, 0);
        }
        if !self.round.is_committed {
            self.waiting.push(PendingCommit {
                topic: self.next.0,
                partition: self.next.1,
                commit: Commit::new(partition.clone(), placed.end),
            });
        }
        let is_stamped = header.attributes.timestamp_type() == TimestampType::LogAppendTime;
        let response = PartitionProduceResponse::default()
            .with_index(produced.index)
            .with_base_offset(placed.base_offset)
            .with_log_append_time_ms(if is_stamped { header.max_timestamp } else { -1 })
            .with_log_start_offset(placed.log_start_offset);
        Some(response)
    }
}

#[cfg(test)]
mod tests;
