//! Reads committed records from the table's checkpoint onwards, and commits them one data file at a time.
//!
//! Invariant: a commit is based on the table version that its start offsets came from. A writer that loses a commit
//! race discards what it has read, and resumes from the winner's checkpoint.

use std::num::NonZeroUsize;
use std::sync::Arc;

use client::admin::{OffsetSpec, Resource, Topic};
use client::consume::{Consumer, FetchOptions, Position};
use client::{ClientError, Cluster, ErrorCode};
use model::columns::{self, Columns};
use object_storage::Location;

use crate::checkpoint::Checkpoint;
use crate::rows::{self, Declared, Mismatch, Row};
use crate::table::{Commit, Table};
use crate::values::{Decoder, Values};
use crate::{Catalog, Error, Result};

/// Maximum consecutive commit conflicts with writers that do not advance the checkpoint.
const MAX_CONFLICTS: usize = 20;
const TOPIC_AUTHORIZATION_FAILED: ErrorCode = ErrorCode(29);

/// How a table is written.
#[derive(Debug, Clone)]
pub struct Options {
    /// Which record values are decoded into fields.
    pub values: Values,
    /// Columns with explicit types, instead of inferred ones.
    pub columns: Vec<Declared>,
    /// Number of snapshots to retain.
    pub keep: NonZeroUsize,
    /// A data file is written and committed after this many bytes of records.
    pub commit_bytes: usize,
    /// Whether to continue if records were deleted from the log before they were exported.
    pub accepts_gaps: bool,
    /// Whether to continue if a value cannot be decoded, or does not fit its field's column.
    pub accepts_mismatches: bool,
    /// The REST catalog to update after each commit.
    pub catalog: Option<Catalog>,
}

/// Progress to report to the user.
#[derive(Debug)]
pub enum Event {
    /// A commit was made.
    Appended(Appended),
    /// These offsets will never be in the table.
    Gap(String),
}

/// Statistics of one commit.
#[derive(Debug)]
pub struct Appended {
    /// The table version that the commit created.
    pub version: u64,
    /// Number of records appended.
    pub records: u64,
    /// Number of records with a field stored in `_rest`.
    pub mismatches: u64,
    /// Number of records whose value could not be decoded into fields.
    pub opaque: u64,
    /// The added columns, each with its type.
    pub columns: Vec<String>,
}

/// Brings a table up to date with a topic.
#[derive(Debug)]
pub struct Appender {
    cluster: Arc<Cluster>,
    topic: String,
    location: Location,
    options: Options,
    decoder: Decoder,
}

impl Appender {
    /// Does no I/O.
    pub fn new(cluster: Arc<Cluster>, topic: &str, location: Location, options: Options) -> Self {
        Appender {
            cluster,
            topic: topic.to_owned(),
            location,
            decoder: Decoder::new(options.values, topic),
            options,
        }
    }

    /// Exports all records that were committed before the call, and returns the location of the table's metadata.
    /// Creates the table if it is missing. Safe to cancel at any point.
    pub async fn catch_up(&mut self, mut report: impl FnMut(Event)) -> Result<String> {
        let (mut goal, mut before, mut lost) = (None, Vec::new(), 0);
        while lost < MAX_CONFLICTS {
            // Open the table before fetching the end offsets, so that its checkpoint cannot be ahead of them.
            let mut table = Table::open(self.location.clone(), self.options.keep).await?;
            let topic = self.cluster.topic(&self.topic).await?;
            let earliest = Checkpoint {
                topic: topic.name.clone(),
                topic_id: topic.log_id(),
                offsets: list_offsets(&self.cluster, &topic, OffsetSpec::Earliest).await?,
            };
            let ends = list_offsets(&self.cluster, &topic, OffsetSpec::Latest).await?;
            self.decoder.mark_stale();
            let mut stored = table.checkpoint()?;
            if let Some(stored) = stored.as_mut().filter(|stored| topic.has_log_id(&stored.topic_id)) {
                if let Some(lost) = self
                    .cluster
                    .lost_records(&topic, &stored.topic_id, &stored.offsets)
                    .await?
                {
                    let advice = "roll the table back to an earlier snapshot, or use another location";
                    bail!("{lost}\n  {advice}");
                }
                stored.topic_id.clone_from(&earliest.topic_id);
            }
            let start = stored.as_ref().unwrap_or(&earliest);
            let (offsets, gaps) = start.resume_offsets(&earliest, &ends, self.options.accepts_gaps)?;
            table.schema()?.add_declared_columns(&self.options.columns)?;
            self.publish_version(&table).await?;
            let goal = goal.get_or_insert_with(|| ends.clone());
            let is_caught_up = offsets.iter().zip(goal.iter()).all(|(next, end)| next >= end);
            if is_caught_up && stored.is_some() && gaps.is_empty() {
                return Ok(table.metadata_location());
            }
            gaps.into_iter().map(Event::Gap).for_each(&mut report);
            lost = if offsets == before { lost + 1 } else { 0 };
            before.clone_from(&offsets);
            let checkpoint = Checkpoint { offsets, ..earliest };
            if self.append(&mut table, checkpoint, ends, &mut report).await? {
                return Ok(table.metadata_location());
            }
        }
        Err(Error::Contended(lost))
    }

    /// Appends records up to `ends`. Returns false if another writer committed first.
    async fn append(
        &mut self,
        table: &mut Table,
        mut checkpoint: Checkpoint,
        ends: Vec<i64>,
        report: &mut impl FnMut(Event),
    ) -> Result<bool> {
        let mut consumer = consume(&self.cluster, &self.topic, &checkpoint.offsets, &ends);
        let (mut rows, mut bytes) = (Vec::new(), 0);
        while let Some(chunk) = consumer.next().await? {
            let partition = chunk.partition.1;
            for (record, _) in chunk.decoded.records {
                if bytes >= self.options.commit_bytes {
                    bytes = 0;
                    if !self
                        .commit(table, std::mem::take(&mut rows), &checkpoint, report)
                        .await?
                    {
                        return Ok(false);
                    }
                }
                let json = match &record.value {
                    Some(value) => self.decoder.json_of(&self.cluster, value).await?,
                    None => Ok(None),
                };
                let json = match json {
                    Err(problem) if !self.options.accepts_mismatches => {
                        let (topic, offset) = (&self.topic, record.offset);
                        bail!(
                            "cannot decode offset {offset} of {topic}-{partition}: {problem}\n  register its schema, add --values json \
                             if the topic uses no schemas, or leave its field columns null with --accept-misfits"
                        );
                    }
                    json => json.unwrap_or(None),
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
        // Skip any transaction markers and aborted records after the last record.
        checkpoint.offsets = ends;
        self.commit(table, rows, &checkpoint, report).await
    }

    async fn commit(
        &self,
        table: &mut Table,
        rows: Vec<Row>,
        checkpoint: &Checkpoint,
        report: &mut impl FnMut(Event),
    ) -> Result<bool> {
        // Records are fetched by topic name, so check that the topic was not recreated.
        if !self.cluster.topic(&self.topic).await?.has_log_id(&checkpoint.topic_id) {
            let topic = &self.topic;
            bail!("topic {topic} was deleted and recreated during the export");
        }
        let mut schema = table.schema()?;
        let known = schema.last_id;
        schema.add_declared_columns(&self.options.columns)?;
        schema.apply_declaration(&self.declaration().await?);
        schema.infer(rows.iter().filter_map(Row::json_fields));
        let file = rows::write(&schema, &rows)?;
        drop(rows);
        if let Some(misfit) = file.misfit.as_ref().filter(|_| !self.options.accepts_mismatches) {
            return Err(misfit_error(&self.topic, misfit));
        }
        let appended = Appended {
            version: table.version() + 1,
            records: file.records,
            mismatches: file.rows_with_rest,
            opaque: file.opaque_rows,
            columns: schema.columns_added_since(known),
        };
        let commit = Commit {
            schema: &schema,
            file: &file,
            checkpoint,
            now_ms: jiff::Timestamp::now().as_millisecond(),
        };
        let is_newest = table.commit(&commit).await?;
        if is_newest {
            report(Event::Appended(appended));
            self.publish_version(table).await?;
            table.clean_up().await?;
        }
        Ok(is_newest)
    }

    /// The topic's declared columns. An export does not need the permission to read them.
    async fn declaration(&self) -> Result<Columns> {
        if self.options.values == Values::Bytes {
            return Ok(Columns::default());
        }
        let entries = match self.cluster.configs(&Resource::topic(&self.topic), false).await {
            Err(problem) if problem.code() == Some(TOPIC_AUTHORIZATION_FAILED) => Vec::new(),
            entries => entries?,
        };
        let entry = entries.into_iter().find(|entry| entry.name == columns::SETTING);
        Ok(entry.and_then(|entry| entry.value?.parse().ok()).unwrap_or_default())
    }

    /// Points the version hint and the catalog at the current version.
    async fn publish_version(&self, table: &Table) -> Result<()> {
        table.update_version_hint().await?;
        match &self.options.catalog {
            Some(catalog) => catalog.sync(table).await,
            None => Ok(()),
        }
    }
}

fn misfit_error(topic: &str, misfit: &Mismatch) -> Error {
    let Mismatch {
        position: (partition, offset),
        field,
        value,
        column_type,
        wider_type,
    } = misfit;
    let column = match wider_type {
        Some(wider) => format!("{}={wider}", field.escape_debug()),
        None => "PARENT=json".to_owned(),
    };
    Error::Refused(format!(
        "field {} is {value} at offset {offset} of {topic}-{partition}, but its column has the type {column_type}, which cannot \
         change\n  append to a new location with --column {column}, or put such values in a second column or _rest with \
         --accept-misfits",
        files::quoted(field)
    ))
}

/// Reads each partition from its offset in `starts` up to the one in `ends`.
pub(crate) fn consume(cluster: &Arc<Cluster>, topic: &str, starts: &[i64], ends: &[i64]) -> Consumer {
    let spans = starts.iter().zip(ends).zip(0..);
    let positions = spans.map(|((&next, &end), index)| ((topic.to_owned(), index), Position { next, end: Some(end) }));
    Consumer::start(cluster.clone(), positions.collect(), FetchOptions::default())
}

/// The log start offset or the last stable offset of each partition.
pub(crate) async fn list_offsets(
    cluster: &Cluster,
    topic: &Topic,
    spec: OffsetSpec,
) -> std::result::Result<Vec<i64>, ClientError> {
    let partitions = topic.partitions.iter();
    let requests: Vec<_> = partitions.map(|it| ((topic.name.clone(), it.index), spec)).collect();
    let found = cluster.offsets(&requests, true).await?;
    Ok(found.into_values().map(|offset| offset.unwrap_or(0)).collect())
}
