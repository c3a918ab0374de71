//! Detects values that a column would silently alter. No I/O.

use model::json::Scanner;

use super::number::{self, NormalizedDecimal};
use super::{Cell, CellConversion, decode_json_string, time, to_cell};
use crate::catalog::Column;
use crate::column_type::{Kind, MAX_FRACTIONAL_SECOND_DIGITS};
use crate::dialect::Dialect;

/// MySQL's JSON parser is exact up to this many digits and this power of ten. Beyond them, 8.4 reads 0.9999999999999999
/// as 1.
const MYSQL_JSON_DIGITS: usize = 15;
const MYSQL_JSON_EXPONENT: u32 = 22;
/// PostgreSQL cuts a value of the type `name` to this length.
const MAX_NAME_BYTES: usize = 63;

/// How much of a value is lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Loss {
    None,
    /// Trailing digits, trailing spaces or letter case are lost. The user is warned.
    Precision,
    /// The column would store a different value, so the value is treated as not fitting.
    Value,
}

/// What is lost if `json` is written as `cell`.
pub(crate) fn conversion_loss(json: &str, cell: &Cell, column: &Column, dialect: Dialect) -> Loss {
    let (name, sizes) = column.base.split_once('(').unwrap_or((&column.base, ""));
    let size = |at: usize| sizes.split([',', ')']).nth(at)?.parse::<u32>().ok();
    let given = || decode_json_string(json).unwrap_or_else(|| json.to_owned());
    let is_rounded = match (column.kind, cell) {
        (Kind::Json, Cell::Text(json)) if dialect == Dialect::MySql && column.declared == "json" => {
            return mysql_json_loss(json);
        }
        (Kind::Json | Kind::Any, Cell::Text(text)) if dialect == Dialect::Sqlite && has_numeric_affinity(name) => {
            return sqlite_numeric_loss(text);
        }
        // MySQL reads 26 as 2026.
        (Kind::Integer, Cell::Int(1..=99)) if name == "year" => return Loss::Value,
        (Kind::Text, Cell::Text(text)) if dialect != Dialect::Sqlite => match name {
            "name" if text.len() > MAX_NAME_BYTES => return Loss::Value,
            "enum" if column.declared.contains(&format!("'{}'", text.replace('\'', "''"))) => false,
            // MySQL reads a number as the position of a member.
            "enum" if text.trim().parse::<u32>().is_ok() => return Loss::Value,
            "enum" => true,
            "char" | "character" | "bpchar" => text.ends_with(' '),
            "varchar" | "character varying" => {
                text.ends_with(' ') && size(0).is_some_and(|size| text.chars().count() > size as usize)
            }
            "time" => fraction_digits(text) > size(0).unwrap_or(0) as usize,
            _ => false,
        },
        (Kind::Other, Cell::Text(text)) if name.starts_with("time") => {
            let kept = size(0).map_or(MAX_FRACTIONAL_SECOND_DIGITS, |size| size as usize);
            text.split(',').any(|element| fraction_digits(element) > kept)
        }
        (Kind::Other, Cell::Text(text)) if matches!(name, "real[]" | "double precision[]") => {
            let kind = if name == "real[]" { Kind::Float32 } else { Kind::Float };
            number_literals(text).any(|it| !matches!(to_cell(it, kind, dialect), CellConversion::Exact(_)))
        }
        (Kind::Decimal { scale, .. }, Cell::Text(text)) => {
            NormalizedDecimal::parse(text).is_some_and(|it| it.scale() > scale)
        }
        (Kind::Float | Kind::Float32 | Kind::Any, Cell::Float(float)) => {
            NormalizedDecimal::parse(&given()).is_some_and(|digits| {
                let is_kept = match column.kind {
                    Kind::Float32 => {
                        NormalizedDecimal::parse(&format!("{:e}", *float as f32)).as_ref() == Some(&digits)
                    }
                    _ => digits.matches_float(*float),
                };
                // The type can declare a scale, as in DOUBLE(5,2).
                !is_kept || (dialect == Dialect::MySql && size(1).is_some_and(|scale| digits.scale() > scale))
            })
        }
        (Kind::Date | Kind::TimestampTz(_) | Kind::Timestamp(_), Cell::Text(text)) => {
            time::parse(&given()).map(|it| it.0) != time::parse(text).map(|it| it.0)
        }
        _ => false,
    };
    if is_rounded { Loss::Precision } else { Loss::None }
}

/// MySQL's JSON type stores a number as an integer of 64 bits or as a double.
pub(crate) fn mysql_json_loss(json: &str) -> Loss {
    let of_number = |text: &str| {
        let mantissa = text.split(['e', 'E']).next().unwrap_or(text);
        let digits = mantissa.trim_start_matches(['-', '0', '.']).replace('.', "");
        let is_near_one = |it: NormalizedDecimal| it.integer_digits().max(it.scale()) <= MYSQL_JSON_EXPONENT;
        match text {
            _ if text.parse::<i64>().is_ok() || text.parse::<u64>().is_ok() => Loss::None,
            _ if !text.contains(['.', 'e', 'E']) => Loss::Value,
            _ if digits.len() <= MYSQL_JSON_DIGITS && NormalizedDecimal::parse(text).is_some_and(is_near_one) => {
                Loss::None
            }
            _ => Loss::Precision,
        }
    };
    number_literals(json).map(of_number).max().unwrap_or(Loss::None)
}

/// SQLite stores any text that looks like a number as an integer or a double.
fn sqlite_numeric_loss(text: &str) -> Loss {
    let float = text.trim().parse::<f64>().ok();
    let float = float.filter(|_| text.contains(|it: char| it.is_ascii_digit()) && number::parse_int(text).is_none());
    match (float, NormalizedDecimal::parse(text)) {
        (None, _) => Loss::None,
        (Some(float), Some(digits)) if text.contains('.') && digits.matches_float(float) => Loss::None,
        (Some(float), Some(_)) if text.contains('.') && float.is_finite() => Loss::Precision,
        _ => Loss::Value,
    }
}

/// Whether SQLite converts numeric text to a number in a column of this type. `ANY` does not count: in a STRICT table
/// it stores values unchanged.
fn has_numeric_affinity(name: &str) -> bool {
    !["", "any"].contains(&name) && !["char", "clob", "text", "blob"].iter().any(|it| name.contains(it))
}

/// Significant digits after the point.
fn fraction_digits(text: &str) -> usize {
    let (_, fraction) = text.split_once('.').unwrap_or_default();
    let digits = fraction.split(|it: char| !it.is_ascii_digit()).next();
    digits.unwrap_or_default().trim_end_matches('0').len()
}

/// The numbers in valid JSON, as they are written.
fn number_literals(json: &str) -> impl Iterator<Item = &str> {
    let mut scanner = Scanner::new(json.as_bytes());
    std::iter::from_fn(move || {
        loop {
            match scanner.peek()? {
                b'-' | b'0'..=b'9' => return str::from_utf8(scanner.value()?).ok(),
                b'"' => _ = scanner.text()?,
                byte => scanner.word(&[byte])?,
            }
        }
    })
}
