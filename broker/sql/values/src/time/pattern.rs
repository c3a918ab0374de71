//! The templates of `to_char`, `to_date` and `to_timestamp`.

use std::cell::RefCell;
use std::rc::Rc;

use crate::{Result, Session};

const MAX_CACHED_TEMPLATES: usize = 16;
const MAX_CACHED_BYTES: usize = 256;

#[rustfmt::skip]
pub(super) const ROMAN_MONTHS: [&str; 12] = ["I", "II", "III", "IV", "V", "VI", "VII", "VIII", "IX", "X", "XI", "XII"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Key {
    Hour12,
    Hour24,
    Minute,
    Second,
    /// Fractional seconds with this many digits.
    Fraction(u32),
    SecondOfDay,
    Meridiem,
    Year,
    YearWithComma,
    IsoYear,
    Era,
    Century,
    Quarter,
    Month,
    MonthName,
    RomanMonth,
    WeekOfYear,
    WeekOfMonth,
    IsoWeek,
    Day,
    DayOfYear,
    IsoDayOfYear,
    Weekday,
    IsoWeekday,
    WeekdayName,
    Julian,
    Zone,
    ZoneHour,
    ZoneMinute,
    Offset,
    /// `FX`: the input must match the template's spacing exactly.
    Exact,
}

/// The template keywords, also valid in lower case. Each precedes its own prefixes, so that the longest match wins.
#[rustfmt::skip]
static TEMPLATE_KEYWORDS: &[(&str, Key)] = &[
    ("HH24", Key::Hour24), ("HH12", Key::Hour12), ("HH", Key::Hour12), ("MI", Key::Minute),
    ("SSSSS", Key::SecondOfDay), ("SSSS", Key::SecondOfDay), ("SS", Key::Second), ("MS", Key::Fraction(3)), ("US", Key::Fraction(6)),
    ("FF1", Key::Fraction(1)), ("FF2", Key::Fraction(2)), ("FF3", Key::Fraction(3)),
    ("FF4", Key::Fraction(4)), ("FF5", Key::Fraction(5)), ("FF6", Key::Fraction(6)),
    ("AM", Key::Meridiem), ("PM", Key::Meridiem), ("A.M.", Key::Meridiem), ("P.M.", Key::Meridiem),
    ("AD", Key::Era), ("BC", Key::Era), ("A.D.", Key::Era), ("B.C.", Key::Era), ("CC", Key::Century), ("Q", Key::Quarter),
    ("Y,YYY", Key::YearWithComma), ("YYYY", Key::Year), ("YYY", Key::Year), ("YY", Key::Year), ("Y", Key::Year),
    ("IDDD", Key::IsoDayOfYear), ("ID", Key::IsoWeekday), ("IW", Key::IsoWeek),
    ("IYYY", Key::IsoYear), ("IYY", Key::IsoYear), ("IY", Key::IsoYear), ("I", Key::IsoYear),
    ("MONTH", Key::MonthName), ("MON", Key::MonthName), ("Month", Key::MonthName), ("Mon", Key::MonthName),
    ("MM", Key::Month), ("RM", Key::RomanMonth), ("WW", Key::WeekOfYear), ("W", Key::WeekOfMonth),
    ("DAY", Key::WeekdayName), ("DY", Key::WeekdayName), ("Day", Key::WeekdayName), ("Dy", Key::WeekdayName),
    ("DDD", Key::DayOfYear), ("DD", Key::Day), ("D", Key::Weekday), ("J", Key::Julian),
    ("TZH", Key::ZoneHour), ("TZM", Key::ZoneMinute), ("TZ", Key::Zone), ("OF", Key::Offset), ("FX", Key::Exact),
];

#[derive(Debug, Clone, Copy)]
pub(super) enum Node {
    Field(Field),
    /// White space or punctuation, outside quotes.
    Separator(char),
    Literal(char),
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Field {
    pub(super) key: Key,
    /// The keyword as it is spelled in [`TEMPLATE_KEYWORDS`].
    pub(super) name: &'static str,
    pub(super) is_lower_case: bool,
    /// `FM`: no padding.
    pub(super) is_compact: bool,
    /// `TM`: no padding of names.
    pub(super) is_translated: bool,
    /// `TH` or `th`, and whether it is in upper case.
    pub(super) ordinal: Option<bool>,
}

pub(super) fn compile(template: &str, session: &Session) -> Result<Rc<[Node]>> {
    thread_local! {
        static CACHE: RefCell<Vec<(String, Rc<[Node]>)>> = RefCell::default();
    }
    if template.len() > MAX_CACHED_BYTES {
        session.check_size(template.len().saturating_mul(size_of::<Node>()))?;
        return Ok(parse(template).into());
    }
    CACHE.with_borrow_mut(|cache| {
        if let Some((_, nodes)) = cache.iter().find(|it| it.0 == template) {
            return Ok(nodes.clone());
        }
        let nodes: Rc<[Node]> = parse(template).into();
        cache.truncate(MAX_CACHED_TEMPLATES - 1);
        cache.insert(0, (template.to_owned(), nodes.clone()));
        Ok(nodes)
    })
}

pub(super) fn is_separator(it: char) -> bool {
    it.is_ascii_punctuation() || super::tokens::is_space(it)
}

fn parse(mut rest: &str) -> Vec<Node> {
    let mut nodes = Vec::new();
    while !rest.is_empty() {
        let prefix = take_any_prefix(&mut rest, &["FM", "fm", "TM", "tm"]);
        let starts_in_lower_case = |name: &str| {
            let lower = name.bytes().map(|it| it.to_ascii_lowercase());
            rest.bytes().take(name.len()).eq(lower)
        };
        if let Some(&(name, key)) = TEMPLATE_KEYWORDS
            .iter()
            .find(|it| rest.starts_with(it.0) || starts_in_lower_case(it.0))
        {
            let is_lower_case = !rest.starts_with(name);
            rest = &rest[name.len()..];
            let suffix = take_any_prefix(&mut rest, &["TH", "th", "SP"]);
            nodes.push(Node::Field(Field {
                key,
                name,
                is_lower_case,
                is_compact: prefix.eq_ignore_ascii_case("FM"),
                is_translated: prefix.eq_ignore_ascii_case("TM"),
                ordinal: suffix.eq_ignore_ascii_case("TH").then_some(suffix == "TH"),
            }));
            continue;
        }
        let mut chars = rest.chars();
        match chars.next() {
            Some('"') => {
                while let Some(it) = chars.next().filter(|it| *it != '"') {
                    nodes.push(Node::Literal(if it == '\\' { chars.next().unwrap_or(it) } else { it }));
                }
            }
            Some('\\') if rest.starts_with("\\\"") => nodes.extend(chars.next().map(Node::Separator)),
            Some(it) if is_separator(it) => nodes.push(Node::Separator(it)),
            other => nodes.extend(other.map(Node::Literal)),
        }
        rest = chars.as_str();
    }
    nodes
}

/// Removes and returns the option that the text starts with, or an empty string.
fn take_any_prefix(rest: &mut &str, options: &[&'static str]) -> &'static str {
    let found = options.iter().copied().find(|it| rest.starts_with(it)).unwrap_or("");
    *rest = &rest[found.len()..];
    found
}
