//! Finds top-level fields in a row that is known to be valid, without tokenizing the rest of it.
//!
//! The row is classified 64 bytes at a time. Quotes tell which bytes are inside strings, braces outside them give the depth, and the
//! name of a top-level field is what precedes a colon at depth 1. Any input is safe, but the result for invalid JSON is unspecified.
//!
//! A few names in a row without nested objects are found faster by a substring search.

use memchr::arch::all::packedpair::HeuristicFrequencyRank;
use memchr::memmem;

use super::Scanner;
use super::masks::{BLOCK_BYTES, Masks};

/// Each name needs one bit in an entry of [`FieldFinder::candidates`].
const MAX_NAMES: usize = u8::BITS as usize;
/// Each name costs one substring search; with more names, the bit masks are faster.
const MAX_NAMES_FOR_SUBSTRING_SEARCH: usize = 2;

/// Finds the same fields in many rows.
#[derive(Debug, Clone)]
pub struct FieldFinder {
    /// The field names, including their quotes.
    names: Vec<Vec<u8>>,
    /// Maps each [`FieldFinder::suffix_hash`] to a bit set of the `names` with that hash.
    candidates: Box<[u8; 256]>,
    /// Which of the 8 bytes before a closing quote are hashed: as many as the shortest name has, with its opening quote.
    suffix_mask: u64,
    /// One substring searcher per name. Empty if the substring search cannot be used.
    searches: Vec<memmem::Finder<'static>>,
}

/// A substring search looks for a name's two rarest bytes first. By default, it would take quotes for rare.
struct Frequency;

impl HeuristicFrequencyRank for Frequency {
    fn rank(&self, byte: u8) -> u8 {
        let ascending = b"zqjxwvbgfhkypmucldrsnioate_\"";
        ascending.iter().position(|it| *it == byte).unwrap_or(0) as u8
    }
}

impl FieldFinder {
    /// Returns `None` for more than eight names, an empty one, or one that JSON has to escape.
    pub fn new<'n>(names: impl IntoIterator<Item = &'n str>) -> Option<Self> {
        let mut finder = FieldFinder {
            names: Vec::new(),
            candidates: Box::new([0; 256]),
            suffix_mask: u64::MAX,
            searches: Vec::new(),
        };
        for (number, name) in names.into_iter().enumerate() {
            if number == MAX_NAMES || name.is_empty() || name.contains(['"', '\\']) {
                return None;
            }
            finder.suffix_mask &= u64::MAX << (8 * 7_usize.saturating_sub(name.len()));
            finder.names.push(format!("\"{name}\"").into_bytes());
        }
        for (number, quoted) in finder.names.iter().enumerate() {
            let hash = finder.suffix_hash(quoted);
            finder.candidates[hash] |= 1 << number;
        }
        // Only these bytes can follow a closing quote, so a quote before any other byte opens a string.
        let starts_a_string = |quoted: &Vec<u8>| !b" \t\r\n,:]}".contains(&quoted[1]);
        if finder.names.len() <= MAX_NAMES_FOR_SUBSTRING_SEARCH && finder.names.iter().all(starts_a_string) {
            let search = |name: &Vec<u8>| {
                memmem::FinderBuilder::new()
                    .build_forward_with_ranker(Frequency, name)
                    .into_owned()
            };
            finder.searches = finder.names.iter().map(search).collect();
        }
        Some(finder)
    }

    /// Calls `visit` with the index of each name found in the row, and a scanner positioned at its value. The last
    /// duplicate wins.
    ///
    /// Returns false, without any call, if the row has an escape, and possibly if it has white space before a colon. Use [`super::each_field`] then.
    #[inline]
    pub fn find<'r>(&self, row: &'r [u8], mut visit: impl FnMut(usize, Scanner<'r>)) -> bool {
        let mut starts = [0; MAX_NAMES];
        if !self.search_flat_object(row, &mut starts) && !self.find_values(row, &mut starts) {
            return false;
        }
        for (number, start) in starts[..self.names.len()].iter().enumerate() {
            if *start > 0 {
                visit(number, Scanner::new(&row[*start..]));
            }
        }
        true
    }

    /// Fast path for rows without nested objects. If it returns false, call [`FieldFinder::find_values`], which
    /// overwrites any partial result or fails.
    #[inline]
    fn search_flat_object(&self, row: &[u8], starts: &mut [usize; MAX_NAMES]) -> bool {
        if self.searches.is_empty() || memchr::memchr2(b'{', b'\\', row.get(1..).unwrap_or_default()).is_some() {
            return false;
        }
        for (search, start) in self.searches.iter().zip(starts) {
            let mut end = 0;
            while let Some(found) = search.find(&row[end..]) {
                end += found + search.needle().len();
                match row.get(end) {
                    Some(b':') => *start = end + 1,
                    Some(b',' | b']' | b'}') => {}
                    _ => return false,
                }
            }
        }
        true
    }

    /// Stores for each name the position after its colon.
    #[inline(never)]
    fn find_values(&self, row: &[u8], starts: &mut [usize; MAX_NAMES]) -> bool {
        // `in_string` and `after_quote` carry the state of a block's last byte into the next block.
        let (mut depth, mut in_string, mut after_quote) = (0_isize, 0_u64, 0_u64);
        for base in (0..row.len()).step_by(BLOCK_BYTES) {
            let masks = Masks::classify_at(row, base);
            let inside = prefix_xor(masks.quotes) ^ in_string;
            let (mut colons, mut braces) = (masks.colons & !inside, masks.braces & !inside);
            if masks.has_backslash || colons & !(masks.quotes << 1 | after_quote) != 0 {
                return false;
            }
            (in_string, after_quote) = ((inside.cast_signed() >> 63).cast_unsigned(), masks.quotes >> 63);

            let mut top_level = if depth == 1 { u64::MAX } else { 0 };
            while braces != 0 {
                let bit = braces.trailing_zeros();
                let was_top_level = depth == 1;
                depth += if row[base + bit as usize] == b'{' { 1 } else { -1 };
                if was_top_level != (depth == 1) {
                    top_level ^= u64::MAX << bit;
                }
                braces &= braces - 1;
            }

            colons &= top_level;
            while colons != 0 {
                let before = &row[..base + colons.trailing_zeros() as usize];
                let mut candidates = self.candidates[self.suffix_hash(before)];
                while candidates != 0 {
                    let number = candidates.trailing_zeros() as usize;
                    if ends_with(before, &self.names[number]) {
                        starts[number] = before.len() + 1;
                    }
                    candidates &= candidates - 1;
                }
                colons &= colons - 1;
            }
        }
        true
    }

    /// A hash of the bytes before a name's closing quote.
    #[inline(always)]
    fn suffix_hash(&self, quoted: &[u8]) -> usize {
        let suffix = match quoted.last_chunk::<9>() {
            Some([bytes @ .., _]) => u64::from_le_bytes(*bytes),
            None => (quoted.iter().rev().skip(1).rev()).fold(0, |word, byte| word >> 8 | u64::from(*byte) << 56),
        };
        ((suffix & self.suffix_mask)
            .swap_bytes()
            .wrapping_mul(0x9e37_79b9_7f4a_7c15)
            >> 56) as usize
    }
}

/// Compares names of the usual lengths as two overlapping words, which avoids a call of `memcmp`.
#[inline(always)]
fn ends_with(text: &[u8], name: &[u8]) -> bool {
    let Some(start) = text.len().checked_sub(name.len()) else {
        return false;
    };
    let end = &text[start..];
    match name.len() {
        4..8 => end.first_chunk::<4>() == name.first_chunk() && end.last_chunk::<4>() == name.last_chunk(),
        8..=16 => end.first_chunk::<8>() == name.first_chunk() && end.last_chunk::<8>() == name.last_chunk(),
        _ => end == name,
    }
}

/// Sets each bit that has an odd number of set bits at or below it.
#[inline(always)]
fn prefix_xor(bits: u64) -> u64 {
    [1, 2, 4, 8, 16, 32]
        .into_iter()
        .fold(bits, |bits, shift| bits ^ bits << shift)
}
