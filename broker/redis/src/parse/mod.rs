//! Splits the input into commands: RESP arrays of bulk strings, as client libraries send them, and
//! inline commands.
//!
//! ```text
//! *2␍␊ $3␍␊ GET␍␊ $1␍␊ k␍␊
//! ```
//!
//! Invariant: each byte is scanned once, however the input is fragmented, and the parser's memory is proportional to
//! the input.

mod inline;
pub mod reply;

use std::ops::Range;

use bytes::{Bytes, BytesMut};

/// Maximum size of one command. Leaves headroom above the 16 MiB that a command may write.
pub const MAX_BYTES: usize = 24 << 20;
/// Maximum arguments per command, including its name.
pub const MAX_WORDS: usize = 1 << 20;
const MAX_INLINE_BYTES: usize = 64 << 10;
/// Maximum characters in a length, including its sign.
const MAX_DIGITS: usize = 20;

/// A protocol error. It closes the connection, because the start of the next command is unknown.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Malformed {
    /// An inline command is too long or has unbalanced quotes.
    #[error("Protocol error: inline command exceeds 64 KiB or has unbalanced quotes")]
    Line,
    /// An HTTP request, possibly a cross-protocol attack through a browser.
    #[error("Protocol error: HTTP request on a Redis connection")]
    Http,
    /// An argument starts with this byte instead of `$`.
    #[error("Protocol error: expected '$', got '{}'", printable(*.0))]
    NoBulk(u8),
    /// The argument count is invalid or too large.
    #[error("Protocol error: invalid multibulk length")]
    Words,
    /// A bulk string's length is invalid.
    #[error("Protocol error: invalid bulk length")]
    Length,
    #[error("Protocol error: command exceeds {MAX_BYTES} bytes")]
    TooLong,
    /// The command exceeds the size limit for unauthenticated clients.
    #[error("Protocol error: command exceeds 64 KiB, the limit before AUTH")]
    BeforeLogin,
    /// A bulk string has no CRLF after its declared length.
    #[error("Protocol error: bulk string is longer than its declared length")]
    NoEnd,
}

fn printable(byte: u8) -> char {
    match byte {
        b' '..=b'~' => char::from(byte),
        _ => '?',
    }
}

/// An incremental command parser over a growing buffer.
#[derive(Debug, Default)]
pub struct Parser {
    /// Bytes of the buffer parsed so far.
    position: usize,
    /// Arguments still missing from the current command.
    missing_args: usize,
    /// The byte range of the next argument, once its length is known.
    pending_arg: Option<Range<usize>>,
    args: Vec<Range<usize>>,
    /// For each complete command, its end index in `args`.
    ends: Vec<usize>,
    /// Total size of the complete commands.
    complete_bytes: usize,
    /// Bytes of an unterminated inline command scanned so far.
    inline_scanned: usize,
    /// Arguments of inline commands, with their indexes in `args`. They are copies, because unescaping changes them.
    inline_args: Vec<(usize, Bytes)>,
}

/// A sequence of parsed commands.
#[derive(Debug, Default)]
pub struct Commands {
    args: Vec<Bytes>,
    ends: Vec<usize>,
    /// If set, overrides [`Self::len`].
    limit: Option<usize>,
}

impl Commands {
    pub fn single(args: Vec<Bytes>) -> Self {
        Commands {
            ends: vec![args.len()],
            args,
            limit: None,
        }
    }

    /// Collects commands that all have the same number of arguments.
    pub fn from_arrays<const WORDS: usize>(commands: impl Iterator<Item = [Bytes; WORDS]>) -> Self {
        let args: Vec<_> = commands.flatten().collect();
        Commands {
            ends: (WORDS..=args.len()).step_by(WORDS).collect(),
            args,
            limit: None,
        }
    }

    pub fn len(&self) -> usize {
        self.limit.unwrap_or(self.ends.len())
    }

    /// Hides the commands from index `limit` on. `None` shows all again.
    pub fn set_limit(&mut self, limit: Option<usize>) {
        self.limit = limit;
    }

    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    /// The name and arguments of the command at `index`. Never empty.
    pub fn get(&self, index: usize) -> &[Bytes] {
        let begin = index.checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.args[begin..self.ends[index]]
    }
}

impl Parser {
    /// Parses new input. `buffer` must start with the bytes passed to the previous call.
    pub fn look(&mut self, buffer: &[u8]) -> Result<(), Malformed> {
        loop {
            if self.missing_args == 0 {
                if buffer.get(self.position).is_some_and(|first| *first != b'*') {
                    match self.parse_inline(buffer)? {
                        true => continue,
                        false => return Ok(()),
                    }
                }
                let Some((count, at)) = parse_length(buffer, self.position, b'*', Malformed::Words)? else {
                    return Ok(());
                };
                self.position = at;
                match usize::try_from(count) {
                    Ok(count) if count > MAX_WORDS => return Err(Malformed::Words),
                    // Empty and null arrays are ignored.
                    Ok(0) | Err(_) => self.complete_bytes = at,
                    Ok(count) => self.missing_args = count,
                }
                continue;
            }
            let arg = match self.pending_arg.take() {
                Some(arg) => arg,
                None => {
                    let Some((len, at)) = parse_length(buffer, self.position, b'$', Malformed::Length)? else {
                        return Ok(());
                    };
                    let len = usize::try_from(len).map_err(|_| Malformed::Length)?;
                    if at - self.complete_bytes + len > MAX_BYTES {
                        return Err(Malformed::TooLong);
                    }
                    self.position = at;
                    at..at + len
                }
            };
            let end = arg.end + 2;
            if buffer.len() < end {
                self.pending_arg = Some(arg);
                return Ok(());
            }
            if &buffer[arg.end..end] != b"\r\n" {
                return Err(Malformed::NoEnd);
            }
            self.position = end;
            self.args.push(arg);
            self.missing_args -= 1;
            if self.missing_args == 0 {
                self.ends.push(self.args.len());
                self.complete_bytes = end;
            }
        }
    }

    /// Parses an inline command. Returns false if its line is incomplete.
    fn parse_inline(&mut self, buffer: &[u8]) -> Result<bool, Malformed> {
        let line = &buffer[self.position..buffer.len().min(self.position + MAX_INLINE_BYTES)];
        let Some(end) = line[self.inline_scanned..].iter().position(|byte| *byte == b'\n') else {
            self.inline_scanned = line.len();
            return if line.len() < MAX_INLINE_BYTES {
                Ok(false)
            } else {
                Err(Malformed::Line)
            };
        };
        let end = std::mem::take(&mut self.inline_scanned) + end;
        let args = inline::split_args(&line[..end])?;
        // Empty lines are ignored: `redis-cli --pipe` ends with one.
        if !args.is_empty() {
            self.ends.push(self.args.len() + args.len());
        }
        for arg in args {
            self.inline_args.push((self.args.len(), arg));
            self.args.push(0..0);
        }
        self.position += end + 1;
        self.complete_bytes = self.position;
        Ok(true)
    }

    /// A lower bound on the buffer length at which the current command is complete.
    pub fn expected(&self) -> usize {
        // Each remaining argument takes at least six bytes.
        match &self.pending_arg {
            Some(word) => word.end + 2 + (self.missing_args - 1) * 6,
            None => self.position + self.missing_args * 6,
        }
    }

    /// Whether `buffer` ends with a partial command.
    pub fn is_within(&self, buffer: &[u8]) -> bool {
        buffer.len() > self.complete_bytes
    }

    /// Removes the complete commands from `buffer` and returns them.
    pub fn take(&mut self, buffer: &mut BytesMut) -> Commands {
        let bytes = buffer.split_to(self.complete_bytes).freeze();
        let count = self.ends.last().copied().unwrap_or(0);
        let rest = self.args.split_off(count);
        let complete = std::mem::replace(&mut self.args, rest);
        let before = std::mem::take(&mut self.complete_bytes);
        self.position -= before;
        for arg in self.args.iter_mut().chain(&mut self.pending_arg) {
            *arg = arg.start - before..arg.end - before;
        }
        let mut args: Vec<_> = complete.into_iter().map(|arg| bytes.slice(arg)).collect();
        for (index, arg) in std::mem::take(&mut self.inline_args) {
            args[index] = arg;
        }
        Commands {
            limit: None,
            args,
            ends: std::mem::take(&mut self.ends),
        }
    }
}

/// Parses the `*` or `$` header at `at`. Returns its number and the end of its line, or `None` if it is incomplete.
fn parse_length(buffer: &[u8], at: usize, prefix: u8, error: Malformed) -> Result<Option<(i64, usize)>, Malformed> {
    let Some((first, rest)) = buffer[at..].split_first() else {
        return Ok(None);
    };
    if *first != prefix {
        return Err(Malformed::NoBulk(*first));
    }
    let rest = &rest[..rest.len().min(MAX_DIGITS + 2)];
    let Some(end) = rest.iter().position(|byte| *byte == b'\r') else {
        return if rest.len() > MAX_DIGITS { Err(error) } else { Ok(None) };
    };
    let number = crate::number::whole(&rest[..end]).ok_or_else(|| error.clone())?;
    match rest.get(end + 1) {
        None => Ok(None),
        Some(b'\n') => Ok(Some((number, at + 1 + end + 2))),
        Some(_) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn encode(commands: &[Vec<Vec<u8>>]) -> Vec<u8> {
        let mut bytes = Vec::new();
        for command in commands {
            bytes.extend(format!("*{}\r\n", command.len()).bytes());
            for word in command {
                bytes.extend(format!("${}\r\n", word.len()).bytes());
                bytes.extend(word);
                bytes.extend(b"\r\n");
            }
        }
        bytes
    }

    fn to_vecs(commands: &Commands) -> Vec<Vec<Vec<u8>>> {
        let words = |number| commands.get(number).iter().map(|word| word.to_vec()).collect();
        (0..commands.len()).map(words).collect()
    }

    fn parse_error(bytes: &[u8]) -> Malformed {
        Parser::default().look(bytes).unwrap_err()
    }

    #[test]
    fn rejects_malformed_commands() {
        assert_eq!(parse_error(b"PING / HTTP/1.1\r\n"), Malformed::Http);
        assert_eq!(parse_error(b"ECHO 'a\r\n"), Malformed::Line);
        assert_eq!(parse_error(&[b'a'; MAX_INLINE_BYTES]), Malformed::Line);
        assert_eq!(parse_error(b"*1\r\n+PING\r\n"), Malformed::NoBulk(b'+'));
        for words in [
            "*x\r\n",
            "*1\rx",
            "*1048577\r\n",
            "*111111111111111111111111",
            "*+1\r\n",
            "*01\r\n",
        ] {
            assert_eq!(parse_error(words.as_bytes()), Malformed::Words, "{words}");
        }
        for length in ["$-1\r\n", "$x\r\n", "$\r\n"] {
            assert_eq!(
                parse_error(format!("*1\r\n{length}").as_bytes()),
                Malformed::Length,
                "{length}"
            );
        }
        assert_eq!(parse_error(b"*1\r\n$30000000\r\n"), Malformed::TooLong);
        assert_eq!(parse_error(b"*2\r\n$1\r\nab\r\n"), Malformed::NoEnd);
    }

    #[test]
    fn ignores_empty_lines_and_arrays() {
        let (mut parser, mut buffer) = (
            Parser::default(),
            BytesMut::from(&b"\r\n*0\r\n*-1\r\n*1\r\n$4\r\nPING\r\n\r\n*0\r\n\r\n"[..]),
        );
        parser.look(&buffer).unwrap();
        assert_eq!(to_vecs(&parser.take(&mut buffer)), [[b"PING"]]);
        assert!(buffer.is_empty() && !parser.is_within(&buffer));
    }

    #[test]
    fn reports_expected_size_of_partial_command() {
        let mut parser = Parser::default();
        parser.look(b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$100000\r\nab").unwrap();
        assert!(parser.expected() > 100_000);
        assert!(parser.is_within(b"*"));
    }

    proptest! {
        #[test]
        fn parsing_is_independent_of_fragmentation(
            commands in proptest::collection::vec(
                proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..20), 1..5), 0..8),
            cuts in proptest::collection::vec((1usize..40, any::<bool>()), 1..20),
        ) {
            let bytes = encode(&commands);
            let (mut parser, mut buffer, mut found) = (Parser::default(), BytesMut::new(), Vec::new());
            let (mut rest, mut cuts) = (&bytes[..], cuts.into_iter().cycle());
            while !rest.is_empty() {
                let (cut, takes) = cuts.next().unwrap();
                let (piece, left) = rest.split_at(cut.min(rest.len()));
                buffer.extend_from_slice(piece);
                rest = left;
                parser.look(&buffer).unwrap();
                prop_assert!(parser.expected() <= buffer.len() + rest.len() || rest.is_empty());
                if takes {
                    found.extend(to_vecs(&parser.take(&mut buffer)));
                }
            }
            found.extend(to_vecs(&parser.take(&mut buffer)));
            prop_assert_eq!(found, commands);
            prop_assert!(buffer.is_empty());
        }
    }
}
