//! The operator changes the topic's settings and changes them back. The model follows what the metadata has committed.

use node::metadata::image::{Image, ResourceType};
use storage::journal::GroupId;

use super::Tiering;
use super::plan::{LOCAL_BYTES, LOCAL_MS, MAX_LAG};
use crate::cluster::world::World;
use crate::simulation::Random;

/// The settings that the operator may change, besides `remote.storage.enable`.
pub(super) const CHANGEABLE: [&str; 16] = [
    LOCAL_BYTES,
    LOCAL_MS,
    MAX_LAG,
    "cleanup.policy",
    "file.delete.delay.ms",
    "index.interval.bytes",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
    "remote.copy.lag.bytes",
    "remote.copy.lag.ms",
    "remote.log.copy.disable",
    "retention.bytes",
    "retention.ms",
    "segment.bytes",
    "segment.ms",
    "write.caching",
];

impl World {
    /// Sets a random changeable setting to a new value or back to its initial value.
    pub(super) fn change_setting(&mut self) {
        let mut random = Random::new(self.random.next());
        let plan = self.plan();
        let Some(&name) = random.pick(&plan.changeable) else {
            return;
        };
        let value = match name {
            "cleanup.policy" if plan.is_table || !plan.policy.is_compacted => return,
            "cleanup.policy" => ["compact", "compact,delete"][random.below(2) as usize].to_owned(),
            "remote.log.copy.disable" => (!plan.policy.is_compacted).to_string(),
            "write.caching" => false.to_string(),
            "min.cleanable.dirty.ratio" => format!("0.{}", random.below(10)),
            "retention.bytes" | "retention.ms" => random.between(1_000, 9_000).to_string(),
            "segment.bytes" | "segment.ms" => random.between(400, 4_000).to_string(),
            _ => random.between(1, 1_000).to_string(),
        };
        let value = if random.percent(35) {
            plan.value_of(name)
        } else {
            Some(value)
        };
        self.configure(name, value);
    }
}

impl Tiering {
    /// Adopts the retention settings of `image` if it is the newest so far. Records that expired under the old settings
    /// may still be deleted.
    pub(super) fn follow_settings(&mut self, image: &Image, wall_ms: i64) {
        let Some(topic) = image
            .topic(self.plan.topic)
            .filter(|_| image.offset() > self.settings_offset)
        else {
            return;
        };
        self.settings_offset = image.offset();
        let overrides = image.overrides(ResourceType::Topic, &topic.name);
        let log = self.log_of(GroupId::new(topic.id, 0), &topic.name);
        log.max_start = log.model.expired_below(log.max_start, wall_ms);
        let expires = overrides.get("cleanup.policy").is_none_or(|it| it.contains("delete"));
        let limit = |name| overrides.get(name).filter(|_| expires);
        let policy = &mut log.model.policy;
        policy.expires = expires;
        policy.retention_bytes = limit("retention.bytes").and_then(|it| it.parse().ok());
        policy.retention_ms = limit("retention.ms").and_then(|it| it.parse().ok());
    }
}
