//! Units, as people write them behind a number and as properties have them at the end of their names.

/// What a value is counted in.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Unit {
    /// So many milliseconds.
    Time(f64),
    /// So many bytes.
    Size(f64),
    /// Records.
    Messages,
}

const MESSAGES: [&str; 3] = ["msgs", "message", "messages"];

const TIMES: [(f64, &[&str]); 6] = [
    (1.0, &["ms", "msec", "msecs", "millis", "millisecond", "milliseconds"]),
    (1e3, &["s", "sec", "secs", "second", "seconds"]),
    (6e4, &["m", "min", "mins", "minute", "minutes"]),
    (3.6e6, &["h", "hr", "hrs", "hour", "hours"]),
    (8.64e7, &["d", "day", "days"]),
    (6.048e8, &["w", "week", "weeks"]),
];

/// As everywhere in Kafka's documentation, by powers of two.
const SIZES: [(f64, &[&str]); 5] = [
    (1.0, &["b", "byte", "bytes"]),
    (1024.0, &["k", "kb", "kib"]),
    (1_048_576.0, &["m", "mb", "mib"]),
    (1_073_741_824.0, &["g", "gb", "gib"]),
    (1_099_511_627_776.0, &["t", "tb", "tib"]),
];

/// Of a unit of time, its milliseconds.
pub(super) fn milliseconds(word: &str) -> Option<f64> {
    find(&TIMES, word)
}

/// Of a unit of memory, its bytes.
pub(super) fn bytes(word: &str) -> Option<f64> {
    find(&SIZES, word)
}

fn find(units: &[(f64, &[&str])], word: &str) -> Option<f64> {
    let (factor, _) = units.iter().find(|(_, spellings)| spellings.contains(&word))?;
    Some(*factor)
}

/// The unit that a word of a name says. `m` is minutes.
pub(super) fn named(word: &str) -> Option<Unit> {
    let (_, unit) = spellings().find(|(spelling, _)| *spelling == word)?;
    Some(unit)
}

/// The unit that a word of a name was most likely meant to say, and how many letters it is off. `None` where that may be one
/// unit or another.
pub(super) fn meant(word: &str) -> Option<(Unit, usize)> {
    if let Some(unit) = named(word) {
        return Some((unit, 0));
    }
    let near = |(spelling, unit): (&str, Unit)| {
        let may_differ = if spelling.len() < 5 { 1 } else { 2 };
        let differs = strsim::damerau_levenshtein(word, spelling);
        (differs <= may_differ).then_some((unit, differs))
    };
    let near: Vec<(Unit, usize)> = spellings().filter_map(near).collect();
    let (nearest, least) = *near.iter().min_by_key(|(_, differs)| *differs)?;
    let is_clear = near.iter().all(|(unit, differs)| *unit == nearest || *differs > least);
    is_clear.then_some((nearest, least))
}

/// Every spelling of every unit.
pub(super) fn spellings() -> impl Iterator<Item = (&'static str, Unit)> {
    let all = |units: &'static [(f64, &'static [&'static str])], unit: fn(f64) -> Unit| {
        let each = move |(factor, spellings): &'static (f64, &'static [&'static str])| {
            spellings.iter().map(move |spelling| (*spelling, unit(*factor)))
        };
        units.iter().flat_map(each)
    };
    let messages = MESSAGES.iter().map(|spelling| (*spelling, Unit::Messages));
    all(&TIMES, Unit::Time).chain(all(&SIZES, Unit::Size)).chain(messages)
}
