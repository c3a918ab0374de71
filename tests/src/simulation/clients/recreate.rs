//! Deletes and immediately recreates a topic while its old files are still in use.

use super::super::report::Broken;
use super::super::world::World;
use super::compacted::is_compacted;
use super::metadata::Change;
use node::metadata::image::Overrides;

/// Never deleted, because the groups commit offsets for it.
const PERMANENT_TOPIC: &str = "t0";

impl World {
    /// Deletes a topic during writes, flushes and retention, then recreates it under the same name and writes to it at
    /// once.
    pub(crate) fn recreate_topic(&mut self) -> Result<(), Broken> {
        let names: Vec<String> = self
            .metadata
            .topic_names()
            .filter(|name| *name != PERMANENT_TOPIC)
            .cloned()
            .collect();
        let Some(name) = self.random.pick(&names).cloned() else {
            return Ok(());
        };
        self.write_to(&name)?;
        if self.random.percent(70) {
            self.begin_flush();
            self.write_to(&name)?;
        }
        if self.random.percent(30) {
            self.sync_flush();
        }
        if self.random.percent(40) && !self.is_stopped() {
            self.run_maintenance()?;
        }
        if self.is_stopped() {
            return Ok(());
        }
        self.trace(format!("{name} is deleted and recreated"));
        self.propose_change(Change::Delete(name.clone()))?;
        if self.random.percent(40) {
            self.flush();
        }
        let mut configs = Overrides::new();
        if self.random.percent(60) {
            configs.insert("segment.bytes".into(), "600".into());
        }
        if self.random.percent(40) {
            configs.insert("retention.ms".into(), "3000".into());
        }
        let partitions = self.random.between(1, 2) as i32;
        self.propose_change(Change::Create {
            name: name.clone(),
            partitions,
            configs,
            also: None,
        })?;
        for _ in 0..3 {
            if self.is_stopped() {
                return Ok(());
            }
            self.flush();
            self.poll_responses()?;
            self.write_to(&name)?;
        }
        self.report.outcome("topics recreated");
        self.check_directories()
    }

    fn write_to(&mut self, topic: &str) -> Result<(), Broken> {
        if is_compacted(topic) {
            let partitions = self.compacted_partitions().into_iter().filter(|it| &*it.topic == topic);
            for partition in partitions.collect::<Vec<_>>() {
                self.produce_keyed_to(&partition)?;
            }
            return self.compact();
        }
        let open = self.user_partitions().into_iter();
        let partitions: Vec<_> = open.filter(|partition| &*partition.topic == topic).collect();
        for _ in 0..self.random.below(6) {
            let Some(partition) = self.random.pick(&partitions) else {
                break;
            };
            self.produce_to(partition)?;
        }
        Ok(())
    }
}
