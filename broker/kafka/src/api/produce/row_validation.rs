//! Validates records produced to a table: each must be a valid row, in the partition that its key maps to.

use consensus::AppendError;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::produce_response::BatchIndexAndErrorMessage;
use kafka_protocol::protocol::StrBytes;
use model::{KeyPartitioner, Picker, SkipReason};
use node::{Partition, RowCheck};
use storage::record_batch::{ProducedBatch, Record, Records};
use tables::{Layout, MAX_KEY_BYTES};

use super::{Context, ProduceError};

/// At most this many invalid records of a batch are named and counted.
const MAX_NAMED: usize = 100;

/// Why a record is rejected.
#[derive(Clone, Copy)]
enum Cause {
    /// The table would skip it.
    Row(SkipReason),
    KeyTooLong,
    Expires,
}

impl Cause {
    fn name(self) -> &'static str {
        match self {
            Cause::Row(reason) => reason.name(),
            Cause::KeyTooLong => "key_too_long",
            Cause::Expires => "invalid_expires",
        }
    }

    fn fix(self, partitioner: KeyPartitioner) -> String {
        match self {
            Cause::Row(reason) => format!("{}: {}", reason.problem(), reason.fix(partitioner)),
            Cause::KeyTooLong => format!("use keys of at most {MAX_KEY_BYTES} bytes"),
            Cause::Expires => {
                "the header `expires` must be milliseconds since 1970: rename it, or set kv.invalid=skip to ignore it"
                    .to_owned()
            }
        }
    }
}

/// The record that a table's gate refuses.
pub(super) fn named(error: &AppendError) -> Vec<BatchIndexAndErrorMessage> {
    let AppendError::Record { record, reason, .. } = error else {
        return Vec::new();
    };
    let named = BatchIndexAndErrorMessage::default().with_batch_index(*record);
    vec![named.with_batch_index_error_message(Some(StrBytes::from_string(reason.clone())))]
}

/// Refuses a batch for a table if one of its records is no row, unless the log has the batch already. `layout`: how rows lie in
/// it.
pub(super) fn check(
    context: &Context,
    partition: &Partition,
    batch: &ProducedBatch,
    now_ms: i64,
    layout: impl Fn() -> Layout,
) -> Result<(), ProduceError> {
    let settings = partition.settings();
    if settings.row_check == RowCheck::None {
        return Ok(());
    }
    let (json, layout) = (Picker::new([]), layout());
    let partitioner = layout.key_partitioner();
    let problem = |record: &Record| {
        if settings.row_check == RowCheck::Json
            && let Some(value) = &record.value
            && let Err(error) = json.pick(value)
        {
            return Some((Cause::Row(SkipReason::InvalidValue), error.to_string()));
        }
        // What stands there from before can be deleted.
        let is_row = record.value.is_some();
        if let Some(key) = record.key.as_ref().filter(|key| is_row && !layout.keys.fits(key)) {
            let error = layout.keys.check(key).err()?;
            return Some((Cause::Row(SkipReason::InvalidKey), error.to_string()));
        }
        if record.key.as_ref().is_some_and(|key| key.len() > MAX_KEY_BYTES) {
            return Some((
                Cause::KeyTooLong,
                format!("the key is longer than {MAX_KEY_BYTES} bytes"),
            ));
        }
        if !tables::says_end(&record.headers) {
            let problem = "the header 'expires' must be milliseconds since 1970 as decimal text";
            return Some((Cause::Expires, problem.to_owned()));
        }
        let place = layout.partition(record.key.as_deref()?);
        (place != partition.id.partition).then(|| {
            let advice = partitioner.producer_advice();
            let problem = format!("the key belongs in partition {place} under kv.partitioner={partitioner}: {advice}");
            (Cause::Row(SkipReason::WrongPartition), problem)
        })
    };
    let (mut records, mut causes) = (Vec::new(), Vec::new());
    // What cannot be read was refused before.
    for (index, record) in (0..).zip(Records::new(&batch.bytes, settings.rules.max_decompressed_bytes)?) {
        if let Some((cause, problem)) = problem(&record?) {
            let named = BatchIndexAndErrorMessage::default().with_batch_index(index);
            records.push(named.with_batch_index_error_message(Some(StrBytes::from_string(problem))));
            causes.push(cause);
            if records.len() == MAX_NAMED {
                break;
            }
        }
    }
    let Some(first) = records.first() else { return Ok(()) };
    let repeat = partition.repeat_of(batch, now_ms);
    if matches!(repeat, Ok(Some(_)) | Err(AppendError::WrittenEarlier { .. })) {
        // It was taken before the topic became a table.
        return Ok(());
    }
    for cause in causes {
        let fix = || cause.fix(partitioner);
        context.rejected_records.count(&partition.topic, cause.name(), fix);
    }
    let message = format!(
        "{} is a table, and record {} of the batch is not a valid row: {}. Set kv.invalid=skip on the topic to accept such \
         records without treating them as rows",
        partition.topic,
        first.batch_index,
        first.batch_index_error_message.as_deref().unwrap_or_default()
    );
    Err(ProduceError {
        message: Some(message),
        records,
        ..ProduceError::from(ResponseError::InvalidRecord)
    })
}
