//! Buffers a column's values, and computes its statistics for the manifest.

use files::parquet_writer::ColumnBuffer;
use model::columns::Scalar;

use super::schema::Kind;

/// String and binary bounds are truncated to about this length.
const BOUND_BYTES: usize = 32;

/// A value's Parquet definition and repetition levels.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Level {
    pub(super) definition: i16,
    pub(super) repetition: i16,
}

/// Column statistics that readers use to prune files. Bounds use Iceberg's single-value serialization.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Statistics {
    pub(crate) id: i32,
    pub(crate) nulls: i64,
    /// Whether the column needs a NaN count, which is always 0.
    pub(crate) is_float: bool,
    pub(crate) lower: Option<Vec<u8>>,
    pub(crate) upper: Option<Vec<u8>>,
}

/// A column buffer, and the statistics of all values that went through it.
#[derive(Debug)]
pub(super) struct LeafColumn {
    buffer: ColumnBuffer,
    bounds: Bounds,
}

/// The null count, and the minimum and maximum so far.
#[derive(Debug, Default)]
struct Bounds {
    nulls: usize,
    ints: Option<(i64, i64)>,
    floats: Option<(f64, f64)>,
    /// Keeps one byte more than [`BOUND_BYTES`], to detect truncation.
    bytes: Option<(Vec<u8>, Vec<u8>)>,
}

impl LeafColumn {
    pub(super) fn new() -> Self {
        let (buffer, bounds) = (ColumnBuffer::new(true), Bounds::default());
        LeafColumn { buffer, bounds }
    }

    /// Appends an entry, which is null unless a value is pushed next.
    pub(super) fn push_level(&mut self, level: Level) -> &mut Self {
        self.buffer.level(level.definition, level.repetition);
        self
    }

    pub(super) fn push_int(&mut self, int: i64) {
        self.buffer.ints.push(int);
        let (low, high) = self.bounds.ints.unwrap_or((int, int));
        self.bounds.ints = Some((low.min(int), high.max(int)));
    }

    pub(super) fn push_float(&mut self, float: f64) {
        self.buffer.floats.push(float);
        let (low, high) = self.bounds.floats.unwrap_or((float, float));
        self.bounds.floats = Some((low.min(float), high.max(float)));
    }

    pub(super) fn push_bytes(&mut self, bytes: &[u8]) {
        self.buffer.push_bytes(bytes);
        let head = &bytes[..bytes.len().min(BOUND_BYTES + 1)];
        let (low, high) = self.bounds.bytes.get_or_insert_with(|| (head.to_vec(), head.to_vec()));
        if head < low.as_slice() {
            head.clone_into(low);
        } else if head > high.as_slice() {
            head.clone_into(high);
        }
    }

    /// Takes the values of the current row group.
    pub(super) fn take(&mut self) -> ColumnBuffer {
        self.bounds.nulls += self.buffer.nulls();
        self.buffer.take()
    }

    /// Statistics over all row groups written.
    pub(super) fn statistics(&self, id: i32, kind: &Kind) -> Statistics {
        let ints = |bytes: usize| {
            let form = |int: i64| Some(int.to_le_bytes()[..bytes].to_vec());
            self.bounds.ints.map(|(low, high)| (form(low), form(high)))
        };
        // Readers disagree on whether -0.0 equals 0.0, so the bounds include both.
        let float = |float: f64, zero: f64| Some(if float == 0.0 { zero } else { float }.to_le_bytes().to_vec());
        let bytes = self.bounds.bytes.as_ref();
        let bounds = match kind {
            Kind::Boolean | Kind::Declared(Scalar::Boolean) => ints(1),
            Kind::Int | Kind::Declared(Scalar::Date) => ints(4),
            Kind::Long
            | Kind::Time
            | Kind::Declared(Scalar::BigInt | Scalar::Timestamp(_) | Scalar::TimestampTz(_)) => ints(8),
            Kind::Double => self
                .bounds
                .floats
                .map(|(low, high)| (float(low, -0.0), float(high, 0.0))),
            Kind::Text => bytes.map(|(low, high)| (Some(valid_utf8_prefix(low).into()), text_upper_bound(high))),
            Kind::Binary => bytes.map(|(low, high)| (Some(low.clone()), bytes_upper_bound(high))),
            _ => None,
        };
        let (lower, upper) = bounds.unwrap_or_default();
        Statistics {
            id,
            nulls: self.bounds.nulls as i64,
            is_float: matches!(kind, Kind::Double),
            lower,
            upper,
        }
    }
}

/// Drops a trailing partial character from a truncated string.
fn valid_utf8_prefix(head: &[u8]) -> &str {
    head.utf8_chunks().next().map_or("", |chunk| chunk.valid())
}

/// Returns an upper bound for a string of which `head` is the possibly truncated prefix.
fn text_upper_bound(head: &[u8]) -> Option<Vec<u8>> {
    if head.len() <= BOUND_BYTES {
        return Some(head.to_vec());
    }
    let text = valid_utf8_prefix(head);
    let mut letters = text.char_indices().rev();
    let (at, next) = letters.find_map(|(at, letter)| Some((at, char::from_u32(u32::from(letter) + 1)?)))?;
    Some(format!("{}{next}", &text[..at]).into_bytes())
}

fn bytes_upper_bound(head: &[u8]) -> Option<Vec<u8>> {
    if head.len() <= BOUND_BYTES {
        return Some(head.to_vec());
    }
    let last = head.iter().rposition(|byte| *byte < u8::MAX)?;
    Some([&head[..last], &[head[last] + 1]].concat())
}
