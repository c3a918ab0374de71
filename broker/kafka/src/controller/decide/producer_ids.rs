//! Blocks of producer ids, of which a broker hands out single ones for InitProducerId (Kafka's
//! `ProducerIdControlManager`).
//!
//! Invariant: a block is used only after its record has committed, so no id is handed out twice, whatever is killed. A repair
//! of the metadata may lose such records: what partitions still know of producers is passed over, for a new producer that gets
//! an old id may have its records taken for duplicates.

use std::collections::BTreeSet;

use super::Decision;
use node::metadata::image::Image;
use node::metadata::record::{ProducerIdsRecord, Record};

/// Ids in a block, as many as Kafka's blocks have. What is left of a block is lost when its broker stops.
pub const PRODUCER_ID_BLOCK_SIZE: u32 = 1000;

/// Consecutive producer ids that belong to one broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerIdBlock {
    /// The first id.
    pub first: i64,
    /// How many there are.
    pub size: u32,
}

/// All 2^63 producer ids have been handed out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("producer IDs are exhausted: the next block of {size} would start at {next}")]
pub struct ProducerIdsExhausted {
    /// First id of the block that does not fit.
    pub next: i64,
    /// Ids that were asked for.
    pub size: u32,
}

/// The next block of producer ids for a broker. None of the ids in it is in `remembered`: those that partitions know.
/// `epoch`: that of a cluster's controller, else 0. Metadata that was founded anew skips terms, and so the blocks that it may have lost.
pub fn allocate_producer_ids(
    image: &Image,
    broker_id: i32,
    epoch: i32,
    size: u32,
    remembered: &BTreeSet<i64>,
) -> Result<Decision<ProducerIdBlock>, ProducerIdsExhausted> {
    let mut first = image
        .next_producer_id()
        .max((i64::from(epoch) / consensus::TERMS_SKIPPED as i64) << 32);
    for id in remembered.range(first..) {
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
    fn metadata_that_was_founded_anew_gives_no_id_that_a_lost_block_may_have_had() {
        let first = |epoch| {
            allocate_producer_ids(&Image::empty("c"), 1, epoch, 10, &BTreeSet::new())
                .unwrap()
                .response
                .first
        };
        assert_eq!([7, 1_007, 2_500].map(first), [0, 1 << 32, 2 << 32]);
    }
}
