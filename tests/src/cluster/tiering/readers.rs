//! Clients that read from leaders and followers and compare the results with the model. A slow or failing store may
//! delay reads, but must not change their results.

use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use node::tiering::{ReadError, TieredRead};
use node::{Isolation, Node, Partition, Visible};
use storage::log::{LogError, TimestampedOffset};
use tiered_storage::RemoteError;

use super::model::{MAX_DECOMPRESSED, Model};
use super::{Log, Tiering};
use crate::cluster::world::World;
use crate::simulation::{Broken, Random, Report};

const READS_MATCH_MODEL: &str =
    "either tier has the committed records and their transactions' outcomes, and none is skipped";
const IN_RANGE: &str = "an offset is out of range exactly if it is below the log start offset";
const BY_TIME: &str = "a lookup by time finds the first such record from the log start offset on";
const NO_RESURRECTION: &str = "across both tiers, no value outlives its tombstone";
const STORE_MATCHES_LOG: &str = "a leader reports no divergence from the correct store";
/// Maximum fetches per consumer and tick.
const FETCHES_PER_TICK: usize = 4;

type LookupResult = Result<Option<TimestampedOffset>, RemoteError>;

/// The clients of one process.
#[derive(Default)]
pub(super) struct Readers {
    consumer: Option<Consumer>,
    lookup: Option<Lookup>,
    /// `Some(false)` while the final read of the whole log is in progress, and `Some(true)` after it.
    pub(super) has_read_all: Option<bool>,
    /// The offsets of the records that the last consumer got.
    pub(super) present: Vec<i64>,
}

struct Consumer {
    position: i64,
    until: i64,
    isolation: Isolation,
    max_bytes: u64,
}

struct Lookup {
    /// `None` looks up the maximum timestamp.
    timestamp: Option<i64>,
    offsets: Range<i64>,
    losses: u64,
    found: Pin<Box<dyn Future<Output = LookupResult>>>,
}

/// A replica and its reference model.
struct Replica<'a> {
    node: &'a Arc<Node>,
    partition: &'a Arc<Partition>,
    model: &'a Model,
}

impl World {
    pub(super) fn read_tiers(&mut self, id: i32) -> Result<(), Broken> {
        let (member, random) = (&mut self.members[id as usize - 1], &mut self.random);
        let (Some(node), Some(process), Some(tiering)) = (&member.node, &mut member.tiering, &mut self.tiering) else {
            return Ok(());
        };
        let partition = node.topics().partition(tiering.plan.topic, 0);
        let Some(partition) = &partition.filter(|it| member.paused_until <= self.now && it.out_of_service().is_none())
        else {
            return Ok(());
        };
        // Skip corrupt disks, since real clients verify checksums. The corruption must be repaired before the final
        // read.
        if member.is_corrupt && process.readers.has_read_all.is_none() {
            return Ok(());
        }
        let in_context = |it: Broken| Broken::new(it.invariant, format!("{partition} of node {id}: {}", it.detail));
        // Draining a write-ahead ring may have advanced the high watermark since the model was last updated.
        let is_known = |model: &Model| partition.reader().high_watermark().offset <= model.end();
        if random.percent(5) {
            let error = node.remote_status(partition).and_then(|it| it.upload_error);
            let may_diverge = tiering.may_diverge || process.mount.needs_restart.load(Relaxed);
            if let Some(error) = error.filter(|it| it.contains("does not match") && !may_diverge) {
                return Err(in_context(Broken::new(STORE_MATCHES_LOG, error)));
            }
            if tiering.logs.get(&partition.id).is_some_and(|it| is_known(&it.model)) {
                tiering.check_both_tiers(partition).map_err(in_context)?;
            }
        }
        let model = tiering.logs.get(&partition.id).map(|it| &it.model);
        let Some(model) = model.filter(|it| is_known(it) && it.has_history_of(partition.reader())) else {
            return Ok(());
        };
        let (replica, readers) = (Replica { node, partition, model }, &mut process.readers);
        readers
            .consume(&replica, random, &mut self.report)
            .map_err(in_context)?;
        readers.look_up(&replica, random, &mut self.report).map_err(in_context)
    }
}

impl Readers {
    /// Begins to read the whole log.
    pub(super) fn read_all(&mut self) {
        (self.consumer, self.has_read_all) = (None, Some(false));
    }

    fn consume(&mut self, replica: &Replica<'_>, random: &mut Random, report: &mut Report) -> Result<(), Broken> {
        let (start, visible) = (replica.partition.log_start_offset(), replica.visible());
        let reads_all = self.has_read_all == Some(false);
        if self.consumer.is_none() && (reads_all || (self.has_read_all.is_none() && random.percent(5))) {
            self.present.clear();
            let position = match random.percent(20) || reads_all {
                true => start - i64::from(start > 0 && !reads_all),
                false => start + random.below((visible.committed.offset - start).max(0) as u64) as i64,
            };
            self.consumer = Some(Consumer {
                position,
                until: if reads_all { i64::MAX } else { position + 40 },
                isolation: match random.percent(30) {
                    true => Isolation::Uncommitted,
                    false => Isolation::Committed,
                },
                max_bytes: if reads_all { 4_000 } else { random.between(1, 1_500) },
            });
        }
        for _ in 0..FETCHES_PER_TICK {
            let Some(consumer) = &mut self.consumer else { break };
            let position = consumer.position;
            if position < consumer.until.min(visible.end(consumer.isolation).offset) {
                consumer.fetch(replica, &mut self.present, report)?;
            } else {
                (self.consumer, self.has_read_all) = (None, self.has_read_all.map(|_| true));
            }
            if self.consumer.as_ref().is_some_and(|it| it.position == position) {
                break;
            }
        }
        Ok(())
    }

    fn look_up(&mut self, replica: &Replica<'_>, random: &mut Random, report: &mut Report) -> Result<(), Broken> {
        if self.lookup.is_none() && random.percent(3) {
            self.lookup = Lookup::begin(replica, random);
        }
        let Some(lookup) = &mut self.lookup else { return Ok(()) };
        let Poll::Ready(found) = lookup.found.as_mut().poll(&mut Context::from_waker(Waker::noop())) else {
            return Ok(());
        };
        let lookup = self.lookup.take().expect("it was just polled");
        match found {
            Ok(found) if lookup.losses == replica.model.losses => {
                report.outcome("lookups by time");
                lookup.check(found, replica.model)
            }
            _ => Ok(()),
        }
    }
}

impl Consumer {
    fn fetch(&mut self, replica: &Replica<'_>, present: &mut Vec<i64>, report: &mut Report) -> Result<(), Broken> {
        let Replica { node, partition, model } = replica;
        let (from, start) = (self.position, partition.log_start_offset());
        let limit = (replica.visible().end(self.isolation), self.isolation);
        let (bytes, aborted) = match node.fetch_tiered(partition, from, limit, self.max_bytes, Waker::noop()) {
            Err(ReadError::Log(LogError::OutOfRange { .. })) if from < start => {
                self.position = start;
                return Ok(());
            }
            Err(ReadError::Log(error @ LogError::OutOfRange { .. })) => {
                return Err(Broken::new(IN_RANGE, error.to_string()));
            }
            Ok(_) if from < start => return Err(Broken::new(IN_RANGE, format!("{from} is read below {start}"))),
            Ok(TieredRead::Remote(batches)) => {
                report.outcome("remote reads");
                (batches.parts.concat(), batches.aborted)
            }
            Ok(TieredRead::Local(Some(fetched))) => (fetched.slice.read().unwrap_or_default(), fetched.aborted),
            Err(ReadError::Remote(_)) => {
                report.outcome("polls with a failed remote read");
                return Ok(());
            }
            Ok(TieredRead::Local(None) | TieredRead::Pending) | Err(_) => return Ok(()),
        };
        let aborted = (self.isolation == Isolation::Committed).then_some(&aborted[..]);
        let next = model.check_copy((from, from), &bytes.into(), aborted, present);
        self.position = next.map_err(|what| Broken::new(READS_MATCH_MODEL, what))?;
        Ok(())
    }
}

impl Lookup {
    /// Starts a lookup by timestamp, as ListOffsets does.
    fn begin(replica: &Replica<'_>, random: &mut Random) -> Option<Self> {
        let (node, partition) = (replica.node.clone(), replica.partition.clone());
        let (reader, limit) = (partition.reader(), replica.visible().committed);
        let offsets = partition.log_start_offset()..limit.offset;
        let near = offsets.start - 10 + random.below((offsets.end - offsets.start).max(0) as u64 + 10) as i64;
        let timestamp = replica.model.timestamp_and_epoch(near).filter(|_| random.percent(80));
        let timestamp = timestamp.map(|(timestamp, _)| timestamp + random.below(2) as i64);
        let local = match timestamp {
            Some(timestamp) => {
                reader.offset_for_timestamp_from(partition.start_offset(), timestamp, limit, MAX_DECOMPRESSED)
            }
            None => reader.max_timestamp_from(partition.start_offset(), limit, MAX_DECOMPRESSED),
        };
        let local = local.ok()?;
        let found = async move {
            let Some(timestamp) = timestamp else {
                return node
                    .max_timestamp_of_tiers(&partition, local, limit, MAX_DECOMPRESSED)
                    .await;
            };
            let remote = node.remote_offset_for_timestamp(&partition, timestamp, limit, MAX_DECOMPRESSED);
            Ok(remote.await?.or(local))
        };
        Some(Lookup {
            timestamp,
            offsets,
            losses: replica.model.losses,
            found: Box::pin(found),
        })
    }

    fn check(&self, found: Option<TimestampedOffset>, model: &Model) -> Result<(), Broken> {
        let is_real = found.is_none_or(|it| {
            self.offsets.contains(&it.offset)
                && model.timestamp_and_epoch(it.offset) == Some((it.timestamp, it.leader_epoch))
                && Some(it.timestamp) >= self.timestamp
        });
        let better = model.required(self.offsets.clone()).find(|it| match self.timestamp {
            Some(timestamp) => it.timestamp >= timestamp && found.is_none_or(|found| it.offset < found.offset),
            None => found.is_none_or(|found| (it.timestamp, -it.offset) > (found.timestamp, -found.offset)),
        });
        if is_real && better.is_none() {
            return Ok(());
        }
        let Lookup { timestamp, offsets, .. } = self;
        let what = format!("{timestamp:?} in {offsets:?} returns {found:?}, but {better:?} is a better match");
        Err(Broken::new(BY_TIME, what))
    }
}

impl Replica<'_> {
    fn visible(&self) -> Visible {
        Visible::of(self.partition.reader())
    }
}

impl Tiering {
    /// Checks what a consumer would get if it read the whole compacted log at this instant. A slower consumer may miss
    /// tombstones.
    fn check_both_tiers(&mut self, partition: &Partition) -> Result<(), Broken> {
        let (start, mut from) = (partition.log_start_offset(), partition.first_local_read());
        let pointer = partition.remote_pointer().filter(|_| start < from);
        let log = self
            .logs
            .get_mut(&partition.id)
            .filter(|it| it.model.policy.is_compacted);
        let (Some(pointer), Some(Log { model, objects, .. })) = (pointer, log) else {
            return Ok(());
        };
        // The objects of an old pointer may be gone.
        let Ok(checked) = objects.check((&self.store, &self.bucket), (partition.id, pointer.manifest), model) else {
            return Ok(());
        };
        let (mut present, limit) = (checked.present, Visible::of(partition.reader()).stable);
        present.retain(|at| (start..from).contains(at));
        while from < limit.offset {
            let fetched = partition.fetch(from, limit, u64::from(u32::MAX)).ok().flatten();
            let Some(bytes) = fetched.and_then(|it| it.slice.read().ok()) else {
                return Ok(());
            };
            let next = model.check_copy((from, from + 1), &Bytes::from(bytes), None, &mut present);
            from = next.map_err(|what| Broken::new(READS_MATCH_MODEL, what))?;
        }
        (model.check_keys(&present, from)).map_err(|what| Broken::new(NO_RESURRECTION, what))
    }
}
