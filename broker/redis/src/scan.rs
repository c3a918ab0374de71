//! What `SCAN` and its like are asked.

use bytes::Bytes;

use crate::elements::integer;
use crate::rows::Halt;
use crate::strings::SYNTAX;

/// Keys of a page, if nothing is said.
const PAGE: usize = 10;
/// Keys of a page at most.
pub const LARGEST_PAGE: usize = 1_000;

/// A page that is asked for.
#[derive(Debug, PartialEq)]
pub struct Scan {
    /// Where it begins.
    pub cursor: u64,
    /// So many are looked at.
    pub count: usize,
    /// Only those of this pattern are given.
    pub pattern: Option<Bytes>,
    /// Only those of this type.
    pub kind: Option<Bytes>,
}

impl Scan {
    /// Of the cursor and the words behind it.
    pub fn read(words: &[Bytes]) -> Result<Self, Halt> {
        // As C's `strtoul` reads it.
        let cursor = str::from_utf8(&words[0])
            .ok()
            .and_then(|text| match text.strip_prefix('-') {
                Some(digits) => digits.parse().ok().map(u64::wrapping_neg),
                None if text.is_empty() => Some(0),
                None => text.parse().ok(),
            });
        let mut asked = Scan {
            cursor: cursor.ok_or("ERR invalid cursor")?,
            count: PAGE,
            pattern: None,
            kind: None,
        };
        for option in words[1..].chunks(2) {
            let [name, value] = option else {
                return Err(SYNTAX.into());
            };
            match name.to_ascii_uppercase().as_slice() {
                b"MATCH" => asked.pattern = Some(value.clone()),
                b"COUNT" => {
                    let count = usize::try_from(integer(value)?).ok().filter(|count| *count > 0);
                    asked.count = count.ok_or(SYNTAX)?.min(LARGEST_PAGE);
                }
                b"TYPE" => asked.kind = Some(value.clone()),
                _ => return Err(SYNTAX.into()),
            }
        }
        Ok(asked)
    }
}
