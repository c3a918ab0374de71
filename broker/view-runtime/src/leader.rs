//! The loop of a view partition's leader: pull from each source leader, fold, append, wait for the commit, apply.
//!
//! The next pulls overlap a batch's commit but are folded only afterwards, so a fold sees every row in the log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use node::metadata::image::{ResourceType, Topic};
use storage::compression::Codec;
use storage::leader_epochs::FIRST_RECOVERY_EPOCH;
use storage::record_batch::BatchBuilder;
use tables::Table;
use tokio::task::{JoinSet, block_in_place};
use tokio::time::sleep;
use weir_settings::topic::TopicKind;
use weir_view::{Batch, FoldContext, Paused, STATE_HEADER, Share, ViewRecord, Writer, decode_shares};

use super::replica::{Replica, Task};
use super::rpc::{Query, Request, per_partition_results};
use super::{View, Views};

/// Maximum time between two folds, and the backoff after a failed pull.
const TICK: Duration = Duration::from_millis(200);
/// The size of a batch, unless `max.message.bytes` is lower.
const BATCH_BYTES: usize = 1 << 20;

/// The cluster metadata needed to fold source records into the view.
struct Metadata {
    offset: i64,
    source: Arc<Topic>,
    source_tombstone_ms: Option<i64>,
    resume: i64,
    is_source_table: bool,
}

/// The requests to the source's leaders. Each source partition is in at most one.
#[derive(Default)]
struct SourcePulls {
    running: JoinSet<PullResponse>,
    in_flight: BTreeSet<i32>,
    /// When the last pull of a partition failed, or had to wait for a schema.
    failures: BTreeMap<i32, Instant>,
}

struct PullResponse {
    requested_ms: i64,
    shares: Vec<(i32, Result<Share, String>)>,
}

impl Task {
    /// Runs the leader loop until the leader epoch ends or an error occurs.
    pub(super) async fn run_as_leader(&mut self, table: &Arc<Table>, epoch: i32) -> Result<(), String> {
        let (views, replica) = (self.views.clone(), self.replica.clone());
        // If the source was deleted, the view stops changing.
        let Some(mut metadata) = Metadata::read(&views, &replica.view) else {
            return Ok(());
        };
        let checkpoint = self.state.checkpoint().map_err(|it| it.to_string())?;
        let mut writer = Writer::new(
            checkpoint,
            metadata.source.partitions.len(),
            self.cluster_time_ms().map_err(|it| it.to_string())?,
        )
        .for_partition(replica.partition.id.partition);
        // A table has no rows before its first offset either.
        let needs_history = replica.view.mapper.definition().reads_changes() && !metadata.is_source_table;
        if needs_history || epoch >= FIRST_RECOVERY_EPOCH {
            writer.require_whole_source();
        }
        let mut pulls = SourcePulls::default();
        while replica.partition.established_epoch() == Some(epoch) && table.serves() && self.is_open() {
            if views.node.image().offset() != metadata.offset {
                let Some(newer) = Metadata::read(&views, &replica.view) else {
                    break;
                };
                metadata = newer;
            }
            replica
                .stall
                .lock()
                .set_partition_count(metadata.source.partitions.len(), Instant::now());
            let batch = block_in_place(|| self.fold_into_batch(&mut writer, table, &metadata));
            let batch = batch.map_err(|it| it.to_string())?;
            pulls.start(&views, &replica, &metadata.source, &writer);
            if let Some((bytes, batch)) = batch {
                if replica.partition.lacks_replicas() {
                    return Err(format!(
                        "{} has fewer in-sync replicas than min.insync.replicas",
                        replica.partition
                    ));
                }
                self.append(table, epoch, &bytes, &batch)
                    .await
                    .map_err(|it| it.to_string())?;
            }
            self.catch_up().await?;
            replica.track_backlog(&views, &writer);
            if writer.has_input() {
                replica.stall.lock().record_busy(Instant::now());
            } else if writer.wanted().next().is_none() {
                replica.reset_stall();
            }
            // Do not wake readers: they wait only for checkpoints.
            replica.report.send_if_modified(|report| {
                report.lag_offsets = writer.lag_offsets();
                false
            });
            if !writer.has_input() {
                pulls.receive(&replica, &mut writer).await?;
            }
        }
        Ok(())
    }

    fn fold_into_batch(
        &self,
        writer: &mut Writer,
        table: &Table,
        metadata: &Metadata,
    ) -> Result<Option<(Bytes, Batch)>, Paused> {
        self.views.update_reader_schema(&self.replica.view, writer);
        let read_row = |key: &[u8]| {
            let value = match self.state.state_record_offset(key) {
                Some(offset) => table.view_state_at(offset),
                None => table.get(key).map(|row| row.map(|row| row.value)),
            };
            value.map_err(|error| Paused(error.to_string()))
        };
        let (mut builder, now_ms) = (BatchBuilder::new(Codec::None), self.cluster_time_ms()?);
        let mut emit = |record: ViewRecord<'_>| {
            let header = record.header.map(|state| (STATE_HEADER, Some(state)));
            builder.push(now_ms, Some(record.key), record.value, header.as_slice());
        };
        let context = FoldContext {
            mapper: &self.replica.view.mapper,
            state: &self.state,
            read_row: &read_row,
            now_ms,
            source_partitions: metadata.source.partitions.len(),
            source_tombstone_ms: metadata.source_tombstone_ms,
            resume: metadata.resume,
            max_bytes: table.partition().settings().rules.max_message_bytes.min(BATCH_BYTES),
            is_awaited: self.replica.waiters.load(Ordering::Acquire) > 0,
        };
        Ok(writer.fold(context, &mut emit)?.map(|batch| (builder.build(), batch)))
    }

    /// Returns the cluster-agreed time. Checkpoint times expire windows and tombstones and never decrease, so one wrong
    /// clock must not set them.
    fn cluster_time_ms(&self) -> Result<i64, Paused> {
        let agreed = self.views.node.clock().agreed_wall_ms();
        agreed.ok_or_else(|| Paused("the nodes do not agree on the time".to_owned()))
    }

    /// Appends a batch unless the log has changed since it was folded, and waits for its commit.
    async fn append(&self, table: &Arc<Table>, epoch: i32, bytes: &Bytes, batch: &Batch) -> model::Result<()> {
        let decided = table.append_to_view(bytes, epoch, self.applied, batch.grows).await?;
        table.settled(decided).await.map(drop)
    }
}

impl Metadata {
    fn read(views: &Views, view: &View) -> Option<Self> {
        let image = views.node.image();
        let source = view.source(&image).ok()?;
        let overrides = image.overrides(ResourceType::Topic, &source.name);
        let config = views.context.config.load().node.topic(overrides, TopicKind::User);
        let is_compacted = config.cleanup_policy.compact || config.kv_enable;
        Some(Metadata {
            offset: image.offset(),
            source,
            source_tombstone_ms: is_compacted.then_some(config.delete_retention_ms),
            resume: view.resume_setting(&image),
            is_source_table: config.kv_enable,
        })
    }
}

impl SourcePulls {
    fn start(&mut self, views: &Arc<Views>, replica: &Replica, source: &Topic, writer: &Writer) {
        let has_just_failed = |partition: &i32| self.failures.get(partition).is_some_and(|at| at.elapsed() < TICK);
        let wanted = writer
            .wanted()
            .filter(|(it, _)| !self.in_flight.contains(it) && !has_just_failed(it));
        let wanted: BTreeMap<_, _> = wanted.collect();
        for (leader, mut partitions) in views.group_by_leader(source, &Vec::from_iter(wanted.keys().copied())) {
            // Put the longest-waiting partitions first, because a full response covers only the first ones.
            partitions.sort_by_cached_key(|it| replica.stall.lock().last_progress(*it));
            let query = Query::Pull {
                view_partition: replica.partition.id.partition,
                positions: partitions.iter().map(|it| (*it, wanted[it])).collect(),
                may_wait: partitions.iter().all(|it| writer.may_wait(*it)),
            };
            let (views, view) = (views.clone(), replica.view.id);
            self.in_flight.extend(&partitions);
            self.running.spawn(async move {
                let requested_ms = views.now_ms();
                let response = views.call(leader, &Request { view, query }).await;
                let shares = response.and_then(|bytes| decode_shares(bytes).map_err(|it| it.to_string()));
                let shares = per_partition_results(shares, partitions.len());
                let shares = partitions.into_iter().zip(shares).collect();
                PullResponse { requested_ms, shares }
            });
        }
    }

    /// Waits for a response, a reader or the next tick, and passes all responses to the writer.
    async fn receive(&mut self, replica: &Replica, writer: &mut Writer) -> Result<(), String> {
        let mut next = tokio::select! {
            Some(pulled) = self.running.join_next() => Some(pulled),
            () = replica.new_waiter.notified() => None,
            () = sleep(TICK) => None,
        };
        while let Some(pulled) = next {
            let PullResponse { requested_ms, shares } = pulled.map_err(|it| it.to_string())?;
            for (partition, share) in shares {
                self.in_flight.remove(&partition);
                self.failures.remove(&partition);
                let now = Instant::now();
                match share {
                    Ok(share) => {
                        if share.loss.is_none() && share.from.next >= share.last_stable {
                            replica.stall.lock().record_progress(partition, now);
                        }
                        if writer.awaits_schema(partition) {
                            self.failures.insert(partition, now);
                        }
                        writer.receive(share, requested_ms);
                    }
                    Err(reason) => {
                        let source = &replica.view.mapper.definition().source;
                        let reason = format!("cannot read {source}-{partition}: {reason}");
                        replica.stall.lock().record_failure(reason, now);
                        self.failures.insert(partition, now);
                    }
                }
            }
            next = self.running.try_join_next();
        }
        Ok(())
    }
}
