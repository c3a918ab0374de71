//! Parses standard input into records, on a dedicated thread.

mod delimited;

use std::io::{self, Read};

use bytes::Bytes;
use clap::ValueEnum;
use files::split::{Objects, RecordLimit, Rows};
use model::text_encoding::TextReader;
use tokio::sync::{mpsc, oneshot};

use super::key_fields::KeyFields;
use super::placement::Placement;
use crate::escapes::Delimiter;
use crate::output::plural;
use crate::record_json;
use crate::time::now_ms;
use client::produce::NewRecord;
use delimited::Splitter;

const READ_BUFFER_BYTES: usize = 256 << 10;
const SOURCE_NAME: &str = "standard input";

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum InputFormat {
    /// Values, and keys if --key-delimiter is given
    Text,
    /// Objects as printed by `weir consume --output json`: one per line, spanning lines, or in an array
    Json,
    /// CSV rows of key and value, separated by --key-delimiter or by a comma
    Csv,
}

#[derive(Debug)]
pub(super) struct InputOptions {
    pub(super) format: InputFormat,
    /// `None` means text, with one record per line.
    pub(super) delimiter: Option<Delimiter>,
    pub(super) key_delimiter: Option<Delimiter>,
    pub(super) key: Option<Bytes>,
    pub(super) key_fields: Option<KeyFields>,
    pub(super) headers: Vec<(String, Option<Bytes>)>,
    pub(super) null: bool,
    pub(super) placement: Placement,
}

/// Warnings to print after the whole input has been read.
pub(super) type Warnings = Vec<String>;

/// Parses a byte stream into records.
#[derive(Debug)]
pub(super) struct Input {
    options: InputOptions,
    limit: RecordLimit,
    /// The number of the current record, counting skipped lines.
    count: u64,
    /// The number of the first text record that is not UTF-8.
    not_utf_8: Option<u64>,
    /// No non-empty CSV row has been read yet.
    is_first_row: bool,
}

impl Input {
    /// Spawns the thread that reads standard input. Its result is available by the time `sender` closes.
    pub(super) fn start(
        options: InputOptions,
        sender: mpsc::Sender<Vec<NewRecord>>,
    ) -> oneshot::Receiver<Result<Warnings, String>> {
        let (done, result) = oneshot::channel();
        std::thread::spawn(move || {
            let outcome = Input::new(options, RecordLimit::default()).read(io::stdin().lock(), &sender);
            // Send the result before closing the record channel.
            let _ = done.send(outcome);
            drop(sender);
        });
        result
    }

    fn new(options: InputOptions, limit: RecordLimit) -> Self {
        Input {
            options,
            limit,
            count: 0,
            not_utf_8: None,
            is_first_row: true,
        }
    }

    fn read(mut self, source: impl Read, sender: &mpsc::Sender<Vec<NewRecord>>) -> Result<Warnings, String> {
        match self.options.delimiter.clone() {
            _ if self.options.format == InputFormat::Csv => self.read_csv(TextReader::new(source), sender)?,
            None if self.options.format == InputFormat::Json => self.read_json(TextReader::new(source), sender)?,
            None => self.read_delimited(Splitter::new(None, self.limit), TextReader::new(source), sender)?,
            delimiter => self.read_delimited(Splitter::new(delimiter, self.limit), source, sender)?,
        }
        Ok(self.warnings())
    }

    fn warnings(&self) -> Warnings {
        let not_utf_8 = self.not_utf_8.map(|record| {
            format!(
                "record {record} of standard input is not UTF-8 and was sent unchanged; if consumers expect text, convert the input \
                 first, for example with iconv"
            )
        });
        not_utf_8.into_iter().collect()
    }

    fn read_csv(&mut self, source: impl Read, sender: &mpsc::Sender<Vec<NewRecord>>) -> Result<(), String> {
        let separator = self.options.key_delimiter.as_ref().map_or(b',', |it| it.0[0]);
        let mut rows = Rows::new(separator, SOURCE_NAME).with_limit(self.limit);
        for_each_chunk(source, sender, |chunk, records| {
            let mut complete = Vec::new();
            let outcome = rows.push(chunk, &mut complete);
            for (_, row) in complete {
                records.extend(self.parse_csv_row(row)?);
            }
            outcome
        })
    }

    fn read_json(&mut self, source: impl Read, sender: &mpsc::Sender<Vec<NewRecord>>) -> Result<(), String> {
        let mut objects = Objects::new(SOURCE_NAME).with_limit(self.limit);
        for_each_chunk(source, sender, |chunk, records| {
            let complete = objects.push(chunk)?;
            // One record alone does not show which partitioner has placed it.
            for (_, object) in complete.iter().filter(|_| self.count == 0) {
                if let Ok((record, origin)) = record_json::parse(object, 0) {
                    self.options.placement.observe(record.key.as_deref(), &origin);
                }
            }
            for (_, object) in complete {
                records.extend(self.parse_record(object)?);
            }
            Ok(())
        })
    }

    fn read_delimited(
        &mut self,
        mut splitter: Splitter,
        source: impl Read,
        sender: &mpsc::Sender<Vec<NewRecord>>,
    ) -> Result<(), String> {
        for_each_chunk(source, sender, |chunk, records| {
            for piece in splitter.push(chunk)? {
                records.extend(self.parse_record(piece)?);
            }
            if chunk.is_empty()
                && let Some(last) = splitter.finish()?
            {
                records.extend(self.parse_record(last)?);
            }
            Ok(())
        })
    }

    fn parse_record(&mut self, bytes: Bytes) -> Result<Option<NewRecord>, String> {
        self.count += 1;
        if self.options.format == InputFormat::Json {
            return self.parse_json(&bytes);
        }
        if let Some(fields) = &self.options.key_fields {
            if bytes.trim_ascii().is_empty() {
                return Ok(None);
            }
            let key = self.key_from(fields, Some(&bytes[..]))?;
            return Ok(Some(self.build_record(Some(key), bytes)));
        }
        let is_text = self.options.delimiter.is_none();
        if is_text {
            self.check_utf8(&bytes);
        }
        let Some(key_delimiter) = &self.options.key_delimiter else {
            return Ok(Some(self.build_record(self.options.key.clone(), bytes)));
        };
        // With a key delimiter, blank lines are not records.
        if is_text && bytes.trim_ascii().is_empty() {
            return Ok(None);
        }
        let Some(at) = key_delimiter.find(&bytes, 0) else {
            return Err(format!(
                "record {} of standard input does not contain the --key-delimiter: to send it without a key, start it with the \
                 delimiter and add --null",
                self.count
            ));
        };
        if is_text && is_in_quoted_key(&bytes, at, key_delimiter) {
            return Err(format!(
                "record {} of standard input has the key delimiter inside quotes, which text input does not interpret: use --input \
                 csv, or another delimiter",
                self.count
            ));
        }
        let value = bytes.slice(at + key_delimiter.0.len()..);
        Ok(Some(self.build_record(Some(bytes.slice(..at)), value)))
    }

    fn key_from(&self, fields: &KeyFields, value: Option<&[u8]>) -> Result<Bytes, String> {
        let key = value.map_or_else(|| Err("the value is null".to_owned()), |value| fields.key_of(value));
        let is_line = self.options.format == InputFormat::Text && self.options.delimiter.is_none();
        let unit = if is_line { "line" } else { "record" };
        key.map_err(|problem| {
            format!(
                "{unit} {} of {SOURCE_NAME} has no usable --key-field: {problem}",
                self.count
            )
        })
    }

    fn check_utf8(&mut self, text: &[u8]) {
        if self.not_utf_8.is_none() && std::str::from_utf8(text).is_err() {
            self.not_utf_8 = Some(self.count);
        }
    }

    fn parse_json(&mut self, bytes: &[u8]) -> Result<Option<NewRecord>, String> {
        if bytes.trim_ascii().is_empty() {
            return Ok(None);
        }
        let (mut record, origin) = record_json::parse(bytes, now_ms()).map_err(|problem| {
            format!(
                "record {} of standard input is not a valid JSON record: {problem}",
                self.count
            )
        })?;
        if let Some(fields) = &self.options.key_fields {
            record.key = Some(self.key_from(fields, record.value.as_deref())?);
        }
        record.headers.extend(self.options.headers.iter().cloned());
        let partition = self.options.placement.partition(record.key.as_deref(), &origin);
        record.partition = partition
            .map_err(|problem| format!("record {} of standard input cannot be copied: {problem}", self.count))?;
        Ok(Some(record))
    }

    fn parse_csv_row(&mut self, row: Vec<Bytes>) -> Result<Option<NewRecord>, String> {
        self.count += 1;
        // Skip the empty rows that spreadsheets write, and Excel's leading `sep=` line.
        let is_separator = self.count == 1 && row.first().is_some_and(|first| first.as_ref() == b"sep=");
        if is_separator || row.iter().all(|field| field.trim_ascii().is_empty()) {
            return Ok(None);
        }
        row.iter().for_each(|field| self.check_utf8(field));
        if std::mem::take(&mut self.is_first_row) {
            self.check_first_row(&row)?;
        }
        let fields = plural(row.len() as u64, "field");
        match <[Bytes; 2]>::try_from(row) {
            Ok([key, value]) => Ok(Some(self.build_record(Some(key), value))),
            Err(_) => Err(format!(
                "row {} of standard input has {fields}, expected two (key and value): set the separator with --key-delimiter, or \
                 remove the other columns",
                self.count
            )),
        }
    }

    /// Rejects a header, and an ambiguous separator: locales with decimal commas separate fields by `;` or tab.
    fn check_first_row(&self, row: &[Bytes]) -> Result<(), String> {
        let [key, value] = row else { return Ok(()) };
        let other = [(b';', "';'"), (b'\t', "'\\t'")]
            .into_iter()
            .find(|(separator, _)| key.contains(separator));
        if let Some((_, separator)) = other.filter(|_| self.options.key_delimiter.is_none()) {
            return Err(format!(
                "row {} of standard input has both a comma and {separator}: choose the separator with --key-delimiter {separator} or \
                 --key-delimiter ,",
                self.count
            ));
        }
        if key.eq_ignore_ascii_case(b"key") && value.eq_ignore_ascii_case(b"value") {
            return Err(format!(
                "row {} of standard input is a header, and would be sent as a record: skip it with `tail -n +{}`",
                self.count,
                self.count + 1
            ));
        }
        Ok(())
    }

    fn build_record(&self, key: Option<Bytes>, value: Bytes) -> NewRecord {
        let is_kept = |bytes: &Bytes| !(self.options.null && bytes.is_empty());
        NewRecord {
            key: key.filter(is_kept),
            value: Some(value).filter(is_kept),
            headers: self.options.headers.clone(),
            partition: match self.options.placement {
                Placement::Fixed(partition) => Some(partition),
                Placement::ByKey | Placement::Copied(..) => None,
            },
            timestamp: now_ms(),
        }
    }
}

/// Calls `parse` for each chunk of `source`, then with an empty chunk at EOF, and sends the completed records.
fn for_each_chunk(
    mut source: impl Read,
    sender: &mpsc::Sender<Vec<NewRecord>>,
    mut parse: impl FnMut(&[u8], &mut Vec<NewRecord>) -> Result<(), String>,
) -> Result<(), String> {
    let mut chunk = vec![0; READ_BUFFER_BYTES];
    loop {
        let read = match source.read(&mut chunk) {
            Ok(read) => read,
            Err(problem) if problem.kind() == io::ErrorKind::Interrupted => continue,
            Err(problem) => return Err(format!("cannot read standard input: {problem}")),
        };
        let mut records = Vec::new();
        let outcome = parse(&chunk[..read], &mut records);
        // The producer has failed, and reports its own error.
        if !records.is_empty() && sender.blocking_send(records).is_err() {
            return Ok(());
        }
        outcome?;
        if read == 0 {
            return Ok(());
        }
    }
}

/// Whether the delimiter at `at` is inside a CSV-quoted key, as in `"a,b",c`.
fn is_in_quoted_key(line: &[u8], at: usize, delimiter: &Delimiter) -> bool {
    let Some(key) = line.strip_prefix(b"\"") else {
        return false;
    };
    let end = key.iter().position(|byte| *byte == b'"').map(|end| end + 2);
    end.is_some_and(|end| at < end && line[end..].starts_with(&delimiter.0))
}

#[cfg(test)]
mod tests;
