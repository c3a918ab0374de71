//! Changes the settings of an embedded database's topic, after a [`LossCheck`] of its local logs. A broker reads the logs through
//! its Kafka client instead, because they may be on other nodes.

use bytes::Bytes;
use model::{Error, Result};
use node::Partition;
use node::metadata::image::{Overrides, ResourceType};
use storage::record_batch::Records;

use super::{Definition, Tables};
use crate::runtime::yield_now;
use crate::store::{LossCheck, take_accept_loss, unavailable};

/// The size of one read of a log.
const READ_BYTES: u64 = 1 << 20;

impl Tables {
    /// Sets topic settings, unless that would hide or delete rows and they do not accept it.
    pub async fn alter_checked(&self, topic: &str, mut changes: Overrides) -> Result<()> {
        let accepts_loss = take_accept_loss(&mut changes);
        let check = {
            let image = self.node.image();
            let mut settings = image.overrides(ResourceType::Topic, topic).clone();
            settings.extend(changes.clone());
            LossCheck::new(&image, topic, &settings, self.node.clock().wall_ms())
        };
        if let Some(mut check) = check.filter(|check| !accepts_loss || check.chooses_partitioner()) {
            for index in 0..check.partitions() {
                let partition = self.node.topics().partition(topic, index);
                let missing = || Error::Unavailable(format!("cannot check {topic}-{index}: the partition is not open"));
                self.read_into(&mut check, &*partition.ok_or_else(missing)?).await?;
            }
            if let Some(loss) = check.loss().filter(|_| !accepts_loss) {
                return Err(Error::invalid(LossCheck::refusal(&loss)));
            }
            changes.extend(check.added_setting().map(|(name, value)| (name.to_owned(), value)));
        }
        let change = Definition::Alter(changes.into_iter().collect());
        self.change_definition(topic, &change).await.map(drop)
    }

    /// Treats the records of Kafka transactions as undecided, which can only add problems.
    async fn read_into(&self, check: &mut LossCheck, partition: &Partition) -> Result<()> {
        let (mut next, end) = (partition.reader().start_offset(), partition.reader().high_watermark());
        while next < end.offset {
            let mut batches = match partition.fetch(next, end, READ_BYTES).map_err(unavailable)? {
                Some(fetched) => Bytes::from(fetched.slice.read().map_err(unavailable)?),
                None => break,
            };
            while !batches.is_empty() {
                let records = Records::new(&batches, self.max_decompressed).map_err(unavailable)?;
                let header = *records.header();
                for record in records.filter(|_| !header.attributes.is_control()) {
                    let record = record.map_err(unavailable)?;
                    check.add(partition.id.partition, &record, !header.is_of_transaction());
                }
                (next, batches) = (header.next_offset(), batches.slice(header.size()..));
            }
            yield_now().await;
        }
        Ok(())
    }
}
