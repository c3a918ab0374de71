//! Rewrites values that only their declared type explains, such as a date given in days, in a form that databases read.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use jiff::SignedDuration;
use model::columns::{ColumnType, Datum, Scalar};

use super::{CellConversion, encode_json_string, to_cell};
use crate::column_type::Kind;
use crate::dialect::Dialect;

const SECOND: i64 = 1_000_000;

/// Returns other JSON for the same value, if a column of this kind would reject or misread `json`.
pub(crate) fn respell(json: &str, ty: ColumnType, kind: Kind, dialect: Dialect) -> Option<String> {
    use Scalar::{Date, Interval, Time, Timestamp, TimestampTz};
    if ty.is_array {
        let elements = (kind == Kind::Other).then(|| model::json::elements(json))??;
        let element = |json: &&str| usual_json(json, ty).unwrap_or_else(|| (*json).to_owned());
        let usual: Vec<_> = elements.iter().map(element).collect();
        return (usual != elements).then(|| format!("[{}]", usual.join(",")));
    }
    let is_needed = match kind {
        Kind::Json | Kind::Any => false,
        Kind::Text | Kind::Other => {
            !json.starts_with('"') && matches!(ty.scalar, Date | Time(_) | Timestamp(_) | TimestampTz(_) | Interval)
        }
        _ => to_cell(json, kind, dialect) == CellConversion::No,
    };
    is_needed.then(|| usual_json(json, ty))?
}

/// Formats a value, or an element of a PostgreSQL array. Returns `None` if there is no better form.
fn usual_json(json: &str, ty: ColumnType) -> Option<String> {
    let after_1970 = |duration| {
        let time = jiff::civil::datetime(1970, 1, 1, 0, 0, 0, 0).checked_add(duration);
        time.ok().filter(|time| time.year() > 0)
    };
    let is_string = json.starts_with('"');
    let text = match ty.scalar.read(json)? {
        Datum::Bool(bool) => return Some(bool.to_string()),
        Datum::Int(int) => return Some(int.to_string()),
        Datum::Decimal(decimal) if is_string => return Some(decimal.to_plain_string()),
        Datum::Text(text) if !is_string => text.into_owned(),
        Datum::Bytes(bytes) if ty.is_array => super::postgres_hex(&bytes),
        Datum::Bytes(bytes) => BASE64_STANDARD.encode(bytes),
        Datum::Date(days) => after_1970(SignedDuration::from_hours(24 * i64::from(days)))?
            .date()
            .to_string(),
        Datum::Timestamp(micros) => {
            let zone = if matches!(ty.scalar, Scalar::TimestampTz(_)) {
                "+00:00"
            } else {
                ""
            };
            format!("{}{zone}", after_1970(SignedDuration::from_micros(micros))?)
        }
        Datum::Time(micros) | Datum::Interval { micros, .. } if !is_string => {
            let (sign, seconds, fraction) = (
                if micros < 0 { "-" } else { "" },
                (micros / SECOND).abs(),
                (micros % SECOND).abs(),
            );
            format!(
                "{sign}{:02}:{:02}:{:02}.{fraction:06}",
                seconds / 3600,
                seconds / 60 % 60,
                seconds % 60
            )
        }
        _ => return None,
    };
    Some(encode_json_string(&text))
}
