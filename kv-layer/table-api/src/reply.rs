//! Replies that are not streams, and their JSON form.

use std::time::SystemTime;

use model::{Error, JsonRow, KvRow, Result, Revision, Values};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use serde_json::{Map, Value, json};

use crate::ApiError;
use crate::transaction::parse_revision;

/// A page or a multi-get stops after the row that brings its total size to this limit. The client then requests the
/// rest.
pub const PAGE_BYTES: usize = 4 << 20;

/// A row, with the time of its write if that was requested.
pub type TimedRow = (KvRow, Option<SystemTime>);

#[derive(Debug)]
pub enum Reply {
    Row(KvRow, Values),
    RowWritten(Revision),
    RowDeleted,
    /// One entry per key, in order. May stop before the last key if the rows are large.
    Rows(Vec<Option<TimedRow>>, Values),
    Page(Page),
    /// The row count, and a warning if the query cannot match.
    Count(u64, Option<String>),
    /// The query plan, and a warning if the query cannot match.
    Plan(String, Option<String>),
    /// Column names, and a JSON array with one array per group.
    Summary(Vec<String>, String),
    /// One result per write of a batch.
    Results(Vec<Result<Written, ApiError>>),
    /// One revision per write of a transaction; `None` for a delete of a missing row.
    Committed(Vec<Option<Revision>>),
    /// The table's value format and indexes.
    Defined(Values, Vec<String>),
    /// Statistics and administrative results, which exist only as JSON.
    Document(Value),
}

#[derive(Debug, Default)]
pub struct Page {
    pub rows: Vec<KvRow>,
    pub values: Values,
    /// The cursor of the next page.
    pub next: Option<String>,
    /// If requested: for each partition the first offset that the query may have missed, and the table's key format.
    pub seen: Option<(Vec<String>, String)>,
    pub warning: Option<String>,
}

#[derive(Debug, Clone, Copy, Default)]
pub struct Written {
    /// `None` if there was nothing to delete.
    pub revision: Option<Revision>,
    /// The new value of a counter.
    pub sum: Option<i64>,
}

/// The fields of all replies to a POST. Those that are present determine the variant.
#[derive(Default, Deserialize)]
#[serde(default)]
struct JsonReply<'a> {
    #[serde(borrow)]
    rows: Option<Vec<Option<JsonRow<'a>>>>,
    #[serde(deserialize_with = "present")]
    next: Option<Option<String>>,
    seen: Option<Vec<String>>,
    keys: String,
    warning: Option<String>,
    count: Option<u64>,
    explain: Option<String>,
    columns: Vec<String>,
    #[serde(borrow)]
    groups: Option<&'a RawValue>,
    results: Option<Vec<Map<String, Value>>>,
    revisions: Option<Vec<Option<String>>>,
    values: Option<String>,
    indexes: Vec<String>,
}

impl Reply {
    /// The approximate encoded size of the rows or groups.
    pub fn size(&self) -> usize {
        let size = |row: &KvRow| row.key.len() + row.value.len() + 40;
        match self {
            Reply::Rows(rows, _) => rows.iter().flatten().map(|(row, _)| size(row)).sum(),
            Reply::Page(page) => page.rows.iter().map(size).sum(),
            Reply::Summary(_, groups) => groups.len(),
            Reply::Results(results) => 40 * results.len(),
            _ => 0,
        }
    }

    /// The response body.
    pub fn into_json(self) -> Vec<u8> {
        let text_of = |revision: Option<Revision>| revision.map(|revision| revision.to_string());
        let with_warning = |mut body: Value, warning: Option<String>| {
            warning.into_iter().for_each(|warning| body["warning"] = warning.into());
            body
        };
        let size = self.size();
        let body = match self {
            Reply::Row(row, _) => return row.value.into(),
            Reply::RowDeleted => return Vec::new(),
            Reply::Rows(rows, values) => {
                let rows = rows
                    .iter()
                    .map(|row| row.as_ref().map(|(row, written)| (row, *written)));
                let mut text = write_rows(rows, values, size);
                text.extend_from_slice(b"}\n");
                return text;
            }
            Reply::Page(page) => {
                let mut text = write_rows(page.rows.iter().map(|row| Some((row, None))), page.values, size);
                let mut rest = format!(",\"next\":{}", json!(page.next));
                rest.extend(
                    page.seen
                        .map(|(ends, keys)| format!(",\"seen\":{},\"keys\":\"{keys}\"", json!(ends))),
                );
                rest.extend(page.warning.map(|warning| format!(",\"warning\":{}", json!(warning))));
                text.extend(rest.bytes().chain(*b"}\n"));
                return text;
            }
            Reply::Summary(columns, groups) => {
                return format!("{{\"columns\":{},\"groups\":{groups}}}\n", json!(columns)).into();
            }
            Reply::RowWritten(revision) => json!({ "revision": revision.to_string() }),
            Reply::Count(count, warning) => with_warning(json!({ "count": count }), warning),
            Reply::Plan(plan, warning) => with_warning(json!({ "explain": plan }), warning),
            Reply::Results(results) => {
                let results = results.into_iter().map(|result| match result {
                    Ok(Written { revision, sum: None }) => json!({ "revision": text_of(revision) }),
                    Ok(Written { revision, sum }) => json!({ "revision": text_of(revision), "value": sum }),
                    Err(error) => Value::Object(error.fields),
                });
                json!({ "results": Value::from_iter(results) })
            }
            Reply::Committed(revisions) => json!({ "revisions": Value::from_iter(revisions.into_iter().map(text_of)) }),
            Reply::Defined(values, indexes) => json!({ "values": values.to_string(), "indexes": indexes }),
            Reply::Document(body) => body,
        };
        format!("{body}\n").into()
    }

    /// Decodes another node's response to a POST.
    pub fn from_json(body: &[u8]) -> Result<Self> {
        // A producer may have written invalid UTF-8 inside a JSON string.
        let body = String::from_utf8_lossy(body);
        let document = || {
            let malformed = |error| Error::Unavailable(format!("cannot parse another node's response: {error}"));
            serde_json::from_str(&body).map(Reply::Document).map_err(malformed)
        };
        // In statistics, `rows` is a number.
        let Ok(json) = serde_json::from_str::<JsonReply<'_>>(&body) else {
            return document();
        };
        let values = json
            .rows
            .iter()
            .flatten()
            .flatten()
            .next()
            .map(JsonRow::values)
            .unwrap_or_default();
        Ok(match json {
            JsonReply {
                rows: Some(rows),
                next: Some(next),
                ..
            } => Reply::Page(Page {
                rows: rows.iter().flatten().map(JsonRow::row).collect::<Result<_>>()?,
                values,
                next,
                seen: json.seen.map(|ends| (ends, json.keys)),
                warning: json.warning,
            }),
            JsonReply { rows: Some(rows), .. } => {
                let row = |row: Option<JsonRow<'_>>| row.map(|row| Ok((row.row()?, row.written()))).transpose();
                Reply::Rows(rows.into_iter().map(row).collect::<Result<_>>()?, values)
            }
            JsonReply { count: Some(count), .. } => Reply::Count(count, json.warning),
            JsonReply {
                explain: Some(plan), ..
            } => Reply::Plan(plan, json.warning),
            JsonReply {
                groups: Some(groups), ..
            } => Reply::Summary(json.columns, groups.get().to_owned()),
            JsonReply { results: Some(all), .. } => Reply::Results(all.into_iter().map(parse_write_result).collect()),
            JsonReply {
                revisions: Some(all), ..
            } => {
                let revisions = all.iter().map(|text| text.as_deref().map(parse_revision).transpose());
                Reply::Committed(revisions.collect::<Result<_>>()?)
            }
            JsonReply {
                values: Some(values), ..
            } => Reply::Defined(values.parse()?, json.indexes),
            _ => document()?,
        })
    }
}

/// Writes `{"rows":[…]`.
fn write_rows<'r>(
    rows: impl Iterator<Item = Option<(&'r KvRow, Option<SystemTime>)>>,
    values: Values,
    size: usize,
) -> Vec<u8> {
    let mut text = Vec::with_capacity(size + 64);
    text.extend_from_slice(b"{\"rows\":[");
    for (index, row) in rows.enumerate() {
        text.extend((index > 0).then_some(b','));
        match row {
            Some((row, written)) => JsonRow::write(&mut text, row, written, values),
            None => text.extend_from_slice(b"null"),
        }
    }
    text.push(b']');
    text
}

fn parse_write_result(fields: Map<String, Value>) -> Result<Written, ApiError> {
    if fields.contains_key("error") {
        return Err(ApiError { status: 200, fields });
    }
    Ok(Written {
        revision: fields
            .get("revision")
            .and_then(Value::as_str)
            .map(parse_revision)
            .transpose()?,
        sum: fields.get("value").and_then(Value::as_i64),
    })
}

/// Distinguishes a `null` field from an absent one.
fn present<'de, D: Deserializer<'de>>(field: D) -> Result<Option<Option<String>>, D::Error> {
    Option::deserialize(field).map(Some)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_decoded_response_encodes_to_the_same_bytes() {
        for body in [
            r#"{"rows":[{"key":"a","revision":"0:1","written":7,"value":"AP8="},null]}"#,
            r#"{"rows":[],"next":null}"#,
            r#"{"rows":[{"key":"a","revision":"0:1","value":{"n": 1.10}}],"next":"c","seen":["0:2"],"keys":"string","warning":"w"}"#,
            r#"{"count":3}"#,
            r#"{"explain":"scan","warning":"w"}"#,
            r#"{"columns":["city","count"],"groups":[["Oslo",2]]}"#,
            r#"{"results":[{"revision":"0:1","value":4},{"revision":null},{"error":"exists","key":"a"}]}"#,
            r#"{"revisions":["0:1",null]}"#,
            r#"{"rows":7}"#,
        ] {
            let encoded = Reply::from_json(body.as_bytes()).unwrap().into_json();
            assert_eq!(String::from_utf8(encoded).unwrap(), format!("{body}\n"));
        }
    }
}
