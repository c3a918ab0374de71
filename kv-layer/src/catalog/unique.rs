//! Opens the tables with unique indexes before producers write to them, and brings their constraints into force.

use std::sync::Arc;
use std::time::Duration;

use model::Index;
use node::Partition;
use node::metadata::image::{Image, ResourceType};

use super::Tables;
use crate::store::{checks_producers, indexes_of, says_checked};

/// A table that could not be opened is not tried again before.
pub(super) const PAUSE: Duration = Duration::from_secs(5);

/// Whether a table can be had of it.
fn serves(partition: &Partition) -> bool {
    partition.has_company() || partition.leader_epoch().is_some()
}

impl Tables {
    /// Opens the tables that check their producers. Until they are open no producer is let in.
    pub(crate) fn open_unique(&self, image: &Image) {
        for partition in self.checking(image) {
            // What keeps it from that is tried again.
            let _ = self.open(&partition, image);
        }
    }

    /// The partitions here of those tables.
    fn checking(&self, image: &Image) -> Vec<Arc<Partition>> {
        let topics = image.resources(ResourceType::Topic);
        let topics = topics.filter(|(_, overrides)| says_checked(overrides));
        let here = self.node.topics().load_full();
        let topics = topics.filter_map(|(topic, _)| here.by_id(image.topic(topic)?.id));
        topics.flat_map(|topic| topic.partitions.values().cloned()).collect()
    }

    /// Brings unique indexes into force that are not, and opens the tables again that could not be read. To be called when there
    /// are new ones, and now and then.
    pub(crate) fn maintain_unique(&self) {
        let image = self.node.image().clone();
        let (mut tables, mut closed) = (Vec::new(), Vec::new());
        let opened = self.opened.read();
        // One that could not even be begun with, or was forgotten when others were opened.
        let is_closed = |partition: &Arc<Partition>| serves(partition) && !opened.contains_key(&partition.id);
        closed.extend(self.checking(&image).into_iter().filter(is_closed));
        for known in opened.values() {
            if !checks_producers(&image, &known.partition.topic) {
                // Somebody may wait for a batch that wanted a value of an index which is gone since.
                if let Some(Ok(table)) = &*known.table.borrow() {
                    table.forget_unfetched();
                }
                continue;
            }
            match &*known.table.borrow() {
                Some(Ok(table)) if table.serves() => tables.push((table.clone(), known.indexes.clone())),
                // One that is out of service is opened anew by the node.
                Some(Err(_)) if known.begun.elapsed() > PAUSE && serves(&known.partition) => {
                    closed.push(known.partition.clone());
                }
                _ => {}
            }
        }
        drop(opened);
        for partition in closed {
            let _ = self.open(&partition, &image);
        }
        // In their order, so that simulations replay.
        tables.sort_by_key(|(table, _)| table.partition.id);
        for (table, listed) in &tables {
            // An older image would take away a rule that has come meanwhile.
            let _nobody_changes_them = listed.lock();
            table.set_unique(&indexes_of(&self.node.image(), &table.partition().topic));
        }
        let mut tables: Vec<_> = tables.into_iter().map(|(table, _)| table).collect();
        for table in &tables {
            table.forget_unfetched();
            table.wake_waiters_if_follower();
            table.survey_if_due();
        }
        tables.retain(|table| table.needs_maintenance());
        if let Some(first) = tables.first().cloned() {
            let tend = async move {
                for table in tables {
                    table.maintain_unique().await;
                }
            };
            // Else the next call does it.
            let _ = first.on_own_thread("weir-unique", Box::pin(tend));
        }
    }

    /// Waits until it is known of these indexes whether they come into force, where the topic's table is open. One that is opened
    /// later has its writers wait.
    pub(crate) async fn unique_settled(&self, topic: &str, indexes: &[Index]) {
        if !indexes.iter().any(Index::is_unique) {
            return;
        }
        self.maintain_unique();
        let tables: Vec<_> = {
            let opened = self.opened.read();
            let of_topic = opened.values().filter(|known| *known.partition.topic == *topic);
            let tables = of_topic.filter_map(|known| known.table.borrow().clone()?.ok());
            // Elsewhere nothing comes of waiting.
            tables.filter(|table| table.is_ready_leader()).collect()
        };
        for table in tables {
            table.unique_settled(indexes).await;
        }
    }
}
