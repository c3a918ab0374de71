//! Parses and formats times and durations.

use std::time::Duration;

use jiff::civil::{Date, DateTime};
use jiff::{Span, Timestamp, ZonedDateTime};

/// The error message that lists the accepted formats.
const EXPECTED_TIME_MESSAGE: &str = "expected a time: -1h or 15m (ago), +1h (from now), now, today, yesterday, 2026-01-31, \"2026-01-31 08:00\" \
    (both in the local time zone), 2026-01-31T08:00:00Z, or ms since 1970";

/// Smaller positive numbers are rejected: they are probably seconds, or dates without dashes.
const MIN_TIMESTAMP_MS: i64 = 100_000_000_000;

const MAX_INTERVAL: Duration = Duration::from_secs(366 * 86_400);

/// Parses an absolute or relative time into ms since 1970. The time zone defaults to the local one (`TZ`).
pub(super) fn parse_time(text: &str) -> Result<i64, String> {
    parse_relative_to(text.trim(), &ZonedDateTime::now())
}

fn parse_relative_to(text: &str, now: &ZonedDateTime) -> Result<i64, String> {
    const TOO_EARLY: &str = "the time is before 1970";
    let ms = match text.parse::<i64>() {
        Ok(1..MIN_TIMESTAMP_MS) => {
            return Err(format!(
                "as ms since 1970, this is in the 1970s: give milliseconds ({text}000 if it is in seconds), or a date such as 2026-01-31"
            ));
        }
        Ok(ms) => ms,
        Err(_) => parse_date_or_span(text, now)
            .ok_or(EXPECTED_TIME_MESSAGE)?
            .as_millisecond(),
    };
    match ms {
        0.. => Ok(ms),
        _ => Err(TOO_EARLY.to_owned()),
    }
}

fn parse_date_or_span(text: &str, now: &ZonedDateTime) -> Option<Timestamp> {
    let start_of = |date: Date| Some(date.to_zoned_datetime(now.time_zone().clone()).ok()?.timestamp());
    match text {
        "now" => return Some(now.timestamp()),
        "today" => return start_of(now.date()),
        "yesterday" => return start_of(now.date().yesterday().ok()?),
        _ => {}
    }
    // A timestamp with a UTC offset.
    if let Ok(time) = text.parse::<Timestamp>() {
        return Some(time);
    }
    // A local date and time. A bare date parses as midnight.
    if let Ok(time) = text.parse::<DateTime>() {
        return Some(time.to_zoned_datetime(now.time_zone().clone()).ok()?.timestamp());
    }
    let is_short = text.contains(|letter: char| letter.is_ascii_digit()) && !text.starts_with(['P', 'p']);
    let span: Span = is_short.then(|| text.parse().ok())??;
    // An unsigned duration refers to the past: `1h` means `-1h`, and only `+1h` is in the future.
    let is_past = span.is_positive() && !text.starts_with('+');
    let distance = if is_past { span.negate() } else { span };
    Some(now.checked_add(distance).ok()?.timestamp())
}

/// Parses a duration such as `90` or `30m` into seconds.
pub(super) fn parse_seconds(text: &str) -> Result<u64, String> {
    let expected = || "expected a number of seconds, or a duration such as 30m, 12h or 30d".to_owned();
    if let Ok(seconds) = text.parse() {
        return Ok(seconds);
    }
    let now = ZonedDateTime::now();
    let span: Span = text.parse().map_err(|_| expected())?;
    let end = now.checked_add(span).map_err(|_| expected())?;
    u64::try_from(end.timestamp().as_second() - now.timestamp().as_second()).map_err(|_| expected())
}

pub(super) fn parse_interval(text: &str) -> Result<Duration, String> {
    let period = Duration::from_secs(parse_seconds(text)?);
    match period.is_zero() || period > MAX_INTERVAL {
        true => Err("expected a duration between one second and one year".to_owned()),
        false => Ok(period),
    }
}

/// The current time, in ms since 1970.
pub(super) fn now_ms() -> i64 {
    Timestamp::now().as_millisecond()
}

/// Formats as RFC 3339 in UTC with milliseconds. A negative or out-of-range value is printed as a number.
pub(super) fn format_time(ms: i64) -> String {
    match Timestamp::from_millisecond(ms) {
        Ok(time) if ms >= 0 => format!("{time:.3}"),
        _ => ms.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use jiff::tz::{Offset, TimeZone};

    use super::*;

    #[test]
    fn parses_and_formats_absolute_timestamps() {
        assert_eq!(parse_time("1700000000123"), Ok(1_700_000_000_123));
        assert_eq!(parse_time("2023-11-14T22:13:20.123Z"), Ok(1_700_000_000_123));
        assert_eq!(parse_time("2023-11-14T23:13:20+01:00"), Ok(1_700_000_000_000));
        assert!(parse_time("-5").is_err() && parse_time("1969-12-31T23:59:59Z").is_err());
        assert_eq!(parse_time("0"), Ok(0));
        for seconds_or_date in ["1700000000", "20260131"] {
            assert!(parse_time(seconds_or_date).unwrap_err().contains("give milliseconds"));
        }
        assert_eq!(format_time(1_700_000_000_123), "2023-11-14T22:13:20.123Z");
        assert_eq!(
            (format_time(-1), format_time(i64::MAX)),
            ("-1".to_owned(), i64::MAX.to_string())
        );
    }

    #[test]
    fn parses_relative_and_local_times() {
        const HOUR: i64 = 3_600_000;
        let now: Timestamp = "2026-01-31T10:30:00Z".parse().unwrap();
        let here = now.to_zoned_datetime(TimeZone::fixed(Offset::constant(2)));
        let read = |text: &str| parse_relative_to(text, &here).map(format_time);
        let ago = |text: &str| (now.as_millisecond() - parse_relative_to(text, &here).unwrap()) / 1000;
        for text in ["-1h", "1h", "1h ago", "1 hour ago", "-60m", "60 min"] {
            assert_eq!(ago(text) * 1000, HOUR, "{text}");
        }
        for (text, seconds) in [
            ("15m ago", 900),
            ("-90s", 90),
            ("-1h30m", 5400),
            ("2d", 172_800),
            ("1w", 604_800),
            ("now", 0),
            ("+1h", -3600),
        ] {
            assert_eq!(ago(text), seconds, "{text}");
        }
        for (text, expected) in [
            ("2026-01-31", "2026-01-30T22:00:00.000Z"),
            ("2026-01-31 08:00", "2026-01-31T06:00:00.000Z"),
            ("2026-01-31T08:00", "2026-01-31T06:00:00.000Z"),
            ("2026-01-31 08:00:30.5", "2026-01-31T06:00:30.500Z"),
            ("2026-01-31 08:00Z", "2026-01-31T08:00:00.000Z"),
            ("2026-01-31 08:00:00+01:00", "2026-01-31T07:00:00.000Z"),
            ("today", "2026-01-30T22:00:00.000Z"),
            ("yesterday", "2026-01-29T22:00:00.000Z"),
        ] {
            assert_eq!(read(text).as_deref(), Ok(expected), "{text}");
        }
        for wrong in [
            "",
            "soon",
            "h",
            "-",
            "1x",
            "2026-13-01",
            "2026-01-31 25:00",
            "--exit",
            "-99999y",
            "P1D",
        ] {
            assert!(parse_relative_to(wrong, &here).is_err(), "{wrong}");
        }
    }
}
