//! Runs a [`LossCheck`] before a topic becomes a table or gets a shorter TTL. It reads the topic as a consumer, because the
//! partitions may be on other nodes.
//!
//! Invariant: a change passes only after all records that existed when its last request arrived were checked, or if the request
//! accepts the loss. A check that outlasts its request continues when the request is repeated.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use client::ClientError;
use client::admin::OffsetSpec;
use client::consume::{Consumer, FetchOptions, Position};
use node::Node;
use node::metadata::image::{Overrides, ResourceType};
use parking_lot::Mutex;
use tables::{LossCheck, take_accept_loss};
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout_at};
use uuid::Uuid;

use crate::internal_client::InternalClient;

/// How long one request reads; well within an admin client's default timeout of 30 s.
const READ_TIME_LIMIT: Duration = Duration::from_secs(10);
/// The number of unfinished checks that are kept. Each takes up to 15 MB.
const MAX_UNFINISHED: usize = 2;
/// An unfinished check starts over after this time, because it has judged TTLs by the time of its start.
const MAX_PAUSE: Duration = Duration::from_secs(300);

/// The unfinished checks, oldest first.
static UNFINISHED: Mutex<Vec<Progress>> = Mutex::new(Vec::new());

/// Why a change is refused.
#[derive(Debug, thiserror::Error)]
pub enum CheckError {
    /// The change would hide or delete rows, or the topic cannot be read.
    #[error("{}", LossCheck::refusal(.0))]
    Loss(String),
    #[error(
        "the check of the records of {topic} is not finished ({left} offsets are left): repeat the request to continue it"
    )]
    Unfinished { topic: String, left: i64 },
}

/// Identifies a change: the topic's id, and its overrides before and after.
type ChangeKey = (Uuid, Overrides, Overrides);

struct Progress {
    change: ChangeKey,
    check: LossCheck,
    /// The next offset of each partition.
    next: Vec<i64>,
    paused_at: Instant,
}

/// The deadline for the checks of a request that has just arrived.
pub fn deadline() -> Instant {
    Instant::now() + READ_TIME_LIMIT
}

/// Checks a change of a topic's overrides to `settings`, which may include [`tables::ACCEPT_LOSS`]. Returns a setting to add.
pub async fn check(
    (node, client): (&Node, Option<&Arc<InternalClient>>),
    topic: &str,
    mut settings: Overrides,
    deadline: Instant,
) -> Result<Option<(&'static str, String)>, CheckError> {
    let accepts_loss = take_accept_loss(&mut settings);
    let progress = Progress::start_or_resume(node, topic, settings);
    let Some(progress) = progress.filter(|it| !accepts_loss || it.check.chooses_partitioner()) else {
        return Ok(None);
    };
    let (client, name, runtime) = (client.cloned(), topic.to_owned(), Handle::current());
    // The client's futures are not `Send`.
    let read = tokio::task::spawn_blocking(move || {
        let client = client.ok_or("the broker is starting")?;
        let read = runtime.block_on(progress.read(&client, &name, deadline));
        read.map_err(|error| error.to_string())
    });
    let topic = topic.to_owned();
    match read.await.unwrap_or_else(|error| Err(error.to_string())) {
        Ok(Ok(check)) => match check.loss().filter(|_| !accepts_loss) {
            Some(loss) => Err(CheckError::Loss(loss)),
            None => Ok(check.added_setting()),
        },
        Ok(Err(left)) => Err(CheckError::Unfinished { topic, left }),
        Err(_) if accepts_loss => Ok(None),
        Err(reason) => Err(CheckError::Loss(format!(
            "cannot check whether the change hides or deletes rows of {topic}: {reason}"
        ))),
    }
}

impl Progress {
    /// `None` if the change needs no check.
    fn start_or_resume(node: &Node, topic: &str, settings: Overrides) -> Option<Self> {
        let image = node.image();
        let check = LossCheck::new(&image, topic, &settings, node.clock().wall_ms())?;
        let current = image.overrides(ResourceType::Topic, topic).clone();
        let change = (image.topic(topic)?.id, current, settings);
        let next = vec![0; check.partitions() as usize];
        let mut unfinished = UNFINISHED.lock();
        unfinished.retain(|it| it.paused_at.elapsed() < MAX_PAUSE);
        let is_same = |it: &Progress| it.change == change && it.next.len() == next.len();
        Some(match unfinished.iter().position(is_same) {
            Some(position) => unfinished.remove(position),
            None => Progress {
                change,
                check,
                next,
                paused_at: Instant::now(),
            },
        })
    }

    /// Reads the committed records, then those from the first open transaction on. At the deadline it keeps its progress, and returns
    /// the number of offsets that are left.
    async fn read(
        mut self,
        client: &Arc<InternalClient>,
        topic: &str,
        deadline: Instant,
    ) -> Result<Result<LossCheck, i64>, ClientError> {
        let cluster = client.kafka("weir-table-check", READ_TIME_LIMIT).await?;
        let partitions = self.check.partitions();
        let offsets = async |spec, committed| {
            let specs = Vec::from_iter((0..partitions).map(|index| ((topic.to_owned(), index), spec)));
            let offsets = cluster.offsets(&specs, committed).await?.into_values();
            Ok::<Vec<i64>, ClientError>(offsets.map(|offset| offset.unwrap_or(0)).collect())
        };
        for (next, start) in self.next.iter_mut().zip(offsets(OffsetSpec::Earliest, false).await?) {
            *next = start.max(*next);
        }
        // In this order, a last stable offset is below its high watermark only if a transaction is open.
        let high = offsets(OffsetSpec::Latest, false).await?;
        let stable = offsets(OffsetSpec::Latest, true).await?;
        let reader = Reader {
            cluster: &cluster,
            topic,
            deadline,
        };
        if reader.read(&mut self.check, &mut self.next, &stable, true).await? {
            // Open transactions may end before a repeated request, so their records are not part of the progress.
            let (mut check, mut next) = (self.check.clone(), self.next.clone());
            if reader.read(&mut check, &mut next, &high, false).await? {
                return Ok(Ok(check));
            }
        }
        let left = high.iter().zip(&self.next).map(|(end, next)| (end - next).max(0)).sum();
        self.paused_at = Instant::now();
        let mut unfinished = UNFINISHED.lock();
        if unfinished.len() == MAX_UNFINISHED {
            unfinished.remove(0);
        }
        unfinished.push(self);
        Ok(Err(left))
    }
}

struct Reader<'a> {
    cluster: &'a Arc<client::Cluster>,
    topic: &'a str,
    deadline: Instant,
}

impl Reader<'_> {
    /// Adds each partition's records from `next` up to `ends`, and advances `next`. Returns false if the deadline came first.
    async fn read(
        &self,
        check: &mut LossCheck,
        next: &mut [i64],
        ends: &[i64],
        committed: bool,
    ) -> Result<bool, ClientError> {
        let spans = (0..).zip(next.iter().zip(ends)).filter(|(_, (next, end))| next < end);
        let position = |(index, (&next, &end))| ((self.topic.to_owned(), index), Position { next, end: Some(end) });
        let positions = BTreeMap::from_iter(spans.map(position));
        if positions.is_empty() {
            return Ok(true);
        }
        let options = FetchOptions {
            committed,
            ..FetchOptions::default()
        };
        let mut consumer = Consumer::start(self.cluster.clone(), positions, options);
        while Instant::now() < self.deadline
            && let Ok(chunk) = timeout_at(self.deadline, consumer.next()).await
        {
            let Some(chunk) = chunk? else {
                next.iter_mut()
                    .zip(ends)
                    .for_each(|(next, end)| *next = (*next).max(*end));
                return Ok(true);
            };
            let partition = chunk.partition.1;
            for (record, _) in &chunk.decoded.records {
                check.add(partition, record, committed);
                next[partition as usize] = record.offset + 1;
            }
        }
        Ok(false)
    }
}
