//! Plans a restore: selects the backups, topics and offset ranges.
//!
//! A point-in-time restore uses the backups just before and after the target time. Settings, ACLs and quotas have no
//! timestamps and come from the earlier backup. So do the topics, plus any topic of the later backup that had records
//! by the target time.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, TryStreamExt, stream};
use node::metadata::decide::is_table_config;
use node::metadata::decide::seeding::SeedLayout;
use node::metadata::record::Record;
use node::metadata::topic_name::{CONSUMER_OFFSETS_TOPIC, TABLE_COMMITS_TOPIC, is_internal_topic};
use storage::journal::GroupId;
use uuid::Uuid;
use weir_settings::is_tiered_config;

use super::range::RestoreRange;
use super::{Restored, Wanted, retention, table_transactions, unique};
use crate::manifest::{self, ClusterState, PartitionBackup, Settings, began_after};
use crate::{
    Error, MAX_CONCURRENT_PARTITIONS, Manifest, REGISTRY_TOPIC, Store, TIERING_SETTING, abbreviate_list, format_notes,
};

const MISSING_RECORDS_NOTE: &str =
    "records from before that time may be missing: they were deleted before they were backed up";
const ENDS_EARLY_NOTE: &str =
    "truncated before that time, at records that were compacted away; transactions may be partially restored";
const DATED_AHEAD_NOTE: &str = "records from before that time may be missing: they follow one that is dated later (correct the \
    producer's clock, or set message.timestamp.type=LogAppendTime)";
const OLD_OFFSETS_NOTE: &str = "group offsets were compacted away: some may be older than that time, or missing";
const TRUNCATED_NOTE: &str = "only the earlier backup applies, because the log was truncated before the later one";
const DELETED_NOTE: &str = "restored from the earlier backup, because it was deleted before the later one";
const CREATED_LATER_NOTE: &str =
    "skipped: not in the earlier backup, and the later one has no record from before that time";
const INHERITED_NOTE: &str = "defaults from the old broker's configuration, such as retention, are now topic settings";
const EXPIRED_NOTE: &str = "has records older than its retention, which the broker deletes after startup; to keep them, start it with --set \
    log.retention.check.interval.ms=86400000 and raise retention.ms on the topic";
const DUPLICATES_NOTE: &str =
    "two rows have the same value in a unique index; find them with `weir kv stats` and change one";
pub(super) const UNTIERED_NOTE: &str = "was tiered, and is restored with all records on the local disk and tiering off; the old remote store \
    belongs to the old cluster, so set a new weir.remote.store, then remote.storage.enable=true on the topic";
pub(super) const ONE_REPLICA_NOTE: &str =
    "restored with one replica; in a cluster, add the others with `weir cluster replicate`";

const MAX_AHEAD_SETTING: &str = "message.timestamp.after.max.ms";
const DEFAULT_MAX_AHEAD_MS: i64 = 3_600_000;

/// The topics, offset ranges and cluster state that a restore writes.
#[derive(Debug, Default)]
pub(super) struct Plan {
    pub(super) backups: Vec<String>,
    pub(super) as_of_ms: i64,
    pub(super) topics: Vec<Topic>,
    pub(super) state: ClusterState,
    pub(super) producer_id: i64,
    pub(super) notes: Vec<String>,
}

/// A topic to restore.
#[derive(Debug)]
pub(super) struct Topic {
    pub(super) name: String,
    pub(super) id: Uuid,
    pub(super) settings: Settings,
    /// The replication factor.
    pub(super) replicas: usize,
    pub(super) ranges: Vec<RestoreRange>,
    /// Warnings for the operator, as (message, topic or partition).
    pub(super) notes: Vec<(&'static str, String)>,
}

/// The backups before and after a point in time; at least one.
struct AdjacentBackups {
    earlier: Option<Manifest>,
    later: Option<Manifest>,
    until_ms: i64,
}

impl Plan {
    /// Builds the plan and checks that all required files exist.
    pub(super) async fn build(store: &Store, wanted: &Wanted) -> Result<Self, Error> {
        let around = AdjacentBackups::find(store, wanted).await?;
        let both = || around.earlier.iter().chain(&around.later);
        let first = both().next().ok_or_else(|| Error::NoBackup(store.to_string()))?;
        let mut named: BTreeMap<&str, [Option<&manifest::Topic>; 2]> = BTreeMap::new();
        for (index, manifest) in [&around.earlier, &around.later].into_iter().enumerate() {
            for topic in manifest.iter().flat_map(|it| &it.topics) {
                named.entry(&topic.name).or_default()[index] = Some(topic);
            }
        }
        let requested: BTreeSet<&str> = wanted.topics.iter().map(String::as_str).collect();
        let selected = requested.iter().filter_map(|name| named.get(*name));
        let needs_registry = selected
            .flatten()
            .flatten()
            .any(|topic| needs_schema_registry(&topic.settings));
        let is_implied = |name: &str| is_internal_topic(name) || (needs_registry && name == REGISTRY_TOPIC);
        named.retain(|name, _| requested.is_empty() || requested.contains(name) || is_implied(name));
        let (mut topics, mut notes) = (Vec::new(), BTreeMap::<&str, Vec<String>>::new());
        for (name, [earlier, later]) in named {
            match around.plan_topic(store, earlier, later).await? {
                Some(topic) => topics.push(topic),
                None => notes.entry(CREATED_LATER_NOTE).or_default().push(name.to_owned()),
            }
        }
        if let Some(topic) = requested.iter().find(|name| topics.iter().all(|it| it.name != **name)) {
            return Err(Error::NoSuchTopic {
                id: first.id.clone(),
                topic: (*topic).to_owned(),
            });
        }
        for topic in &mut topics {
            if topic.turn_tiering_off() {
                topic.notes.push((UNTIERED_NOTE, topic.name.clone()));
            }
        }
        let decisions = topics.extract_if(.., |it| it.name == TABLE_COMMITS_TOPIC).next();
        let decisions = decisions.filter(|_| topics.iter().any(|topic| is_table_config(&topic.settings)));
        for (note, name) in topics.iter().chain(&decisions).flat_map(|topic| &topic.notes) {
            notes.entry(note).or_default().push(name.clone());
        }
        if let Some(partitions) = notes.get(ENDS_EARLY_NOTE).filter(|_| !wanted.accepts_loss) {
            return Err(Error::Compacted {
                partitions: abbreviate_list(partitions),
                id: first.id.clone(),
            });
        }
        if !wanted.accepts_loss {
            let inexact = [MISSING_RECORDS_NOTE, TRUNCATED_NOTE, DATED_AHEAD_NOTE]
                .map(|note| Some((note, notes.get(note)?.clone())));
            let mut causes = format_notes(inexact.into_iter().flatten().collect::<BTreeMap<_, _>>());
            if around.later.is_none() && wanted.until_ms.is_some_and(|until_ms| until_ms > first.taken_ms) {
                causes.push("there is no backup after it; take one if the cluster still runs".to_owned());
            }
            if !causes.is_empty() {
                return Err(Error::Inexact(causes.join("; ")));
            }
        }
        let decisions = decisions.as_ref().map(|Topic { id, ranges, .. }| {
            let has_it = |manifest: &&Manifest| manifest.topics.iter().any(|topic| topic.id == *id);
            let decided = both().filter(has_it).map(|manifest| manifest.decided).max();
            (&ranges[0], ranges[0].end.min(decided.unwrap_or(0)))
        });
        let now_ms = jiff::Timestamp::now().as_millisecond();
        // Either step may move an end offset that the other relies on. A truncation is never undone, so the loop
        // terminates.
        let duplicates = loop {
            if let Some((log, decided)) = decisions {
                table_transactions::apply_decisions(store, log, (decided, around.until_ms), &mut topics).await?;
            }
            if let Some(duplicates) = unique::truncate_conflicts(store, &mut topics, now_ms).await? {
                break duplicates;
            }
        };
        for range in topics.iter().flat_map(|topic| &topic.ranges) {
            assert!(
                range.end <= range.max_end,
                "{} would be restored past a missing record or a unique index conflict",
                range.name()
            );
        }
        let expired = topics
            .iter()
            .filter(|topic| retention::has_expired_segment(topic, &first.others, now_ms));
        let expired = expired.map(|topic| topic.name.clone()).collect();
        for (note, names) in [(DUPLICATES_NOTE, duplicates), (EXPIRED_NOTE, expired)] {
            if !names.is_empty() {
                notes.insert(note, names);
            }
        }
        check_files(store, &topics).await?;
        let mut notes = format_notes(notes);
        match (&around.earlier, &around.later) {
            (_, None) if wanted.until_ms.is_some() => {
                notes.push("there is no backup after that time, so the newest one was restored".into())
            }
            (None, _) => notes
                .push("there is no backup before that time, so topics and settings come from the oldest one".into()),
            _ => {}
        }
        Ok(Plan {
            backups: both().map(|manifest| manifest.id.clone()).collect(),
            as_of_ms: around.later.as_ref().map_or(first.taken_ms, |_| around.until_ms),
            topics,
            state: first.others.clone(),
            producer_id: both().map(|manifest| manifest.producer_id).max().unwrap_or(0),
            notes,
        })
    }

    /// All topics except `__consumer_offsets`.
    pub(super) fn user_topics(&self) -> impl Iterator<Item = &Topic> {
        self.topics.iter().filter(|topic| topic.name != CONSUMER_OFFSETS_TOPIC)
    }

    /// The part of the result that is known before any log is written. Users are counted from `records`.
    pub(super) fn summary(&self, records: &[Record], layout: Option<&SeedLayout>) -> Restored {
        let users = records.iter().filter_map(|record| match record {
            Record::UserScramCredential(credential) => Some(&credential.name),
            _ => None,
        });
        Restored {
            backups: self.backups.clone(),
            as_of_ms: self.as_of_ms,
            topics: self.user_topics().count(),
            fingerprint: layout.map(|it| format!("{:08x}", it.fingerprint())),
            rules: self.state.rules.len(),
            quotas: self.state.quotas.len(),
            users: users.collect::<BTreeSet<_>>().len(),
            notes: self.notes.iter().chain(&self.state.left_out).cloned().collect(),
            ..Restored::default()
        }
    }
}

impl AdjacentBackups {
    async fn find(store: &Store, wanted: &Wanted) -> Result<Self, Error> {
        let mut around = AdjacentBackups {
            earlier: None,
            later: None,
            until_ms: i64::MAX,
        };
        let Some(until_ms) = wanted.until_ms else {
            let id = store.choose(wanted.backup.as_deref()).await?;
            around.earlier = Some(store.manifest(&id).await?);
            return Ok(around);
        };
        let ids = store.ids().await?;
        let begun = ids.partition_point(|id| !began_after(id, until_ms));
        for id in ids[..ids.len().min(begun + 1)].iter().rev() {
            let manifest = store.manifest(id).await?;
            if manifest.taken_ms <= until_ms {
                around.earlier = Some(manifest);
                break;
            }
            (around.later, around.until_ms) = (Some(manifest), until_ms);
        }
        Ok(around)
    }

    /// Plans the topic that had this name at the target time. It may have been created, deleted or recreated between
    /// the backups.
    async fn plan_topic(
        &self,
        store: &Store,
        earlier: Option<&manifest::Topic>,
        later: Option<&manifest::Topic>,
    ) -> Result<Option<Topic>, Error> {
        if let Some(later) = later {
            let same = earlier.filter(|earlier| earlier.id == later.id);
            let mut topic = self.topic_at_time(store, same, later).await?;
            let old_count = same.map_or(0, |earlier| earlier.partitions.len());
            let has_records = |it: &RestoreRange| it.segments.first().is_some_and(|segment| segment.base < it.end);
            let has_grown = topic.ranges[old_count..].iter().any(has_records);
            for range in &mut topic.ranges {
                range.end = range.end.min(range.max_end);
            }
            let may_have_records = same.is_none() && topic.notes.iter().any(|(note, _)| *note == DATED_AHEAD_NOTE);
            if has_grown || may_have_records || self.earlier.is_none() || is_internal_topic(&later.name) {
                return Ok(Some(topic));
            }
            if same.is_some() {
                topic.ranges.truncate(old_count);
                return Ok(Some(topic));
            }
        }
        Ok(earlier.map(|earlier| {
            let mut topic = Topic::from_backup(earlier);
            topic
                .notes
                .extend(self.later.as_ref().map(|_| (DELETED_NOTE, earlier.name.clone())));
            topic
        }))
    }

    /// Plans a topic as of the target time. If a compacted partition lacks records, its `max_end` is set below its
    /// `end`.
    async fn topic_at_time(
        &self,
        store: &Store,
        earlier: Option<&manifest::Topic>,
        later: &manifest::Topic,
    ) -> Result<Topic, Error> {
        let mut topic = Topic::from_backup(earlier.unwrap_or(later));
        let previous = earlier.map_or(&[][..], |earlier| &earlier.partitions);
        topic.ranges.truncate(previous.len());
        for (backup, partition) in later.partitions.iter().zip(0..).skip(previous.len()) {
            let mut empty = PartitionBackup::default();
            empty.reset(backup.start);
            let topic_id = later.id;
            (topic.ranges).push(RestoreRange::new(&later.name, GroupId { topic_id, partition }, &empty));
        }
        let is_compacted = later.is_compacted || earlier.is_some_and(|earlier| earlier.is_compacted);
        let max_ahead = (later.settings.get(MAX_AHEAD_SETTING)).or(later.inherited.get(MAX_AHEAD_SETTING));
        let max_ahead_ms = max_ahead.and_then(|ms| ms.trim().parse().ok());
        let max_ahead_ms = max_ahead_ms.unwrap_or(DEFAULT_MAX_AHEAD_MS);
        let times = (self.until_ms, self.later.as_ref().map_or(i64::MAX, |it| it.taken_ms));
        let pairs = topic.ranges.iter_mut().zip(&later.partitions).enumerate();
        let extended = stream::iter(pairs).map(|(index, (range, backup))| async move {
            if previous
                .get(index)
                .is_some_and(|earlier| earlier.history != backup.history)
            {
                return Ok(Some((TRUNCATED_NOTE, range.name())));
            }
            let note = match range.extend_to_time(store, backup, self.until_ms).await? {
                // No earlier backup has the records before the log start offset.
                None if index >= previous.len() && backup.start > 0 && !is_internal_topic(&range.topic) => {
                    Some(MISSING_RECORDS_NOTE)
                }
                None if is_internal_topic(&range.topic) => None,
                None => {
                    let is_dated_ahead = range.ends_at_future_timestamp(store, times, max_ahead_ms).await?;
                    is_dated_ahead.then_some(DATED_AHEAD_NOTE)
                }
                Some(_) if !is_compacted => Some(MISSING_RECORDS_NOTE),
                // A group with older offsets rereads records but loses none, so stale offsets are better than none.
                Some(hole) if range.topic == CONSUMER_OFFSETS_TOPIC => {
                    range.max_end = if earlier.is_some() { hole } else { range.max_end };
                    Some(OLD_OFFSETS_NOTE)
                }
                Some(hole) => {
                    range.max_end = hole;
                    Some(ENDS_EARLY_NOTE)
                }
            };
            Ok::<_, Error>(note.map(|note| (note, range.name())))
        });
        let notes: Vec<_> = extended.buffered(MAX_CONCURRENT_PARTITIONS).try_collect().await?;
        topic.notes.extend(notes.into_iter().flatten());
        Ok(topic)
    }
}

impl Topic {
    /// Returns whether tiering was enabled.
    pub(super) fn turn_tiering_off(&mut self) -> bool {
        let was_tiered = is_tiered_config(&self.settings);
        if was_tiered {
            self.settings.remove(TIERING_SETTING);
            self.settings.remove("remote.log.copy.disable");
        }
        was_tiered
    }

    /// Plans a topic exactly as it is in one backup.
    pub(super) fn from_backup(topic: &manifest::Topic) -> Self {
        let (name, topic_id) = (&topic.name, topic.id);
        let backups = topic.partitions.iter().zip(0..);
        let ranges =
            backups.map(|(backup, partition)| RestoreRange::new(name, GroupId { topic_id, partition }, backup));
        let (mut settings, mut notes) = (topic.settings.clone(), Vec::new());
        if !is_internal_topic(name) {
            settings.extend(topic.inherited.clone());
            notes.extend((!topic.inherited.is_empty()).then(|| (INHERITED_NOTE, name.clone())));
            notes.extend((topic.replicas > 1).then(|| (ONE_REPLICA_NOTE, name.clone())));
        }
        Topic {
            name: name.clone(),
            id: topic_id,
            settings,
            replicas: topic.replicas,
            ranges: ranges.collect(),
            notes,
        }
    }
}

/// Checks file presence and sizes with one listing, to fail before hours of writing.
async fn check_files(store: &Store, topics: &[Topic]) -> Result<(), Error> {
    let sizes = store.list_segment_sizes().await?;
    for range in topics.iter().flat_map(|topic| &topic.ranges) {
        for segment in range.segments.iter().filter(|segment| segment.base < range.end) {
            let path = range.path(segment);
            store.check_size(&path, segment, sizes.get(&path))?;
        }
    }
    Ok(())
}

/// Whether a table's rows need the schema registry. An empty registry would also reassign their schema ids.
fn needs_schema_registry(settings: &Settings) -> bool {
    settings.get("kv.value").is_some_and(|values| values.trim() == "schema")
}
