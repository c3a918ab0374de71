//! Validates records produced to a table: each must be a valid row, in the partition that its key maps to.

use consensus::AppendError;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::produce_response::BatchIndexAndErrorMessage;
use model::{KeyPartitioner, Picker, SkipReason};
use node::{Partition, RowCheck};
use storage::record_batch::{ProducedBatch, Record, Records};
use tables::{Layout, MAX_KEY_BYTES};

use super::error::record_error;
use super::{Context, ProduceError};

/// The maximum number of invalid records that are reported and counted per batch.
const MAX_REPORTED_RECORDS: usize = 100;

/// Why a record is rejected.
#[derive(Clone, Copy)]
enum RejectionCause {
    /// The table would skip the record.
    Row(SkipReason),
    KeyTooLong,
    InvalidExpires,
    /// The row does not fit the declared columns.
    Columns,
}

impl RejectionCause {
    fn name(self) -> &'static str {
        match self {
            RejectionCause::Row(reason) => reason.name(),
            RejectionCause::KeyTooLong => "key_too_long",
            RejectionCause::InvalidExpires => "invalid_expires",
            RejectionCause::Columns => "strict_columns",
        }
    }

    fn advice(self, partitioner: KeyPartitioner) -> String {
        match self {
            RejectionCause::Row(reason) => format!("{}: {}", reason.problem(), reason.fix(partitioner)),
            RejectionCause::Columns => {
                "write rows that fit kv.columns, or put `lenient (…)` around the list".to_owned()
            }
            RejectionCause::KeyTooLong => format!("use keys of at most {MAX_KEY_BYTES} bytes"),
            RejectionCause::InvalidExpires => {
                "the header `expires` must be milliseconds since 1970: rename it, or set kv.invalid=skip to ignore it"
                    .to_owned()
            }
        }
    }
}

/// The per-record error for a record that a table rejected at append time.
pub(super) fn record_errors(error: &AppendError) -> Vec<BatchIndexAndErrorMessage> {
    let AppendError::Record { record, reason, .. } = error else {
        return Vec::new();
    };
    vec![record_error(*record, reason.clone())]
}

/// Rejects a batch for a table if a record is not a valid row, unless the batch is a duplicate. `layout` returns the
/// table's key format and partitioning.
pub(super) fn check(
    context: &Context,
    partition: &Partition,
    batch: &ProducedBatch,
    now_ms: i64,
) -> Result<(), ProduceError> {
    let settings = partition.settings();
    if settings.row_check == RowCheck::None {
        return Ok(());
    }
    let (json, layout) = (Picker::new([]), Layout::of(&context.node.image(), &partition.topic));
    let partitioner = layout.key_partitioner();
    let columns = tables::enforced_columns(&context.node.image(), &partition.topic);
    let problem = |record: &Record| {
        if settings.row_check == RowCheck::Json
            && let Some(value) = &record.value
            && let Err(error) = json.pick(value)
        {
            return Some((RejectionCause::Row(SkipReason::InvalidValue), error.to_string()));
        }
        // Tombstones are exempt, so that existing records with invalid keys can be deleted.
        let is_row = record.value.is_some();
        if let Some(key) = record.key.as_ref().filter(|key| is_row && !layout.keys.fits(key)) {
            let error = layout.keys.check(key).err()?;
            return Some((RejectionCause::Row(SkipReason::InvalidKey), error.to_string()));
        }
        if record.key.as_ref().is_some_and(|key| key.len() > MAX_KEY_BYTES) {
            return Some((
                RejectionCause::KeyTooLong,
                format!("the key is longer than {MAX_KEY_BYTES} bytes"),
            ));
        }
        if !tables::has_valid_expiry(&record.headers) {
            let problem = "the header 'expires' must be milliseconds since 1970 as decimal text";
            return Some((RejectionCause::InvalidExpires, problem.to_owned()));
        }
        if let (Some(columns), Some(key), Some(value)) = (&columns, &record.key, &record.value)
            && let Err(error) = columns.check_write(&layout.keys.shown(key.clone()), value)
        {
            return Some((RejectionCause::Columns, error.to_string()));
        }
        let expected = layout.partition(record.key.as_deref()?);
        (expected != partition.id.partition).then(|| {
            let advice = partitioner.producer_advice();
            let problem =
                format!("the key belongs in partition {expected} under kv.partitioner={partitioner}: {advice}");
            (RejectionCause::Row(SkipReason::WrongPartition), problem)
        })
    };
    let (mut records, mut causes) = (Vec::new(), Vec::new());
    // Batch validation has already rejected undecodable records.
    for (index, record) in (0..).zip(Records::new(&batch.bytes, settings.rules.max_decompressed_bytes)?) {
        if let Some((cause, problem)) = problem(&record?) {
            records.push(record_error(index, problem));
            causes.push(cause);
            if records.len() == MAX_REPORTED_RECORDS {
                break;
            }
        }
    }
    let Some(first) = records.first() else { return Ok(()) };
    let duplicate = partition.repeat_of(batch, now_ms);
    if matches!(duplicate, Ok(Some(_)) | Err(AppendError::WrittenEarlier { .. })) {
        // The batch is a retry of one that was accepted before the topic became a table.
        return Ok(());
    }
    for cause in causes {
        let fix = || cause.advice(partitioner);
        context
            .rejected_records
            .record_rejection(&partition.topic, cause.name(), fix);
    }
    let advice = match columns {
        Some(_) => "Rows must fit the table's declared columns (kv.columns)",
        None => "Set kv.invalid=skip on the topic to accept such records without treating them as rows",
    };
    let message = format!(
        "{} is a table, and record {} of the batch is not a valid row: {}. {advice}",
        partition.topic,
        first.batch_index,
        first.batch_index_error_message.as_deref().unwrap_or_default()
    );
    Err(ProduceError {
        records,
        ..ProduceError::new(ResponseError::InvalidRecord, message)
    })
}
