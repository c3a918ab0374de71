//! A JSON text cut into its objects, however they are laid out: one a line, over several lines, or in a list.
//!
//! Where an object ends is all that is looked at; whether it is one is for the parser to say. What is broken is cut off as
//! soon as that shows, so that an input without an end is not waited for.

use std::mem;

use bytes::{Bytes, BytesMut};

use super::RecordLimit;

/// Objects out of a text that comes piece by piece.
#[derive(Debug, Default)]
pub struct Objects {
    /// What the text is called in messages.
    source: &'static str,
    limit: RecordLimit,
    /// Ends of lines so far, and before the object that is being read.
    lines: u64,
    lines_before: u64,
    /// The object that is being read.
    object: BytesMut,
    /// Braces and brackets that are open in it.
    depth: usize,
    state: State,
    /// The last byte in it that is no space.
    last: u8,
    /// Whether a list around the objects is open.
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
    /// What is no object, up to the end of its line.
    Other,
}

impl Objects {
    /// Of a text that is called so.
    pub fn new(source: &'static str) -> Self {
        Objects {
            source,
            ..Objects::default()
        }
    }

    /// Refuses larger objects.
    pub fn with_limit(self, limit: RecordLimit) -> Self {
        Objects { limit, ..self }
    }

    /// Takes the next bytes, none at the end of the text, and gives the objects that are whole, each with the line in which it
    /// begins.
    pub fn push(&mut self, bytes: &[u8]) -> Result<Vec<(u64, Bytes)>, String> {
        let mut whole = Vec::new();
        let mut begin = 0;
        for (at, byte) in bytes.iter().copied().enumerate() {
            // An object cannot begin here: the one before is not closed.
            let is_torn = byte == b'{' && self.state == State::Object && !matches!(self.last, b':' | b',' | b'[');
            if is_torn {
                whole.push(self.cut(&bytes[begin..at]));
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
                whole.push(self.cut(&bytes[begin..=at]));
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
                whole.push(self.cut(&[]));
            } else if mem::take(&mut self.in_list) {
                return Err(format!(
                    "{} ends inside an array of records: check whether it is truncated",
                    self.source
                ));
            }
        }
        Ok(whole)
    }

    /// Looks at a byte; true where it ends an object, or what is none.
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
            // No string goes over a line's end.
            (State::String | State::Other, b'\n') => return true,
            _ => {}
        }
        if !byte.is_ascii_whitespace() {
            self.last = byte;
        }
        self.state == State::Object && self.depth == 0
    }

    /// What was read of an object, with its last bytes; the next one may begin.
    fn cut(&mut self, rest: &[u8]) -> (u64, Bytes) {
        self.object.extend_from_slice(rest);
        self.state = State::Between;
        (self.lines_before + 1, self.object.split().freeze())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The objects of a text that comes in pieces of each size.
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
    fn objects_are_found_however_they_are_laid_out() {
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
    fn what_is_broken_ends_where_that_shows() {
        assert_eq!(objects("no\n{}").unwrap(), ["no\n", "{}"]);
        assert_eq!(objects("{\"a\":1\n{}\n").unwrap(), ["{\"a\":1\n", "{}"]);
        assert_eq!(objects("{\"a\n{}").unwrap(), ["{\"a\n", "{}"]);
        assert_eq!(objects("{\"a\":").unwrap(), ["{\"a\":"]);
    }
}
