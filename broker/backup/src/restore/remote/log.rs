//! Seeds partitions from their remote logs.
//!
//! A local log starts at the remote log's end, with markers for the transactions that are open there. For a table, the
//! whole remote log is downloaded first. The restored leader epoch exceeds that of every object in the store, so new
//! upload rounds sort last.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use bytes::Bytes;
use jiff::Timestamp;
use node::metadata::decide::is_table_config;
use node::metadata::topic_name::{CONSUMER_OFFSETS_TOPIC, offsets_partition};
use node::{Seed, SeedError, SeedLog};
use storage::journal::GroupId;
use storage::leader_epochs::recovery_epoch;
use storage::record_batch::Marker;
use tiered_storage::{Bucket, Manifest, ObjectId, RemoteError};
use uuid::Uuid;

use super::RemoteRestoreError;
use super::inspect::{RemoteLog, segments};
use super::salvage::{GapFiller, upload_repair};
use crate::batches::{Batch, split};
use crate::restore::log::{WriteResult, append_at_end, run_blocking};
use crate::restore::offsets::{self, LogEnds};
use crate::restore::origin::RestoreSource;
use crate::restore::plan::Plan;
use crate::restore::range::RestoreRange;
use crate::tiered::{GroupOffset, SavedState};
use crate::{Progress, REGISTRY_TOPIC};

/// The remote logs and the saved state as the source of a restore.
pub(super) struct RemoteRestoreSource<'a> {
    bucket: &'a Bucket,
    logs: HashMap<GroupId, RemoteLog>,
    topics: HashMap<Uuid, (String, LocalRestoreScope)>,
    /// The groups of each partition of `__consumer_offsets`.
    groups: BTreeMap<i32, Vec<(&'a str, &'a [GroupOffset])>>,
    schemas: &'a Bytes,
    is_read_only: bool,
}

/// How much of a topic's remote log is restored locally.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LocalRestoreScope {
    /// The local log starts at the remote log's end.
    NoRecords,
    AllRecords,
}

impl<'a> RemoteRestoreSource<'a> {
    pub(super) fn new(
        bucket: &'a Bucket,
        plan: &Plan,
        logs: HashMap<GroupId, RemoteLog>,
        state: &'a SavedState,
        is_read_only: bool,
    ) -> Self {
        let topics = plan.topics.iter().map(|topic| {
            let kind = match is_read_only || is_table_config(&topic.settings) {
                true => LocalRestoreScope::AllRecords,
                false => LocalRestoreScope::NoRecords,
            };
            (topic.id, (topic.name.clone(), kind))
        });
        let topics: HashMap<_, _> = topics.collect();
        let offsets_topic = plan.topics.iter().find(|it| it.name == CONSUMER_OFFSETS_TOPIC);
        let partitions = offsets_topic.map_or(0, |it| it.ranges.len() as i32);
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for (group, offsets) in &state.groups {
            if offsets.iter().any(|it| topics.contains_key(&it.topic_id)) {
                let of_partition = groups.entry(offsets_partition(group, partitions)).or_default();
                of_partition.push((group.as_str(), offsets.as_slice()));
            }
        }
        RemoteRestoreSource {
            bucket,
            logs,
            topics,
            groups,
            schemas: &state.schemas,
            is_read_only,
        }
    }

    /// The number of groups with offsets for restored topics.
    pub(super) fn group_count(&self) -> usize {
        self.groups.values().map(Vec::len).sum()
    }

    /// Returns a partition's manifest, repaired if necessary, and any fillers that were not uploaded.
    async fn prepare_manifest(
        &self,
        range: &RestoreRange,
        remote: &RemoteLog,
    ) -> Result<(Manifest, Vec<GapFiller>), RemoteRestoreError> {
        let (bucket, group, mut manifest) = (self.bucket, range.group, remote.manifest.clone());
        let is_new = |id: &ObjectId| match remote.damage {
            Some(_) => id.round > remote.round,
            None => *id != manifest.id,
        };
        if !self.is_read_only && bucket.list_manifests(group).await?.last().is_some_and(is_new) {
            return Err(RemoteRestoreError::InUse(range.name()));
        }
        let mut fillers = Vec::new();
        if let Some(damage) = &remote.damage {
            manifest.topic.clone_from(&range.topic);
            fillers = damage.build_gap_fillers(bucket, group, &mut manifest).await?;
            if !self.is_read_only {
                let fillers = std::mem::take(&mut fillers);
                upload_repair((bucket, group), remote.round, &mut manifest, fillers).await?;
            }
        }
        Ok((manifest, fillers))
    }

    /// Appends a remote log, one segment at a time. Returns `None` if `should_stop` interrupts it.
    async fn download(
        &self,
        (group, manifest): (GroupId, &Manifest),
        fillers: Vec<GapFiller>,
        mut log: SeedLog,
        progress: Progress<'_>,
        should_stop: impl Fn() -> bool,
    ) -> Result<Option<SeedLog>, RemoteRestoreError> {
        let failed = |error| RemoteRestoreError::Topic(manifest.topic.clone(), error);
        let mut fillers = fillers.into_iter().peekable();
        for segment in segments(self.bucket, group, manifest).await.map_err(failed)? {
            if let Some(filler) = fillers.next_if(|it| it.offsets.end <= segment.extent.start) {
                log = append(log, filler.batches, 0).await?;
            }
            if should_stop() {
                return Ok(None);
            }
            let read = async {
                let footer = self.bucket.get_footer(group, &segment).await?;
                let blocks = footer.block_from(segment.extent.start)..footer.blocks.len();
                let bytes = self.bucket.get_blocks(group, segment.id, &footer, blocks).await?;
                parse_batches(bytes, &segment.id.name(group))
            };
            let batches = read.await.map_err(failed)?;
            let records = batches.iter().map(|it| it.header.record_count as u64).sum();
            log = append(log, batches, segment.extent.start).await?;
            progress(records, segment.extent.bytes);
        }
        Ok(Some(append(log, fillers.flat_map(|it| it.batches).collect(), 0).await?))
    }
}

impl RestoreSource for RemoteRestoreSource<'_> {
    type Error = RemoteRestoreError;

    async fn write_log(
        &self,
        seed: &Seed,
        range: &RestoreRange,
        progress: Progress<'_>,
        should_stop: impl Fn() -> bool,
    ) -> Result<Option<WriteResult>, RemoteRestoreError> {
        let (group, remote) = (range.group, self.logs.get(&range.group));
        let known = range.leader_epoch.max(remote.map_or(0, |it| it.round.epoch)).max(0);
        let epoch = recovery_epoch(known as u64, Timestamp::now().as_millisecond()) as i32;
        let (kind, mut written) = (self.topics[&group.topic_id].1, WriteResult::default());
        let start = remote.map_or(range.start, |remote| match kind {
            LocalRestoreScope::AllRecords => remote.manifest.log_start,
            LocalRestoreScope::NoRecords => remote.manifest.end,
        });
        let mut log = seed.log(&range.topic, group, start);
        let mut open = Vec::new();
        if let Some(remote) = remote {
            let (manifest, fillers) = self.prepare_manifest(range, remote).await?;
            let pointer = manifest.pointer();
            if kind == LocalRestoreScope::AllRecords {
                let Some(downloaded) = self
                    .download((group, &manifest), fillers, log, progress, should_stop)
                    .await?
                else {
                    return Ok(None);
                };
                (log, written.bytes) = (downloaded, pointer.all.bytes);
            }
            log.skip_to(manifest.end);
            if !self.is_read_only {
                log.set_remote_log(&pointer, pointer.log_start);
            }
            open.extend(closing_markers(&manifest));
        }
        if range.topic == REGISTRY_TOPIC && group.partition == 0 {
            let batches = parse_batches(self.schemas.clone(), "the saved schemas")?;
            log = append(log, batches, 0).await?;
            written.bytes += self.schemas.len() as u64;
        }
        written.end = log.end();
        for (marker, timestamp) in open {
            let batch = marker.batch(timestamp);
            append_at_end(&mut log, batch.header, &batch.bytes, epoch)?;
            written.aborted += usize::from(!marker.commits);
        }
        run_blocking(move || log.finish(epoch)).await?;
        Ok(Some(written))
    }

    async fn end_offset(&self, range: &RestoreRange, _: bool) -> Result<i64, RemoteRestoreError> {
        let remote_end = self.logs.get(&range.group).map_or(0, |log| log.manifest.end);
        Ok(remote_end.max(range.end))
    }

    async fn write_offsets(
        &self,
        seed: &Seed,
        range: &RestoreRange,
        ends: &LogEnds,
        mut records: Vec<(Bytes, Bytes)>,
    ) -> Result<usize, RemoteRestoreError> {
        let (mut groups, now_ms) = (BTreeSet::new(), Timestamp::now().as_millisecond());
        for (group, offsets) in self.groups.get(&range.group.partition).into_iter().flatten() {
            for it in *offsets {
                if let Some((topic, _)) = self.topics.get(&it.topic_id)
                    && let Some((_, end)) = ends.get(&(topic.clone(), it.partition))
                {
                    let value = offsets::encode_value(it.offset.min(*end), &it.metadata, now_ms);
                    records.push((offsets::encode_key(group, topic, it.partition), value.into()));
                    groups.insert(group);
                }
            }
        }
        offsets::write_records(seed.log(&range.topic, range.group, 0), records, range.leader_epoch)?;
        Ok(groups.len())
    }
}

/// Markers, with timestamps, that give the open transactions the outcome they had in the lost log.
fn closing_markers(manifest: &Manifest) -> impl Iterator<Item = (Marker, i64)> {
    manifest.open_transactions.iter().map(|open| {
        let marker = Marker {
            producer_id: open.producer_id,
            producer_epoch: open.producer_epoch,
            coordinator_epoch: 0,
            commits: open.commits,
        };
        (marker, manifest.pointer().all.newest_ms.max(0))
    })
}

fn parse_batches(bytes: Bytes, name: &str) -> Result<Vec<Batch>, RemoteError> {
    let batches: Result<_, _> = split(bytes).collect();
    batches.map_err(|reason| RemoteError::Corrupt {
        name: name.to_owned(),
        reason,
    })
}

/// Appends batches, skipping those that lie entirely below `from` or the log end offset.
async fn append(mut log: SeedLog, batches: Vec<Batch>, from: i64) -> Result<SeedLog, SeedError> {
    run_blocking(move || {
        let from = from.max(log.end());
        let mut new = batches.iter().filter(|it| it.header.next_offset() > from);
        new.try_for_each(|it| log.append(&it.header, &it.bytes)).map(|()| log)
    })
    .await
}
