//! Cuts what arrives into commands: arrays of bulk strings, as every client sends them, and lines that somebody has [typed](super::inline).
//!
//! ```text
//! *2␍␊ $3␍␊ GET␍␊ $1␍␊ k␍␊
//! ```
//!
//! Invariant: each byte is looked at once, however it arrives, and what is kept beside the bytes is in proportion to them.

use std::ops::Range;

use bytes::{Bytes, BytesMut};

/// The most bytes of one command. What it writes can have 16 MiB.
pub const MAX_BYTES: usize = 24 << 20;
/// The most words of one command.
pub const MAX_WORDS: usize = 1 << 20;
// Released names.
pub use {MAX_BYTES as MOST_BYTES, MAX_WORDS as MOST_WORDS};
/// Bytes of a line that is typed.
const LONGEST_LINE: usize = 64 << 10;
/// Digits of a length, with its sign and its end.
const MAX_DIGITS: usize = 20;

/// What is no command. The connection ends, for nobody knows where the next one begins.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Malformed {
    /// A line is too long, or its quotes do not end.
    #[error("Protocol error: inline command exceeds 64 KiB or has unbalanced quotes")]
    Line,
    /// It is a request that a browser may have been made to send.
    #[error("Protocol error: HTTP request on a Redis connection")]
    Http,
    /// A word begins otherwise.
    #[error("Protocol error: expected '$', got '{}'", shown(*.0))]
    NoBulk(u8),
    /// The number of words is none, or too large.
    #[error("Protocol error: invalid multibulk length")]
    Words,
    /// The length of a word is none.
    #[error("Protocol error: invalid bulk length")]
    Length,
    /// The command is too long.
    #[error("Protocol error: command exceeds {MAX_BYTES} bytes")]
    TooLong,
    /// It is too long for somebody who has not logged in.
    #[error("Protocol error: command exceeds 64 KiB, the limit before AUTH")]
    BeforeLogin,
    /// A word does not end where it was said to.
    #[error("Protocol error: bulk string is longer than its declared length")]
    NoEnd,
}

fn shown(byte: u8) -> char {
    match byte {
        b' '..=b'~' => char::from(byte),
        _ => '?',
    }
}

/// Finds commands in a buffer that grows at its end.
#[derive(Debug, Default)]
pub struct Parser {
    /// So many bytes were looked at.
    at: usize,
    /// Words that are still to come of the command that is arriving.
    missing: usize,
    /// Where the next word ends, if its length is known.
    word: Option<Range<usize>>,
    words: Vec<Range<usize>>,
    /// Of each whole command, how many words there are up to its end.
    ends: Vec<usize>,
    /// Bytes of the whole commands.
    whole: usize,
    /// So many bytes of a typed line have arrived without its end.
    of_line: usize,
    /// Words that were typed, and stand otherwise in the buffer, each with its place among all.
    typed: Vec<(usize, Bytes)>,
}

/// Commands that have arrived.
#[derive(Debug, Default)]
pub struct Commands {
    words: Vec<Bytes>,
    ends: Vec<usize>,
    /// Only so many count for now.
    shown: Option<usize>,
}

impl Commands {
    /// One alone.
    pub(super) fn one(words: Vec<Bytes>) -> Self {
        Commands {
            ends: vec![words.len()],
            words,
            shown: None,
        }
    }

    /// Several of the same length.
    pub(super) fn of<const WORDS: usize>(commands: impl Iterator<Item = [Bytes; WORDS]>) -> Self {
        let words: Vec<_> = commands.flatten().collect();
        Commands {
            ends: (WORDS..=words.len()).step_by(WORDS).collect(),
            words,
            shown: None,
        }
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.shown.unwrap_or(self.ends.len())
    }

    /// Lets it seem as if there were only those before this one; `None`: all.
    pub(super) fn hide_from(&mut self, number: Option<usize>) {
        self.shown = number;
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    /// The words of one; there is one at least.
    pub fn get(&self, number: usize) -> &[Bytes] {
        let begin = number.checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.words[begin..self.ends[number]]
    }
}

impl Parser {
    /// Looks at what has arrived since. `buffer` is what was there the last time, and more.
    pub fn look(&mut self, buffer: &[u8]) -> Result<(), Malformed> {
        loop {
            if self.missing == 0 {
                if buffer.get(self.at).is_some_and(|first| *first != b'*') {
                    match self.look_at_line(buffer)? {
                        true => continue,
                        false => return Ok(()),
                    }
                }
                let Some((count, at)) = length(buffer, self.at, b'*', Malformed::Words)? else {
                    return Ok(());
                };
                self.at = at;
                match usize::try_from(count) {
                    Ok(count) if count > MAX_WORDS => return Err(Malformed::Words),
                    // An array without words asks nothing.
                    Ok(0) | Err(_) => self.whole = at,
                    Ok(count) => self.missing = count,
                }
                continue;
            }
            let word = match self.word.take() {
                Some(word) => word,
                None => {
                    let Some((len, at)) = length(buffer, self.at, b'$', Malformed::Length)? else {
                        return Ok(());
                    };
                    let len = usize::try_from(len).map_err(|_| Malformed::Length)?;
                    if at - self.whole + len > MAX_BYTES {
                        return Err(Malformed::TooLong);
                    }
                    self.at = at;
                    at..at + len
                }
            };
            let end = word.end + 2;
            if buffer.len() < end {
                self.word = Some(word);
                return Ok(());
            }
            if &buffer[word.end..end] != b"\r\n" {
                return Err(Malformed::NoEnd);
            }
            self.at = end;
            self.words.push(word);
            self.missing -= 1;
            if self.missing == 0 {
                self.ends.push(self.words.len());
                self.whole = end;
            }
        }
    }

    /// Takes a line that was typed, if it is whole.
    fn look_at_line(&mut self, buffer: &[u8]) -> Result<bool, Malformed> {
        let line = &buffer[self.at..buffer.len().min(self.at + LONGEST_LINE)];
        let Some(end) = line[self.of_line..].iter().position(|byte| *byte == b'\n') else {
            self.of_line = line.len();
            return if line.len() < LONGEST_LINE {
                Ok(false)
            } else {
                Err(Malformed::Line)
            };
        };
        let end = std::mem::take(&mut self.of_line) + end;
        let words = super::inline::words(&line[..end])?;
        // An empty one asks nothing: `redis-cli --pipe` ends with it.
        if !words.is_empty() {
            self.ends.push(self.words.len() + words.len());
        }
        for word in words {
            self.typed.push((self.words.len(), word));
            self.words.push(0..0);
        }
        self.at += end + 1;
        self.whole = self.at;
        Ok(true)
    }

    /// So many bytes the buffer has at least once the command that is arriving is whole, as far as that is known.
    pub fn expected(&self) -> usize {
        // Each word that has not begun has six bytes at least.
        match &self.word {
            Some(word) => word.end + 2 + (self.missing - 1) * 6,
            None => self.at + self.missing * 6,
        }
    }

    /// Whether a command has arrived in part.
    pub fn is_within(&self, buffer: &[u8]) -> bool {
        buffer.len() > self.whole
    }

    /// Takes the whole commands out of the buffer.
    pub fn take(&mut self, buffer: &mut BytesMut) -> Commands {
        let bytes = buffer.split_to(self.whole).freeze();
        let count = self.ends.last().copied().unwrap_or(0);
        let rest = self.words.split_off(count);
        let whole = std::mem::replace(&mut self.words, rest);
        let before = std::mem::take(&mut self.whole);
        self.at -= before;
        for word in self.words.iter_mut().chain(&mut self.word) {
            *word = word.start - before..word.end - before;
        }
        let mut words: Vec<_> = whole.into_iter().map(|word| bytes.slice(word)).collect();
        for (place, word) in std::mem::take(&mut self.typed) {
            words[place] = word;
        }
        Commands {
            shown: None,
            words,
            ends: std::mem::take(&mut self.ends),
        }
    }
}

/// The number behind `sign` at a place, and where its line ends; `None` where that has not arrived.
fn length(buffer: &[u8], at: usize, sign: u8, wrong: Malformed) -> Result<Option<(i64, usize)>, Malformed> {
    let Some((first, rest)) = buffer[at..].split_first() else {
        return Ok(None);
    };
    if *first != sign {
        return Err(Malformed::NoBulk(*first));
    }
    let rest = &rest[..rest.len().min(MAX_DIGITS + 2)];
    let Some(end) = rest.iter().position(|byte| *byte == b'\r') else {
        return if rest.len() > MAX_DIGITS { Err(wrong) } else { Ok(None) };
    };
    let number = super::number::whole(&rest[..end]).ok_or_else(|| wrong.clone())?;
    match rest.get(end + 1) {
        None => Ok(None),
        Some(b'\n') => Ok(Some((number, at + 1 + end + 2))),
        Some(_) => Err(wrong),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn write(commands: &[Vec<Vec<u8>>]) -> Vec<u8> {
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

    fn read(commands: &Commands) -> Vec<Vec<Vec<u8>>> {
        let words = |number| commands.get(number).iter().map(|word| word.to_vec()).collect();
        (0..commands.len()).map(words).collect()
    }

    fn fails(bytes: &[u8]) -> Malformed {
        Parser::default().look(bytes).unwrap_err()
    }

    #[test]
    fn what_is_no_command_is_refused() {
        assert_eq!(fails(b"PING / HTTP/1.1\r\n"), Malformed::Http);
        assert_eq!(fails(b"ECHO 'a\r\n"), Malformed::Line);
        assert_eq!(fails(&[b'a'; LONGEST_LINE]), Malformed::Line);
        assert_eq!(fails(b"*1\r\n+PING\r\n"), Malformed::NoBulk(b'+'));
        for words in [
            "*x\r\n",
            "*1\rx",
            "*1048577\r\n",
            "*111111111111111111111111",
            "*+1\r\n",
            "*01\r\n",
        ] {
            assert_eq!(fails(words.as_bytes()), Malformed::Words, "{words}");
        }
        for length in ["$-1\r\n", "$x\r\n", "$\r\n"] {
            assert_eq!(
                fails(format!("*1\r\n{length}").as_bytes()),
                Malformed::Length,
                "{length}"
            );
        }
        assert_eq!(fails(b"*1\r\n$30000000\r\n"), Malformed::TooLong);
        assert_eq!(fails(b"*2\r\n$1\r\nab\r\n"), Malformed::NoEnd);
    }

    #[test]
    fn what_is_empty_asks_nothing() {
        let (mut parser, mut buffer) = (
            Parser::default(),
            BytesMut::from(&b"\r\n*0\r\n*-1\r\n*1\r\n$4\r\nPING\r\n\r\n*0\r\n\r\n"[..]),
        );
        parser.look(&buffer).unwrap();
        assert_eq!(read(&parser.take(&mut buffer)), [[b"PING"]]);
        assert!(buffer.is_empty() && !parser.is_within(&buffer));
    }

    #[test]
    fn it_says_what_it_expects() {
        let mut parser = Parser::default();
        parser.look(b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$100000\r\nab").unwrap();
        assert!(parser.expected() > 100_000);
        assert!(parser.is_within(b"*"));
    }

    proptest! {
        #[test]
        fn commands_are_the_same_however_they_arrive(
            commands in proptest::collection::vec(
                proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..20), 1..5), 0..8),
            cuts in proptest::collection::vec((1usize..40, any::<bool>()), 1..20),
        ) {
            let bytes = write(&commands);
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
                    found.extend(read(&parser.take(&mut buffer)));
                }
            }
            found.extend(read(&parser.take(&mut buffer)));
            prop_assert_eq!(found, commands);
            prop_assert!(buffer.is_empty());
        }
    }
}
