//! The structs of Debezium's `time.precision.mode=structured`, as the text that its other modes give.

use model::json;

use super::find_field;
use super::time::{MICROSECOND_DIGITS, NANOSECOND_DIGITS, Temporal, format_civil_date};

const NANOS_PER_SECOND: i64 = 1_000_000_000;

/// `None` if a part is missing. Parts are not validated: MySQL has dates such as `0000-00-00`.
pub(super) fn format(value: &str, kind: Temporal) -> Option<String> {
    let fields = json::members(value)?;
    match find_field(&fields, "specialValue") {
        None | Some("null") => {}
        Some(r#""POSITIVE_INFINITY""#) => return Some("infinity".to_owned()),
        Some(r#""NEGATIVE_INFINITY""#) => return Some("-infinity".to_owned()),
        Some(_) => return None,
    }
    let part = |name: &str| find_field(&fields, name)?.parse::<i64>().ok();
    let date = || Some(format_civil_date(part("year")?, part("month")?, part("day")?));
    let clock = || {
        let (hour, minute, second) = (part("hour")?, part("minute")?, part("second")?);
        Some(format!(
            "{hour:02}:{minute:02}:{second:02}.{}",
            fraction(part("nanos")?)?
        ))
    };
    let zone = || part("offsetSeconds").map(zone_offset);
    Some(match kind {
        Temporal::Date => date()?,
        Temporal::Time => clock()?,
        Temporal::ZonedTime => clock()? + zone()?.as_str(),
        Temporal::Timestamp => format!("{}T{}", date()?, clock()?),
        Temporal::ZonedTimestamp => format!("{}T{}{}", date()?, clock()?, zone()?),
        Temporal::Duration => {
            let [years, months, days, hours, minutes] = ["years", "months", "days", "hours", "minutes"].map(part);
            let nanos = i128::from(part("seconds")?) * i128::from(NANOS_PER_SECOND) + i128::from(part("nanos")?);
            let (sign, per_second) = (if nanos < 0 { "-" } else { "" }, i128::from(NANOS_PER_SECOND));
            let (seconds, fraction) = (nanos.abs() / per_second, fraction((nanos.abs() % per_second) as i64)?);
            format!(
                "P{}Y{}M{}DT{}H{}M{sign}{seconds}.{fraction}S",
                years?, months?, days?, hours?, minutes?
            )
        }
    })
}

/// Six digits, or nine if they are needed.
fn fraction(nanos: i64) -> Option<String> {
    let digits = if nanos % 1000 == 0 {
        MICROSECOND_DIGITS
    } else {
        NANOSECOND_DIGITS
    };
    let all = (0..NANOS_PER_SECOND).contains(&nanos).then(|| format!("{nanos:09}"))?;
    Some(all[..digits as usize].to_owned())
}

fn zone_offset(seconds: i64) -> String {
    let (sign, total) = (if seconds < 0 { '-' } else { '+' }, seconds.unsigned_abs());
    let (hours, minutes) = (total / 3600, total / 60 % 60);
    match total % 60 {
        _ if total == 0 => "Z".to_owned(),
        0 => format!("{sign}{hours:02}:{minutes:02}"),
        seconds => format!("{sign}{hours:02}:{minutes:02}:{seconds:02}"),
    }
}
