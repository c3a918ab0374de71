//! Takes a backup, in rounds. Each notes where all partitions end ([`end_offsets`]), and copies them up to there ([`incremental`]).
//!
//! The cleaner may meanwhile remove a record for the sake of one behind that end. So a round that has met a missing record is followed by
//! another: the last one has met none, and all earlier ones were over before its ends were noted.
//!
//! Order: the sign that it runs is written before an earlier backup is chosen to build on, and goes after the manifest, which is written
//! when all files are durable.

mod copy;
mod end_offsets;
mod incremental;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use serde::Serialize;
use uuid::Uuid;

use crate::manifest::{Chain, Topic, began_after, new_id};
use crate::source::{ListedTopic, TopicSettings};
use crate::store::{manifest_path, running_path};
use crate::{Error, Manifest, Progress, SIDE_BY_SIDE, Source, Store, Summary, some_of};
use end_offsets::{EndOffsets, Producers, UncertainCommit};

/// So many rounds are tried.
const MAX_ROUNDS: usize = 12;
/// How often a backup says that it runs.
const SIGN_EACH: Duration = Duration::from_secs(60);
/// A renewal that retries for longer could restore a marker that `prune` has removed, and hide that files are gone.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(7 * 60);

const DELETED: &str = "deleted during the backup, and not included";

/// A backup that was taken.
#[derive(Debug, Serialize)]
pub struct Taken {
    /// The backup.
    #[serde(flatten)]
    pub summary: Summary,
    /// What its owner has to know.
    pub notes: Vec<String>,
}

/// A backup in progress.
struct BackupRun<'a, S> {
    source: &'a S,
    store: &'a Store,
    id: &'a str,
    progress: Progress<'a>,
    producers: RefCell<Producers>,
    /// What is to be told, each with the partitions or topics that it is true of.
    notes: RefCell<BTreeMap<&'static str, BTreeSet<String>>>,
}

/// A topic in a backup in progress.
struct TopicProgress {
    name: String,
    described: TopicSettings,
    partitions: Vec<PartitionProgress>,
}

/// A partition in a backup in progress.
#[derive(Default)]
struct PartitionProgress {
    chain: Chain,
    /// Whether the chain is known to be of the source's log.
    is_checked: bool,
    doubts: Vec<UncertainCommit>,
}

/// Takes a backup. Unless it `is_full`, it copies only what the newest one in the store lacks.
pub async fn take(source: &impl Source, store: &Store, is_full: bool, progress: Progress<'_>) -> Result<Taken, Error> {
    let cluster_id = source.cluster_id().await?;
    let id = new_id(source.now_ms());
    let taking = BackupRun {
        source,
        store,
        id: &id,
        progress,
        producers: RefCell::default(),
        notes: RefCell::default(),
    };
    let sign = running_path(&id);
    store.put(&sign, "").await?;
    let taken = tokio::select! {
        taken = taking.run(cluster_id, is_full) => taken,
        error = taking.keep_sign() => Err(error),
    };
    // One that stays holds up pruning for some minutes, no more.
    _ = store.delete(&sign).await;
    taken
}

impl<S: Source> BackupRun<'_, S> {
    async fn run(&self, cluster_id: String, is_full: bool) -> Result<Taken, Error> {
        let mut earlier = self.earlier(&cluster_id, is_full).await?;
        // No transaction is left of which an earlier backup has some markers only.
        self.source.await_markers().await?;
        let (mut followed, mut restless) = (BTreeMap::new(), Vec::new());
        for _ in 0..MAX_ROUNDS {
            // Before the long wait: who may not read them is told at once.
            let others = self.source.others().await?;
            let cut = EndOffsets::of(self.source).await?;
            restless = self.round(&cut, &mut followed, &mut earlier).await?;
            if !restless.is_empty() {
                continue;
            }
            for topic in earlier.into_values() {
                let what =
                    "in the previous backup but not in this one: deleted, or this user may no longer describe it";
                self.note(what, topic.name);
            }
            let manifest = Manifest {
                id: self.id.to_owned(),
                cluster_id,
                taken_ms: cut.taken_ms,
                topics: self.topics(&cut, followed).await?,
                decided: cut.decided,
                producer_id: self.producers.borrow().highest_id,
                others,
            };
            self.check_sign().await?;
            self.store.put(&manifest_path(self.id), manifest.encode()).await?;
            let told = self.notes.take().into_iter();
            let told = told.map(|(what, names)| format!("{}: {what}", some_of(&Vec::from_iter(names))));
            return Ok(Taken {
                summary: manifest.summary(),
                notes: told.chain(manifest.others.left_out).collect(),
            });
        }
        Err(Error::Restless(some_of(&restless)))
    }

    /// The topics of the newest backup by their ids, as far as they can be built on.
    async fn earlier(&self, cluster_id: &str, is_full: bool) -> Result<BTreeMap<Uuid, Topic>, Error> {
        let Some(id) = self.store.ids().await?.pop() else {
            return Ok(BTreeMap::new());
        };
        if began_after(&id, self.source.now_ms()) {
            return Err(Error::ClockBehind(id));
        }
        let mut manifest = match self.store.manifest(&id).await {
            Err(Error::Damaged { file, .. }) => {
                self.note("it is corrupt, so everything was copied again", file);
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
        let sizes = self.store.sizes().await?;
        for Topic { name, partitions, .. } in &mut manifest.topics {
            for (chain, index) in partitions.iter_mut().zip(0..) {
                let is_whole = (chain.pieces.iter()).all(|it| sizes.of(&it.path(name, index)) == Some(it.bytes));
                if !is_whole {
                    let what =
                        "files of earlier backups are missing or truncated, so the partition was copied again in full";
                    self.note(what, format!("{name}-{index}"));
                }
                if is_full || !is_whole {
                    chain.pieces.clear();
                }
            }
        }
        Ok(manifest.topics.into_iter().map(|it| (it.id, it)).collect())
    }

    /// Copies all partitions up to a cut. Answers those that call for another round.
    async fn round(
        &self,
        cut: &EndOffsets,
        followed: &mut BTreeMap<Uuid, TopicProgress>,
        earlier: &mut BTreeMap<Uuid, Topic>,
    ) -> Result<Vec<String>, Error> {
        let listed: BTreeMap<Uuid, &ListedTopic> = cut.topics.iter().map(|topic| (topic.id, topic)).collect();
        let described = stream::iter(&cut.topics)
            .map(|topic| async move { Ok::<_, Error>((topic, self.source.describe(topic).await?)) })
            .buffer_unordered(SIDE_BY_SIDE);
        let described: Vec<_> = described.try_collect().await?;
        let mut before = std::mem::take(followed);
        for (topic, described) in described {
            let Some(described) = described else { continue };
            let chains = earlier.remove(&topic.id).into_iter().flat_map(|it| it.partitions);
            let inherited = chains.map(|chain| PartitionProgress {
                chain,
                ..PartitionProgress::default()
            });
            let known = before.remove(&topic.id);
            let mut partitions = known.map_or_else(|| inherited.collect(), |it| it.partitions);
            partitions.resize_with(topic.leader_epochs.len(), PartitionProgress::default);
            for copied in &mut partitions {
                self.producers.borrow_mut().settle(copied.doubts.drain(..));
            }
            let name = topic.name.clone();
            followed.insert(
                topic.id,
                TopicProgress {
                    name,
                    described,
                    partitions,
                },
            );
        }
        for gone in before
            .into_values()
            .filter(|it| cut.topics.iter().all(|topic| topic.name != it.name))
        {
            self.note(DELETED, gone.name);
        }
        let all = followed.iter_mut().flat_map(
            |(
                id,
                TopicProgress {
                    described, partitions, ..
                },
            )| {
                let (topic, described) = (listed[id], &*described);
                let indexed = partitions.iter_mut().zip(0..);
                indexed.map(move |(copied, index)| (topic, index, described, copied))
            },
        );
        let following = stream::iter(all).map(|(topic, index, described, copied)| async move {
            let is_settled = self.follow((topic, index), described, cut, copied).await?;
            Ok::<_, Error>((!is_settled).then(|| format!("{}-{index}", topic.name)))
        });
        let restless: Vec<_> = following.buffer_unordered(SIDE_BY_SIDE).try_collect().await?;
        Ok(restless.into_iter().flatten().collect())
    }

    /// The topics that are still there: what was read under the name of another may be of its successor.
    async fn topics(&self, cut: &EndOffsets, mut followed: BTreeMap<Uuid, TopicProgress>) -> Result<Vec<Topic>, Error> {
        let there: BTreeSet<Uuid> = self.source.topics().await?.iter().map(|topic| topic.id).collect();
        let (mut topics, producers) = (Vec::new(), self.producers.borrow());
        for listed in &cut.topics {
            let Some(TopicProgress {
                described, partitions, ..
            }) = followed.remove(&listed.id).filter(|_| there.contains(&listed.id))
            else {
                self.note(DELETED, listed.name.clone());
                continue;
            };
            let chains = partitions.into_iter().zip(&listed.leader_epochs).zip(0..);
            let chains = chains.map(|((copied, leader_epoch), index)| Chain {
                optional_from: cut
                    .bounds(&listed.name, index, &described)
                    .map(|bounds| bounds.optional_from),
                leader_epoch: *leader_epoch,
                replicas: listed.assignment.get(index as usize).cloned().unwrap_or_default(),
                undone: producers.undone(&copied.doubts),
                ..copied.chain
            });
            topics.push(Topic {
                name: listed.name.clone(),
                id: listed.id,
                replicas: listed.replicas,
                is_compacted: described.is_compacted,
                partitions: chains.collect(),
                settings: described.settings,
                inherited: described.inherited,
            });
        }
        Ok(topics)
    }

    /// Says again and again that this backup runs, until that fails.
    async fn keep_sign(&self) -> Error {
        loop {
            tokio::time::sleep(SIGN_EACH).await;
            let kept = async {
                self.check_sign().await?;
                self.store.put(&running_path(self.id), "").await
            };
            let kept = tokio::time::timeout(RENEWAL_TIMEOUT, kept).await;
            if let Err(error) = kept.unwrap_or(Err(Error::GivenUp)) {
                return error;
            }
        }
    }

    async fn check_sign(&self) -> Result<(), Error> {
        match self.store.running().await?.iter().any(|(id, _)| id == self.id) {
            true => Ok(()),
            false => Err(Error::GivenUp),
        }
    }

    fn note(&self, what: &'static str, name: String) {
        self.notes.borrow_mut().entry(what).or_default().insert(name);
    }
}
