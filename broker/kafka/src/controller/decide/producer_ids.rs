//! Allocates blocks of producer ids, from which brokers serve InitProducerId (Kafka's `ProducerIdControlManager`).
//!
//! Invariant: a block is used only after its record has committed, so no crash causes an id to be assigned twice. A
//! metadata repair may lose such records, so ids that partitions still know are skipped: a new producer with a reused
//! id could have its records dropped as duplicates.

use std::collections::BTreeSet;

use super::Decision;
use node::metadata::image::Image;
use node::metadata::record::{ProducerIdsRecord, Record};

/// The same block size as in Kafka. A block's unused ids are lost when its broker stops.
pub const PRODUCER_ID_BLOCK_SIZE: u32 = 1000;

/// Consecutive producer ids that belong to one broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerIdBlock {
    pub first: i64,
    pub size: u32,
}

/// All 2^63 producer ids have been handed out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("producer IDs are exhausted: the next block of {size} would start at {next}")]
pub struct ProducerIdsExhausted {
    /// First id of the block that does not fit.
    pub next: i64,
    /// The requested block size.
    pub size: u32,
}

/// Allocates a broker's next block, skipping the ids in `in_use`. `epoch` is the controller's epoch, or 0 on a
/// standalone broker. The epoch sets a lower bound for the ids: unclean recovery of the metadata skips many epochs, so
/// allocation resumes above any blocks whose records were lost.
pub fn allocate_producer_ids(
    image: &Image,
    broker_id: i32,
    epoch: i32,
    size: u32,
    in_use: &BTreeSet<i64>,
) -> Result<Decision<ProducerIdBlock>, ProducerIdsExhausted> {
    let mut first = image
        .next_producer_id()
        .max((i64::from(epoch) / consensus::TERMS_SKIPPED as i64) << 32);
    for id in in_use.range(first..) {
        if id - first >= i64::from(size) {
            break;
        }
        first = id.checked_add(1).ok_or(ProducerIdsExhausted { next: first, size })?;
    }
    let next_producer_id = first
        .checked_add(i64::from(size))
        .ok_or(ProducerIdsExhausted { next: first, size })?;
    let broker_epoch = image.broker(broker_id).map_or(-1, |broker| broker.epoch);
    let record = Record::ProducerIds(ProducerIdsRecord {
        broker_id,
        broker_epoch,
        next_producer_id,
    });
    Ok(Decision {
        records: vec![record],
        response: ProducerIdBlock { first, size },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unclean_recovery_skips_possibly_lost_id_blocks() {
        let first = |epoch| {
            allocate_producer_ids(&Image::empty("c"), 1, epoch, 10, &BTreeSet::new())
                .unwrap()
                .response
                .first
        };
        assert_eq!([7, 1_007, 2_500].map(first), [0, 1 << 32, 2 << 32]);
    }
}
