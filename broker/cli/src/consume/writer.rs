//! Formats records as text, JSON or YAML.

use std::collections::BTreeMap;
use std::io::{self, BufWriter, Stdout, Write};

use bytes::Bytes;
use storage::record_batch::{Record, TimestampType};

use super::format::{Format, Token};
use crate::error::ToolError;
use crate::output::{write_json_line, write_yaml_document};
use crate::record_json::{Header, RecordJson, Text, timestamp_type_name};
use client::admin::TopicPartition;
use client::produce::partition_of;

const BUFFER_BYTES: usize = 1 << 20;

/// How records are written.
pub(super) enum Style {
    /// A format string, and whether to print null as `NULL`.
    Text(Format, bool),
    /// One object per line.
    Json,
    /// One document per record.
    Yaml,
}

/// Buffers its output until [`RecordWriter::flush`].
pub(super) struct RecordWriter<W: Write = Stdout> {
    output: BufWriter<W>,
    style: Style,
    /// The number of partitions of each topic, when reading began.
    pub(super) partition_counts: BTreeMap<String, i32>,
    pub(super) records: u64,
    /// Total size of the keys and values written.
    pub(super) bytes: u64,
}

impl RecordWriter {
    pub(super) fn stdout(style: Style) -> Self {
        RecordWriter::new(io::stdout(), style)
    }
}

impl<W: Write> RecordWriter<W> {
    fn new(output: W, style: Style) -> Self {
        RecordWriter {
            output: BufWriter::with_capacity(BUFFER_BYTES, output),
            style,
            partition_counts: BTreeMap::new(),
            records: 0,
            bytes: 0,
        }
    }

    pub(super) fn write(
        &mut self,
        partition: &TopicPartition,
        record: &Record,
        kind: TimestampType,
    ) -> Result<(), ToolError> {
        self.records += 1;
        let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, |it| it.len() as u64);
        self.bytes += length(&record.key) + length(&record.value);
        let out = &mut self.output;
        let to_json = || to_json(partition, &self.partition_counts, record, kind);
        let written = match &self.style {
            Style::Text(format, null) => {
                let null: &[u8] = if *null { b"NULL" } else { b"" };
                write_text_record(out, format, null, partition, record)
            }
            Style::Json => write_json_line(out, &to_json()),
            Style::Yaml => write_yaml_document(out, &to_json()),
        };
        written.map_err(ToolError::from_output)
    }

    pub(super) fn flush(&mut self) -> Result<(), ToolError> {
        self.output.flush().map_err(ToolError::from_output)
    }
}

fn write_text_record(
    out: &mut impl Write,
    format: &Format,
    null: &[u8],
    at: &TopicPartition,
    record: &Record,
) -> io::Result<()> {
    let bytes = |bytes: &Option<Bytes>| bytes.clone().unwrap_or_else(|| Bytes::copy_from_slice(null));
    let size = |bytes: &Option<Bytes>| bytes.as_ref().map_or(-1, |bytes| bytes.len() as i64);
    for token in &format.0 {
        match token {
            Token::Literal(literal) => out.write_all(literal)?,
            Token::Topic => out.write_all(at.0.as_bytes())?,
            Token::Partition => write!(out, "{}", at.1)?,
            Token::Offset => write!(out, "{}", record.offset)?,
            Token::Key => out.write_all(&bytes(&record.key))?,
            Token::KeySize => write!(out, "{}", size(&record.key))?,
            Token::Value => out.write_all(&bytes(&record.value))?,
            Token::ValueSize => write!(out, "{}", size(&record.value))?,
            // The cast is safe: a value is smaller than 2 GiB.
            Token::ValueSizeBinary => out.write_all(&(size(&record.value) as i32).to_be_bytes())?,
            Token::Headers => {
                for (index, header) in record.headers.iter().enumerate() {
                    if index > 0 {
                        out.write_all(b",")?;
                    }
                    out.write_all(&header.key)?;
                    out.write_all(b"=")?;
                    out.write_all(header.value.as_deref().unwrap_or(b"NULL"))?;
                }
            }
            Token::Timestamp => write!(out, "{}", record.timestamp)?,
        }
    }
    Ok(())
}

fn to_json<'a>(
    at: &'a TopicPartition,
    partition_counts: &BTreeMap<String, i32>,
    record: &Record,
    kind: TimestampType,
) -> RecordJson<'a> {
    let count = partition_counts.get(&at.0).map_or(0, |count| *count).max(at.1 + 1);
    let is_elsewhere = |key: &[u8]| partition_of(key, count as usize) != at.1 as usize;
    RecordJson {
        topic: &at.0,
        partition: at.1,
        partition_count: record.key.as_deref().is_some_and(is_elsewhere).then_some(count),
        offset: record.offset,
        timestamp: record.timestamp,
        timestamp_type: timestamp_type_name(kind),
        key: record.key.as_deref().map(Text::of),
        value: record.value.as_deref().map(Text::of),
        headers: record.headers.iter().map(Header::of).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use storage::record_batch::RecordHeader;

    fn render(style: Style, value: Option<&'static str>) -> String {
        let record = Record {
            offset: 5,
            timestamp: 7,
            key: Some("k".into()),
            value: value.map(Bytes::from),
            headers: [("a", Some("1")), ("b", None)]
                .map(|(key, value)| RecordHeader {
                    key: key.into(),
                    value: value.map(Bytes::from),
                })
                .to_vec(),
        };
        let mut writer = RecordWriter::new(Vec::new(), style);
        writer
            .write(&("t".to_owned(), 3), &record, TimestampType::CreateTime)
            .unwrap();
        writer.flush().unwrap();
        String::from_utf8(writer.output.get_ref().clone()).unwrap()
    }

    #[test]
    fn renders_every_format_token() {
        let all = "%t %p %o %k %K %s %S %h %T|";
        let said = |format: &str, null, value| render(Style::Text(format.parse().unwrap(), null), value);
        assert_eq!(said(all, false, Some("ö")), "t 3 5 k 1 ö 2 a=1,b=NULL 7|");
        assert_eq!(said(all, false, None), "t 3 5 k 1  -1 a=1,b=NULL 7|");
        assert_eq!(said("%s", true, None), "NULL");
        assert_eq!(said("%R", false, Some("abc")), "\0\0\0\u{3}");
    }

    #[test]
    fn writes_json_lines_and_yaml_documents() {
        let documents = render(Style::Yaml, Some("a: b"));
        assert!(
            documents.starts_with("---\ntopic: t\n") && documents.contains("\"a: b\""),
            "{documents}"
        );
        let line = render(Style::Json, None);
        assert!(line.ends_with("}\n"));
        let value: serde_json::Value = serde_json::from_str(&line).unwrap();
        assert_eq!(
            (value["offset"].as_i64(), value["timestamp_type"].as_str()),
            (Some(5), Some("create"))
        );
        assert!(value["value"].is_null() && value["headers"][1]["value"].is_null());
        assert_eq!(value["headers"][0]["value"], "1");
    }
}
