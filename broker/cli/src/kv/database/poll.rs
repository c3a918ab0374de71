//! `weir kv import --follow`: poll after poll, the rows that a column says may have changed; of these, those that have are written.
//!
//! Nothing outlasts the process. It begins by comparing all rows of both sides, so a new start also finds what the last one has missed.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use client::Cluster;
use databases::{PollRange, Source, Watermarks};
use files::{Rows, Spool, has_schemas};
use tokio::time::{Instant, sleep};

use super::export::take;
use super::import::{Import, wanted};
use super::retry::{AttemptError, Retryable};
use super::tell;
use crate::kv::transfer::log::Log;
use crate::kv::transfer::{beside, counted, memory};

pub(super) struct Poller<'p> {
    import: &'p Import<'p>,
    column: &'p str,
    every: Duration,
    overlap: Duration,
    begun: Instant,
    marks: Watermarks,
    /// What the last poll has read, unless it has failed while it wrote.
    last: Option<Rows>,
    /// The id of the topic that the marks are for.
    topic_id: Option<String>,
    /// Rows that were last said to be in Weir alone.
    missing: u64,
}

impl Retryable for Poller<'_> {
    async fn attempt(&mut self, has_worked: &mut bool) -> Result<Infallible, AttemptError> {
        let (cluster, theirs) = (self.import.cluster.connect().await?, self.import.theirs);
        let mut source = Source::open(theirs).await?;
        loop {
            let written = self.poll(&cluster, &mut source).await?;
            if !std::mem::replace(has_worked, true) {
                let (name, column, overlap) = (self.import.name, self.column, self.overlap);
                tell(format_args!(
                    "imported {} into {name}, now following {theirs} by column {column:?}\n  this misses deletions, updates that do \
                     not change that column, and transactions longer than {overlap:?} (--overlap)",
                    counted(written, "row")
                ));
            }
            sleep(self.every).await;
        }
    }
}

impl<'p> Poller<'p> {
    pub(super) fn new(import: &'p Import<'p>, column: &'p str, every: Duration, overlap: Duration) -> Self {
        Poller {
            import,
            column,
            every,
            overlap,
            begun: Instant::now(),
            marks: Watermarks::new(overlap),
            last: None,
            topic_id: None,
            missing: 0,
        }
    }

    /// Says how many rows it has written.
    async fn poll(&mut self, cluster: &Arc<Cluster>, source: &mut Source) -> Result<u64, AttemptError> {
        let import = self.import;
        let existing = Log::find(cluster, import.name).await?;
        let id = existing.as_ref().map(|log| log.topic.id.to_string());
        if self.topic_id.is_some() && self.topic_id != id {
            return Err(AttemptError::wrong(format!(
                "{} was deleted: restart the import to reload it",
                import.name
            )));
        }
        let begun = self.begun.elapsed();
        let (reach, reading) = (self.marks.reach(begun), (import.reading)(existing.as_ref())?);
        if has_schemas(wanted(&reading)) {
            return Err(AttemptError::wrong(format!(
                "{} has kv.value=schema, which --follow does not support: omit --follow and --changed to import once",
                import.name
            )));
        }
        let (mark, read) = source.poll(self.column, &reach, reading).await?;
        let (seen, mut rows) = (self.begun.elapsed(), read.spool.finish()?);
        let old = match (self.last.take(), &existing) {
            (Some(last), _) if reach != PollRange::All => last,
            (_, Some(log)) if rows.count() > 0 => take(log, import.cluster).await?.0,
            _ => Spool::new(&std::env::temp_dir(), 0)?.finish()?,
        };
        let is_whole = reach == PollRange::All;
        if is_whole {
            import.tell_of_repeats(read.count, &rows);
        }
        let compared = beside(move || {
            let (mut old, folder) = (old, std::env::temp_dir());
            let missing = is_whole.then(|| databases::count_missing(&mut rows, &mut old, &folder));
            let changed = databases::changed(&mut rows, &mut old, &folder)?;
            Ok::<_, files::Error>((rows, changed, missing.transpose()?))
        });
        let (rows, changed, missing) = compared.await?;
        if let Some(missing) = missing.filter(|missing| *missing > std::mem::replace(&mut self.missing, *missing)) {
            let (name, rows) = (import.name, counted(missing, "row"));
            tell(format_args!(
                "weir: {name} keeps {rows} not present in {}",
                import.theirs
            ));
        }
        let topic = import.topic(cluster, existing.as_ref(), &read.settings).await?;
        let written = match changed.count() {
            0 => 0,
            _ => memory::fill(import.cluster, cluster.clone(), &topic, &read.settings, changed).await?,
        };
        self.marks.polled(begun, seen, mark);
        (self.last, self.topic_id) = (Some(rows), Some(topic.id.to_string()));
        Ok(written)
    }
}
