//! Generates temporary values for a unique column, so that two rows can swap values. No I/O.
//!
//! Only the database knows which values a column's type and constraints accept. So the candidates resemble the row's real value in
//! several ways, and the writer tries them in turn.

use rand::RngExt;
use rand::rngs::StdRng;

use crate::column_type::Kind;
use crate::value::Cell;

/// Number of candidates per value. NULL is tried last, because other rows may reference the column.
pub(super) const CANDIDATES_PER_VALUE: usize = 49;
/// Maximum random offsets that are added to a numeric value.
const RANDOM_OFFSET_LIMITS: [i64; 4] = [1 << 20, 1 << 14, 100, 8];

/// Generates the temporary value for this `attempt`. `wanted` is the column's final value in the row.
pub(super) fn placeholder_candidate(wanted: &Cell, kind: Kind, attempt: usize, random: &mut StdRng) -> Cell {
    let style = attempt % RANDOM_OFFSET_LIMITS.len();
    let distance = random.random_range(1..=RANDOM_OFFSET_LIMITS[style]);
    let distance = if (attempt / RANDOM_OFFSET_LIMITS.len()).is_multiple_of(2) {
        distance
    } else {
        -distance
    };
    match wanted {
        _ if attempt == CANDIDATES_PER_VALUE - 1 || kind == Kind::Bool => Cell::Null,
        Cell::Null => Cell::Null,
        Cell::Int(number) => Cell::Int(number.wrapping_add(distance)),
        Cell::Float(number) => Cell::Float(number + distance as f64),
        Cell::Bytes(bytes) => Cell::Bytes((0..bytes.len().max(1)).map(|_| random.random()).collect()),
        Cell::Text(text) if style == 0 && matches!(kind, Kind::Text | Kind::Any) => {
            Cell::Text(format!("weir{:08x}{text}", random.random::<u32>()))
        }
        Cell::Text(text) => Cell::Text(randomize_text(text, style, kind, random)),
    }
}

/// Replaces the letters and digits of the first word, the last word or all words, and keeps length, case and punctuation.
fn randomize_text(text: &str, style: usize, kind: Kind, random: &mut StdRng) -> String {
    let letters: Vec<char> = text.chars().collect();
    let runs = || letters.chunk_by(|one, other| one.is_alphanumeric() == other.is_alphanumeric());
    let is_word = |run: &[char]| run[0].is_alphanumeric();
    let words = || runs().enumerate().filter(|(_, run)| is_word(run)).map(|(at, _)| at);
    let chosen = match style {
        1 => words().next(),
        2 => words().last(),
        _ => None,
    };
    let last_letter = if kind == Kind::Uuid { 'f' } else { 'z' };
    let mut scrambled = String::new();
    for (at, run) in runs().enumerate() {
        let is_kept = !is_word(run) || chosen.is_some_and(|chosen| chosen != at);
        scrambled.extend(run.iter().map(|letter| match letter {
            _ if is_kept => *letter,
            '0'..='9' => random.random_range('0'..='9'),
            _ if letter.is_uppercase() => random.random_range('A'..='Z'),
            _ => random.random_range('a'..=last_letter),
        }));
    }
    scrambled
}
