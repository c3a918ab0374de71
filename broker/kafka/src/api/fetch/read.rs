//! Reads the partitions of a fetch once, within the request's limits.

use std::sync::Arc;
use std::task::Waker;

use kafka_protocol::error::ResponseError;
use node::tiering::{ReadError, TieredRead};
use node::{Isolation, Node, Partition, Visible};
use storage::log::LogError;
use tokio::sync::Notify;
use weir_coordinator::error_codes as errors;
use weir_wire::Part;
use weir_wire::fetch_response::{AbortedTransaction, EpochEndOffset, FetchPartition, LeaderIdAndEpoch};

use super::remote::{self, RemoteWait};
use super::{Fetch, PartitionRead, ReadLimit, locate, refused, topic_key};
use crate::api::leader_epoch_check::{check_current_epoch, check_followed_epoch, is_beginning};
use crate::api::partition_lookup::here;
use crate::api::{Context, leader_hints, remote_epochs};
use crate::fetch_session::PartitionRequest;

const LOG_TARGET: &str = "broker::api::fetch";

/// From this version on a client that has an old epoch, or asks the wrong broker, is told the leader (KIP-951).
const LEADERS_FROM: i16 = 16;
/// From this version on an unfit epoch may be answered with where the logs diverge.
const DIVERGENCE_FROM: i16 = 12;

/// What the partitions before one have left of the request's limits.
#[derive(Clone, Copy)]
struct Budget {
    bytes: u64,
    /// No partition has returned a batch yet.
    is_first: bool,
    /// Bytes for which further downloads may be started.
    download_bytes: u64,
}

impl Fetch {
    /// `moved` is notified when a download ends that this starts.
    pub(super) fn read(&self, context: &Context, moved: Option<&Arc<Notify>>) -> Vec<PartitionRead> {
        let locator = context.node.locator();
        let mut budget = Budget {
            bytes: self.limits.max_bytes,
            is_first: true,
            download_bytes: self.limits.max_bytes.max(1),
        };
        let mut found = Vec::with_capacity(self.fetching.asked.len());
        for (place, asked) in self.fetching.asked.iter().enumerate() {
            if let Some(Some(error)) = self.barred.get(place) {
                found.push(PartitionRead {
                    key: asked.key.clone(),
                    answer: FetchPartition::error(asked.key.partition, error.code()),
                    exists: false,
                    reset_by: None,
                    room: ReadLimit::default(),
                });
                continue;
            }
            let located = locate(&locator, &asked.key, self.header.api_version);
            let topic = topic_key(&asked.key, self.header.api_version);
            let partition = here(located, topic);
            let exists = located.exists();
            let mut room = ReadLimit::default();
            let mut answer = match partition {
                Ok(partition) => {
                    let mut answer = self.read_partition(&context.node, partition, asked, budget, moved, &mut room);
                    let failed = ResponseError::KafkaStorageError;
                    if answer.error_code == failed.code() {
                        answer.error_code = errors::unless_deleted(failed, &context.node, partition.id.topic_id).code();
                    }
                    answer
                }
                Err(error) => FetchPartition::error(asked.key.partition, error.code()),
            };
            if !self.by_replica && leader_hints::is_of_leader(answer.error_code) {
                let hint = leader_hints::hint(context, &self.connection, topic, asked.key.partition);
                let hint = hint.filter(|_| self.header.api_version >= LEADERS_FROM);
                answer.current_leader = hint.map(|leader| LeaderIdAndEpoch {
                    leader_id: leader.node_id,
                    leader_epoch: leader.epoch,
                });
            }
            let is_reset = answer.error_code == ResponseError::OffsetOutOfRange.code();
            let reset_by = located.here().filter(|it| is_reset && it.has_company()).cloned();
            budget.bytes = budget.bytes.saturating_sub(room.used);
            budget.is_first &= room.used == 0;
            if room.remote_wait == Some(RemoteWait::Loading) {
                budget.download_bytes = budget.download_bytes.saturating_sub(remote::download_bytes(asked));
            }
            found.push(PartitionRead {
                key: asked.key.clone(),
                answer,
                exists,
                reset_by,
                room,
            });
        }
        found
    }

    fn read_partition(
        &self,
        node: &Node,
        partition: &Partition,
        asked: &PartitionRequest,
        budget: Budget,
        moved: Option<&Arc<Notify>>,
        room: &mut ReadLimit,
    ) -> FetchPartition {
        let index = asked.key.partition;
        let reader = partition.reader();
        // Kafka takes any negative epoch for none here, and only here.
        let claimed = asked.current_leader_epoch.max(-1);
        let (checked, follows) = match check_current_epoch(partition, claimed) {
            Err(ResponseError::NotLeaderOrFollower) if self.selector.may_follow => {
                (check_followed_epoch(partition, claimed), true)
            }
            checked => (checked, false),
        };
        let epoch = match checked {
            Ok(epoch) => epoch,
            Err(error) => return refused(index, error),
        };
        if self.by_replica {
            // Replicas here follow by Raft: no partition has any that asks.
            return refused(index, ResponseError::NotLeaderOrFollower);
        }
        // Before all that is told of the log's end: it is not where the damage begins.
        if reader.check_damage(asked.fetch_offset).is_err() {
            return refused(index, ResponseError::KafkaStorageError);
        }
        let visible = Visible::of(reader);
        let limit = visible.end(self.isolation);
        let mut answer = FetchPartition::error(index, 0);
        answer.high_watermark = visible.committed.offset;
        answer.last_stable_offset = visible.stable.offset;
        let start = partition.log_start_offset();
        answer.log_start_offset = start;
        answer.aborted_transactions = (self.isolation == Isolation::Committed).then(Vec::new);
        let is_there = (start..=visible.committed.offset).contains(&asked.fetch_offset);
        if follows && !is_there {
            // The leader knows whether there is such an offset.
            return refused(index, ResponseError::OffsetNotAvailable);
        }
        if !follows
            && is_there
            && let Some(replica) = self.selector.replica(node, partition, asked.fetch_offset)
        {
            answer.preferred_read_replica = replica;
            return answer;
        }
        if !follows && self.header.api_version >= DIVERGENCE_FROM && asked.last_fetched_epoch >= 0 {
            // The current epoch may have no batch yet.
            let (known, end) = if asked.last_fetched_epoch == epoch {
                (epoch, reader.end_offset())
            } else {
                remote_epochs::end_of_epoch(node, partition, asked.last_fetched_epoch)
            };
            if known < 0 || end < 0 || asked.fetch_offset < start {
                return refused(index, ResponseError::OffsetOutOfRange);
            }
            if known < asked.last_fetched_epoch || end < asked.fetch_offset {
                answer.diverging_epoch = Some(EpochEndOffset {
                    epoch: known,
                    end_offset: end,
                });
                answer.aborted_transactions = None;
                return answer;
            }
        }
        if asked.fetch_offset < start {
            return refused(index, ResponseError::OffsetOutOfRange);
        }
        let (max, is_first) = (budget.bytes.min(asked.max_bytes.max(0) as u64), budget.is_first);
        let is_remote = asked.fetch_offset < partition.first_local_read();
        if is_remote && (budget.download_bytes == 0 || (max == 0 && !is_first)) {
            return answer;
        }
        let waker = moved.filter(|_| is_remote).map(remote::waker);
        let waker = waker.as_ref().unwrap_or(Waker::noop());
        let fetched = match node.fetch_tiered(partition, asked.fetch_offset, (limit, self.isolation), max, waker) {
            Ok(TieredRead::Local(fetched)) => Ok(fetched),
            Err(ReadError::Log(error)) => Err(error),
            Ok(TieredRead::Remote(batches)) => return remote::with_batches(answer, batches, (max, is_first), room),
            Ok(TieredRead::Pending) => {
                room.remote_wait = Some(RemoteWait::Loading);
                // An empty answer between two failures would restart a client's timeout.
                return match node.is_remote_read_failing(partition) {
                    true => refused(index, ResponseError::KafkaStorageError),
                    false => answer,
                };
            }
            Err(ReadError::Remote(_)) => {
                room.remote_wait = Some(RemoteWait::Failed);
                return refused(index, ResponseError::KafkaStorageError);
            }
        };
        match fetched {
            Ok(None) if asked.fetch_offset > visible.committed.offset && partition.out_of_service().is_some() => {
                // What was written there is never committed.
                refused(index, ResponseError::KafkaStorageError)
            }
            Ok(Some(fetched)) => {
                let (slice, available) = (fetched.slice, fetched.available);
                room.there = available.min(asked.max_bytes.max(0) as u64);
                room.is_older = fetched.is_older;
                if slice.len <= max || is_first {
                    room.used = slice.len.max(available.min(max));
                    if let Some(told) = &mut answer.aborted_transactions {
                        told.extend(fetched.aborted.iter().map(|aborted| AbortedTransaction {
                            producer_id: aborted.producer_id,
                            first_offset: aborted.first_offset,
                        }));
                    }
                    answer.records = vec![Part::File {
                        file: reader.watched(slice.file),
                        position: slice.position,
                        len: slice.len,
                    }];
                } else if max > 0 {
                    // There is a batch, and not enough room for it: then Kafka says nothing of transactions either.
                    answer.aborted_transactions = None;
                }
                answer
            }
            Ok(None) => answer,
            // What is committed is only being found out: to reset a consumer would be rash.
            Err(LogError::OutOfRange { .. }) if asked.fetch_offset >= start && is_beginning(partition) => answer,
            Err(error) => {
                let code = errors::of_log(&error);
                // What the disk refuses is noted, and told once.
                if code == ResponseError::KafkaStorageError
                    && reader.refused().is_none()
                    && let Some(repeated) = node.may_say("a fetch", &error)
                {
                    tracing::warn!(target: LOG_TARGET, %partition, %error, repeated, "fetch failed");
                }
                refused(index, code)
            }
        }
    }
}
