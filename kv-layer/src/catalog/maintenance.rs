//! Periodic maintenance of the open tables, and the work at a clean shutdown.

use std::sync::Arc;
use std::time::{Duration, Instant};

use node::Partition;
use node::metadata::image::ResourceType;

use super::Tables;
use super::unique::PAUSE;
use crate::store::{CachePriority, TTL};
use crate::table::Table;

/// So long the deletion of ended rows may take for one table before others have their turn.
const ENDING_TIME: Duration = Duration::from_millis(300);
/// So long one call makes lists of keys.
const LISTING_TIME: Duration = Duration::from_millis(300);
/// So long an orderly stop makes them: what is missing then is read at the next start.
const LAST_LISTING_TIME: Duration = Duration::from_secs(2);
/// So long one call writes down indexes.
const SAVING_TIME: Duration = Duration::from_millis(50);
/// So long an orderly stop takes for both. It has to end before it is broken off.
const LAST_TIME: Duration = Duration::from_secs(3);

impl Tables {
    /// Does what is due: rows that have ended are deleted, of the tables that are open, commits over several partitions are
    /// forgotten that can no longer be lost, segments that lack one get a list of their keys, and indexes are saved that have
    /// changed much. To be called about once a second.
    pub fn housekeep(&self) {
        self.memory.make_room(0, CachePriority::Required);
        self.open_ending();
        self.count_unloaded();
        self.prepare(LISTING_TIME, Table::time_some);
        self.end_rows();
        self.keep_commits();
        self.prepare(LISTING_TIME, |table| table.list_some(false));
        self.prepare(SAVING_TIME, |table| table.save_some(false));
    }

    fn end_rows(&self) {
        self.maintain_unique();
        for table in self.open_tables() {
            // Who waits for a Kafka transaction looks at the clock.
            table.transactions.wake();
            table.evict_history();
            table.tidy_ledgers();
            table.log_skipped();
            let begun = Instant::now();
            while !table.end_rows().is_empty() && begun.elapsed() < ENDING_TIME {}
        }
    }

    /// Writes down what makes the next start fast. To be called at an orderly stop, when nobody writes any more.
    pub fn stop(&self) {
        let begun = Instant::now();
        self.prepare(LAST_LISTING_TIME, |table| table.list_some(true));
        self.prepare(LAST_TIME.saturating_sub(begun.elapsed()), |table| table.save_some(true));
    }

    /// Takes steps for the next start, of one table after the other, until there are no more or the time is over. Those come first
    /// whose writers would wait.
    fn prepare(&self, time: Duration, step: impl Fn(&Table) -> bool) {
        let begun = Instant::now();
        let mut tables = self.open_tables();
        tables.sort_by_key(|table| !table.has_unique());
        for table in tables {
            while step(&table) {
                if begun.elapsed() > time {
                    return;
                }
            }
        }
    }

    /// Opens the tables with the setting that are led here: their rows end even if only Kafka's clients use them.
    pub(crate) fn open_ending(&self) {
        let (image, here) = (self.node.image().clone(), self.node.topics().load_full());
        let topics = image.resources(ResourceType::Topic);
        let topics = topics.filter(|(_, overrides)| overrides.contains_key(TTL));
        let topics = topics.filter_map(|(topic, _)| here.by_id(image.topic(topic)?.id));
        let is_due = |partition: &&Arc<Partition>| {
            partition.settings().ttl_ms.is_some()
                && partition.leader_epoch().is_some()
                && !self.was_just_tried(partition)
        };
        for partition in topics.flat_map(|topic| topic.partitions.values()).filter(is_due) {
            // What keeps it from that is tried again.
            let _ = self.open(partition, &image);
        }
    }

    fn was_just_tried(&self, partition: &Partition) -> bool {
        let opened = self.opened.read();
        opened
            .get(&partition.id)
            .is_some_and(|known| known.begun.elapsed() < PAUSE)
    }
}
