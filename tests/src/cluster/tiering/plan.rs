//! The configuration that a seed selects for a tiered run. Sizes are tiny, so that a short run creates many objects.

use node::metadata::image::Partition as Assignment;
use node::metadata::image::{Image, ResourceType};
use node::metadata::record::{ConfigRecord, Record, TopicRecord};
use node::tiering::RemoteSettings;
use uuid::Uuid;

use super::model::Policy;
use super::scenarios::Scenario;
use super::settings::CHANGEABLE;
use crate::cluster::admin::FIRST_TOPIC_ID;
use crate::cluster::lossy_topic::FRAGILE;
use crate::cluster::world::World;
use crate::simulation::Random;

/// The topic that is deleted and created again.
pub(super) const TRANSIENT: &str = "p";
pub(super) const ENABLE: &str = "remote.storage.enable";
pub(super) const LOCAL_BYTES: &str = "local.retention.bytes";
pub(super) const LOCAL_MS: &str = "local.retention.ms";
pub(super) const MAX_LAG: &str = "max.compaction.lag.ms";

/// The kind of the run's permanent topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Workload {
    /// No compaction and no `write.caching`.
    Plain,
    /// A topic with `write.caching`.
    Cached,
    /// A compacted topic.
    Compacted,
}

#[derive(Debug)]
pub(super) struct Plan {
    pub(super) topic: &'static str,
    pub(super) policy: Policy,
    configs: Vec<(&'static str, String)>,
    pub(super) settings: RemoteSettings,
    pub(super) scenario: Option<Scenario>,
    pub(super) is_encrypted: bool,
    pub(super) has_transactions: bool,
    pub(super) deletes_records: bool,
    /// Whether tiering is disabled and enabled again.
    pub(super) toggles_tiering: bool,
    pub(super) has_transient_topic: bool,
    /// Whether the topic is tiered at any time.
    pub(super) tiers: bool,
    pub(super) is_table: bool,
    /// The settings that the operator changes.
    pub(super) changeable: Vec<&'static str>,
    pub(super) has_future_timestamps: bool,
    /// The node whose clock is sometimes weeks ahead.
    pub(super) wrong_clock: Option<i32>,
    /// Whether disks fill up during a store outage and get no extra space afterwards.
    pub(super) fills_disks: bool,
}

impl Workload {
    /// The topic, and its number of partitions.
    pub(in crate::cluster) fn topics(self) -> &'static [(&'static str, i32)] {
        match self {
            Workload::Plain => &[("a", 1)],
            Workload::Cached => &[(FRAGILE, 1)],
            Workload::Compacted => &[("compacted", 1)],
        }
    }
}

/// The workload of the seed's scripted scenario, if it has one.
pub(in crate::cluster) fn scripted_workload(seed: u64) -> Option<Workload> {
    Scenario::of(seed).map(|scenario| match scenario {
        Scenario::CleanedDifferently | Scenario::CleanedLocally => Workload::Compacted,
        _ => Workload::Plain,
    })
}

impl Plan {
    pub(super) fn new(seed: u64, workload: Workload, nodes: i32, random: &mut Random) -> Self {
        let (scenario, is_compacted) = (Scenario::of(seed), workload == Workload::Compacted);
        let is_table = scenario.is_none() && is_compacted && random.percent(30);
        let expires = scenario.is_none() && !is_table && random.percent(50);
        let tiers = scenario.is_some() || random.percent(85);
        let retention_ms = if random.percent(50) {
            86_400_000
        } else {
            random.between(1_000, 5_000) as i64
        };
        let policy = Policy {
            is_compacted,
            is_cached: workload == Workload::Cached,
            expires,
            retention_bytes: (expires && random.percent(45)).then(|| random.between(2_000, 14_000)),
            retention_ms: (expires && random.percent(70)).then_some(retention_ms),
        };
        let mut configs = vec![
            (
                ENABLE,
                scenario
                    .map_or(tiers && random.percent(55), |it| it != Scenario::CleanedDifferently)
                    .to_string(),
            ),
            ("remote.log.delete.on.disable", true.to_string()),
            ("write.caching", policy.is_cached.to_string()),
            ("segment.bytes", random.between(600, 2_000).to_string()),
            ("file.delete.delay.ms", (random.below(3) * 200).to_string()),
        ];
        configs.extend(policy.retention_bytes.map(|it| ("retention.bytes", it.to_string())));
        configs.extend(policy.retention_ms.map(|it| ("retention.ms", it.to_string())));
        if is_compacted {
            let policy = if expires { "compact,delete" } else { "compact" };
            configs.push(("cleanup.policy", policy.to_owned()));
            let tenths = random.between(1, if scenario.is_some() { 1 } else { 6 });
            configs.push(("min.cleanable.dirty.ratio", format!("0.{tenths}")));
        }
        match random.weighted(&[4, 3, if is_compacted { 7 } else { 4 }]) {
            _ if scenario.is_some() => configs.push((LOCAL_BYTES, 0.to_string())),
            0 => configs.push((LOCAL_BYTES, (random.below(3) * 1_000).to_string())),
            1 => configs.push((LOCAL_MS, random.between(1, 1_000).to_string())),
            _ => {}
        }
        if random.percent(20) {
            configs.push(("segment.ms", random.between(100, 600).to_string()));
        }
        if scenario.is_none() && random.percent(20) {
            configs.push(("remote.copy.lag.ms", random.between(1, 1_000).to_string()));
        }
        if policy.is_cached && random.percent(50) {
            configs.push(("write.caching.flush.ms", 1_000.to_string()));
        }
        if is_table {
            configs.extend([("kv.enable", true.to_string()), ("kv.value", "bytes".to_owned())]);
        }
        Plan {
            tiers,
            is_table,
            changeable: CHANGEABLE.into_iter().filter(|_| random.percent(25)).collect(),
            has_future_timestamps: scenario.is_none() && random.percent(25),
            wrong_clock: (nodes > 2 && random.percent(30)).then(|| random.between(1, nodes as u64) as i32),
            fills_disks: tiers && !is_table && !expires && random.percent(40),
            topic: workload.topics()[0].0,
            policy,
            configs,
            settings: settings(random),
            scenario,
            is_encrypted: random.percent(25),
            has_transactions: scenario.is_none() && random.percent(50),
            deletes_records: !is_table && random.percent(40),
            toggles_tiering: tiers && random.percent(35),
            has_transient_topic: random.percent(20),
        }
    }

    /// The value that the topic is created with.
    pub(super) fn value_of(&self, name: &str) -> Option<String> {
        self.configs.iter().find(|it| it.0 == name).map(|it| it.1.clone())
    }
}

fn settings(random: &mut Random) -> RemoteSettings {
    let mut settings = RemoteSettings {
        interval_ms: random.between(20, 300),
        ..RemoteSettings::default()
    };
    settings.max_uploads = random.between(1, 6) as usize;
    settings.max_rounds = random.between(1, 3) as usize;
    settings.reader.cache_bytes = [1_000, 8_000, 100_000][random.below(3) as usize];
    settings.reader.max_requests = random.between(1, 8) as usize;
    settings.skips_uploaded_segments = random.percent(60);
    settings.compaction_map_bytes = 24 * [48, 128, 1_024][random.below(3) as usize];
    settings.segment_bytes = random.between(300, 2_500) as usize;
    settings.block_bytes = random.between(100, 700) as usize;
    settings.page_segments = random.between(2, 4) as usize;
    settings.round_bytes = [1, 1_500, 20_000][random.below(3) as usize];
    settings.sweep_interval_ms = random.between(200, 1_500);
    settings
}

pub(super) fn config(topic: &str, name: &str, value: Option<String>) -> Record {
    Record::Config(ConfigRecord {
        resource_type: ResourceType::Topic.code(),
        resource_name: topic.to_owned(),
        name: name.to_owned(),
        value,
    })
}

impl World {
    /// The records that create the permanent topic.
    pub(in crate::cluster) fn new_tiered_topic(&self, image: &Image) -> Vec<Record> {
        let plan = self.plan();
        self.topic_records(image, plan.topic, Uuid::from_u128(FIRST_TOPIC_ID), &plan.configs)
    }

    pub(super) fn topic_records(
        &self,
        image: &Image,
        topic: &str,
        topic_id: Uuid,
        configs: &[(&str, String)],
    ) -> Vec<Record> {
        let (name, replicas) = (topic.to_owned(), Vec::from_iter(1..=self.options.replicas as i32));
        let mut records = vec![Record::Topic(TopicRecord { name, topic_id })];
        records.extend(configs.iter().map(|it| config(topic, it.0, Some(it.1.clone()))));
        let assignment = Assignment::created(&replicas, &replicas);
        match self.options.has_tie_breakers {
            true => records.extend(self.with_tie_breakers(image, (topic, topic_id), &[assignment])),
            false => records.push(Record::Partition(assignment.record(topic_id, 0))),
        }
        records
    }
}
