//! Splits JSON text into top-level objects, whether they are one per line, span several lines, or form an array.
//!
//! Only finds object boundaries; validation is left to the parser. A malformed object is emitted as soon as it is
//! detected, so that an endless input does not delay the error.

use std::mem;

use bytes::{Bytes, BytesMut};

use super::RecordLimit;

/// An incremental splitter for JSON objects.
#[derive(Debug, Default)]
pub struct Objects {
    /// The input's name in error messages.
    source: &'static str,
    limit: RecordLimit,
    /// Line breaks seen in total, and before the current object.
    lines: u64,
    lines_before: u64,
    /// The object that is being read.
    object: BytesMut,
    /// Nesting depth within the current object.
    depth: usize,
    state: State,
    /// The last non-whitespace byte.
    last: u8,
    /// Whether the input is inside a top-level array.
    in_list: bool,
}

/// What the current byte belongs to.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum State {
    #[default]
    Between,
    Object,
    String,
    Escape,
    /// Text that is not an object, up to the end of its line.
    Other,
}

impl Objects {
    /// `source` names the input in error messages.
    pub fn new(source: &'static str) -> Self {
        Objects {
            source,
            ..Objects::default()
        }
    }

    /// Sets the maximum size of an object.
    pub fn with_limit(self, limit: RecordLimit) -> Self {
        Objects { limit, ..self }
    }

    /// Consumes the next chunk; an empty chunk signals the end of input. Returns the completed objects with their
    /// starting line numbers.
    pub fn push(&mut self, bytes: &[u8]) -> Result<Vec<(u64, Bytes)>, String> {
        let mut complete = Vec::new();
        let mut begin = 0;
        for (at, byte) in bytes.iter().copied().enumerate() {
            // A `{` where no value can start means that the previous object was not closed.
            let is_unclosed = byte == b'{' && self.state == State::Object && !matches!(self.last, b':' | b',' | b'[');
            if is_unclosed {
                complete.push(self.finish_object(&bytes[begin..at]));
                begin = at;
            }
            let was_between = self.state == State::Between;
            let is_end = self.step(byte);
            if was_between && self.state != State::Between {
                begin = at;
                self.lines_before = self.lines;
            }
            self.lines += u64::from(byte == b'\n');
            if is_end {
                complete.push(self.finish_object(&bytes[begin..=at]));
                begin = at + 1;
            }
        }
        if self.state != State::Between {
            if self.object.len() + bytes.len() - begin > self.limit.bytes() {
                let record = format!("the object at line {} of {}", self.lines_before + 1, self.source);
                return Err(self.limit.exceeded(&record, "check for an unclosed brace or quote"));
            }
            self.limit.append(&mut self.object, &bytes[begin..]);
        }
        if bytes.is_empty() {
            if self.state != State::Between {
                complete.push(self.finish_object(&[]));
            } else if mem::take(&mut self.in_list) {
                return Err(format!(
                    "{} ends inside an array of records: check whether it is truncated",
                    self.source
                ));
            }
        }
        Ok(complete)
    }

    /// Advances the state by one byte. Returns true at the end of an object or of an invalid line.
    fn step(&mut self, byte: u8) -> bool {
        match (self.state, byte) {
            (State::Between, b' ' | b'\t' | b'\r' | b'\n') => return false,
            (State::Between, b'[') if !self.in_list => self.in_list = true,
            (State::Between, b']') if self.in_list => self.in_list = false,
            (State::Between, b',') if self.in_list => {}
            (State::Between, b'{') => (self.state, self.depth) = (State::Object, 1),
            (State::Between, _) => self.state = State::Other,
            (State::Object, b'"') => self.state = State::String,
            (State::Object, b'{' | b'[') => self.depth += 1,
            (State::Object, b'}' | b']') => self.depth -= 1,
            (State::String, b'\\') => self.state = State::Escape,
            (State::String, b'"') => self.state = State::Object,
            (State::Escape, _) => self.state = State::String,
            // JSON strings cannot span lines.
            (State::String | State::Other, b'\n') => return true,
            _ => {}
        }
        if !byte.is_ascii_whitespace() {
            self.last = byte;
        }
        self.state == State::Object && self.depth == 0
    }

    /// Appends `rest`, returns the buffered object with its starting line, and resets the state.
    fn finish_object(&mut self, rest: &[u8]) -> (u64, Bytes) {
        self.object.extend_from_slice(rest);
        self.state = State::Between;
        (self.lines_before + 1, self.object.split().freeze())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Splits `text`, checking that every chunk size gives the same objects.
    fn objects(text: &str) -> Result<Vec<String>, String> {
        let in_pieces = |size: usize| {
            let mut objects = Objects::new("the text");
            let mut found = Vec::new();
            for piece in text.as_bytes().chunks(size).chain([&[][..]]) {
                found.extend(objects.push(piece)?);
            }
            let found = found.into_iter().map(|(_, it)| String::from_utf8(it.to_vec()).unwrap());
            Ok(found.collect())
        };
        let whole = in_pieces(text.len().max(1));
        for size in 1..text.len() {
            assert_eq!(in_pieces(size), whole, "in pieces of {size}");
        }
        whole
    }

    #[test]
    fn splits_objects_in_any_layout() {
        let (one, two) = ("{\"value\":\"a}\\\"{\"}", "{\n  \"headers\": [\n    {}, {}\n  ]\n}");
        for text in [
            format!("{one}\n{two}\n"),
            format!("{one}{two}"),
            format!("[{one},\n {two}]\n"),
            format!("\r\n[\r\n{one}\r\n,{two}\r\n]"),
        ] {
            assert_eq!(objects(&text).unwrap(), [one, two], "{text}");
        }
        assert_eq!(objects("[]").unwrap(), [""; 0]);
        assert!(objects(&format!("[{one},")).unwrap_err().contains("inside an array"));
    }

    #[test]
    fn malformed_object_ends_at_first_error() {
        assert_eq!(objects("no\n{}").unwrap(), ["no\n", "{}"]);
        assert_eq!(objects("{\"a\":1\n{}\n").unwrap(), ["{\"a\":1\n", "{}"]);
        assert_eq!(objects("{\"a\n{}").unwrap(), ["{\"a\n", "{}"]);
        assert_eq!(objects("{\"a\":").unwrap(), ["{\"a\":"]);
    }
}
