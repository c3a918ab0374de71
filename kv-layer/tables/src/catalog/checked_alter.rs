//! Changes the settings of an embedded database's topic, after a [`LossCheck`] of its local logs. A broker reads the logs through
//! its Kafka client instead, because they may be on other nodes.

use bytes::Bytes;
use model::{Error, Result, columns};
use node::Partition;
use node::metadata::decide::is_table_config;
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
        let current = self.node.image().overrides(ResourceType::Topic, topic).clone();
        let mut settings = current.clone();
        settings.extend(changes.clone());
        let check = LossCheck::new(&self.node.image(), topic, &settings, self.node.clock().wall_ms());
        let (mut tail, mut next) = (None, Vec::new());
        if let Some(mut check) = check.filter(|check| !accepts_loss || check.chooses_partitioner()) {
            next.resize(check.partitions() as usize, 0);
            self.read_topic_into(&mut check, topic, &mut next).await?;
            if let Some(loss) = check.loss().filter(|_| !accepts_loss) {
                return Err(Error::invalid(LossCheck::refusal(&loss)));
            }
            let added = check.added_setting();
            changes.extend(added.clone().map(|(name, value)| (name.to_owned(), value)));
            // Only a table has writers here.
            tail = check
                .into_tail(added.as_ref())
                .filter(|_| !accepts_loss && is_table_config(&current));
        }
        let change = Definition::Alter(changes.into_iter().collect());
        self.change_definition(topic, &change).await?;
        let Some(mut tail) = tail else { return Ok(()) };
        self.read_topic_into(&mut tail, topic, &mut next).await?;
        let Some(loss) = tail.loss() else { return Ok(()) };
        let before = (
            columns::SETTING.to_owned(),
            current.get(columns::SETTING).cloned().unwrap_or_default(),
        );
        self.change_definition(topic, &Definition::Alter(vec![before])).await?;
        Err(Error::invalid(LossCheck::refusal(&LossCheck::reverted(&loss))))
    }

    /// Adds the records appended so far from the offsets `next` on, and advances these.
    async fn read_topic_into(&self, check: &mut LossCheck, topic: &str, next: &mut [i64]) -> Result<()> {
        for (index, next) in (0..).zip(next) {
            let partition = self.node.topics().partition(topic, index);
            let missing = || Error::Unavailable(format!("cannot check {topic}-{index}: the partition is not open"));
            let partition = partition.ok_or_else(missing)?;
            _ = partition.committed(partition.end()).await;
            *next = self.read_into(check, &partition, *next).await?;
        }
        Ok(())
    }

    /// Returns the next offset. Treats the records of Kafka transactions as undecided, which can only add problems.
    async fn read_into(&self, check: &mut LossCheck, partition: &Partition, from: i64) -> Result<i64> {
        let (mut next, end) = (
            partition.reader().start_offset().max(from),
            partition.reader().high_watermark(),
        );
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
        Ok(next)
    }
}
