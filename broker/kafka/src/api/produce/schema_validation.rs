//! Validates records of topics with `weir.schema.validation=true`: each value must match a schema of the topic's subject. Of tables
//! with `kv.value=schema`: it has to be a row by the schema that it names.

use consensus::AppendError;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::produce_response::BatchIndexAndErrorMessage;
use kafka_protocol::protocol::StrBytes;
use node::Partition;
use storage::record_batch::{ProducedBatch, Records};
use weir_registry::{Demand, NotTaken};

use super::{Context, ProduceError, Stop, ValidationSite, validation_pool};

/// Refuses a batch for its first record that does not fit, unless the log has the batch already. What is not plain at once is for the pool.
pub(super) fn check(
    context: &Context,
    partition: &Partition,
    batch: &ProducedBatch,
    now_ms: i64,
    place: ValidationSite,
    demand: Demand<'_>,
) -> Result<(), Stop> {
    // As a table does that is not ready: clients try again by themselves.
    let not_yet = |why| ProduceError {
        message: Some(why),
        ..ProduceError::from(ResponseError::NotLeaderOrFollower)
    };
    let registry = context
        .registry
        .get()
        .ok_or_else(|| not_yet("the broker is starting".to_owned()))?;
    let (topic, most) = (&*partition.topic, partition.settings().rules.max_decompressed_bytes);
    // What cannot be read was refused before.
    let values = || {
        Records::new(&batch.bytes, most)
            .into_iter()
            .flatten()
            .flatten()
            .map(|record| record.value)
    };
    let (index, unfit) = match place {
        ValidationSite::Connection if registry.takes_at_once(demand, batch.bytes.len(), values) => return Ok(()),
        ValidationSite::Connection => return Err(Stop::TooHeavy(validation_pool::weight_of(batch, most))),
        ValidationSite::Pool => match registry.check(demand, values) {
            Ok(()) => return Ok(()),
            Err(NotTaken::NotYet(why)) => return Err(not_yet(why).into()),
            Err(NotTaken::Unfit(index, unfit)) => (index as i32, unfit),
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
        context.rejected_records.count(&partition.topic, reason, fix);
    }
    let message = match demand {
        Demand::OfTopic(_) => format!(
            "record {index} of the batch failed schema validation for topic {topic} (weir.schema.validation): {unfit}"
        ),
        Demand::Rows => format!(
            "{topic} is a table with kv.value=schema, and record {index} of the batch is not a valid row: {unfit}. \
             Use a schema serializer, or set kv.invalid=skip on the topic to accept such records"
        ),
    };
    let named = BatchIndexAndErrorMessage::default().with_batch_index(index);
    Err(Stop::Refused(ProduceError {
        records: vec![named.with_batch_index_error_message(Some(StrBytes::from_string(message.clone())))],
        message: Some(message),
        ..ProduceError::from(ResponseError::InvalidRecord)
    }))
}
