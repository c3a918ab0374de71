//! Which topics are restored. The remote logs may be newer than the saved state, so they add topics and partitions, and remove
//! deleted topics.

use std::collections::{BTreeMap, HashMap};

use futures_util::{StreamExt, stream};
use node::metadata::decide::is_table_config;
use node::metadata::topic_name::{is_internal_topic, validate_topic_name};
use storage::journal::GroupId;
use tiered_storage::{Bucket, Manifest, RemoteError, StateId, topic_prefix};
use uuid::Uuid;

use super::inspect::{RemoteLog, RemoteLogs, inspect_topic};
use super::{RemoteOptions, RemoteRestoreError, TopicEnd};
use crate::manifest::{self, PartitionBackup};
use crate::restore::plan::{Plan, Topic, UNTIERED_NOTE};
use crate::tiered::SavedState;
use crate::{MAX_CONCURRENT_PARTITIONS, REGISTRY_TOPIC, TIERING_SETTING, Wanted, format_notes};

const DELETED_NOTE: &str = "not restored, because it was deleted";
const NO_OBJECTS_NOTE: &str =
    "tiered, but restored empty, because the store has no object of it: it was new, or had just been deleted";
const UNKNOWN_TOPIC_NOTE: &str =
    "not in the saved state, so it is restored with unlimited retention, one replica and no other settings";
const OMITTED_NOTE: &str =
    "the cluster did not have it, for example after a restore with --topic; it has the settings that were saved before";
const STALE_KEYS_NOTE: &str = "keys that were updated or deleted at the lost offsets may have an older value again";
const DAMAGED_VIEW_NOTE: &str = "restored empty, because the view's checkpoint also covers the lost rows";
const LATER_SEGMENTS_NOTE: &str = "segments after its newest manifest are not restored (an upload was interrupted, or a manifest is lost); to \
    include them, restore with --accept-loss before you start the cluster";
const VIEW_NOTE: &str =
    "not tiered, so the view is rebuilt from its source; it stops if the source no longer begins at offset 0";
const TIERED_VIEW_NOTE: &str = "the view continues from its restored checkpoint; it stops if it is ahead of its restored source or the \
    source has a gap: see `weir view list`";

/// The plan for a restore from the remote store.
pub(super) struct RemotePlan {
    pub(super) plan: Plan,
    pub(super) logs: HashMap<GroupId, RemoteLog>,
    pub(super) tiered_topics: Vec<TopicEnd>,
    pub(super) empty_topics: Vec<String>,
    pub(super) damage: Vec<String>,
}

/// The topics found in the store, by name, and warnings with the topics they apply to.
#[derive(Default)]
struct RemoteTopicInventory {
    topics: BTreeMap<String, (manifest::Topic, RemoteLogs)>,
    notes: BTreeMap<String, Vec<String>>,
}

impl RemotePlan {
    /// Builds the plan and verifies the remote logs of the requested topics.
    pub(super) async fn build(
        bucket: &Bucket,
        (id, state): (StateId, &SavedState),
        wanted: &Wanted,
        options: RemoteOptions,
    ) -> Result<Self, RemoteRestoreError> {
        let requested = &wanted.topics;
        let is_wanted = |name: &str| {
            requested.is_empty()
                || requested.iter().any(|it| it == name)
                || is_internal_topic(name)
                || name == REGISTRY_TOPIC
        };
        let mut found = RemoteTopicInventory::scan(bucket, state, is_wanted, options, wanted.accepts_loss).await?;
        if let Some(name) = requested.iter().find(|name| !found.topics.contains_key(*name)) {
            return Err(RemoteRestoreError::NoSuchTopic(name.clone()));
        }
        let mut remote = RemotePlan {
            plan: Plan {
                backups: vec![id.name()],
                as_of_ms: state.backup.taken_ms,
                state: state.backup.others.clone(),
                producer_id: state.backup.producer_id,
                ..Plan::default()
            },
            logs: HashMap::new(),
            tiered_topics: Vec::new(),
            empty_topics: Vec::new(),
            damage: Vec::new(),
        };
        for (topic, mut logs) in std::mem::take(&mut found.topics).into_values() {
            remote.add_damage(&topic, &mut logs, &mut found);
            remote.add_topic(topic, logs, state, &mut found);
        }
        if !remote.damage.is_empty() && !wanted.accepts_loss {
            let lines = remote.damage.iter().map(|it| format!("cannot restore {it}"));
            return Err(RemoteRestoreError::Damaged(lines.collect()));
        }
        for topic in remote.plan.topics.iter_mut().filter(|_| options.read_only) {
            if topic.turn_tiering_off() {
                found.add_note(UNTIERED_NOTE, &topic.name);
            }
        }
        remote.plan.notes = format_notes(found.notes);
        remote.plan.state.left_out.extend(state.notes.iter().cloned());
        Ok(remote)
    }

    fn add_damage(&mut self, topic: &manifest::Topic, logs: &mut RemoteLogs, found: &mut RemoteTopicInventory) {
        let policy = topic
            .settings
            .get("cleanup.policy")
            .or(topic.inherited.get("cleanup.policy"));
        for (partition, log) in logs {
            let name = format!("{}-{partition}", topic.name);
            if log.has_later_segments {
                found.add_note(LATER_SEGMENTS_NOTE, &name);
            }
            let Some(damage) = &log.damage else { continue };
            let mut line = format!("{name}: {damage}");
            if !damage.lost.is_empty() && topic.settings.contains_key(tables::VIEW_SETTING) {
                log.manifest = Manifest::empty(log.manifest.id, &topic.name, log.manifest.end);
                found.add_note(DAMAGED_VIEW_NOTE, &name);
            } else if !damage.lost.is_empty() && policy.is_some_and(|it| it.contains("compact")) {
                line += &format!("; {STALE_KEYS_NOTE}");
            }
            self.damage.push(line);
        }
    }

    fn add_topic(
        &mut self,
        mut topic: manifest::Topic,
        logs: RemoteLogs,
        state: &SavedState,
        found: &mut RemoteTopicInventory,
    ) {
        let (name, count) = (topic.name.clone(), logs.keys().next_back().map_or(0, |last| last + 1));
        let count = topic.partitions.len().max(count as usize);
        topic.partitions.resize_with(count, PartitionBackup::default);
        let has_remote_log = logs.values().any(|log| log.manifest.is_enabled);
        if has_remote_log {
            // Tiering may have been enabled after the state was saved.
            topic.settings.insert(TIERING_SETTING.to_owned(), "true".to_owned());
        }
        let is_view = topic.settings.contains_key(tables::VIEW_SETTING);
        if is_view {
            found.add_note(if has_remote_log { TIERED_VIEW_NOTE } else { VIEW_NOTE }, &name);
        }
        if has_remote_log {
            self.tiered_topics
                .push(topic_end(&name, count, &logs, state.log_ends.get(&topic.id)));
        } else if !is_view && !is_internal_topic(&name) && name != REGISTRY_TOPIC {
            self.empty_topics.push(name.clone());
        }
        if weir_settings::is_tiered_config(&topic.settings) && !is_view {
            let lacking = (0..count as i32).filter(|partition| !logs.contains_key(partition));
            lacking.for_each(|partition| found.add_note(NO_OBJECTS_NOTE, &format!("{name}-{partition}")));
        }
        let logs = logs.into_iter();
        self.logs
            .extend(logs.map(|(partition, log)| (GroupId::new(topic.id, partition), log)));
        let topic = Topic::from_backup(&topic);
        topic
            .notes
            .iter()
            .for_each(|(message, name)| found.add_note(message, name));
        self.plan.topics.push(topic);
    }
}

impl RemoteTopicInventory {
    async fn scan(
        bucket: &Bucket,
        state: &SavedState,
        is_wanted: impl Fn(&str) -> bool,
        options: RemoteOptions,
        accepts_loss: bool,
    ) -> Result<Self, RemoteRestoreError> {
        let topics = || state.backup.topics.iter().chain(&state.omitted);
        let known: HashMap<Uuid, _> = topics().map(|it| (it.id, it)).collect();
        let mut ids = bucket.list_topics().await?;
        ids.retain(|id| !state.deleted.contains(id) && known.get(id).is_none_or(|it| is_wanted(&it.name)));
        let surveys = stream::iter(ids).map(|id| {
            // Check contents now, because downloads only happen after the store has been taken over.
            let is_table = known.get(&id).is_some_and(|it| is_table_config(&it.settings));
            let is_deep = options.deep || if options.read_only { accepts_loss } else { is_table };
            async move { (id, inspect_topic(bucket, id, is_deep, accepts_loss).await) }
        });
        let mut surveys: BTreeMap<Uuid, _> = surveys.buffered(MAX_CONCURRENT_PARTITIONS).collect().await;
        let mut found = RemoteTopicInventory::default();
        for topic in topics().filter(|it| is_wanted(&it.name)) {
            // A newer topic has taken the name of an omitted one, whose objects are reported below.
            if found.topics.contains_key(&topic.name) {
                continue;
            }
            match surveys.remove(&topic.id).unwrap_or(Ok(Some(RemoteLogs::new()))) {
                Ok(Some(logs)) => _ = found.topics.insert(topic.name.clone(), (topic.clone(), logs)),
                Ok(None) => found.add_note(DELETED_NOTE, &topic.name),
                Err(error @ RemoteError::Unavailable { .. }) => return Err(error.into()),
                Err(error) => return Err(RemoteRestoreError::Topic(topic.name.clone(), error)),
            }
        }
        for topic in &state.omitted {
            if found.topics.get(&topic.name).is_some_and(|(it, _)| it.id == topic.id) {
                found.add_note(OMITTED_NOTE, &topic.name);
            }
        }
        let mut unknown = BTreeMap::<String, Vec<(Uuid, RemoteLogs)>>::new();
        for (id, logs) in surveys {
            match logs {
                Ok(None) => {}
                Ok(Some(logs)) => {
                    let named = logs
                        .values()
                        .map(|log| &log.manifest)
                        .find(|it| it.is_enabled && !it.topic.is_empty());
                    match (named, logs.values().find_map(|log| log.damage.as_ref())) {
                        (_, Some(damage)) if !accepts_loss || named.is_none() => {
                            found.skip_topic(id, &damage.to_string())
                        }
                        (Some(named), _) if known.contains_key(&id) => {
                            found.skip_topic(id, &format!("a newer topic is named {}", named.topic))
                        }
                        (Some(named), _) => unknown.entry(named.topic.clone()).or_default().push((id, logs)),
                        (None, _) => found.skip_topic(id, "it has no remote log"),
                    }
                }
                Err(error @ RemoteError::Unavailable { .. }) => return Err(error.into()),
                Err(error) => found.skip_topic(id, &error.to_string()),
            }
        }
        for (name, topics) in unknown.into_iter().filter(|(name, _)| is_wanted(name)) {
            found.add_unknown_topic(name, topics);
        }
        Ok(found)
    }

    /// Adds a topic that has manifests but is not in the saved state. Skips it if its name is ambiguous, invalid or
    /// taken.
    fn add_unknown_topic(&mut self, name: String, mut topics: Vec<(Uuid, RemoteLogs)>) {
        // The name is also free if it belongs to a tiered topic without objects: that topic was purged, and the unknown
        // topic has taken its name.
        let is_free = (self.topics.get(&name))
            .is_none_or(|(known, logs)| weir_settings::is_tiered_config(&known.settings) && logs.is_empty());
        let is_valid = validate_topic_name(&name).is_ok() && !is_internal_topic(&name);
        if !is_free || !is_valid || topics.len() > 1 {
            let reason = format!("its name {name:?} is not available");
            return topics.iter().for_each(|(id, _)| self.skip_topic(*id, &reason));
        }
        let (id, logs) = topics.remove(0);
        let topic = manifest::Topic {
            name: name.clone(),
            id,
            replicas: 1,
            is_compacted: false,
            settings: [
                ("retention.ms", "-1"),
                ("retention.bytes", "-1"),
                ("cleanup.policy", "delete"),
            ]
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into(),
            inherited: BTreeMap::new(),
            partitions: Vec::new(),
        };
        self.add_note(UNKNOWN_TOPIC_NOTE, &name);
        self.topics.insert(name, (topic, logs));
    }

    fn skip_topic(&mut self, id: Uuid, reason: &str) {
        let message = format!("not in the saved state and not restored, because {reason}; its objects are kept");
        self.add_note(&message, &format!("{}/", topic_prefix(id)));
    }

    fn add_note(&mut self, message: &str, name: &str) {
        self.notes.entry(message.to_owned()).or_default().push(name.to_owned());
    }
}

fn topic_end(topic: &str, partitions: usize, logs: &RemoteLogs, log_ends: Option<&Vec<i64>>) -> TopicEnd {
    let pointers = || (0..partitions as i32).map(|partition| logs.get(&partition).map(|log| log.manifest.pointer()));
    let ends = || (0..partitions as i32).map(|partition| logs.get(&partition).map_or(0, |log| log.manifest.end));
    TopicEnd {
        topic: topic.to_owned(),
        bytes: pointers().flatten().map(|it| it.all.bytes).sum(),
        end_offsets: ends().collect(),
        not_uploaded_offsets: log_ends.map(|it| it.iter().zip(ends()).map(|(log, remote)| (log - remote).max(0)).sum()),
        end_times_ms: pointers()
            .map(|it| Some(it?.all.max_timestamp).filter(|ms| *ms >= 0))
            .collect(),
    }
}
