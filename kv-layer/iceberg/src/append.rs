//! From the log to the table: committed records are read from where the table ends, and committed a file at a time.
//!
//! Invariant: a commit rests on the version of the table that its offsets were taken from. Who loses to another writer forgets what
//! it has read, and begins where that one has ended.

use std::num::NonZeroUsize;
use std::sync::Arc;

use client::admin::{OffsetSpec, Topic};
use client::consume::{Consumer, FetchOptions, Position};
use client::{ClientError, Cluster};
use objects::Location;

use crate::checkpoint::Checkpoint;
use crate::rows::{self, Declared, Row};
use crate::table::{Commit, Table};
use crate::values::{Decoder, Values};
use crate::{Catalog, Error, Result};

/// So many commits in a row may be lost to others who bring the table no further.
const MAX_LOST: usize = 20;

/// How a table is written.
#[derive(Debug, Clone)]
pub struct Options {
    /// Which values have fields.
    pub values: Values,
    /// Columns whose types are not left to the values.
    pub columns: Vec<Declared>,
    /// So many snapshots stay.
    pub keep: NonZeroUsize,
    /// Records of so many bytes make a file and a commit.
    pub commit_bytes: usize,
    /// Whether to go on where records have left the log before the table had them.
    pub accepts_gaps: bool,
    /// Who is told of each commit.
    pub catalog: Option<Catalog>,
}

/// What a user is to know.
#[derive(Debug)]
pub enum Event {
    /// A commit was made.
    Appended(Appended),
    /// These offsets will never be in the table.
    Gap(String),
}

/// A commit.
#[derive(Debug)]
pub struct Appended {
    /// The table's version that it has made.
    pub version: u64,
    /// Its records.
    pub records: u64,
    /// Those with a field that stands in `_rest`.
    pub misfits: u64,
    /// Those whose value has no fields.
    pub opaque: u64,
    /// The columns that it has added, each with its type.
    pub columns: Vec<String>,
}

/// Brings a table up to date with a topic.
#[derive(Debug)]
pub struct Appender {
    cluster: Arc<Cluster>,
    topic: String,
    place: Location,
    options: Options,
    decoder: Decoder,
}

impl Appender {
    /// Nothing is asked or made yet.
    pub fn new(cluster: Arc<Cluster>, topic: &str, place: Location, options: Options) -> Self {
        Appender {
            cluster,
            topic: topic.to_owned(),
            place,
            decoder: Decoder::new(options.values),
            options,
        }
    }

    /// Returns when the table has all that was committed to the topic before the call, with the address of its metadata. The table is
    /// made if there is none. It may be broken off at any moment.
    pub async fn catch_up(&mut self, mut tell: impl FnMut(Event)) -> Result<String> {
        let (mut goal, mut before, mut lost) = (None, Vec::new(), 0);
        while lost < MAX_LOST {
            // The table first: then no other writer can have brought it beyond these ends.
            let mut table = Table::open(self.place.clone(), self.options.keep).await?;
            let topic = self.cluster.topic(&self.topic).await?;
            let begins = Checkpoint {
                topic: topic.name.clone(),
                topic_id: topic.log_id(),
                offsets: offsets(&self.cluster, &topic, OffsetSpec::Earliest).await?,
            };
            let ends = offsets(&self.cluster, &topic, OffsetSpec::Latest).await?;
            self.decoder.age();
            let mut had = table.checkpoint()?;
            if let Some(had) = had.as_mut().filter(|had| topic.has_log_id(&had.topic_id)) {
                if let Some(lost) = self.cluster.lost_records(&topic, &had.topic_id, &had.offsets).await? {
                    let advice = "roll the table back to an earlier snapshot, or use another location";
                    bail!("{lost}\n  {advice}");
                }
                had.topic_id.clone_from(&begins.topic_id);
            }
            let start = had.as_ref().unwrap_or(&begins);
            let (offsets, gaps) = start.resume(&begins, &ends, self.options.accepts_gaps)?;
            table.schema()?.declare(&self.options.columns)?;
            self.publish(&table).await?;
            let goal = goal.get_or_insert_with(|| ends.clone());
            let is_there = offsets.iter().zip(goal.iter()).all(|(next, end)| next >= end);
            if is_there && had.is_some() && gaps.is_empty() {
                return Ok(table.address());
            }
            gaps.into_iter().map(Event::Gap).for_each(&mut tell);
            lost = if offsets == before { lost + 1 } else { 0 };
            before.clone_from(&offsets);
            let checkpoint = Checkpoint { offsets, ..begins };
            if self.append(&mut table, checkpoint, ends, &mut tell).await? {
                return Ok(table.address());
            }
        }
        Err(Error::Contended(lost))
    }

    /// Whether it has come to the ends; if not, another writer was in between.
    async fn append(
        &mut self,
        table: &mut Table,
        mut checkpoint: Checkpoint,
        ends: Vec<i64>,
        tell: &mut impl FnMut(Event),
    ) -> Result<bool> {
        let mut consumer = consume(&self.cluster, &self.topic, &checkpoint.offsets, &ends);
        let (mut rows, mut bytes) = (Vec::new(), 0);
        while let Some(chunk) = consumer.next().await? {
            let partition = chunk.partition.1;
            for (record, _) in chunk.decoded.records {
                if bytes >= self.options.commit_bytes {
                    bytes = 0;
                    if !self.commit(table, std::mem::take(&mut rows), &checkpoint, tell).await? {
                        return Ok(false);
                    }
                }
                let json = match &record.value {
                    Some(value) => self.decoder.json_of(&self.cluster, value).await?,
                    None => None,
                };
                checkpoint.offsets[partition as usize] = record.offset + 1;
                let row = Row {
                    partition,
                    record,
                    json,
                };
                bytes += row.size();
                rows.push(row);
            }
        }
        // Behind the last records may lie markers, and what was aborted.
        checkpoint.offsets = ends;
        self.commit(table, rows, &checkpoint, tell).await
    }

    async fn commit(
        &self,
        table: &mut Table,
        rows: Vec<Row>,
        checkpoint: &Checkpoint,
        tell: &mut impl FnMut(Event),
    ) -> Result<bool> {
        // Records are fetched by the topic's name.
        if !self.cluster.topic(&self.topic).await?.has_log_id(&checkpoint.topic_id) {
            let topic = &self.topic;
            bail!("topic {topic} was deleted and recreated during the export");
        }
        let mut schema = table.schema()?;
        let known = schema.last_id;
        schema.declare(&self.options.columns)?;
        schema.infer(rows.iter().filter_map(Row::object));
        let file = rows::write(&schema, &rows)?;
        drop(rows);
        let appended = Appended {
            version: table.version() + 1,
            records: file.records,
            misfits: file.misfits,
            opaque: file.opaque,
            columns: schema.added_since(known),
        };
        let commit = Commit {
            schema: &schema,
            file: &file,
            checkpoint,
            now_ms: jiff::Timestamp::now().as_millisecond(),
        };
        let is_newest = table.commit(&commit).await?;
        if is_newest {
            tell(Event::Appended(appended));
            self.publish(table).await?;
            table.tidy().await?;
        }
        Ok(is_newest)
    }

    /// Leads readers to this version.
    async fn publish(&self, table: &Table) -> Result<()> {
        table.announce().await?;
        match &self.options.catalog {
            Some(catalog) => catalog.follow(table).await,
            None => Ok(()),
        }
    }
}

/// Reads each partition from its offset in `starts` up to the one in `ends`.
pub(crate) fn consume(cluster: &Arc<Cluster>, topic: &str, starts: &[i64], ends: &[i64]) -> Consumer {
    let spans = starts.iter().zip(ends).zip(0..);
    let positions = spans.map(|((&next, &end), index)| ((topic.to_owned(), index), Position { next, end: Some(end) }));
    Consumer::start(cluster.clone(), positions.collect(), FetchOptions::default())
}

/// The beginning or the committed end of each partition.
pub(crate) async fn offsets(
    cluster: &Cluster,
    topic: &Topic,
    spec: OffsetSpec,
) -> std::result::Result<Vec<i64>, ClientError> {
    let partitions = topic.partitions.iter();
    let asked: Vec<_> = partitions.map(|it| ((topic.name.clone(), it.index), spec)).collect();
    let found = cluster.offsets(&asked, true).await?;
    Ok(found.into_values().map(|offset| offset.unwrap_or(0)).collect())
}
