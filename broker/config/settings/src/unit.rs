//! Unit suffixes of numbers and property names.

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Unit {
    /// A duration, in milliseconds.
    Time(f64),
    /// A size, in bytes.
    Size(f64),
    Messages,
}

const MESSAGE_UNITS: [&str; 3] = ["msgs", "message", "messages"];

const TIME_UNITS: [(f64, &[&str]); 6] = [
    (1.0, &["ms", "msec", "msecs", "millis", "millisecond", "milliseconds"]),
    (1e3, &["s", "sec", "secs", "second", "seconds"]),
    (6e4, &["m", "min", "mins", "minute", "minutes"]),
    (3.6e6, &["h", "hr", "hrs", "hour", "hours"]),
    (8.64e7, &["d", "day", "days"]),
    (6.048e8, &["w", "week", "weeks"]),
];

/// Powers of two, as throughout Kafka's documentation.
const SIZE_UNITS: [(f64, &[&str]); 5] = [
    (1.0, &["b", "byte", "bytes"]),
    (1024.0, &["k", "kb", "kib"]),
    (1_048_576.0, &["m", "mb", "mib"]),
    (1_073_741_824.0, &["g", "gb", "gib"]),
    (1_099_511_627_776.0, &["t", "tb", "tib"]),
];

/// The number of milliseconds in the time unit `word`.
pub(super) fn millis_per_unit(word: &str) -> Option<f64> {
    unit_factor(&TIME_UNITS, word)
}

/// The number of bytes in the size unit `word`.
pub(super) fn bytes_per_unit(word: &str) -> Option<f64> {
    unit_factor(&SIZE_UNITS, word)
}

fn unit_factor(units: &[(f64, &[&str])], word: &str) -> Option<f64> {
    let (factor, _) = units.iter().find(|(_, spellings)| spellings.contains(&word))?;
    Some(*factor)
}

/// Parses a unit in a property name. `m` means minutes.
pub(super) fn parse(word: &str) -> Option<Unit> {
    let (_, unit) = spellings().find(|(spelling, _)| *spelling == word)?;
    Some(unit)
}

/// The unit closest to `word`, with its edit distance. `None` if there is none or it is ambiguous.
pub(super) fn closest(word: &str) -> Option<(Unit, usize)> {
    if let Some(unit) = parse(word) {
        return Some((unit, 0));
    }
    let near = |(spelling, unit): (&str, Unit)| {
        let max_distance = if spelling.len() < 5 { 1 } else { 2 };
        let distance = strsim::damerau_levenshtein(word, spelling);
        (distance <= max_distance).then_some((unit, distance))
    };
    let near: Vec<(Unit, usize)> = spellings().filter_map(near).collect();
    let (nearest, min) = *near.iter().min_by_key(|(_, distance)| *distance)?;
    let is_unique = near.iter().all(|(unit, distance)| *unit == nearest || *distance > min);
    is_unique.then_some((nearest, min))
}

/// Every spelling of every unit.
pub(super) fn spellings() -> impl Iterator<Item = (&'static str, Unit)> {
    let all = |units: &'static [(f64, &'static [&'static str])], unit: fn(f64) -> Unit| {
        let each = move |(factor, spellings): &'static (f64, &'static [&'static str])| {
            spellings.iter().map(move |spelling| (*spelling, unit(*factor)))
        };
        units.iter().flat_map(each)
    };
    let messages = MESSAGE_UNITS.iter().map(|spelling| (*spelling, Unit::Messages));
    all(&TIME_UNITS, Unit::Time)
        .chain(all(&SIZE_UNITS, Unit::Size))
        .chain(messages)
}
