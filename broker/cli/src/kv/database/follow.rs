//! `weir kv export --follow`: round after round, what a log has behind a table's position is written there with the next position.
//!
//! Invariant: the table is at all times the log as it was before those offsets. Nothing but its position is trusted after a failure.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use client::admin::OffsetSpec;
use databases::{Extent, Position, Sink, TableAddress};
use files::{Origin, Spool, has_schemas};
use tokio::time::{Instant, sleep};

use super::export::{ToDatabase, take};
use super::retry::{AttemptError, Retryable};
use super::tell;
use crate::cluster_args::ClusterArgs;
use crate::kv::export;
use crate::kv::transfer::log::{self, Log};
use crate::kv::transfer::{beside, now_ms};

/// Between two looks at the log's ends. What comes meanwhile shares a transaction.
const PAUSE: Duration = Duration::from_millis(100);
/// After so long without a record a round is made all the same: it renews the position's time, and finds a side that is gone.
const QUIET: Duration = Duration::from_secs(30);
/// For so long a new leader may tell an end that lies before one which was read.
const BEHIND: Duration = Duration::from_secs(10);
/// So many notices are remembered, in order to print each once.
const MAX_NOTES: usize = 10_000;

pub(super) struct Follower<'f> {
    args: &'f ToDatabase,
    cluster: &'f ClusterArgs,
    name: &'f str,
    theirs: &'f TableAddress,
    told: BTreeSet<String>,
}

/// How a round ends.
enum Round {
    At(Position),
    /// The log does not go on from the position, for this reason.
    Lost(String),
}

impl Retryable for Follower<'_> {
    async fn attempt(&mut self, has_worked: &mut bool) -> Result<Infallible, AttemptError> {
        let log = export::table(&self.cluster.connect().await?, self.name).await?;
        if has_schemas(&log.settings) {
            return Err(AttemptError::wrong(format!(
                "{} has kv.value=schema, which --follow does not support: omit --follow to export it once",
                self.name
            )));
        }
        let mut sink = Sink::open(self.theirs).await?;
        let mut position = self.begin(&log, &mut sink).await?;
        loop {
            position = match self.round(&log, &mut sink, &position).await? {
                Round::At(position) => position,
                Round::Lost(why) if self.args.replace => {
                    tell(format_args!("weir: {}: {why}; reloading it", self.theirs));
                    let taken = take(&log, self.cluster).await?;
                    kept(
                        self.args
                            .fill(&mut sink, self.theirs, &log, taken, Some(position))
                            .await?,
                    )?
                }
                Round::Lost(why) => {
                    return Err(AttemptError::wrong(format!(
                        "{why}\n  add --replace to empty and reload it"
                    )));
                }
            };
            if !std::mem::replace(has_worked, true) {
                let offsets = log::shown(&position.offsets);
                tell(format_args!(
                    "{} is following {} from offsets {offsets}",
                    self.theirs, self.name
                ));
            }
            let end = Instant::now() + QUIET;
            sleep(PAUSE).await;
            while Instant::now() < end && log.offsets(OffsetSpec::Latest).await? == position.offsets {
                sleep(PAUSE).await;
            }
        }
    }
}

impl<'f> Follower<'f> {
    pub(super) fn new(args: &'f ToDatabase, cluster: &'f ClusterArgs, name: &'f str, theirs: &'f TableAddress) -> Self {
        Follower {
            args,
            cluster,
            name,
            theirs,
            told: BTreeSet::new(),
        }
    }

    /// The position to go on from. A table without one, or without rows, is filled first.
    async fn begin(&mut self, log: &Log, sink: &mut Sink) -> Result<Position, AttemptError> {
        loop {
            let (stored, has_rows) = (sink.position().await?, sink.has_rows().await?);
            match (&stored, has_rows) {
                (Some(position), Some(true)) => return Ok(position.clone()),
                (None, Some(true)) if !self.args.replace => {
                    self.note(
                        "the table already has rows; those with other keys are kept unless you add --replace"
                            .to_owned(),
                    );
                }
                _ => {}
            }
            let taken = take(log, self.cluster).await?;
            if has_rows.is_some() || taken.0.count() > 0 {
                return kept(self.args.fill(sink, self.theirs, log, taken, stored).await?);
            }
            self.note(format!(
                "the table will be created when {} has a row to derive the columns from",
                self.name
            ));
            sleep(5 * PAUSE).await;
        }
    }

    async fn round(&mut self, log: &Log, sink: &mut Sink, before: &Position) -> Result<Round, AttemptError> {
        if let Some(why) = self.obstacle(log, before).await? {
            return Ok(Round::Lost(why));
        }
        let log_id = match log.next_log_id(&before.topic_id, &before.offsets).await? {
            Ok(log_id) => log_id,
            Err(lost) => return Ok(Round::Lost(lost)),
        };
        let mut spool = Spool::of_changes(&std::env::temp_dir(), now_ms())?;
        let reached = log.read_to_end(before.offsets.clone(), &mut spool).await?;
        if log.lost_deletions(&reached, before.as_of_ms).is_some() {
            return Ok(Round::Lost(format!(
                "the export was paused for longer than {} keeps tombstones (delete.retention.ms), and the log has been compacted since",
                self.name
            )));
        }
        let origin = Origin {
            table: before.topic.clone(),
            topic_id: log_id,
            taken_ms: reached.taken_ms,
            offsets: reached.offsets,
            settings: log.settings.clone(),
        };
        let writing = self.args.writing(&origin, Extent::Changes, Some(before.clone()))?;
        let written = sink.write(beside(move || spool.finish()).await?, writing).await?;
        written.notes.into_iter().for_each(|note| self.note(note));
        kept(written.position).map(Round::At)
    }

    /// Why this log cannot be read on from a position.
    async fn obstacle(&self, log: &Log, position: &Position) -> Result<Option<String>, AttemptError> {
        let (name, from) = (self.name, &position.offsets);
        if position.topic != name {
            return Ok(Some(format!(
                "it follows a different table, {}",
                position.topic.escape_debug()
            )));
        }
        if !log.topic.has_log_id(&position.topic_id) || from.len() != log.topic.partitions.len() {
            return Ok(Some(format!(
                "it followed a different {name}, which was deleted or is in another cluster"
            )));
        }
        let (begins, end) = (log.offsets(OffsetSpec::Earliest).await?, Instant::now() + BEHIND);
        let is_up_to = |low: &[i64], high: &[i64]| low.iter().zip(high).all(|(low, high)| low <= high);
        while is_up_to(&begins, from) && Instant::now() < end {
            if is_up_to(from, &log.offsets(OffsetSpec::Latest).await?) {
                return Ok(None);
            }
            sleep(PAUSE).await;
        }
        Ok(Some(format!(
            "it is at offsets {}, which {name} does not have",
            log::shown(from)
        )))
    }

    fn note(&mut self, note: String) {
        if self.told.len() >= MAX_NOTES {
            self.told.clear();
        }
        if !self.told.contains(&note) {
            tell(format_args!("weir: {}: {note}", self.theirs));
            self.told.insert(note);
        }
    }
}

/// A follower's writes all have a position.
fn kept(position: Option<Position>) -> Result<Position, AttemptError> {
    position.ok_or(AttemptError::Database(databases::Error::Overtaken))
}
