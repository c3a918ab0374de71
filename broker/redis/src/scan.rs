//! The arguments of `SCAN`, `HSCAN`, `SSCAN` and `ZSCAN`.

use bytes::Bytes;

use crate::elements::parse_int;
use crate::rows::Halt;
use crate::strings::SYNTAX;

const DEFAULT_COUNT: usize = 10;
/// The maximum `COUNT`; larger values are clamped.
pub const LARGEST_PAGE: usize = 1_000;

/// A request for one page of a scan.
#[derive(Debug, PartialEq)]
pub struct Scan {
    /// The cursor from the previous page, or 0 to start.
    pub cursor: u64,
    /// `COUNT`: how many keys to examine.
    pub count: usize,
    /// `MATCH`: a glob pattern that keys must match.
    pub pattern: Option<Bytes>,
    /// `TYPE`: the type that keys must have.
    pub kind: Option<Bytes>,
}

impl Scan {
    /// Parses a cursor followed by options.
    pub fn read(args: &[Bytes]) -> Result<Self, Halt> {
        // Parses the cursor as C's `strtoul` does.
        let cursor = str::from_utf8(&args[0])
            .ok()
            .and_then(|text| match text.strip_prefix('-') {
                Some(digits) => digits.parse().ok().map(u64::wrapping_neg),
                None if text.is_empty() => Some(0),
                None => text.parse().ok(),
            });
        let mut request = Scan {
            cursor: cursor.ok_or("ERR invalid cursor")?,
            count: DEFAULT_COUNT,
            pattern: None,
            kind: None,
        };
        for option in args[1..].chunks(2) {
            let [name, value] = option else {
                return Err(SYNTAX.into());
            };
            match name.to_ascii_uppercase().as_slice() {
                b"MATCH" => request.pattern = Some(value.clone()),
                b"COUNT" => {
                    let count = usize::try_from(parse_int(value)?).ok().filter(|count| *count > 0);
                    request.count = count.ok_or(SYNTAX)?.min(LARGEST_PAGE);
                }
                b"TYPE" => request.kind = Some(value.clone()),
                _ => return Err(SYNTAX.into()),
            }
        }
        Ok(request)
    }
}
