//! Reads the partitions of a fetch once, within the request's limits.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Waker;

use kafka_protocol::error::ResponseError;
use node::tiering::{ReadError, TieredRead};
use node::traffic::Counter;
use node::{Isolation, Node, Partition, Visible};
use storage::log::LogError;
use tokio::sync::Notify;
use weir_coordinator::error_codes as errors;
use weir_wire::Part;
use weir_wire::fetch_response::{AbortedTransaction, EpochEndOffset, FetchPartition, LeaderIdAndEpoch};

use super::read_ahead::NextFetch;
use super::remote::{self, RemoteWait};
use super::{Fetch, PartitionRead, ReadStats, locate_partition, partition_error, topic_key};
use crate::api::leader_epoch_check::{check_current_epoch, check_follower_epoch, is_new_leader};
use crate::api::partition_lookup::require_local;
use crate::api::{Context, leader_hints, remote_epochs};
use crate::fetch_session::PartitionRequest;

/// The first version that returns the current leader with a leadership error (KIP-951).
const LEADER_HINT_VERSION: i16 = 16;
/// The first version that can return a diverging epoch.
const DIVERGING_EPOCH_VERSION: i16 = 12;

/// What remains of the request's limits after the preceding partitions.
#[derive(Clone, Copy)]
struct Budget {
    bytes: u64,
    /// No partition has returned a batch yet.
    is_first: bool,
    /// Bytes for which further downloads may be started.
    download_bytes: u64,
}

impl PartitionRead {
    pub(super) fn count_as_sent(&self) {
        let Some(traffic) = &self.traffic else { return };
        if self.data.error_code != 0 {
            return traffic.add(Counter::FailedFetches, 1);
        }
        traffic.add(Counter::BytesOut, self.data.records.iter().map(Part::len).sum());
        traffic.add(Counter::RecordsOut, self.stats.records);
    }
}

impl Fetch {
    /// `wakeup` is notified when a download that this read starts has finished.
    pub(super) fn read(&self, context: &Context, wakeup: Option<&Arc<Notify>>) -> Vec<PartitionRead> {
        let locator = context.node.locator();
        let mut budget = Budget {
            bytes: self.limits.max_bytes,
            is_first: true,
            download_bytes: self.limits.max_bytes.max(1),
        };
        let is_first_read = !self.has_read.load(Relaxed);
        self.has_read.store(true, Relaxed);
        let mut reads = Vec::with_capacity(self.fetching.asked.len());
        for (i, request) in self.fetching.asked.iter().enumerate() {
            if let Some(Some(error)) = self.auth_errors.get(i) {
                reads.push(PartitionRead {
                    key: request.key.clone(),
                    data: FetchPartition::error(request.key.partition, error.code()),
                    exists: false,
                    unconfirmed: None,
                    traffic: None,
                    stats: ReadStats::default(),
                });
                continue;
            }
            let located = locate_partition(&locator, &request.key, self.header.api_version);
            let topic = topic_key(&request.key, self.header.api_version);
            let partition = require_local(located, topic);
            let exists = located.exists();
            let mut stats = ReadStats::default();
            let mut data = match partition {
                Ok(partition) => {
                    if is_first_read {
                        partition.traffic().add(Counter::Fetches, 1);
                    }
                    let mut data = self.read_partition(&context.node, partition, request, budget, wakeup, &mut stats);
                    let failed = ResponseError::KafkaStorageError;
                    if data.error_code == failed.code() {
                        data.error_code = errors::unless_deleted(failed, &context.node, partition.id.topic_id).code();
                    }
                    data
                }
                Err(error) => FetchPartition::error(request.key.partition, error.code()),
            };
            if !self.from_replica && leader_hints::is_leader_error(data.error_code) {
                let hint = leader_hints::hint(context, &self.connection, topic, request.key.partition);
                let hint = hint.filter(|_| self.header.api_version >= LEADER_HINT_VERSION);
                data.current_leader = hint.map(|leader| LeaderIdAndEpoch {
                    leader_id: leader.node_id,
                    leader_epoch: leader.epoch,
                });
            }
            let is_reset = data.error_code == ResponseError::OffsetOutOfRange.code();
            let unconfirmed = located.here().filter(|it| is_reset && it.may_be_replicated()).cloned();
            let has_failed = data.error_code == ResponseError::KafkaStorageError.code();
            let counted = located.here().filter(|_| has_failed || !data.records.is_empty());
            budget.bytes = budget.bytes.saturating_sub(stats.used);
            budget.is_first &= stats.used == 0;
            if stats.remote_wait == Some(RemoteWait::Loading) {
                budget.download_bytes = budget.download_bytes.saturating_sub(remote::download_bytes(request));
            }
            reads.push(PartitionRead {
                key: request.key.clone(),
                data,
                exists,
                unconfirmed,
                traffic: counted.map(|it| it.traffic().clone()),
                stats,
            });
        }
        reads
    }

    fn read_partition(
        &self,
        node: &Node,
        partition: &Arc<Partition>,
        request: &PartitionRequest,
        budget: Budget,
        wakeup: Option<&Arc<Notify>>,
        stats: &mut ReadStats,
    ) -> FetchPartition {
        let index = request.key.partition;
        let reader = partition.reader();
        // Only in Fetch does Kafka treat every negative epoch as "no epoch".
        let claimed = request.current_leader_epoch.max(-1);
        let (checked, is_follower) = match check_current_epoch(partition, claimed) {
            Err(ResponseError::NotLeaderOrFollower) if self.selector.allows_follower => {
                (check_follower_epoch(partition, claimed), true)
            }
            checked => (checked, false),
        };
        let epoch = match checked {
            Ok(epoch) => epoch,
            Err(error) => return partition_error(index, error),
        };
        if self.from_replica {
            // Weir replicates through Raft, so the sender cannot be a replica of this partition.
            return partition_error(index, ResponseError::NotLeaderOrFollower);
        }
        // Check for corruption first, so that its offset is not reported as the end of the log.
        if reader.check_damage(request.fetch_offset).is_err() {
            return partition_error(index, ResponseError::KafkaStorageError);
        }
        let visible = Visible::of(reader);
        let limit = visible.end(self.isolation);
        let mut data = FetchPartition::error(index, 0);
        data.high_watermark = visible.committed.offset;
        data.last_stable_offset = visible.stable.offset;
        let start = partition.log_start_offset();
        data.log_start_offset = start;
        data.aborted_transactions = (self.isolation == Isolation::Committed).then(Vec::new);
        let in_range = (start..=visible.committed.offset).contains(&request.fetch_offset);
        if is_follower && !in_range {
            // Only the leader can tell whether the offset is out of range.
            return partition_error(index, ResponseError::OffsetNotAvailable);
        }
        if !is_follower
            && in_range
            && let Some(replica) = self.selector.select_follower(node, partition, request.fetch_offset)
        {
            data.preferred_read_replica = replica;
            return data;
        }
        if !is_follower && self.header.api_version >= DIVERGING_EPOCH_VERSION && request.last_fetched_epoch >= 0 {
            // The current epoch may have no batch yet.
            let (known, end) = if request.last_fetched_epoch == epoch {
                (epoch, reader.end_offset())
            } else {
                remote_epochs::end_of_epoch(node, partition, request.last_fetched_epoch)
            };
            if known < 0 || end < 0 || request.fetch_offset < start {
                return partition_error(index, ResponseError::OffsetOutOfRange);
            }
            if known < request.last_fetched_epoch || end < request.fetch_offset {
                data.diverging_epoch = Some(EpochEndOffset {
                    epoch: known,
                    end_offset: end,
                });
                data.aborted_transactions = None;
                return data;
            }
        }
        if request.fetch_offset < start {
            return partition_error(index, ResponseError::OffsetOutOfRange);
        }
        if request.fetch_offset == limit.offset {
            return data;
        }
        let (max, is_first) = (budget.bytes.min(request.max_bytes.max(0) as u64), budget.is_first);
        let is_remote = request.fetch_offset < partition.first_local_read();
        if is_remote && (budget.download_bytes == 0 || (max == 0 && !is_first)) {
            return data;
        }
        let waker = wakeup.filter(|_| is_remote).map(remote::waker);
        let waker = waker.as_ref().unwrap_or(Waker::noop());
        let fetched = match node.fetch_tiered(partition, request.fetch_offset, (limit, self.isolation), max, waker) {
            Ok(TieredRead::Local(fetched)) => Ok(fetched),
            Err(ReadError::Log(error)) => Err(error),
            Ok(TieredRead::Remote(batches)) => return remote::with_batches(data, batches, (max, is_first), stats),
            Ok(TieredRead::Pending) => {
                stats.remote_wait = Some(RemoteWait::Loading);
                // Keep returning the error while remote reads fail: an empty response between two errors would restart
                // the client's timeout.
                return match node.is_remote_read_failing(partition) {
                    true => partition_error(index, ResponseError::KafkaStorageError),
                    false => data,
                };
            }
            Err(ReadError::Remote(_)) => {
                stats.remote_wait = Some(RemoteWait::Failed);
                return partition_error(index, ResponseError::KafkaStorageError);
            }
        };
        match fetched {
            Ok(None) if request.fetch_offset > visible.committed.offset && partition.out_of_service().is_some() => {
                // An offline partition never commits the records above its high watermark.
                partition_error(index, ResponseError::KafkaStorageError)
            }
            Ok(Some(fetched)) => {
                if max == request.max_bytes as u64 {
                    stats.next = NextFetch::after(&fetched, partition, max);
                }
                let (records, slice, available) = (fetched.record_count(), fetched.slice, fetched.available);
                stats.available = available.min(request.max_bytes.max(0) as u64);
                stats.is_old_segment = fetched.is_older;
                if slice.len <= max || is_first {
                    stats.records = records;
                    stats.used = slice.len.max(available.min(max));
                    if let Some(list) = &mut data.aborted_transactions {
                        list.extend(fetched.aborted.iter().map(|aborted| AbortedTransaction {
                            producer_id: aborted.producer_id,
                            first_offset: aborted.first_offset,
                        }));
                    }
                    let is_in_memory = slice.position >= slice.file.buffered_from();
                    data.records = vec![Part::File {
                        file: if is_in_memory {
                            slice.file
                        } else {
                            reader.watched(slice.file)
                        },
                        position: slice.position,
                        len: slice.len,
                    }];
                } else if max > 0 {
                    // The next batch does not fit. Kafka sends null aborted transactions in this case.
                    data.aborted_transactions = None;
                }
                data
            }
            Ok(None) => data,
            // A new leader is still establishing its high watermark, so do not reset the consumer yet.
            Err(LogError::OutOfRange { .. }) if request.fetch_offset >= start && is_new_leader(partition) => data,
            Err(error) => {
                let code = errors::of_log(&error);
                // Disk errors that the reader has recorded are logged once, elsewhere.
                if code == ResponseError::KafkaStorageError
                    && reader.refused().is_none()
                    && let Some(repeated) = node.allow_log("a fetch", &error)
                {
                    tracing::warn!(%partition, %error, repeated, "fetch failed");
                }
                partition_error(index, code)
            }
        }
    }
}
