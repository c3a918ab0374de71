//! Reads a table's log with `read_committed` isolation.

use std::collections::BTreeMap;
use std::sync::Arc;

use client::Cluster;
use client::admin::{ConfigSource, OffsetSpec, Resource, Topic};
use client::consume::{Consumer, FetchOptions, Position};
use files::{Layout, Row, Settings, Spool};
use model::{SkipReason, expiry_of_header};
use parking_lot::Mutex;
use storage::record_batch::Record;

use super::skipped::SkippedKeys;
use super::{details, now_ms, plural};
use crate::cluster_args::{find_topic, setting_in, topic_setting};
use crate::error::{ToolError, failed};
use crate::partitions::{offset_queries, partitions_of};
use crate::progress::Progress;

/// The record header that holds a row's expiry time.
pub(super) const EXPIRES_HEADER: &str = "expires";
/// If this many catch-up rounds all have gaps, compaction is assumed to outpace the reader.
const MAX_CATCH_UP_ROUNDS: usize = 20;

/// The topic of a table.
pub(in crate::kv) struct Log {
    pub(super) cluster: Arc<Cluster>,
    pub(in crate::kv) topic: Topic,
    /// The topic's own settings, and the broker defaults that affect its rows.
    pub(in crate::kv) settings: Settings,
    /// False only for a topic that [`Log::find_topic`] has returned.
    pub(in crate::kv) is_table: bool,
    pub(in crate::kv) is_view: bool,
    delete_retention_ms: i64,
    /// Keys skipped by all reads so far.
    skipped: Mutex<SkippedKeys>,
}

/// How far a log was read.
pub(in crate::kv) struct ReadProgress {
    /// The next offset to read in each partition, and the time at which these offsets were fetched.
    pub(in crate::kv) offsets: Vec<i64>,
    pub(in crate::kv) taken_ms: i64,
    pub(in crate::kv) records: u64,
    /// Whether any record in the range had been removed from the log.
    pub(in crate::kv) has_gaps: bool,
}

/// Whether a record of a view, or of a copy of one, holds the view's internal state.
fn is_view_state(record: &Record) -> bool {
    let has_state_key = record
        .key
        .as_ref()
        .is_some_and(|key| key.starts_with(weir_view::STATE_KEY_PREFIX));
    has_state_key
        && record
            .headers
            .iter()
            .any(|header| header.key == weir_view::STATE_HEADER)
}

impl Log {
    /// Looks up a table. Returns `None` if the topic does not exist, and fails if it is not a table.
    pub(in crate::kv) async fn find(cluster: &Arc<Cluster>, name: &str) -> Result<Option<Self>, ToolError> {
        match Log::find_topic(cluster, name).await? {
            Some(log) if !log.is_table => Err(failed!(
                "topic {name} is not a table\n  convert it with `weir topic alter {name} --set cleanup.policy=compact --set \
                 kv.enable=true`\n  warning: compaction then deletes all but the latest record of each key; to save every record, \
                 use `weir kv export {name} FILE`"
            )),
            log => Ok(log),
        }
    }

    /// Looks up any topic, table or not.
    pub(in crate::kv) async fn find_topic(cluster: &Arc<Cluster>, name: &str) -> Result<Option<Self>, ToolError> {
        let Some(topic) = find_topic(cluster, name).await? else {
            return Ok(None);
        };
        let resource = Resource::topic(name);
        let entries = cluster.configs(&resource, false).await;
        let needed = "the table's key and value types are topic settings, and reading them requires the DescribeConfigs permission";
        let entries = entries.map_err(|problem| super::with_hint(problem.into(), needed))?;
        let value = |name: &str| setting_in(&entries, name);
        let kept = entries.iter().filter(|entry| match entry.source {
            // A view or a mirror is exported as a plain table.
            ConfigSource::TOPIC => {
                !entry.name.starts_with(weir_view::SETTING) && !link::definition::is_mark(&entry.name)
            }
            ConfigSource::DEFAULT => false,
            _ => entry.name == "max.message.bytes" || entry.name.starts_with("kv."),
        });
        Ok(Some(Log {
            cluster: cluster.clone(),
            topic,
            settings: kept
                .filter_map(|entry| Some((entry.name.clone(), entry.value.clone()?)))
                .collect(),
            is_table: value("kv.enable") == Some("true"),
            is_view: value(weir_view::SETTING).is_some_and(|it| !it.is_empty()),
            delete_retention_ms: value("delete.retention.ms").and_then(|ms| ms.parse().ok()).unwrap_or(0),
            skipped: Mutex::default(),
        }))
    }

    /// The settings, with the columns that are declared now.
    pub(in crate::kv) async fn current_settings(&self) -> Result<Settings, ToolError> {
        let (mut settings, name) = (self.settings.clone(), model::columns::SETTING);
        match topic_setting(&self.cluster, &self.topic.name, name)
            .await?
            .filter(|it| !it.is_empty())
        {
            Some(columns) => settings.insert(name.to_owned(), columns),
            None => settings.remove(name),
        };
        Ok(settings)
    }

    /// Returns the log id (topic id and leader epochs) to store with the offsets that are read next. The inner `Err`
    /// describes records below `offsets` that the log has lost.
    pub(in crate::kv) async fn next_log_id(
        &self,
        log_id: &str,
        offsets: &[i64],
    ) -> Result<Result<String, String>, ToolError> {
        let topic = self.cluster.topic(&self.topic.name).await?;
        // Keep the old log id if the topic was recreated, which is detected after reading, or if a partition has no
        // leader and therefore no epoch.
        let is_usable = topic.has_log_id(log_id) && topic.partitions.iter().all(|it| it.leader_epoch.is_some());
        Ok(match self.cluster.lost_records(&topic, log_id, offsets).await? {
            Some(lost) => Err(lost),
            None if is_usable => Ok(topic.log_id()),
            None => Ok(log_id.to_owned()),
        })
    }

    /// Resolves `spec` in each partition, falling back to the end offset.
    pub(in crate::kv) async fn offsets(&self, spec: OffsetSpec) -> Result<Vec<i64>, ToolError> {
        let partitions = partitions_of(&self.topic);
        let list = async |spec| self.cluster.offsets(&offset_queries(&partitions, spec), true).await;
        let found = list(spec).await?;
        if found.values().all(Option::is_some) {
            return Ok(found.into_values().flatten().collect());
        }
        // Resolve `spec` again after fetching the end offsets, so that a record written in between is considered.
        let (ends, found) = (list(OffsetSpec::Latest).await?, list(spec).await?);
        let offsets = found.into_values().zip(ends.into_values());
        Ok(offsets.map(|(found, end)| found.or(end).unwrap_or(0)).collect())
    }

    /// Visits the committed records in one offset range per partition. A progress bar counts up to `expected` records,
    /// and shows the bytes that `visit` returns.
    ///
    /// Returns the number of records, and of offsets that belong to markers or aborted records.
    pub(in crate::kv) async fn for_each_record(
        &self,
        ranges: impl IntoIterator<Item = (i64, i64)>,
        expected: u64,
        mut visit: impl FnMut(i32, &Record) -> Result<usize, ToolError>,
    ) -> Result<(u64, u64), ToolError> {
        let position = |(index, (next, end))| ((self.topic.name.clone(), index), Position { next, end: Some(end) });
        let positions = (0..).zip(ranges).map(position).collect();
        let mut consumer = Consumer::start(self.cluster.clone(), positions, FetchOptions::default());
        let progress = Progress::for_records(Some(expected), expected >= super::MIN_ROWS_FOR_PROGRESS);
        let (mut records, mut bytes) = (0, 0);
        while let Some(chunk) = consumer.next().await? {
            for (record, _) in chunk.decoded.records.iter().filter(|it| !is_view_state(&it.0)) {
                bytes += visit(chunk.partition.1, record)? as u64;
            }
            records += chunk.decoded.records.len() as u64;
            progress.set(records, bytes);
        }
        progress.finish();
        Ok((records, consumer.unseen()))
    }

    /// Reads from these offsets to the end.
    ///
    /// Compaction can remove an unread record in favor of a newer one past the requested end, which would lose the row.
    /// So after a round with gaps, reading continues to the new end, until a round has no gaps.
    pub(in crate::kv) async fn read_to_end(
        &self,
        from: Vec<i64>,
        spool: &mut Spool,
    ) -> Result<ReadProgress, ToolError> {
        let mut reached = self.read(from, OffsetSpec::Latest, spool).await?;
        if !reached.has_gaps {
            return Ok(reached);
        }
        for _ in 0..MAX_CATCH_UP_ROUNDS {
            let more = self.read(reached.offsets, OffsetSpec::Latest, spool).await?;
            let is_complete = !more.has_gaps;
            reached = ReadProgress {
                records: reached.records + more.records,
                has_gaps: true,
                ..more
            };
            if is_complete {
                return Ok(reached);
            }
        }
        let name = &self.topic.name;
        Err(failed!(
            "{name} is written and compacted faster than it can be read, so rows could be missing\n  retry, or delay compaction with \
             `weir topic alter {name} --set min.compaction.lag.ms=3600000`"
        ))
    }

    /// Reads the records between `from` and `to` into `spool`.
    pub(in crate::kv) async fn read(
        &self,
        from: Vec<i64>,
        to: OffsetSpec,
        spool: &mut Spool,
    ) -> Result<ReadProgress, ToolError> {
        let (name, taken_ms) = (&self.topic.name, now_ms());
        let ends = self.offsets(to).await?;
        let offsets: Vec<_> = ends.iter().zip(&from).map(|(end, from)| *end.max(from)).collect();
        let spans = || from.iter().copied().zip(offsets.iter().copied());
        let expected: u64 = spans().map(|(next, end)| end.abs_diff(next)).sum();
        let layout = Layout::of(&self.settings, self.topic.partitions.len() as i32)?;
        let mut key_buf = Vec::new();
        let visit = |partition, record: &Record| {
            let key = record.key.as_deref();
            let shown = key.and_then(|key| layout.shown(partition, key, &mut key_buf));
            match (shown, &record.value) {
                (Some(key), Some(value)) => {
                    let expires = expiry_of(record);
                    let details = details::of(record, &layout, expires.is_some());
                    if details.has_expired(layout.ttl_ms, taken_ms) {
                        spool.delete(key)?;
                    } else {
                        let details = &details.to_json();
                        spool.put(Row {
                            key,
                            value,
                            expires,
                            details,
                        })?;
                    }
                    return Ok(value.len());
                }
                (Some(key), None) => spool.delete(key)?,
                (None, _) => {
                    let reason = match key.is_some_and(|key| layout.partition(key) != partition) {
                        true => SkipReason::WrongPartition,
                        false => SkipReason::InvalidKey,
                    };
                    self.skipped.lock().add(partition, record, reason);
                }
            }
            Ok(0)
        };
        let (records, hidden) = self.for_each_record(spans(), expected, visit).await?;
        self.skipped.lock().warn(name, layout.partitioner);
        spool.set_missing(self.missing_key_counts().values().sum());
        self.check_same_topic().await?;
        Ok(ReadProgress {
            offsets,
            taken_ms,
            records,
            has_gaps: records + hidden < expected,
        })
    }

    /// Fails if the topic was recreated since it was looked up.
    pub(super) async fn check_same_topic(&self) -> Result<(), ToolError> {
        let name = &self.topic.name;
        match self.cluster.topic(name).await?.id == self.topic.id {
            true => Ok(()),
            false => Err(failed!("{name} was deleted and recreated while it was being read")),
        }
    }

    /// Records keys that were skipped by the broker or while writing the export.
    pub(in crate::kv) fn note_skipped(&self, counts: impl IntoIterator<Item = (SkipReason, u64)>) {
        let partitioner = self.settings.get("kv.partitioner").and_then(|name| name.parse().ok());
        let mut skipped = self.skipped.lock();
        skipped.counted.extend(counts.into_iter().filter(|(_, keys)| *keys > 0));
        skipped.warn(&self.topic.name, partitioner.unwrap_or_default());
    }

    /// Counts the skipped keys that make an export incomplete. With `kv.invalid=skip`, invalid keys and values are
    /// expected and do not count. A key in the wrong partition always counts, because it is a valid row.
    fn missing_key_counts(&self) -> BTreeMap<SkipReason, u64> {
        let mut counts = self.skipped.lock().counts();
        let skips = self.settings.get("kv.invalid").is_some_and(|value| value == "skip");
        counts.retain(|reason, _| !skips || *reason == SkipReason::WrongPartition);
        counts
    }

    /// Returns an error message if skipped keys make the export incomplete.
    pub(in crate::kv) fn incomplete_export_error(&self) -> Option<String> {
        let counts = self.missing_key_counts();
        (!counts.is_empty()).then(|| {
            let reasons = counts
                .iter()
                .map(|(reason, keys)| format!("{} ({})", plural(*keys, "key"), reason.problem()));
            format!(
                "the export of {} is incomplete: it is missing {}; to accept that, add --allow-skipped",
                self.topic.name,
                reasons.collect::<Vec<_>>().join(", ")
            )
        })
    }

    /// Whether tombstones written after `since_ms` may have been compacted away.
    pub(in crate::kv) fn may_have_lost_tombstones(&self, reached: &ReadProgress, since_ms: i64) -> bool {
        reached.has_gaps && now_ms().saturating_sub(since_ms) >= self.delete_retention_ms
    }
}

fn expiry_of(record: &Record) -> Option<i64> {
    let header = record.headers.iter().rfind(|header| header.key == EXPIRES_HEADER)?;
    expiry_of_header(header.value.as_deref()?)
}

/// Formats offsets like revisions: `0:41 1:7`.
pub(in crate::kv) fn format_offsets(offsets: &[i64]) -> String {
    const MAX_OFFSETS_SHOWN: usize = 8;
    let shown = offsets
        .iter()
        .take(MAX_OFFSETS_SHOWN)
        .enumerate()
        .map(|(partition, offset)| format!("{partition}:{offset}"));
    let more = (offsets.len() > MAX_OFFSETS_SHOWN).then(|| "…".to_owned());
    shown.chain(more).collect::<Vec<_>>().join(" ")
}
