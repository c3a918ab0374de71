//! Reads the newest records of a view's source, and reports what a definition does with them. Everything goes to standard
//! error, and nothing here makes the command fail.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::admin::{OffsetSpec, Topic};
use client::consume::{Consumer, FetchOptions, Position};
use client::{ClientError, Cluster};
use model::KeyFormat;
use model::columns::Columns;
use schemas::registry::{SchemaCache, State, Values};
use storage::record_batch::Record;
use tokio::time::timeout;
use weir_view::{DecodeError, Definition, Envelope, Format, OnError, Sample, SourceRecord, is_reserved_key};

use crate::cluster_args::ClientArgs;
use crate::confirm::warn;
use crate::error::did_you_mean;
use crate::partitions::{offset_queries, partitions_of};

const MAX_PARTITIONS: usize = 4;
const RECORDS_PER_PARTITION: i64 = 100;
const MAX_BYTES: usize = 8 << 20;
const READ_TIMEOUT: Duration = Duration::from_secs(10);
const SHOWN_ROWS: usize = 3;
const SHOWN_CHARACTERS: usize = 160;

/// Source records and the schemas that decode them.
pub(super) struct SourceSample {
    records: Vec<Record>,
    /// The error says why the registry cannot be read.
    registry: Result<State, String>,
    parsed: SchemaCache,
}

impl SourceSample {
    pub(super) async fn read(cluster: &Arc<Cluster>, source: &Topic) -> Self {
        let records = with_timeout(newest_records(cluster, source))
            .await
            .unwrap_or_else(|problem| {
                warn(&format!(
                    "cannot try the view on a sample of {}: {problem}",
                    source.name
                ));
                Vec::new()
            });
        let parts = || records.iter().flat_map(|it| [&it.key, &it.value]).flatten();
        let registry = match parts().any(|it| schemas::framed(it).is_some()) {
            true => with_timeout(iceberg::load_registry(cluster)).await,
            false => Ok(State::default()),
        };
        SourceSample {
            records,
            registry,
            parsed: SchemaCache::default(),
        }
    }

    /// Sets the format and the envelope if the view would be useless without them. A view of whole envelopes is useful to
    /// queries such as `after.id = 7`, so that gets only a warning.
    pub(super) fn detect(&self, definition: &mut Definition, is_format_given: bool, client: &ClientArgs) {
        self.with_sample(|sample| {
            let is_registered = definition.format == Format::Json && sample.has_registered_values();
            if is_registered && is_format_given {
                return warn("the source's values have a registered schema: use --format schema");
            } else if is_registered {
                definition.format = Format::Schema;
                client.note("Detected --format schema");
            }
            let Some(envelope) = sample
                .envelope(definition.format)
                .filter(|it| definition.unwrap != Some(*it))
            else {
                return;
            };
            let (name, what) = match envelope {
                Envelope::Debezium => ("debezium", "Debezium's change events"),
                Envelope::Connect => ("connect", "Kafka Connect's envelope or flattened change events"),
            };
            let unwrapped = Definition {
                unwrap: Some(envelope),
                ..definition.clone()
            };
            let [before, after] = [&*definition, &unwrapped].map(|it| sample.missing_fields(it));
            let reads_envelope = after.keys().any(|field| !before.contains_key(field));
            if !reads_envelope && definition.unwrap.is_none() && (is_registered || after.len() < before.len()) {
                *definition = unwrapped;
                client.note(&format!("Detected --unwrap {name}"));
            } else if !reads_envelope {
                warn(&format!(
                    "the source has {what}: to get its rows and apply its deletes, use --unwrap {name}"
                ));
            }
        });
    }

    /// Whether the records are flattened change events, each of which replaces the previous one with its key.
    pub(super) fn detect_flattened_changes(&self, definition: &Definition, client: &ClientArgs) -> bool {
        let is_applied = definition.unwrap.is_some() || definition.has_own_keys();
        let is_detected = is_applied && self.with_sample(|sample| sample.has_flattened_changes(definition));
        if is_detected {
            client.note("Detected --upsert");
        }
        is_detected
    }

    /// Shows some of the view's rows and warns about likely mistakes. Returns the columns in the records' schemas.
    pub(super) fn preview(&self, definition: &Definition, keys: &KeyFormat, client: &ClientArgs) -> Columns {
        let count = self.records.len();
        if count == 0 {
            client.note("The source has no records to try the view on");
            return Columns::default();
        }
        self.with_sample(|sample| {
            let preview = match sample.preview(definition, keys, jiff::Timestamp::now().as_millisecond()) {
                Ok(preview) => preview,
                Err(problem) => {
                    warn(&format!("cannot try the view on a sample: {problem}"));
                    return Columns::default();
                }
            };
            client.note(&format!(
                "Sampled records: {count}; resulting rows: {}",
                preview.rows.len()
            ));
            for (key, row) in preview.rows.iter().take(SHOWN_ROWS) {
                client.note(&format!(
                    "  {}  {}",
                    printable(&keys.shown(key.clone())),
                    printable(row)
                ));
            }
            for (field, others) in sample.missing_fields(definition) {
                let hint = did_you_mean(&field, others.iter().map(String::as_str));
                warn(&format!(
                    "no sampled record has the field {field}{}",
                    printable(hint.as_bytes())
                ));
            }
            let (skipped, late) = (preview.checkpoint.skipped, preview.checkpoint.late);
            let stops = match definition.on_error {
                OnError::Stop => ", and will stop the view",
                OnError::Skip => "",
            };
            if let Some(stop) = &preview.checkpoint.stop {
                let cause = stop.reason.split_once(": ").map_or(stop.reason.as_str(), |it| it.1);
                warn(&format!("a sampled record will stop the view: {cause}"));
            } else if let Some(skip) = preview.checkpoint.recent_skips.last() {
                warn(&format!(
                    "{skipped} of {count} sampled records are invalid{stops}: {}",
                    skip.reason
                ));
            } else if late > 0 {
                warn(&format!("{late} of {count} sampled records are older than --retain"));
            } else if preview.rows.is_empty() && definition.condition.is_some() {
                warn("no sampled row meets --where");
            }
            preview.seen_columns
        })
    }

    fn with_sample<T>(&self, use_sample: impl FnOnce(&Sample<'_>) -> T) -> T {
        let decode = |value: &[u8]| {
            let unreadable = |problem| DecodeError::Unavailable(format!("cannot read the schemas: {problem}"));
            let json =
                Values::new(self.registry.as_ref().map_err(unreadable)?, &self.parsed, value.len()).envelope_of(value);
            json.map(Bytes::from)
                .map_err(|it| DecodeError::Invalid(printable(it.to_string().as_bytes())))
        };
        let records = self.records.iter().map(|it| SourceRecord {
            offset: it.offset,
            timestamp: it.timestamp,
            key: it.key.as_deref(),
            value: it.value.as_deref(),
        });
        use_sample(&Sample {
            records: records.collect(),
            decode: &decode,
        })
    }
}

async fn newest_records(cluster: &Arc<Cluster>, topic: &Topic) -> Result<Vec<Record>, ClientError> {
    let partitions = partitions_of(topic);
    let starts = cluster
        .offsets(&offset_queries(&partitions, OffsetSpec::Earliest), true)
        .await?;
    let ends = cluster
        .offsets(&offset_queries(&partitions, OffsetSpec::Latest), true)
        .await?;
    let positions = starts.into_values().zip(ends).filter_map(|(start, (partition, end))| {
        let next = start?.max(end? - RECORDS_PER_PARTITION);
        (next < end?).then_some((partition, Position { next, end }))
    });
    let positions: BTreeMap<_, _> = positions.take(MAX_PARTITIONS).collect();
    let mut consumer = Consumer::start(cluster.clone(), positions, FetchOptions::default());
    let (mut records, mut bytes) = (Vec::new(), 0);
    while bytes < MAX_BYTES
        && let Some(chunk) = consumer.next().await?
    {
        for (record, _) in chunk.decoded.records {
            bytes += record.value.as_ref().map_or(0, Bytes::len);
            records.extend((!record.key.as_deref().is_some_and(is_reserved_key)).then_some(record));
        }
    }
    Ok(records)
}

async fn with_timeout<T>(read: impl Future<Output = Result<T, ClientError>>) -> Result<T, String> {
    let result = timeout(READ_TIMEOUT, read).await.map_err(|_| "timed out")?;
    result.map_err(|problem| problem.to_string())
}

/// One short line without control characters.
fn printable(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes).replace(char::is_control, "\u{fffd}");
    match text.char_indices().nth(SHOWN_CHARACTERS) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}
