//! Selects the records of a page, and what it shows of each.

use std::borrow::Cow;

use bytes::Bytes;
use regex::bytes::{Regex, RegexBuilder};
use serde::Serialize;
use storage::record_batch::Record;
use tables::Layout;

use crate::console::decode::{Decoded, MAX_SHOWN, Rendered, decode, show};
use crate::console::error::ConsoleError;
use crate::console::params::Params;
use crate::console::request::ConsoleRequest;

/// Bytes of text that a list has of a key or a value.
const PREVIEW: usize = 1 << 10;
/// Headers that are shown of a record.
const MAX_HEADERS: usize = 200;
/// Bytes of text that are shown of a header's name, and of its value.
const OF_HEADER: usize = 8 << 10;
/// Bytes of what is searched for.
const MAX_SEARCH_BYTES: usize = 1 << 10;
/// What a record counts for beside its bytes.
const OVERHEAD: usize = 32;

/// A record, as a page gets it. It shares no memory with its batch.
#[derive(Debug, Serialize)]
pub(super) struct MatchedRecord {
    partition: i32,
    pub(super) offset: i64,
    pub(super) timestamp: i64,
    key: Option<Rendered>,
    value: Option<Rendered>,
    header_count: usize,
    /// A list has none.
    headers: Vec<(Rendered, Option<Rendered>)>,
    skipped: Option<Skipped>,
}

/// Why a record of a table is not a row.
#[derive(Debug, Serialize)]
struct Skipped {
    reason: &'static str,
    cause: String,
    fix: String,
}

/// Lets records through.
pub(super) struct RecordFilter {
    sought: Option<Regex>,
    is_whole: bool,
    /// Set if the topic is a table.
    layout: Option<Layout>,
    only_skipped: bool,
}

impl RecordFilter {
    /// For previews of the records that have a text, in any case; without one, of all.
    pub(super) fn for_list(sought: Option<&str>) -> Result<Self, ConsoleError> {
        let read = |text: &str| {
            let build = || {
                RegexBuilder::new(&regex::escape(text))
                    .case_insensitive(true)
                    .build()
                    .ok()
            };
            let regex = (text.len() <= MAX_SEARCH_BYTES).then(build).flatten();
            regex.ok_or_else(|| {
                ConsoleError::invalid(format!("the search text can have at most {MAX_SEARCH_BYTES} bytes"))
            })
        };
        Ok(RecordFilter {
            sought: sought.map(read).transpose()?,
            is_whole: false,
            ..RecordFilter::for_one()
        })
    }

    /// For all that can be shown of a record.
    pub(super) fn for_one() -> Self {
        RecordFilter {
            sought: None,
            is_whole: true,
            layout: None,
            only_skipped: false,
        }
    }

    /// If the topic is a table, marks the records that it skips. With the parameter `skipped`, selects only those.
    pub(super) fn marking_skipped(mut self, request: &ConsoleRequest, params: &Params) -> Result<Self, ConsoleError> {
        let name = params.name()?;
        let layout = || Layout::of(&request.console.context.node().image(), name);
        (self.layout, self.only_skipped) = (request.is_table(name).then(layout), params.has("skipped"));
        match self.only_skipped && self.layout.is_none() {
            true => Err(ConsoleError::invalid(format!("topic '{name}' is not a table"))),
            false => Ok(self),
        }
    }

    fn skipped(&self, partition: i32, record: &Record) -> Option<Skipped> {
        let layout = self.layout.as_ref()?;
        let (reason, cause) = layout.skip_cause(partition, record.key.as_deref(), record.value.as_deref()?)?;
        let fix = match record.key {
            Some(_) => reason.fix(layout.key_partitioner()),
            None => "write the record again with a key".to_owned(),
        };
        let reason = reason.name();
        Some(Skipped { reason, cause, fix })
    }

    /// Whether it may let few records through.
    pub(super) fn is_search(&self) -> bool {
        self.sought.is_some() || self.only_skipped
    }

    /// A search looks at key and value as they are shown, and at all bytes as they are: words within binary values are found, too.
    pub(super) async fn sift(
        &self,
        request: &ConsoleRequest,
        partition: i32,
        record: &Record,
    ) -> Option<MatchedRecord> {
        if self.only_skipped {
            self.skipped(partition, record)?;
        }
        let (key, value) = (
            decoded(request, &record.key).await,
            decoded(request, &record.value).await,
        );
        if let Some(sought) = &self.sought {
            // Text that is borrowed is among the bytes.
            let texts = key.iter().chain(&value).map(|(it, _)| &it.text);
            let texts = texts.filter(|it| matches!(it, Cow::Owned(_))).map(|it| it.as_bytes());
            if !texts.chain(parts(record)).any(|it| sought.is_match(it)) {
                return None;
            }
        }
        let (most, most_headers) = if self.is_whole {
            (MAX_SHOWN, MAX_HEADERS)
        } else {
            (PREVIEW, 0)
        };
        let mut headers = Vec::new();
        for header in record.headers.iter().take(most_headers) {
            let value = decoded(request, &header.value).await;
            let value = value.map(|(it, bytes)| it.shown(bytes, OF_HEADER));
            headers.push((show(request, &header.key, OF_HEADER).await, value));
        }
        Some(MatchedRecord {
            partition,
            offset: record.offset,
            timestamp: record.timestamp,
            key: key.map(|(it, bytes)| it.shown(bytes, most)),
            value: value.map(|(it, bytes)| it.shown(bytes, most)),
            header_count: record.headers.len(),
            headers,
            skipped: self.skipped(partition, record),
        })
    }
}

/// What is not null, decoded, and of how many bytes.
async fn decoded<'a>(request: &ConsoleRequest, bytes: &'a Option<Bytes>) -> Option<(Decoded<'a>, usize)> {
    let bytes = bytes.as_ref()?;
    Some((decode(request, bytes).await, bytes.len()))
}

fn parts(record: &Record) -> impl Iterator<Item = &[u8]> {
    let of_headers = record
        .headers
        .iter()
        .flat_map(|it| [&it.key].into_iter().chain(&it.value));
    let all = record.key.iter().chain(&record.value).chain(of_headers);
    all.map(|it| &it[..])
}

/// What a record counts for in a budget and a quota.
pub(super) fn size(record: &Record) -> usize {
    OVERHEAD + parts(record).map(<[u8]>::len).sum::<usize>()
}
