//! Which backups a restore is made of, which topics it has, and what of each.
//!
//! For a moment these are the last backup before it and the next. Settings, rules and quotas have no times, and are the earlier one's.
//! So are the topics, and those of the later one that had records by then.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, TryStreamExt, stream};
use node::config::says_tiered;
use node::metadata::decide::says_table;
use node::metadata::decide::seeding::SeedLayout;
use node::metadata::record::Record;
use node::metadata::topic_name::{CONSUMER_OFFSETS_TOPIC, TABLE_COMMITS_TOPIC, is_internal_topic};
use storage::journal::GroupId;
use uuid::Uuid;

use super::range::RestoreRange;
use super::{Restored, Wanted, retention, table_transactions, unique};
use crate::manifest::{self, Chain, ClusterState, Settings, began_after};
use crate::{Error, Manifest, REGISTRY, SIDE_BY_SIDE, Store, TIERED, some_of};

const EARLIER: &str = "records from before that time may be missing: they were deleted before they were backed up";
const ENDS_EARLY: &str =
    "truncated before that time, at records that were compacted away; transactions may be partially restored";
const OLD_OFFSETS: &str = "group offsets were compacted away: some may be older than that time, or missing";
const CUT_BACK: &str = "restored from the earlier backup, because the log was truncated before the later one";
const DELETED: &str = "restored from the earlier backup, because it was deleted before the later one";
const NOT_YET: &str = "skipped: not in the earlier backup, and the later one has no record from before that time";
const INHERITED: &str = "defaults from the old broker's configuration, such as retention, are now topic settings";
const EXPIRED: &str = "has records older than its retention, which the broker deletes after startup; to keep them, start it with --set \
    log.retention.check.interval.ms=86400000 and raise retention.ms on the topic";
const SHARED_VALUES: &str =
    "two rows have the same value in a unique index; find them with `weir kv stats` and change one";
pub(super) const UNTIERED: &str = "was tiered, and is restored with all records on the local disk and tiering off; the old remote store \
    belongs to the old cluster, so set a new weir.remote.store, then remote.storage.enable=true on the topic";
pub(super) const ONE_REPLICA: &str =
    "restored with one replica; in a cluster, add the others with `weir cluster replicate`";

/// What a restore writes.
#[derive(Debug, Default)]
pub(super) struct Plan {
    pub(super) backups: Vec<String>,
    pub(super) as_of_ms: i64,
    pub(super) topics: Vec<Topic>,
    pub(super) others: ClusterState,
    pub(super) producer_id: i64,
    pub(super) notes: Vec<String>,
}

/// A topic in it.
#[derive(Debug)]
pub(super) struct Topic {
    pub(super) name: String,
    pub(super) id: Uuid,
    pub(super) settings: Settings,
    /// Its replication factor.
    pub(super) replicas: usize,
    pub(super) stretches: Vec<RestoreRange>,
    /// What is to be told, each with the partition or topic that it is true of.
    pub(super) notes: Vec<(&'static str, String)>,
}

/// The backups before and after a point in time; at least one.
struct AdjacentBackups {
    earlier: Option<Manifest>,
    later: Option<Manifest>,
    until_ms: i64,
}

impl Plan {
    /// Reads what it takes to know that, and sees to it that all files are there.
    pub(super) async fn of(store: &Store, wanted: &Wanted) -> Result<Self, Error> {
        let around = AdjacentBackups::of(store, wanted).await?;
        let both = || around.earlier.iter().chain(&around.later);
        let first = both().next().ok_or_else(|| Error::NoBackup(store.to_string()))?;
        let mut named: BTreeMap<&str, [Option<&manifest::Topic>; 2]> = BTreeMap::new();
        for (place, manifest) in [&around.earlier, &around.later].into_iter().enumerate() {
            for topic in manifest.iter().flat_map(|it| &it.topics) {
                named.entry(&topic.name).or_default()[place] = Some(topic);
            }
        }
        let asked: BTreeSet<&str> = wanted.topics.iter().map(String::as_str).collect();
        let of_asked = asked.iter().filter_map(|name| named.get(*name));
        let needs_registry = of_asked.flatten().flatten().any(|topic| has_schemas(&topic.settings));
        let comes_along = |name: &str| is_internal_topic(name) || (needs_registry && name == REGISTRY);
        named.retain(|name, _| asked.is_empty() || asked.contains(name) || comes_along(name));
        let (mut topics, mut notes) = (Vec::new(), BTreeMap::<&str, Vec<String>>::new());
        for (name, [earlier, later]) in named {
            match around.topic(store, earlier, later).await? {
                Some(topic) => topics.push(topic),
                None => notes.entry(NOT_YET).or_default().push(name.to_owned()),
            }
        }
        if let Some(topic) = asked.iter().find(|name| topics.iter().all(|it| it.name != **name)) {
            return Err(Error::NoSuchTopic {
                id: first.id.clone(),
                topic: (*topic).to_owned(),
            });
        }
        for topic in &mut topics {
            if topic.turn_tiering_off() {
                topic.notes.push((UNTIERED, topic.name.clone()));
            }
        }
        let decisions = topics.extract_if(.., |it| it.name == TABLE_COMMITS_TOPIC).next();
        let decisions = decisions.filter(|_| topics.iter().any(|topic| says_table(&topic.settings)));
        for (what, name) in topics.iter().chain(&decisions).flat_map(|topic| &topic.notes) {
            notes.entry(what).or_default().push(name.clone());
        }
        if let Some(partitions) = notes.get(ENDS_EARLY).filter(|_| !wanted.accepts_loss) {
            return Err(Error::Compacted {
                partitions: some_of(partitions),
                id: first.id.clone(),
            });
        }
        let decisions = decisions.as_ref().map(|Topic { id, stretches, .. }| {
            let has_it = |manifest: &&Manifest| manifest.topics.iter().any(|topic| topic.id == *id);
            let decided = both().filter(has_it).map(|manifest| manifest.decided).max();
            (&stretches[0], stretches[0].end.min(decided.unwrap_or(0)))
        });
        let now_ms = jiff::Timestamp::now().as_millisecond();
        // Each may move an end that the other relies on. A cut is never undone, so this ends.
        let shared = loop {
            if let Some((log, decided)) = decisions {
                table_transactions::carry_out(store, log, (decided, around.until_ms), &mut topics).await?;
            }
            if let Some(shared) = unique::cut_conflicts(store, &mut topics, now_ms).await? {
                break shared;
            }
        };
        let expired = topics
            .iter()
            .filter(|topic| retention::has_expired(topic, &first.others, now_ms));
        let expired = expired.map(|topic| topic.name.clone()).collect();
        for (what, names) in [(SHARED_VALUES, shared), (EXPIRED, expired)] {
            if !names.is_empty() {
                notes.insert(what, names);
            }
        }
        check_files(store, &topics).await?;
        let notes = notes.iter().map(|(what, names)| format!("{}: {what}", some_of(names)));
        let mut notes: Vec<String> = notes.collect();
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
            others: first.others.clone(),
            producer_id: both().map(|manifest| manifest.producer_id).max().unwrap_or(0),
            notes,
        })
    }

    /// Its topics without `__consumer_offsets`.
    pub(super) fn topics_of_users(&self) -> impl Iterator<Item = &Topic> {
        self.topics.iter().filter(|topic| topic.name != CONSUMER_OFFSETS_TOPIC)
    }

    /// What is known of the result before any log is written. `records` has the users.
    pub(super) fn summary(&self, records: &[Record], layout: Option<&SeedLayout>) -> Restored {
        let users = records.iter().filter_map(|record| match record {
            Record::UserScramCredential(credential) => Some(&credential.name),
            _ => None,
        });
        Restored {
            backups: self.backups.clone(),
            as_of_ms: self.as_of_ms,
            topics: self.topics_of_users().count(),
            fingerprint: layout.map(|it| format!("{:08x}", it.fingerprint())),
            rules: self.others.rules.len(),
            quotas: self.others.quotas.len(),
            users: users.collect::<BTreeSet<_>>().len(),
            notes: self.notes.iter().chain(&self.others.left_out).cloned().collect(),
            ..Restored::default()
        }
    }
}

impl AdjacentBackups {
    async fn of(store: &Store, wanted: &Wanted) -> Result<Self, Error> {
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

    /// The topic that had a name at the moment, of those that have it in the two backups.
    async fn topic(
        &self,
        store: &Store,
        earlier: Option<&manifest::Topic>,
        later: Option<&manifest::Topic>,
    ) -> Result<Option<Topic>, Error> {
        if let Some(later) = later {
            let same = earlier.filter(|earlier| earlier.id == later.id);
            let mut topic = self.between(store, same, later).await?;
            let had = same.map_or(0, |earlier| earlier.partitions.len());
            let has_records = |it: &RestoreRange| it.pieces.first().is_some_and(|piece| piece.base < it.end);
            let has_grown = topic.stretches[had..].iter().any(has_records);
            for stretch in &mut topic.stretches {
                stretch.end = stretch.end.min(stretch.reach);
            }
            if has_grown || self.earlier.is_none() || is_internal_topic(&later.name) {
                return Ok(Some(topic));
            }
            if same.is_some() {
                topic.stretches.truncate(had);
                return Ok(Some(topic));
            }
        }
        Ok(earlier.map(|earlier| {
            let mut topic = Topic::of(earlier);
            topic
                .notes
                .extend(self.later.as_ref().map(|_| (DELETED, earlier.name.clone())));
            topic
        }))
    }

    /// A topic as of the moment. Where a compacted partition lacks records, its reach is below its end.
    async fn between(
        &self,
        store: &Store,
        earlier: Option<&manifest::Topic>,
        later: &manifest::Topic,
    ) -> Result<Topic, Error> {
        let mut topic = Topic::of(earlier.unwrap_or(later));
        let had = earlier.map_or(&[][..], |earlier| &earlier.partitions);
        topic.stretches.truncate(had.len());
        for (chain, partition) in later.partitions.iter().zip(0..).skip(had.len()) {
            let mut empty = Chain::default();
            empty.begin_anew(chain.start);
            let topic_id = later.id;
            (topic.stretches).push(RestoreRange::of(&later.name, GroupId { topic_id, partition }, &empty));
        }
        let is_compacted = later.is_compacted || earlier.is_some_and(|earlier| earlier.is_compacted);
        let pairs = topic.stretches.iter_mut().zip(&later.partitions).enumerate();
        let going_on = stream::iter(pairs).map(|(index, (stretch, chain))| async move {
            if had.get(index).is_some_and(|earlier| earlier.history != chain.history) {
                return Ok(Some((CUT_BACK, stretch.name())));
            }
            let what = match stretch.go_on(store, chain, self.until_ms).await? {
                // No earlier backup has what lay before its start.
                None if index >= had.len() && chain.start > 0 && !is_internal_topic(&stretch.topic) => Some(EARLIER),
                None => None,
                Some(_) if !is_compacted => Some(EARLIER),
                // A group that is set back reads some records again, and loses none. What is left of its offsets is better than none.
                Some(hole) if stretch.topic == CONSUMER_OFFSETS_TOPIC => {
                    stretch.reach = if earlier.is_some() { hole } else { stretch.reach };
                    Some(OLD_OFFSETS)
                }
                Some(hole) => {
                    stretch.reach = hole;
                    Some(ENDS_EARLY)
                }
            };
            Ok::<_, Error>(what.map(|what| (what, stretch.name())))
        });
        let notes: Vec<_> = going_on.buffered(SIDE_BY_SIDE).try_collect().await?;
        topic.notes.extend(notes.into_iter().flatten());
        Ok(topic)
    }
}

impl Topic {
    /// Returns whether it was on.
    pub(super) fn turn_tiering_off(&mut self) -> bool {
        let was_tiered = says_tiered(&self.settings);
        if was_tiered {
            self.settings.remove(TIERED);
            self.settings.remove("remote.log.copy.disable");
        }
        was_tiered
    }

    /// As one backup has it.
    pub(super) fn of(topic: &manifest::Topic) -> Self {
        let (name, topic_id) = (&topic.name, topic.id);
        let chains = topic.partitions.iter().zip(0..);
        let stretches = chains.map(|(chain, partition)| RestoreRange::of(name, GroupId { topic_id, partition }, chain));
        let (mut settings, mut notes) = (topic.settings.clone(), Vec::new());
        if !is_internal_topic(name) {
            settings.extend(topic.inherited.clone());
            notes.extend((!topic.inherited.is_empty()).then(|| (INHERITED, name.clone())));
            notes.extend((topic.replicas > 1).then(|| (ONE_REPLICA, name.clone())));
        }
        Topic {
            name: name.clone(),
            id: topic_id,
            settings,
            replicas: topic.replicas,
            stretches: stretches.collect(),
            notes,
        }
    }
}

/// What a list can tell is told before hours of writing.
async fn check_files(store: &Store, topics: &[Topic]) -> Result<(), Error> {
    let sizes = store.sizes().await?;
    for stretch in topics.iter().flat_map(|topic| &topic.stretches) {
        for piece in stretch.pieces.iter().filter(|piece| piece.base < stretch.end) {
            let path = stretch.path(piece);
            store.check_size(&path, piece, sizes.of(&path))?;
        }
    }
    Ok(())
}

/// Whether the rows of a table cannot be read without the registry, which would also give their ids to other schemas.
fn has_schemas(settings: &Settings) -> bool {
    settings.get("kv.value").is_some_and(|values| values.trim() == "schema")
}
