//! Takes a backup in rounds. Each round reads all partitions' [`end_offsets`] and copies up to them ([`incremental`]).
//!
//! Meanwhile, compaction may remove a record that is superseded by one beyond the end offset. So a round that finds a
//! missing record is followed by another. The last round finds none, and its end offsets were read after all earlier
//! rounds had finished.
//!
//! Order: write the heartbeat file, choose the base backup, make all segment files durable, write the manifest, delete
//! the heartbeat file.

mod copy;
mod end_offsets;
mod incremental;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use serde::Serialize;
use uuid::Uuid;

use crate::manifest::{PartitionBackup, Topic, began_after, new_backup_id};
use crate::source::{ListedTopic, TopicSettings};
use crate::store::{heartbeat_path, manifest_path};
use crate::{
    Error, MAX_CONCURRENT_PARTITIONS, Manifest, Progress, Source, Store, Summary, abbreviate_list, format_notes,
};
use end_offsets::{EndOffsets, Producers, UncertainCommit};

const MAX_COPY_ROUNDS: usize = 12;
/// How often a backup rewrites its heartbeat file.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(60);
/// The time limit for rewriting the heartbeat file. A slower write could recreate the file after `prune` has removed
/// it, and so hide that segment files were deleted.
const HEARTBEAT_RENEWAL_TIMEOUT: Duration = Duration::from_secs(7 * 60);

const DELETED_NOTE: &str = "deleted during the backup, and not included";

/// The result of a backup.
#[derive(Debug, Serialize)]
pub struct Taken {
    #[serde(flatten)]
    pub summary: Summary,
    /// Warnings for the operator.
    pub notes: Vec<String>,
}

/// A backup in progress.
struct BackupRun<'a, S> {
    source: &'a S,
    store: &'a Store,
    id: &'a str,
    progress: Progress<'a>,
    producers: RefCell<Producers>,
    /// Warnings for the operator, each with the partitions or topics it applies to.
    notes: RefCell<BTreeMap<&'static str, BTreeSet<String>>>,
}

/// A topic in a backup in progress.
struct TopicProgress {
    name: String,
    config: TopicSettings,
    partitions: Vec<PartitionProgress>,
}

/// A partition in a backup in progress.
#[derive(Default)]
struct PartitionProgress {
    backup: PartitionBackup,
    /// Whether `backup` has been verified to match the source's log.
    is_verified_against_source: bool,
    uncertain: Vec<UncertainCommit>,
}

/// Takes a backup. Unless `is_full` is set, it is incremental to the newest backup in the store.
pub async fn take(source: &impl Source, store: &Store, is_full: bool, progress: Progress<'_>) -> Result<Taken, Error> {
    let cluster_id = source.cluster_id().await?;
    let id = new_backup_id(source.now_ms());
    let run = BackupRun {
        source,
        store,
        id: &id,
        progress,
        producers: RefCell::default(),
        notes: RefCell::default(),
    };
    let heartbeat = heartbeat_path(&id);
    store.put(&heartbeat, "").await?;
    let result = tokio::select! {
        result = run.run(cluster_id, is_full) => result,
        error = run.heartbeat_loop() => Err(error),
    };
    // A leftover heartbeat file only delays pruning by a few minutes.
    _ = store.delete(&heartbeat).await;
    result
}

impl<S: Source> BackupRun<'_, S> {
    async fn run(&self, cluster_id: String, is_full: bool) -> Result<Taken, Error> {
        let mut earlier = self.load_base_backup(&cluster_id, is_full).await?;
        // Let any transaction finish whose markers are only partly in an earlier backup.
        self.source.await_markers().await?;
        let (mut progress, mut unfinished) = (BTreeMap::new(), Vec::new());
        for _ in 0..MAX_COPY_ROUNDS {
            // Read this before the long copy, so that missing permissions fail early.
            let others = self.source.others().await?;
            let ends = EndOffsets::read(self.source).await?;
            unfinished = self.copy_round(&ends, &mut progress, &mut earlier).await?;
            if !unfinished.is_empty() {
                continue;
            }
            for topic in earlier.into_values() {
                let message = "in the previous backup but not in this one, because it was deleted or hidden";
                self.add_note(message, topic.name);
            }
            let manifest = Manifest {
                id: self.id.to_owned(),
                cluster_id,
                taken_ms: ends.taken_ms,
                topics: self.manifest_topics(&ends, progress).await?,
                decided: ends.decided,
                producer_id: self.producers.borrow().highest_id,
                others,
            };
            self.check_heartbeat().await?;
            self.store.put(&manifest_path(self.id), manifest.encode()).await?;
            return Ok(Taken {
                summary: manifest.summary(),
                notes: [format_notes(self.notes.take()), manifest.others.left_out].concat(),
            });
        }
        Err(Error::KeepsChanging(abbreviate_list(&unfinished)))
    }

    /// Loads the newest backup's topics by id, without the segments that cannot be reused.
    async fn load_base_backup(&self, cluster_id: &str, is_full: bool) -> Result<BTreeMap<Uuid, Topic>, Error> {
        let Some(id) = self.store.ids().await?.pop() else {
            return Ok(BTreeMap::new());
        };
        if began_after(&id, self.source.now_ms()) {
            return Err(Error::ClockBehind(id));
        }
        let mut manifest = match self.store.manifest(&id).await {
            Err(Error::Damaged { file, .. }) => {
                self.add_note("it is corrupt, so everything was copied again", file);
                return Ok(BTreeMap::new());
            }
            read => read?,
        };
        if manifest.cluster_id != cluster_id {
            return Err(Error::OtherCluster {
                place: self.store.to_string(),
                theirs: manifest.cluster_id,
                ours: cluster_id.to_owned(),
            });
        }
        self.producers.borrow_mut().highest_id = manifest.producer_id;
        let sizes = self.store.list_segment_sizes().await?;
        for Topic { name, partitions, .. } in &mut manifest.topics {
            for (backup, index) in partitions.iter_mut().zip(0..) {
                let is_intact = (backup.pieces.iter()).all(|it| sizes.get(&it.path(name, index)) == Some(&it.bytes));
                if !is_intact {
                    let message =
                        "files of earlier backups are missing or truncated, so the partition was copied again in full";
                    self.add_note(message, format!("{name}-{index}"));
                }
                if is_full || !is_intact {
                    backup.pieces.clear();
                }
            }
        }
        Ok(manifest.topics.into_iter().map(|it| (it.id, it)).collect())
    }

    /// Copies all partitions up to `ends`. Returns the partitions that need another round.
    async fn copy_round(
        &self,
        ends: &EndOffsets,
        progress: &mut BTreeMap<Uuid, TopicProgress>,
        earlier: &mut BTreeMap<Uuid, Topic>,
    ) -> Result<Vec<String>, Error> {
        let listed: BTreeMap<Uuid, &ListedTopic> = ends.topics.iter().map(|topic| (topic.id, topic)).collect();
        let config = stream::iter(&ends.topics)
            .map(|topic| async move { Ok::<_, Error>((topic, self.source.describe(topic).await?)) })
            .buffer_unordered(MAX_CONCURRENT_PARTITIONS);
        let config: Vec<_> = config.try_collect().await?;
        let mut before = std::mem::take(progress);
        for (topic, config) in config {
            let Some(config) = config else { continue };
            let backups = earlier.remove(&topic.id).into_iter().flat_map(|it| it.partitions);
            let inherited = backups.map(|backup| PartitionProgress {
                backup,
                ..PartitionProgress::default()
            });
            let known = before.remove(&topic.id);
            let mut partitions = known.map_or_else(|| inherited.collect(), |it| it.partitions);
            partitions.resize_with(topic.leader_epochs.len(), PartitionProgress::default);
            for copied in &mut partitions {
                self.producers.borrow_mut().confirm_commits(copied.uncertain.drain(..));
            }
            let name = topic.name.clone();
            progress.insert(
                topic.id,
                TopicProgress {
                    name,
                    config,
                    partitions,
                },
            );
        }
        for gone in before
            .into_values()
            .filter(|it| ends.topics.iter().all(|topic| topic.name != it.name))
        {
            self.add_note(DELETED_NOTE, gone.name);
        }
        let all = progress
            .iter_mut()
            .flat_map(|(id, TopicProgress { config, partitions, .. })| {
                let (topic, config) = (listed[id], &*config);
                let indexed = partitions.iter_mut().zip(0..);
                indexed.map(move |(copied, index)| (topic, index, config, copied))
            });
        let updates = stream::iter(all).map(|(topic, index, config, copied)| async move {
            let is_done = self.update_partition((topic, index), config, ends, copied).await?;
            Ok::<_, Error>((!is_done).then(|| format!("{}-{index}", topic.name)))
        });
        let unfinished: Vec<_> = updates
            .buffer_unordered(MAX_CONCURRENT_PARTITIONS)
            .try_collect()
            .await?;
        Ok(unfinished.into_iter().flatten().collect())
    }

    /// Builds the manifest's topics. Drops deleted topics, whose records may have been fetched from a recreated topic
    /// with the same name.
    async fn manifest_topics(
        &self,
        ends: &EndOffsets,
        mut progress: BTreeMap<Uuid, TopicProgress>,
    ) -> Result<Vec<Topic>, Error> {
        let existing: BTreeSet<Uuid> = self.source.topics().await?.iter().map(|topic| topic.id).collect();
        let (mut topics, producers) = (Vec::new(), self.producers.borrow());
        for listed in &ends.topics {
            let Some(TopicProgress { config, partitions, .. }) =
                progress.remove(&listed.id).filter(|_| existing.contains(&listed.id))
            else {
                self.add_note(DELETED_NOTE, listed.name.clone());
                continue;
            };
            let backups = partitions.into_iter().zip(&listed.leader_epochs).zip(0..);
            let backups = backups.map(|((copied, leader_epoch), index)| PartitionBackup {
                optional_from: ends
                    .bounds(&listed.name, index, &config)
                    .map(|bounds| bounds.optional_from),
                leader_epoch: *leader_epoch,
                replicas: listed.assignment.get(index as usize).cloned().unwrap_or_default(),
                undone: producers.unconfirmed_commit_offsets(&copied.uncertain),
                ..copied.backup
            });
            topics.push(Topic {
                name: listed.name.clone(),
                id: listed.id,
                replicas: listed.replicas,
                is_compacted: config.is_compacted,
                partitions: backups.collect(),
                settings: config.settings,
                inherited: config.inherited,
            });
        }
        Ok(topics)
    }

    /// Renews the heartbeat file periodically. Returns only on error.
    async fn heartbeat_loop(&self) -> Error {
        loop {
            tokio::time::sleep(HEARTBEAT_INTERVAL).await;
            let renewal = async {
                self.check_heartbeat().await?;
                self.store.put(&heartbeat_path(self.id), "").await
            };
            let renewal = tokio::time::timeout(HEARTBEAT_RENEWAL_TIMEOUT, renewal).await;
            if let Err(error) = renewal.unwrap_or(Err(Error::Abandoned)) {
                return error;
            }
        }
    }

    async fn check_heartbeat(&self) -> Result<(), Error> {
        match self.store.running_backups().await?.iter().any(|(id, _)| id == self.id) {
            true => Ok(()),
            false => Err(Error::Abandoned),
        }
    }

    fn add_note(&self, message: &'static str, name: String) {
        self.notes.borrow_mut().entry(message).or_default().insert(name);
    }
}
