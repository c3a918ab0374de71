//! `weir kv import --follow`: polls for rows that the change column marks as recent, and writes those that differ.
//!
//! No state is persisted. The first poll compares all rows on both sides, so a restart also catches changes that were
//! missed.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use client::Cluster;
use databases::{PollRange, Source, Watermarks};
use files::{Rows, Spool, has_schemas};
use tokio::time::{Instant, sleep};

use super::export::read_rows;
use super::import::Import;
use super::retry::{AttemptError, Retryable};
use crate::kv::transfer::key_matcher::KeyMatcher;
use crate::kv::transfer::log::Log;
use crate::kv::transfer::schema_rows::ImportTable;
use crate::kv::transfer::{memory, plural, run_blocking};
use crate::output::print_stderr;

pub(super) struct Poller<'p> {
    import: &'p Import<'p>,
    column: &'p str,
    interval: Duration,
    overlap: Duration,
    started: Instant,
    watermarks: Watermarks,
    /// The rows of the previous poll; `None` if writing them failed.
    last_rows: Option<Rows>,
    /// The id of the topic that the watermarks apply to.
    topic_id: Option<String>,
    /// The last count of rows that exist only in Weir.
    missing: u64,
    keys: KeyMatcher,
}

impl Retryable for Poller<'_> {
    async fn attempt(&mut self, progressed: &mut bool) -> Result<Infallible, AttemptError> {
        let (cluster, db_table) = (self.import.cluster.connect().await?, self.import.db_table);
        let mut source = Source::open(self.import.db_table).await?;
        loop {
            let written = self.poll(&cluster, &mut source).await?;
            if !std::mem::replace(progressed, true) {
                let (name, column, overlap) = (self.import.name, self.column, self.overlap);
                print_stderr(format_args!(
                    "imported {} into {name}, now following {db_table} by column {column:?}\n  this misses deletions, updates that do \
                     not change that column, and transactions longer than {overlap:?} (--overlap)",
                    plural(written, "row")
                ));
            }
            sleep(self.interval).await;
        }
    }
}

impl<'p> Poller<'p> {
    pub(super) fn new(import: &'p Import<'p>, column: &'p str, interval: Duration, overlap: Duration) -> Self {
        Poller {
            import,
            column,
            interval,
            overlap,
            started: Instant::now(),
            watermarks: Watermarks::new(overlap),
            last_rows: None,
            topic_id: None,
            missing: 0,
            keys: KeyMatcher::default(),
        }
    }

    /// Polls once, and returns the number of rows written.
    async fn poll(&mut self, cluster: &Arc<Cluster>, source: &mut Source) -> Result<u64, AttemptError> {
        let import = self.import;
        let existing = Log::find(cluster, import.name).await?;
        let id = existing.as_ref().map(|log| log.topic.id.to_string());
        if self.topic_id.is_some() && self.topic_id != id {
            return Err(AttemptError::fatal(format!(
                "{} was deleted: restart the import to reload it",
                import.name
            )));
        }
        let started = self.started.elapsed();
        let (range, options) = (self.watermarks.reach(started), (import.options)(existing.as_ref())?);
        let table = ImportTable::new(import.name, &options.destination);
        if has_schemas(&table.wanted) {
            return Err(AttemptError::fatal(format!(
                "{} has kv.value=schema, which --follow does not support: omit --follow and --changed to import once",
                import.name
            )));
        }
        let (mark, read) = source.poll(self.column, &range, options).await?;
        let (seen, rows) = (self.started.elapsed(), read.spool.finish()?);
        if !matches!(table.needs_encoding(read.has_encoded_values), Ok(false)) {
            return Err(AttemptError::fatal(
                "the rows come from a table with kv.value=schema, which --follow does not support: import once, or convert them \
                 with --config kv.value=json",
            ));
        }
        let positions = (!import.allow_duplicates).then_some(&read.positions);
        let mut rows = self
            .keys
            .distinct_rows(rows, positions, import.cluster, existing.as_ref())
            .await??;
        let old = match (self.last_rows.take(), &existing) {
            (Some(last), _) if range != PollRange::All => last,
            (_, Some(log)) if rows.count() > 0 => read_rows(log, import.cluster, true).await?.0,
            _ => Spool::new(&std::env::temp_dir(), 0)?.finish()?,
        };
        let is_full_scan = range == PollRange::All;
        if is_full_scan {
            import.warn_duplicates(read.count, &rows);
        }
        let compared = run_blocking(move || {
            let (mut old, folder) = (old, std::env::temp_dir());
            let missing = is_full_scan.then(|| databases::count_missing(&mut rows, &mut old, &folder));
            let changed = databases::changed(&mut rows, &mut old, &folder)?;
            Ok::<_, files::Error>((rows, changed, missing.transpose()?))
        });
        let (rows, changed, missing) = compared.await?;
        if let Some(missing) = missing.filter(|missing| *missing > std::mem::replace(&mut self.missing, *missing)) {
            let (name, rows) = (import.name, plural(missing, "row"));
            print_stderr(format_args!(
                "weir: {name} keeps {rows} not present in {}",
                import.db_table
            ));
        }
        let topic = import.ensure_topic(cluster, existing.as_ref(), &read.settings).await?;
        let written = match changed.count() {
            0 => 0,
            _ => memory::write_rows(import.cluster, cluster.clone(), &topic, &read.settings, changed).await?,
        };
        self.watermarks.polled(started, seen, mark);
        (self.last_rows, self.topic_id) = (Some(rows), Some(topic.id.to_string()));
        Ok(written)
    }
}
