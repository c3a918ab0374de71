//! Runs a [`LossCheck`] before a topic becomes a table, or gets a shorter TTL or stricter columns. It reads the topic as a consumer,
//! because the partitions may be on other nodes.
//!
//! Invariant: a change stays only if all records from before it took effect pass, or if the request accepts the loss. Those that exist
//! when its last request arrives are checked first; a check that outlasts its request continues when the request is repeated. The
//! [`Tail`] is checked after the change, when the table rejects further such records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use client::ClientError;
use client::admin::{ConfigChange, OffsetSpec, Resource};
use client::consume::{Consumer, FetchOptions, Position};
use node::Node;
use node::metadata::image::{Overrides, ResourceType};
use parking_lot::Mutex;
use tables::{ACCEPT_LOSS, LossCheck, take_accept_loss};
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout_at};
use uuid::Uuid;

use crate::internal_client::InternalClient;

const CLIENT_ID: &str = "weir-table-check";
/// How long one request reads; well within an admin client's default timeout of 30 s.
const READ_TIME_LIMIT: Duration = Duration::from_secs(10);
/// How long the check of a tail may take. It has the records of about [`READ_TIME_LIMIT`].
const TAIL_TIME_LIMIT: Duration = Duration::from_secs(120);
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

/// A change that may be made.
#[derive(Default)]
pub struct Passed {
    /// A setting to add to the change.
    pub added: Option<(&'static str, String)>,
    pub tail: Option<Tail>,
}

/// The check of the records that are written between a [`check`] and its change.
pub struct Tail {
    node: Arc<Node>,
    client: Arc<InternalClient>,
    topic: String,
    progress: Progress,
}

/// The deadline for the checks of a request that has just arrived.
pub fn deadline() -> Instant {
    Instant::now() + READ_TIME_LIMIT
}

/// Checks a change of a topic's overrides to `settings`, which may include [`tables::ACCEPT_LOSS`].
pub async fn check(
    (node, client): (&Arc<Node>, Option<&Arc<InternalClient>>),
    topic: &str,
    mut settings: Overrides,
    deadline: Instant,
) -> Result<Passed, CheckError> {
    let accepts_loss = take_accept_loss(&mut settings);
    let progress = Progress::start_or_resume(node, topic, settings);
    let Some(mut progress) = progress.filter(|it| !accepts_loss || it.check.chooses_partitioner()) else {
        return Ok(Passed::default());
    };
    let (client, name) = (client.cloned(), topic.to_owned());
    let read = run_client(async move || {
        let client = client.ok_or("the broker is starting")?;
        let read = progress.read(&client, &name, deadline).await;
        Ok((read.map_err(|error| error.to_string())?, progress, client))
    });
    let topic = topic.to_owned();
    match read.await {
        Ok((Ok(check), mut progress, client)) => {
            if let Some(loss) = check.loss().filter(|_| !accepts_loss) {
                return Err(CheckError::Loss(loss));
            }
            let added = check.added_setting();
            progress
                .change
                .2
                .extend(added.clone().map(|(name, value)| (name.to_owned(), value)));
            let rest = progress.check.into_tail(added.as_ref()).filter(|_| !accepts_loss);
            let (change, next, paused_at) = (progress.change, progress.next, progress.paused_at);
            let tail = rest.map(|check| Tail {
                node: node.clone(),
                client,
                topic,
                progress: Progress {
                    change,
                    check,
                    next,
                    paused_at,
                },
            });
            Ok(Passed { added, tail })
        }
        Ok((Err(left), progress, _)) => {
            progress.pause();
            Err(CheckError::Unfinished { topic, left })
        }
        Err(_) if accepts_loss => Ok(Passed::default()),
        Err(reason) => Err(CheckError::Loss(unreadable(&topic, &reason))),
    }
}

fn unreadable(topic: &str, reason: &str) -> String {
    format!("cannot check whether the change hides or deletes rows of {topic}: {reason}")
}

/// Runs `work` on a blocking thread, because the client's futures are not `Send`.
async fn run_client<T: Send + 'static>(
    work: impl AsyncFnOnce() -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    let runtime = Handle::current();
    let done = tokio::task::spawn_blocking(move || runtime.block_on(work())).await;
    done.unwrap_or_else(|error| Err(error.to_string()))
}

impl Tail {
    /// To be called after the change, even if that has failed, and in a task that is not cancelled. Undoes the change if the remaining
    /// records do not pass.
    pub async fn check(self) -> Result<(), CheckError> {
        run_client(async move || self.check_or_revert().await)
            .await
            .map_err(CheckError::Loss)
    }

    async fn check_or_revert(mut self) -> Result<(), String> {
        let Some(revert) = self.reverting_changes() else {
            return Ok(());
        };
        let (topic, deadline) = (&self.topic, Instant::now() + TAIL_TIME_LIMIT);
        // A consumer gets only committed records.
        for index in 0..self.progress.check.partitions() {
            let partition = self.node.topics().partition(topic, index);
            if let Some(partition) = partition {
                _ = timeout_at(deadline, partition.committed(partition.end())).await;
            }
        }
        let loss = match self.progress.read(&self.client, topic, deadline).await {
            Ok(Ok(check)) => match check.loss() {
                Some(loss) => loss,
                None => return Ok(()),
            },
            Ok(Err(_)) => unreadable(topic, "records arrive faster than they are read"),
            Err(error) => unreadable(topic, &error.to_string()),
        };
        let reverted = async {
            let cluster = self.client.kafka(CLIENT_ID, READ_TIME_LIMIT).await?;
            cluster.alter_configs(&Resource::topic(topic), &revert, false).await
        };
        Err(match reverted.await {
            Ok(()) => LossCheck::reverted(&loss),
            Err(error) => format!("the change was made and cannot be undone ({error}): {loss}"),
        })
    }

    /// The changes that restore the settings from before. `None` if the change has not taken effect.
    fn reverting_changes(&self) -> Option<Vec<ConfigChange>> {
        let (image, (id, before, after)) = (self.node.image(), &self.progress.change);
        image.topic_by_id(*id)?;
        let now = image.overrides(ResourceType::Topic, &self.topic);
        let is_changed = |name: &&String| before.get(*name) != after.get(*name) && before.get(*name) != now.get(*name);
        let names = BTreeSet::from_iter(before.keys().chain(after.keys()).filter(is_changed));
        let restore = |name: &String| match before.get(name) {
            Some(value) => ConfigChange::Set(name.clone(), value.clone()),
            None => ConfigChange::Unset(name.clone()),
        };
        let accept = ConfigChange::Set(ACCEPT_LOSS.to_owned(), "true".to_owned());
        (!names.is_empty()).then(|| names.into_iter().map(restore).chain([accept]).collect())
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

    /// Reads the committed records, then those from the first open transaction on. At the deadline it returns the number
    /// of offsets that are left.
    async fn read(
        &mut self,
        client: &Arc<InternalClient>,
        topic: &str,
        deadline: Instant,
    ) -> Result<Result<LossCheck, i64>, ClientError> {
        let cluster = client.kafka(CLIENT_ID, READ_TIME_LIMIT).await?;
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
        Ok(Err(left))
    }

    /// Keeps the progress for a repeated request.
    fn pause(mut self) {
        self.paused_at = Instant::now();
        let mut unfinished = UNFINISHED.lock();
        if unfinished.len() == MAX_UNFINISHED {
            unfinished.remove(0);
        }
        unfinished.push(self);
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
