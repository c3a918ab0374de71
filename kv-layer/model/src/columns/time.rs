//! Parses dates, times and intervals as ISO 8601 and PostgreSQL write them. Date libraries lack PostgreSQL's range of
//! years, `BC`, `24:00` and the infinities.

use std::ops::RangeInclusive;

use super::Datum;

const SECOND: i64 = 1_000_000;
const MINUTE: i64 = 60 * SECOND;
const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;
/// PostgreSQL's range of dates: 4714-11-24 BC to 5874897-12-31.
const DAYS: RangeInclusive<i64> = -2_440_588..=2_145_042_905;

pub(super) fn checked_date(days: i64) -> Option<i32> {
    DAYS.contains(&days).then_some(days as i32)
}

pub(super) fn checked_time(micros: i64) -> Option<i64> {
    (0..=DAY).contains(&micros).then_some(micros)
}

pub(super) fn checked_timestamp(micros: i64) -> Option<i64> {
    (micros >= DAYS.start() * DAY).then_some(micros)
}

/// Converts a count of 10^-`digits` seconds, rounding down.
pub(super) fn micros_of_ticks(ticks: i64, digits: u8) -> Option<i64> {
    match u32::from(digits) {
        digits @ ..=6 => ticks.checked_mul(10_i64.pow(6 - digits)),
        digits => Some(ticks.div_euclid(10_i64.checked_pow(digits - 6)?)),
    }
}

/// The days since 1970 of `YYYY-MM-DD`, the usual spelling of a date. It is faster than reading any spelling.
#[inline]
pub fn parse_iso_date(text: &[u8]) -> Option<i64> {
    let text @ [_, _, _, _, b'-', _, _, b'-', _, _] = text else {
        return None;
    };
    let append = |number: i64, digit: &u8| digit.is_ascii_digit().then(|| number * 10 + i64::from(digit - b'0'));
    let number = |digits: &[u8]| digits.iter().try_fold(0, append);
    days_since_1970(number(&text[..4])?, number(&text[5..7])?, number(&text[8..])?)
}

/// Also accepts midnight in UTC.
pub(super) fn parse_date(text: &str) -> Option<i32> {
    match parse_days_and_time(text) {
        Some((days, micros)) => checked_date(days).filter(|_| micros == 0),
        None => parse_infinity(text, i32::MIN, i32::MAX),
    }
}

pub(super) fn parse_timestamp(text: &str) -> Option<i64> {
    match parse_days_and_time(text) {
        Some((days, micros)) => checked_timestamp(days.checked_mul(DAY)?.checked_add(micros)?),
        None => parse_infinity(text, i64::MIN, i64::MAX),
    }
}

pub(super) fn parse_time(text: &str) -> Option<i64> {
    let mut input = Input(text.as_bytes());
    checked_time(input.clock()?).filter(|_| input.0.is_empty())
}

fn parse_infinity<T>(text: &str, negative: T, positive: T) -> Option<T> {
    let (name, value) = text.strip_prefix('-').map_or((text, positive), |name| (name, negative));
    name.eq_ignore_ascii_case("infinity").then_some(value)
}

/// Returns the date, and the time since its midnight in UTC.
fn parse_days_and_time(text: &str) -> Option<(i64, i64)> {
    let before_christ = text.strip_suffix(" BC");
    let mut input = Input(before_christ.unwrap_or(text).as_bytes());
    let year = input.sign().unwrap_or(1) * input.number(4..=7)?;
    let (month, day) = (input.after(b"-")?.number(2..=2)?, input.after(b"-")?.number(2..=2)?);
    let days = days_since_1970(if before_christ.is_some() { 1 - year } else { year }, month, day)?;
    if input.0.is_empty() {
        return Some((days, 0));
    }
    let micros = checked_time(input.after(b"Tt ")?.clock()?)?;
    Some((days, micros - input.zone_offset()?))
}

#[inline(always)]
fn days_since_1970(year: i64, month: i64, day: i64) -> Option<i64> {
    const DAYS_BEFORE_MONTH: [i64; 13] = [0, 31, 59, 90, 120, 151, 181, 212, 243, 273, 304, 334, 365];
    let is_leap = (year % 4 == 0) & ((year % 100 != 0) | (year % 400 == 0));
    let before =
        |month: i64| Some(DAYS_BEFORE_MONTH.get(usize::try_from(month - 1).ok()?)? + i64::from(is_leap && month > 2));
    let through_year = |year: i64| 365 * year + year.div_euclid(4) - year.div_euclid(100) + year.div_euclid(400);
    let day_of_year = before(month)? + day - 1;
    (day > 0 && day_of_year < before(month + 1)?).then(|| through_year(year - 1) - through_year(1969) + day_of_year)
}

/// Parses `P1Y2M3DT4H5M6.5S`, or `1 year 2 mons 3 days 04:05:06.5`.
pub(super) fn parse_interval(text: &str) -> Option<Datum<'static>> {
    let mut input = Input(text.as_bytes());
    let is_iso = input.after(b"P").is_some();
    let (mut fields, mut is_in_time) = ([0_i64; 3], false);
    loop {
        is_in_time |= is_iso && input.after(b"T").is_some();
        let (sign, mut attempt) = (input.sign().unwrap_or(1), Input(input.0));
        let (field, amount) = if let Some(micros) = attempt.clock() {
            input = attempt;
            (2, micros)
        } else {
            let (whole, fraction) = (input.number(1..=18)?, input.fraction()?);
            input.after(b" ");
            let letters = input.0.iter().take_while(|byte| byte.is_ascii_alphabetic()).count();
            let unit = input.0.split_off(..if is_iso { 1 } else { letters })?;
            let (field, factor) = match unit {
                b"Y" | b"year" | b"years" => (0, 12),
                b"M" | b"mon" | b"mons" | b"month" | b"months" if !is_in_time => (0, 1),
                b"W" | b"week" | b"weeks" => (1, 7),
                b"D" | b"day" | b"days" => (1, 1),
                b"H" | b"hour" | b"hours" => (2, HOUR),
                b"M" | b"min" | b"mins" | b"minute" | b"minutes" => (2, MINUTE),
                b"S" | b"s" | b"sec" | b"secs" | b"second" | b"seconds" => (2, SECOND),
                _ => return None,
            };
            let fraction = (fraction * factor % SECOND == 0).then_some(fraction * factor / SECOND)?;
            (field, whole.checked_mul(factor)?.checked_add(fraction)?)
        };
        fields[field] = fields[field].checked_add(sign * amount)?;
        input.after(b" ");
        if input.0.is_empty() {
            let (months, days, micros) = (fields[0].try_into().ok()?, fields[1].try_into().ok()?, fields[2]);
            return Some(Datum::Interval { months, days, micros });
        }
    }
}

/// The text that is not parsed yet.
struct Input<'t>(&'t [u8]);

impl Input<'_> {
    /// Consumes one of `bytes`.
    #[inline]
    fn after(&mut self, bytes: &[u8]) -> Option<&mut Self> {
        self.0 = self.0.split_first().filter(|(first, _)| bytes.contains(first))?.1;
        Some(self)
    }

    fn sign(&mut self) -> Option<i64> {
        let sign = if self.0.starts_with(b"-") { -1 } else { 1 };
        self.after(b"+-").map(|_| sign)
    }

    #[inline]
    fn number(&mut self, digits: RangeInclusive<usize>) -> Option<i64> {
        let length = self
            .0
            .iter()
            .take(*digits.end())
            .take_while(|it| it.is_ascii_digit())
            .count();
        let text = self.0.split_off(..length).filter(|_| length >= *digits.start())?;
        Some(
            text.iter()
                .fold(0, |number, digit| number * 10 + i64::from(digit - b'0')),
        )
    }

    /// An optional fraction, in millionths, rounded down.
    fn fraction(&mut self) -> Option<i64> {
        if self.after(b".,").is_none() {
            return Some(0);
        }
        let length = self.0.len();
        micros_of_ticks(self.number(1..=18)?, (length - self.0.len()) as u8)
    }

    fn below_sixty(&mut self) -> Option<i64> {
        self.number(2..=2).filter(|number| *number < 60)
    }

    /// Hours and minutes, and optionally seconds.
    fn clock(&mut self) -> Option<i64> {
        let hours = self.number(1..=10)?;
        let mut micros = self.after(b":")?.below_sixty()? * MINUTE;
        if self.after(b":").is_some() {
            // 60 is a leap second.
            micros += self.number(2..=2).filter(|seconds| *seconds <= 60)? * SECOND + self.fraction()?;
        }
        hours.checked_mul(HOUR)?.checked_add(micros)
    }

    /// The offset from UTC, which must end the input.
    fn zone_offset(mut self) -> Option<i64> {
        self.after(b" ");
        let Some(sign) = self.sign() else {
            return matches!(self.0, b"" | b"Z" | b"z" | b"UTC").then_some(0);
        };
        let mut offset = self.number(2..=2).filter(|hours| *hours < 24)? * HOUR;
        for unit in [MINUTE, SECOND] {
            if !self.0.is_empty() {
                self.after(b":");
                offset += self.below_sixty()? * unit;
            }
        }
        self.0.is_empty().then_some(sign * offset)
    }
}

#[cfg(test)]
proptest::proptest! {
    #[test]
    fn both_date_parsers_agree(text in "[0-2][09][0-9][0-9x]-[01][0-3]-[0-3][0189]") {
        proptest::prop_assert_eq!(parse_iso_date(text.as_bytes()), parse_date(&text).map(i64::from));
    }
}
