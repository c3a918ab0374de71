//! `weir kv export --follow`: each round writes the records after the stored position to the database, together with
//! the new position.
//!
//! Invariant: the database table always reflects the log up to its stored offsets. After a failure, only that position
//! is trusted.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use client::admin::OffsetSpec;
use databases::{Extent, Position, Sink, TableAddress};
use files::{Origin, Spool, has_schemas};
use tokio::time::{Instant, sleep};

use super::export::{DatabaseExportArgs, complete_rows, read_rows};
use super::retry::{AttemptError, Retryable};
use crate::cluster_args::ClusterArgs;
use crate::kv::export;
use crate::kv::transfer::log::{self, Log};
use crate::kv::transfer::now_ms;
use crate::output::print_stderr;

/// How often the end offsets are polled. Records that arrive in between share a transaction.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A round runs this often even without new records, to refresh the position's timestamp and detect a lost connection.
const IDLE_INTERVAL: Duration = Duration::from_secs(30);
/// How long a new leader may report an end offset below one that was already read.
const STALE_END_TIMEOUT: Duration = Duration::from_secs(10);
/// Limits the set of printed notes, which suppresses duplicates.
const MAX_REMEMBERED_NOTES: usize = 10_000;

pub(super) struct Follower<'f> {
    pub(super) args: &'f DatabaseExportArgs,
    pub(super) cluster: &'f ClusterArgs,
    pub(super) name: &'f str,
    pub(super) target: &'f TableAddress,
    pub(super) allow_skipped: bool,
    pub(super) printed: BTreeSet<String>,
}

enum RoundResult {
    Advanced(Position),
    /// The reason why the log does not continue from the stored position.
    CannotResume(String),
}

impl Retryable for Follower<'_> {
    async fn attempt(&mut self, progressed: &mut bool) -> Result<Infallible, AttemptError> {
        let log = export::open_table(&self.cluster.connect().await?, self.name).await?;
        if has_schemas(&log.settings) {
            return Err(AttemptError::fatal(format!(
                "{} has kv.value=schema, which --follow does not support: omit --follow to export it once",
                self.name
            )));
        }
        let mut sink = Sink::open(self.target).await?;
        let mut position = self.start_position(&log, &mut sink).await?;
        loop {
            position = match self.export_changes(&log, &mut sink, &position).await? {
                RoundResult::Advanced(position) => position,
                RoundResult::CannotResume(why) if self.args.replace => {
                    print_stderr(format_args!("weir: {}: {why}; reloading it", self.target));
                    let snapshot = read_rows(&log, self.cluster, self.allow_skipped).await?;
                    require_position(
                        self.args
                            .write_snapshot(&mut sink, self.target, snapshot, Some(position))
                            .await?,
                    )?
                }
                RoundResult::CannotResume(why) => {
                    return Err(AttemptError::fatal(format!(
                        "{why}\n  add --replace to empty and reload it"
                    )));
                }
            };
            if !std::mem::replace(progressed, true) {
                let offsets = log::format_offsets(&position.offsets);
                print_stderr(format_args!(
                    "{} is following {} from offsets {offsets}",
                    self.target, self.name
                ));
            }
            let deadline = Instant::now() + IDLE_INTERVAL;
            sleep(POLL_INTERVAL).await;
            while Instant::now() < deadline && log.offsets(OffsetSpec::Latest).await? == position.offsets {
                sleep(POLL_INTERVAL).await;
            }
        }
    }
}

impl Follower<'_> {
    /// Returns the position to resume from. If the table has no position or no rows, loads a snapshot first.
    async fn start_position(&mut self, log: &Log, sink: &mut Sink) -> Result<Position, AttemptError> {
        loop {
            let (stored, has_rows) = (sink.position().await?, sink.has_rows().await?);
            if let (Some(position), Some(true)) = (&stored, has_rows) {
                return Ok(position.clone());
            }
            let snapshot = read_rows(log, self.cluster, self.allow_skipped).await?;
            if has_rows.is_some() || snapshot.0.count() > 0 {
                return require_position(self.args.write_snapshot(sink, self.target, snapshot, stored).await?);
            }
            self.print_once(format!(
                "the table will be created when {} has a row to derive the columns from",
                self.name
            ));
            sleep(5 * POLL_INTERVAL).await;
        }
    }

    async fn export_changes(
        &mut self,
        log: &Log,
        sink: &mut Sink,
        before: &Position,
    ) -> Result<RoundResult, AttemptError> {
        if let Some(why) = self.resume_blocker(log, before).await? {
            return Ok(RoundResult::CannotResume(why));
        }
        let log_id = match log.next_log_id(&before.topic_id, &before.offsets).await? {
            Ok(log_id) => log_id,
            Err(lost) => return Ok(RoundResult::CannotResume(lost)),
        };
        let mut spool = Spool::of_changes(&std::env::temp_dir(), now_ms())?;
        let reached = log.read_to_end(before.offsets.clone(), &mut spool).await?;
        if log.may_have_lost_tombstones(&reached, before.as_of_ms) {
            return Ok(RoundResult::CannotResume(format!(
                "the export was paused for longer than {} keeps tombstones (delete.retention.ms), and the log has been compacted since",
                self.name
            )));
        }
        let origin = Origin {
            table: before.topic.clone(),
            topic_id: log_id,
            taken_ms: reached.taken_ms,
            offsets: reached.offsets,
            settings: log.current_settings().await?,
        };
        let options = self
            .args
            .write_options(&origin, Extent::Changes, Some(before.clone()))?;
        let rows = complete_rows(log, spool, self.allow_skipped).await?;
        let written = sink.write(rows, options).await?;
        written.notes.into_iter().for_each(|note| self.print_once(note));
        require_position(written.position).map(RoundResult::Advanced)
    }

    /// Returns the reason, if the log cannot be resumed from `position`.
    async fn resume_blocker(&self, log: &Log, position: &Position) -> Result<Option<String>, AttemptError> {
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
        let (starts, deadline) = (
            log.offsets(OffsetSpec::Earliest).await?,
            Instant::now() + STALE_END_TIMEOUT,
        );
        let is_up_to = |low: &[i64], high: &[i64]| low.iter().zip(high).all(|(low, high)| low <= high);
        while is_up_to(&starts, from) && Instant::now() < deadline {
            if is_up_to(from, &log.offsets(OffsetSpec::Latest).await?) {
                return Ok(None);
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(Some(format!(
            "it is at offsets {}, which {name} does not have",
            log::format_offsets(from)
        )))
    }

    fn print_once(&mut self, note: String) {
        if self.printed.len() >= MAX_REMEMBERED_NOTES {
            self.printed.clear();
        }
        if !self.printed.contains(&note) {
            print_stderr(format_args!("weir: {}: {note}", self.target));
            self.printed.insert(note);
        }
    }
}

/// Unwraps the position that a database write returned. With `--follow`, every write stores one.
fn require_position(position: Option<Position>) -> Result<Position, AttemptError> {
    position.ok_or(AttemptError::Database(databases::Error::Overtaken))
}
