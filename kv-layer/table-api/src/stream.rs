//! Streamed replies: rows as JSON lines (`?all`), and changes as server-sent events (`?watch`).

use std::io::Write;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use model::{Change, JsonRow, KvRow, Values, WatchEvent};
use serde_json::{Value, json};

use crate::ApiError;

/// A part of a stream.
#[derive(Debug, Default)]
pub struct Chunk(pub Vec<Item>);

#[derive(Debug)]
pub enum Item {
    Row(KvRow, Values),
    Event(WatchEvent),
    /// Ends the stream.
    Error(ApiError),
}

impl Chunk {
    /// The approximate encoded size.
    pub fn size(&self) -> usize {
        let sizes = self.0.iter().map(|item| match item {
            Item::Row(row, _)
            | Item::Event(WatchEvent {
                change: Some(Change::Put(row)),
                ..
            }) => row.key.len() + row.value.len(),
            _ => 0,
        });
        sizes.sum::<usize>() + 40 * self.0.len()
    }

    /// Encodes rows as JSON lines.
    pub fn into_json(self) -> Vec<u8> {
        self.encode(false)
    }

    /// Encodes the items of a watch as server-sent events.
    pub fn into_events(self) -> Vec<u8> {
        self.encode(true)
    }

    fn encode(self, is_watch: bool) -> Vec<u8> {
        let mut text = Vec::new();
        for item in self.0 {
            match item {
                Item::Row(row, values) => write_line(&mut text, &row, values),
                Item::Event(event) => write_event(&mut text, event),
                // It has no id, so a client that reconnects does not pass the row.
                Item::Error(error) if is_watch => {
                    _ = writeln!(text, "event: error\ndata: {}", Value::Object(error.fields));
                }
                Item::Error(error) => _ = write!(text, "{}", Value::Object(error.fields)),
            }
            text.push(b'\n');
        }
        // While the chunk waits for a slow client, the memory budget is charged its length, not its capacity.
        text.shrink_to_fit();
        text
    }

    /// Decodes whole lines or events, as [`ChunkBuffer::push`] returns them.
    pub fn from_json(text: &[u8], is_watch: bool) -> Self {
        // A producer may have written invalid UTF-8 inside a JSON string.
        let text = String::from_utf8_lossy(text);
        let parts = text
            .split_terminator(if is_watch { "\n\n" } else { "\n" })
            .map(str::as_bytes);
        let item = |part| match is_watch {
            true => WatchEvent::parse(part).map(Item::Event),
            false => match JsonRow::parse(part) {
                Ok(row) => Ok(Item::Row(row.row()?, row.values())),
                Err(_) => Ok(Item::Error(ApiError::from_json(200, part))),
            },
        };
        Chunk(
            parts
                .map(|part| item(part).unwrap_or_else(|error| Item::Error(error.into())))
                .collect(),
        )
    }
}

/// Reassembles the lines or events of a response body that arrives in arbitrary pieces.
#[derive(Debug, Default)]
pub struct ChunkBuffer(Vec<u8>);

impl ChunkBuffer {
    /// Returns the lines or events that `piece` completes.
    pub fn push(&mut self, piece: &[u8], is_watch: bool) -> Vec<u8> {
        let terminator: &[u8] = if is_watch { b"\n\n" } else { b"\n" };
        // Searching the whole buffer for each piece of a large row would take quadratic time.
        let from = self.0.len().saturating_sub(1);
        self.0.extend_from_slice(piece);
        let Some(last) = self.0[from..]
            .windows(terminator.len())
            .rposition(|window| window == terminator)
        else {
            return Vec::new();
        };
        let rest = self.0.split_off(from + last + terminator.len());
        std::mem::replace(&mut self.0, rest)
    }

    /// The size of the incomplete line or event.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

fn write_line(text: &mut Vec<u8>, row: &KvRow, values: Values) {
    let start = text.len();
    JsonRow::write(text, row, None, values);
    // JSON has line breaks only between tokens, never inside a string.
    let breaks = text[start..].iter_mut().filter(|byte| matches!(byte, b'\n' | b'\r'));
    breaks.for_each(|byte| *byte = b' ');
}

fn write_event(text: &mut Vec<u8>, WatchEvent { change, place, values }: WatchEvent) {
    let _ = match change {
        // A heartbeat has a name and data because some clients ignore the id of an event without them.
        None => writeln!(text, "event: place\nid: {place}\ndata:{{}}"),
        Some(Change::Restart) => writeln!(text, "event: restart\nid: {place}\ndata: {{}}"),
        Some(Change::Put(row)) => {
            let mut data = Vec::new();
            write_line(&mut data, &row, values);
            writeln!(
                text,
                "event: put\nid: {place}\ndata: {}",
                String::from_utf8_lossy(&data)
            )
        }
        Some(Change::Delete { key, revision, expired }) => {
            let mut data =
                json!({ "key": String::from_utf8_lossy(&key), "revision": revision.to_string(), "expired": expired });
            if str::from_utf8(&key).is_err() {
                data["keyBytes"] = BASE64_STANDARD.encode(key).into();
            }
            writeln!(text, "event: delete\nid: {place}\ndata: {data}")
        }
    };
}
