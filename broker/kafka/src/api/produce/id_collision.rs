//! Tells a retry from the batch of another producer with the same id.
//!
//! A cluster link copies batches with the source's producer ids, which this cluster may have assigned too before the link was created.
//! In a former mirror, the batch of such a producer is therefore a duplicate only if the log has the same records. Otherwise it gets
//! OUT_OF_ORDER_SEQUENCE_NUMBER, after which clients send it with a new epoch or report the error.

use consensus::{Append, AppendError};
use kafka_protocol::error::ResponseError;
use node::metadata::decide::SKIPPED_PRODUCER_IDS;
use node::metadata::image::ResourceType;
use node::{Node, Partition};
use storage::record_batch::{BatchHeader, HEADER_LEN, ProducedBatch, TimestampType};

use super::error::ProduceError;

/// Fails if `appended` takes `batch` for a retry of what may be another producer's batch.
pub(super) fn check(
    node: &Node,
    partition: &Partition,
    batch: &ProducedBatch,
    appended: &Result<Append, AppendError>,
) -> Result<(), ProduceError> {
    let original = match appended {
        Ok(Append::Duplicate { base_offset, .. }) => Some(*base_offset),
        Err(AppendError::WrittenEarlier { .. }) => None,
        _ => return Ok(()),
    };
    let id = batch.header.producer_id;
    let image = node.image();
    let settings = image.overrides(ResourceType::Topic, &partition.topic);
    let was_mirror = settings.contains_key("weir.link.source");
    let predates_link = image.next_producer_id().saturating_sub(id) >= SKIPPED_PRODUCER_IDS;
    if !was_mirror
        || !predates_link
        || original.is_some_and(|offset| is_stored_at(partition, offset, batch) == Some(true))
    {
        return Ok(());
    }
    let message = format!(
        "producer id {id} may also belong to a producer of a linked cluster, which has used these sequence numbers: restart the \
         producer, with a new transactional.id if it has one"
    );
    Err(ProduceError::new(ResponseError::OutOfOrderSequenceNumber, message))
}

/// `None` if the batch at `offset` cannot be read.
fn is_stored_at(partition: &Partition, offset: i64, batch: &ProducedBatch) -> Option<bool> {
    let reader = partition.reader();
    let stored = reader.read(offset, reader.end(), 1).ok()??.read().ok()?;
    let header = BatchHeader::parse(&stored).ok()?;
    let is_stamped = header.attributes.timestamp_type() == TimestampType::LogAppendTime;
    let has_same_time = is_stamped || header.base_timestamp == batch.header.base_timestamp;
    Some(has_same_time && stored.get(HEADER_LEN..header.size())? == batch.bytes.get(HEADER_LEN..)?)
}
