//! Asks the store how a tiered partition continues after an unclean recovery; see `store::partition::remote_recovery`.
//!
//! The newest manifest is copied into the new term before the partition serves. A manifest that a lost leader still had in flight is
//! then older than the copy, and so garbage.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use consensus::{RemoteState, TERMS_SKIPPED};
use storage::journal::{EpochStart, GroupId};
use storage::log::{IncomingError, IncomingLog, LogError, LogReader, install_dir};
use storage::planted::Bug;
use storage::producer_state::ProducerStates;
use storage::record_batch::{BatchHeader, Marker, PREFIX_LEN, prefix};
use tiered_storage::{Bucket, Footer, Kind, Lane, Manifest, ObjectId, Pointer, RemoteError, Round, Segment};

use super::reconcile::find_log_mismatch;
use super::{TaskError, Tiering};
use crate::node::Node;
use crate::store::partition::remote_recovery::{PreparedLog, RestartLog, RestartPlan, SurvivingReplica};

/// The size at which a downloaded segment is rolled.
const SEGMENT_BYTES: u64 = 128 << 20;

/// Why a recovery cannot continue yet.
#[derive(Debug, thiserror::Error)]
enum RecoveryError {
    #[error(transparent)]
    Task(#[from] TaskError),
    #[error(transparent)]
    Remote(#[from] RemoteError),
    #[error(transparent)]
    Log(#[from] LogError),
    #[error("cannot write the new log: {0}")]
    Write(#[from] IncomingError),
    #[error("{0}; restore that object, or delete it to continue from an older state")]
    Manifest(RemoteError),
    #[error("the table needs {0} bytes, which the disk does not have")]
    NoSpace(u64),
}

impl Tiering {
    pub(super) fn run_recoveries(self: &Arc<Self>, node: &Arc<Node>, now_ms: u64) {
        let (image, mut all) = (node.image(), node.reconciler.remote_recoveries.lock());
        let member = |group: GroupId| image.partition(group).and_then(|it| it.member(node.meta.node_id));
        all.retain(|group, it| it.is_running() || member(*group) == Some(it.survivor.member));
        for (&group, recovery) in all.iter_mut() {
            if recovery.due_ms.take_if(|due_ms| now_ms >= *due_ms).is_some() {
                let task = self.clone().recover(node.clone(), group, recovery.survivor.clone());
                self.runtime.spawn(Lane::Background, Box::pin(task));
            }
        }
    }

    async fn recover(self: Arc<Self>, node: Arc<Node>, group: GroupId, survivor: Arc<SurvivingReplica>) {
        let outcome = self.plan_restart(&node, group, &survivor).await;
        if outcome.is_err() && !self.is_stopping() {
            let files = survivor.reader.files();
            _ = files.disk.remove_dir_all(&install_dir(&files.dir));
        }
        if let Some(recovery) = node.reconciler.remote_recoveries.lock().get_mut(&group) {
            let retry_ms = self.runtime.monotonic_ms() + self.backoff_ms(recovery.failures);
            recovery.due_ms = outcome.is_err().then_some(retry_ms);
            recovery.failures += 1;
            recovery.outcome = Some(outcome.map_err(|error| error.to_string()));
        }
    }

    async fn plan_restart(
        &self,
        node: &Node,
        group: GroupId,
        survivor: &SurvivingReplica,
    ) -> Result<RestartPlan, RecoveryError> {
        let _round = self.rounds.acquire().await;
        let bucket = node.remote_reader()?.bucket();
        node.remote_owner()?.check(bucket.get_owner().await?.as_ref())?;
        let own = survivor.state.as_ref().and_then(|it| Pointer::decode(&it.pointer));
        let newest = bucket.list_manifests(group).await?.pop();
        let mut term = survivor.term;
        let mut manifest = None;
        if let Some(newest) = newest.filter(|it| own.is_none_or(|own| it.round >= own.manifest.round)) {
            term = term.max(newest.round.epoch as u64 + TERMS_SKIPPED);
            let id = ObjectId {
                round: Round {
                    epoch: term as i32,
                    counter: 0,
                },
                kind: Kind::Manifest,
                offset: 0,
                nonce: self.runtime.random(),
            };
            manifest = match bucket.get_manifest(group, newest).await {
                Err(error @ RemoteError::Corrupt { .. }) => return Err(RecoveryError::Manifest(error)),
                read => Some(Manifest { id, ..read? }),
            };
        }
        // If the manifest of the survivor's own pointer is lost, that is left to `weir remote repair`.
        let Some(pointer) = manifest.as_ref().map(Manifest::pointer).or(own) else {
            return Ok(RestartPlan {
                term,
                state: None,
                log: RestartLog::Own(Vec::new()),
            });
        };
        let log_start = pointer
            .log_start
            .max(survivor.state.as_ref().map_or(0, |it| it.log_start));
        let (reader, mut markers) = (&survivor.reader, closing_transaction_markers(manifest.as_ref()));
        let lacks_rows =
            survivor.is_table && pointer.is_enabled && (log_start + 1..=pointer.end()).contains(&reader.start_offset());
        let log = if lacks_rows || find_log_mismatch(reader, reader.end_offset(), &pointer)?.is_some() {
            let mut log = RecoveryLogWriter::begin(reader, pointer.end())?;
            if survivor.is_table {
                let missing = || RemoteError::Missing(pointer.manifest.name(group));
                let manifest = manifest.as_ref().ok_or_else(missing)?;
                self.download_remote_log((node, survivor), (bucket, group), manifest, &mut log)
                    .await?;
            }
            RestartLog::Prepared(log.finish(&markers, term, node.context.clock.wall_ms())?)
        } else {
            if !markers.is_empty() {
                let written = first_marker_per_producer(reader, pointer.end(), reader.end_offset())?;
                markers.retain(|it| !written.contains_key(&it.producer_id));
            }
            RestartLog::Own(markers)
        };
        if let Some(manifest) = &manifest {
            bucket.put_manifest(group, manifest).await?;
        }
        let end = match &log {
            RestartLog::Own(_) => reader.end_offset(),
            RestartLog::Prepared(_) => pointer.end(),
        };
        let state = Some(RemoteState {
            pointer: pointer.encode().into(),
            log_start: log_start.min(end),
        });
        Ok(RestartPlan { term, state, log })
    }

    /// Downloads the whole remote log into `log`. A table needs this, because it reads only its local log.
    async fn download_remote_log(
        &self,
        (node, survivor): (&Node, &SurvivingReplica),
        (bucket, group): (&Bucket, GroupId),
        manifest: &Manifest,
        log: &mut RecoveryLogWriter,
    ) -> Result<(), RecoveryError> {
        let (space, bytes) = (node.space.of_dir(&survivor.dir), manifest.pointer().all.bytes);
        if !space.can_fit(bytes) {
            return Err(RecoveryError::NoSpace(bytes));
        }
        let mut segments: Vec<Segment> = Vec::new();
        for page in &manifest.pages {
            segments.extend(bucket.get_page(group, page).await?);
        }
        log.start = manifest.log_start;
        for segment in segments.iter().chain(&manifest.tail) {
            let footer = bucket.get_footer(group, segment).await?;
            let blocks = bucket
                .get_blocks(group, segment.id, &footer, 0..footer.blocks.len())
                .await?;
            if self.is_stopping() {
                return Err(TaskError::Deposed.into());
            }
            let from = segment.extent.start.max(manifest.log_start);
            for (header, bytes) in Footer::batches(&blocks).filter(|(it, _)| it.next_offset() > from) {
                log.append(&header, &blocks[bytes])?;
            }
            space.consume(blocks.len());
        }
        Ok(())
    }
}

/// The markers that end the transactions which are open at the remote end.
fn closing_transaction_markers(manifest: Option<&Manifest>) -> Vec<Marker> {
    if Bug::RemoteRecoveryLeavesTransactions.is_planted() {
        return Vec::new();
    }
    let open = manifest.into_iter().flat_map(|it| &it.open_transactions);
    open.map(|it| Marker {
        producer_id: it.producer_id,
        producer_epoch: it.producer_epoch,
        coordinator_epoch: 0,
        commits: it.commits,
    })
    .collect()
}

/// Each producer's first marker in a range of the local log.
pub(super) fn first_marker_per_producer(
    reader: &LogReader,
    from: i64,
    end: i64,
) -> Result<BTreeMap<i64, Marker>, LogError> {
    let (from, mut markers) = (from.max(reader.start_offset()), BTreeMap::new());
    if from < end {
        reader.scan_batches(&reader.segments(), from..end, |header, batch| {
            if let Some(marker) = Marker::read(header, batch) {
                markers.entry(marker.producer_id).or_insert(marker);
            }
            ControlFlow::Continue(())
        })?;
    }
    Ok(markers)
}

/// A log that is being written beside the survivor's. It remembers no producers: they continue with any sequence number.
struct RecoveryLogWriter {
    incoming: IncomingLog,
    start: i64,
    remote_end: i64,
    epochs: Vec<EpochStart>,
    /// The base offset and size of the segment that is being written.
    segment: Option<(i64, u64)>,
}

impl RecoveryLogWriter {
    fn begin(survivor: &LogReader, remote_end: i64) -> Result<Self, IncomingError> {
        let producers = ProducerStates::new(0).encode_snapshot();
        Ok(RecoveryLogWriter {
            incoming: IncomingLog::begin(survivor.files(), &[], &[], (&producers, i64::MAX), 0)?,
            start: remote_end,
            remote_end,
            epochs: Vec::new(),
            segment: None,
        })
    }

    /// Adds a batch at the offset and in the epoch of `header`.
    fn append(&mut self, header: &BatchHeader, batch: &[u8]) -> Result<(), IncomingError> {
        let base = header.base_offset;
        let (first, size) = match self.segment {
            Some((first, size)) if size < SEGMENT_BYTES && header.last_offset() - first <= i64::from(i32::MAX) => {
                (first, size)
            }
            Some(_) => {
                self.incoming.end_unannounced(base)?;
                self.incoming.begin_unannounced(base)?;
                (base, 0)
            }
            None => {
                self.incoming.begin_unannounced(base.min(self.start))?;
                (base.min(self.start), 0)
            }
        };
        self.segment = Some((first, size + batch.len() as u64));
        let term = header.leader_epoch.max(0) as u64;
        if self.epochs.last().is_none_or(|last| last.term < term) {
            self.incoming.begin_epoch(header.leader_epoch, base);
            self.epochs.push(EpochStart { term, start: base });
        }
        let stamp = prefix(base, header.batch_length, header.leader_epoch);
        self.incoming.write(&[&stamp[..], &batch[PREFIX_LEN..]].concat())
    }

    /// Adds the markers at the remote end. On return the files are durable.
    fn finish(mut self, markers: &[Marker], term: u64, now_ms: i64) -> Result<PreparedLog, IncomingError> {
        let mut end = self.remote_end;
        for marker in markers {
            let batch = marker.batch(now_ms);
            let header = BatchHeader {
                base_offset: end,
                leader_epoch: term as i32,
                ..batch.header
            };
            self.append(&header, &batch.bytes)?;
            end += 1;
        }
        match self.segment {
            Some(_) => self.incoming.end_unannounced(end)?,
            None => self.start = end,
        }
        Ok(PreparedLog {
            start: self.start,
            end,
            epochs: self.epochs,
            segments: self.incoming.finish(end)?,
        })
    }
}
