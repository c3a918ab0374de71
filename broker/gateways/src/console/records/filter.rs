//! Filters records and renders the matches.

use std::borrow::Cow;

use bytes::Bytes;
use regex::bytes::{Regex, RegexBuilder};
use serde::Serialize;
use storage::record_batch::Record;
use tables::Layout;

use crate::console::decode::{Decoded, MAX_DISPLAY_BYTES, Rendered, decode, render};
use crate::console::error::ConsoleError;
use crate::console::params::Params;
use crate::console::request::ConsoleRequest;

/// Maximum bytes of a key or value shown in a list.
const PREVIEW_BYTES: usize = 1 << 10;
/// Maximum headers shown per record.
const MAX_HEADERS: usize = 200;
/// Maximum bytes shown of a header's name or value.
const MAX_HEADER_BYTES: usize = 8 << 10;
const MAX_SEARCH_BYTES: usize = 1 << 10;
/// Bytes charged per record in addition to its payload.
const RECORD_OVERHEAD: usize = 32;

/// A record as sent to the browser. It holds no reference to its batch.
#[derive(Debug, Serialize)]
pub(super) struct MatchedRecord {
    partition: i32,
    pub(super) offset: i64,
    pub(super) timestamp: i64,
    key: Option<Rendered>,
    value: Option<Rendered>,
    header_count: usize,
    /// Empty in list previews.
    headers: Vec<(Rendered, Option<Rendered>)>,
    skipped: Option<SkipExplanation>,
}

/// Why the table skipped a record instead of applying it as a row.
#[derive(Debug, Serialize)]
struct SkipExplanation {
    reason: &'static str,
    cause: String,
    fix: String,
}

pub(super) struct RecordFilter {
    search: Option<Regex>,
    show_full: bool,
    /// Set if the topic is a table.
    layout: Option<Layout>,
    only_skipped: bool,
}

impl RecordFilter {
    /// Renders previews. If `search` is set, selects only records that contain it, ignoring case.
    pub(super) fn for_list(search: Option<&str>) -> Result<Self, ConsoleError> {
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
            search: search.map(read).transpose()?,
            show_full: false,
            ..RecordFilter::for_detail()
        })
    }

    /// Renders a record in full, up to the display limits.
    pub(super) fn for_detail() -> Self {
        RecordFilter {
            search: None,
            show_full: true,
            layout: None,
            only_skipped: false,
        }
    }

    /// If the topic is a table, marks the records that it skips. With the parameter `skipped`, selects only those.
    pub(super) fn with_skip_reasons(mut self, request: &ConsoleRequest, params: &Params) -> Result<Self, ConsoleError> {
        let name = params.required_name()?;
        let layout = || Layout::of(&request.console.context.node().image(), name);
        (self.layout, self.only_skipped) = (request.is_table(name).then(layout), params.has("skipped"));
        match self.only_skipped && self.layout.is_none() {
            true => Err(ConsoleError::invalid(format!("topic '{name}' is not a table"))),
            false => Ok(self),
        }
    }

    fn explain_skip(&self, partition: i32, record: &Record) -> Option<SkipExplanation> {
        let layout = self.layout.as_ref()?;
        let (reason, cause) = layout.skip_cause(partition, record.key.as_deref(), record.value.as_deref()?)?;
        let fix = match record.key {
            Some(_) => reason.fix(layout.key_partitioner()),
            None => "write the record again with a key".to_owned(),
        };
        let reason = reason.name();
        Some(SkipExplanation { reason, cause, fix })
    }

    /// Whether the filter can reject records.
    pub(super) fn is_search(&self) -> bool {
        self.search.is_some() || self.only_skipped
    }

    /// Renders `record` if it matches. A search covers both the decoded text and the raw bytes, so it also finds words
    /// in binary values.
    pub(super) async fn render_if_matches(
        &self,
        request: &ConsoleRequest,
        partition: i32,
        record: &Record,
    ) -> Option<MatchedRecord> {
        if self.only_skipped {
            self.explain_skip(partition, record)?;
        }
        let (key, value) = (
            decode_with_size(request, &record.key).await,
            decode_with_size(request, &record.value).await,
        );
        if let Some(search) = &self.search {
            // Borrowed text equals the raw bytes, which are searched anyway.
            let texts = key.iter().chain(&value).map(|(it, _)| &it.text);
            let texts = texts.filter(|it| matches!(it, Cow::Owned(_))).map(|it| it.as_bytes());
            if !texts.chain(raw_fields(record)).any(|it| search.is_match(it)) {
                return None;
            }
        }
        let (max_len, max_headers) = if self.show_full {
            (MAX_DISPLAY_BYTES, MAX_HEADERS)
        } else {
            (PREVIEW_BYTES, 0)
        };
        let mut headers = Vec::new();
        for header in record.headers.iter().take(max_headers) {
            let value = decode_with_size(request, &header.value).await;
            let value = value.map(|(it, bytes)| it.render(bytes, MAX_HEADER_BYTES));
            headers.push((render(request, &header.key, MAX_HEADER_BYTES).await, value));
        }
        Some(MatchedRecord {
            partition,
            offset: record.offset,
            timestamp: record.timestamp,
            key: key.map(|(it, bytes)| it.render(bytes, max_len)),
            value: value.map(|(it, bytes)| it.render(bytes, max_len)),
            header_count: record.headers.len(),
            headers,
            skipped: self.explain_skip(partition, record),
        })
    }
}

/// Decodes a nullable field, and also returns its size in bytes.
async fn decode_with_size<'a>(request: &ConsoleRequest, bytes: &'a Option<Bytes>) -> Option<(Decoded<'a>, usize)> {
    let bytes = bytes.as_ref()?;
    Some((decode(request, bytes).await, bytes.len()))
}

fn raw_fields(record: &Record) -> impl Iterator<Item = &[u8]> {
    let of_headers = record
        .headers
        .iter()
        .flat_map(|it| [&it.key].into_iter().chain(&it.value));
    let all = record.key.iter().chain(&record.value).chain(of_headers);
    all.map(|it| &it[..])
}

/// The bytes that a record is charged against the read budget and the quota.
pub(super) fn charged_bytes(record: &Record) -> usize {
    RECORD_OVERHEAD + raw_fields(record).map(<[u8]>::len).sum::<usize>()
}
