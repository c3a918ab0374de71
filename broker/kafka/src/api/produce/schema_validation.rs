//! Validates record values against the schema registry. With `weir.schema.validation=true`, each value must match a
//! schema of the topic's subject. In a table with `kv.value=schema`, it must be a valid row under its own schema.

use consensus::AppendError;
use kafka_protocol::error::ResponseError;
use node::Partition;
use storage::record_batch::{ProducedBatch, Records};
use weir_registry::{Demand, ValueRejection};

use super::error::record_error;
use super::{Context, NotAppended, ProduceError, ValidationSite, validation_pool};

/// Rejects a batch at its first invalid record, unless the batch is a duplicate. Slow checks are deferred to the pool.
pub(super) fn check(
    context: &Context,
    partition: &Partition,
    batch: &ProducedBatch,
    now_ms: i64,
    site: ValidationSite,
    demand: Demand<'_>,
) -> Result<(), NotAppended> {
    // A retriable error, the same as for a table that is not ready.
    let not_ready = |reason| ProduceError::new(ResponseError::NotLeaderOrFollower, reason);
    let registry = context
        .registry
        .get()
        .ok_or_else(|| not_ready("the broker is starting".to_owned()))?;
    let (topic, max_bytes) = (&*partition.topic, partition.settings().rules.max_decompressed_bytes);
    // Batch validation has already rejected undecodable records.
    let values = || {
        Records::new(&batch.bytes, max_bytes)
            .into_iter()
            .flatten()
            .flatten()
            .map(|record| record.value)
    };
    let (index, error) = match site {
        ValidationSite::Connection if registry.takes_at_once(demand, batch.bytes.len(), values) => return Ok(()),
        ValidationSite::Connection => {
            return Err(NotAppended::TooHeavy(validation_pool::batch_memory(batch, max_bytes)));
        }
        ValidationSite::Pool => match registry.check(demand, values) {
            Ok(()) => return Ok(()),
            Err(ValueRejection::Deferred(reason)) => return Err(not_ready(reason).into()),
            Err(ValueRejection::Unfit(index, error)) => (index as i32, error),
        },
    };
    if matches!(
        partition.repeat_of(batch, now_ms),
        Ok(Some(_)) | Err(AppendError::WrittenEarlier { .. })
    ) {
        return Ok(());
    }
    if matches!(demand, Demand::Rows) {
        let fix = || {
            "values must be written by a schema serializer and match their registered schema (kv.value=schema)"
                .to_owned()
        };
        let reason = model::SkipReason::InvalidValue.name();
        context.rejected_records.record_rejection(&partition.topic, reason, fix);
    }
    let message = match demand {
        Demand::OfTopic(_) => format!(
            "record {index} of the batch failed schema validation for topic {topic} (weir.schema.validation): {error}"
        ),
        Demand::Rows => format!(
            "{topic} is a table with kv.value=schema, and record {index} of the batch is not a valid row: {error}. \
             Use a schema serializer, or set kv.invalid=skip on the topic to accept such records"
        ),
    };
    Err(NotAppended::Rejected(ProduceError {
        records: vec![record_error(index, message.clone())],
        ..ProduceError::new(ResponseError::InvalidRecord, message)
    }))
}
