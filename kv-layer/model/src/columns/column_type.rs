//! The types of columns: their PostgreSQL names, and how they widen.

use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

use crate::condition::Lexer;
use crate::{Error, Result, Value};

const MAX_PRECISION: u32 = 1_000;
const MAX_LENGTH: u32 = 10 << 20;

/// A column's type.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ColumnType {
    /// The type of the value, or of each element.
    pub scalar: Scalar,
    /// Whether the value is an array of one dimension.
    pub is_array: bool,
}

/// PostgreSQL's type of the same name. Times hold their number of fractional digits, at most 9.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Scalar {
    Boolean,
    SmallInt,
    Integer,
    BigInt,
    Real,
    Double,
    /// Holds the precision and the scale.
    Numeric(Option<(u32, u32)>),
    Text,
    Varchar(Option<u32>),
    Char(u32),
    Bytea,
    Uuid,
    Date,
    Time(Option<u8>),
    Timestamp(Option<u8>),
    TimestampTz(Option<u8>),
    Interval,
    Json,
    Jsonb,
    /// A type that is read as text, and keeps its name for exports.
    Opaque(&'static str),
}

/// A name comes before the names that are its prefix.
const NAMES: &[(Scalar, &[&str])] = &[
    (Scalar::Boolean, &["boolean", "bool"]),
    (Scalar::SmallInt, &["smallint", "int2", "smallserial"]),
    (Scalar::Integer, &["integer", "int", "int4", "serial"]),
    (Scalar::BigInt, &["bigint", "int8", "bigserial"]),
    (Scalar::Real, &["real", "float4"]),
    (Scalar::Double, &["double precision", "double", "float8", "float"]),
    (Scalar::Numeric(None), &["numeric", "decimal"]),
    (Scalar::Text, &["text"]),
    (Scalar::Varchar(None), &["varchar", "character varying"]),
    (Scalar::Char(1), &["char", "character"]),
    (Scalar::Bytea, &["bytea"]),
    (Scalar::Uuid, &["uuid"]),
    (Scalar::Date, &["date"]),
    (Scalar::Time(None), &["time"]),
    (Scalar::Timestamp(None), &["timestamp"]),
    (Scalar::TimestampTz(None), &["timestamptz"]),
    (Scalar::Interval, &["interval"]),
    (Scalar::Json, &["json"]),
    (Scalar::Jsonb, &["jsonb"]),
];

const OPAQUE_NAMES: &str = "timetz inet cidr macaddr macaddr8 money xml varbit tsvector point line lseg box path polygon circle \
                            int4range int8range numrange daterange tsrange tstzrange";

impl Scalar {
    /// Whether this is an integer, a float or `numeric`.
    pub fn is_number(self) -> bool {
        self.is_integer() || matches!(self, Scalar::Real | Scalar::Double | Scalar::Numeric(_))
    }

    /// Whether this is `smallint`, `integer` or `bigint`.
    pub fn is_integer(self) -> bool {
        matches!(self, Scalar::SmallInt | Scalar::Integer | Scalar::BigInt)
    }

    fn widen(self, other: Scalar) -> Scalar {
        use Scalar::*;
        let finer = |one: Option<u8>, other: Option<u8>| {
            if one.unwrap_or(6) >= other.unwrap_or(6) {
                one
            } else {
                other
            }
        };
        match (self.min(other), self.max(other)) {
            (one, other) if one == other || (one.is_integer() && other.is_integer()) => other,
            (SmallInt | Integer | Real, Real | Double) => Double,
            (Numeric(Some((p, s))), Numeric(Some((q, t)))) => {
                let (whole, scale) = (p.saturating_sub(s).max(q.saturating_sub(t)), s.max(t));
                Numeric((whole + scale <= MAX_PRECISION).then_some((whole + scale, scale)))
            }
            (one, other) if one.is_number() && other.is_number() => Numeric(None),
            (Varchar(shorter), Varchar(longer)) => Varchar(shorter.and(longer)),
            (Char(_), wider @ Char(_)) | (Date, wider @ (Timestamp(_) | TimestampTz(_))) => wider,
            (Time(one), Time(other)) => Time(finer(one, other)),
            (Timestamp(one), Timestamp(other)) => Timestamp(finer(one, other)),
            (Timestamp(one) | TimestampTz(one), TimestampTz(other)) => TimestampTz(finer(one, other)),
            (Json | Jsonb, _) | (_, Json | Jsonb) => Jsonb,
            _ => Text,
        }
    }

    fn parse_name(lexer: &mut Lexer<'_>) -> Result<Scalar> {
        let known = NAMES
            .iter()
            .find(|(_, names)| names.iter().any(|name| lexer.consume_phrase(name)));
        let opaque = || {
            OPAQUE_NAMES
                .split(' ')
                .find(|name| lexer.consume_keyword(name))
                .map(Scalar::Opaque)
        };
        let scalar = known.map(|(scalar, _)| *scalar).or_else(opaque);
        scalar.ok_or_else(|| lexer.syntax_error("a type, such as text, bigint, numeric(12,2) or timestamptz,"))
    }

    /// Parses the numbers after the opening parenthesis.
    fn parse_modifiers(self, lexer: &mut Lexer<'_>) -> Result<Scalar> {
        let number = |lexer: &mut Lexer<'_>, what: &str, range: RangeInclusive<u32>| {
            let number = match lexer.parse_literal()? {
                Some(Value::Number(number)) => number.to_string().parse().ok().filter(|it| range.contains(it)),
                _ => None,
            };
            let (low, high) = range.into_inner();
            number.ok_or_else(|| Error::invalid(format!("the {what} of {} must be from {low} to {high}", self.name())))
        };
        let digits = |lexer: &mut Lexer<'_>| number(lexer, "precision", 0..=9).map(|digits| Some(digits as u8));
        Ok(match self {
            Scalar::Numeric(_) => {
                let precision = number(lexer, "precision", 1..=MAX_PRECISION)?;
                let scale = if lexer.consume_symbol(",") {
                    number(lexer, "scale", 0..=precision)?
                } else {
                    0
                };
                Scalar::Numeric(Some((precision, scale)))
            }
            Scalar::Varchar(_) => Scalar::Varchar(Some(number(lexer, "length", 1..=MAX_LENGTH)?)),
            Scalar::Char(_) => Scalar::Char(number(lexer, "length", 1..=MAX_LENGTH)?),
            Scalar::Time(_) => Scalar::Time(digits(lexer)?),
            Scalar::Timestamp(_) => Scalar::Timestamp(digits(lexer)?),
            Scalar::TimestampTz(_) => Scalar::TimestampTz(digits(lexer)?),
            _ => bail!("the type {self} has no length or precision"),
        })
    }

    /// The type's name, without its length or precision.
    pub fn name(self) -> &'static str {
        if let Scalar::Opaque(name) = self {
            return name;
        }
        let is_same = |other: &Scalar| std::mem::discriminant(other) == std::mem::discriminant(&self);
        let (_, names) = NAMES
            .iter()
            .find(|(scalar, _)| is_same(scalar))
            .expect("every type has a name");
        names[0]
    }
}

impl ColumnType {
    /// A type that holds the values of both. Unrelated types become `text`, or `jsonb` if one of them is nested.
    #[must_use]
    pub fn widen(self, other: ColumnType) -> ColumnType {
        if self.is_array != other.is_array {
            return Scalar::Jsonb.into();
        }
        ColumnType {
            scalar: self.scalar.widen(other.scalar),
            ..self
        }
    }

    pub(crate) fn parse_next(lexer: &mut Lexer<'_>) -> Result<Self> {
        let mut scalar = Scalar::parse_name(lexer)?;
        if lexer.consume_symbol("(") {
            scalar = scalar.parse_modifiers(lexer)?;
            lexer.expect_symbol(")", ")")?;
        }
        match scalar {
            Scalar::Timestamp(digits) if lexer.consume_phrase("with time zone") => scalar = Scalar::TimestampTz(digits),
            Scalar::Time(_) if lexer.consume_phrase("with time zone") => scalar = Scalar::Opaque("timetz"),
            Scalar::Time(_) | Scalar::Timestamp(_) => _ = lexer.consume_phrase("without time zone"),
            _ => {}
        }
        let is_array = lexer.consume_phrase("[ ]");
        Ok(ColumnType { scalar, is_array })
    }
}

impl From<Scalar> for ColumnType {
    fn from(scalar: Scalar) -> Self {
        ColumnType {
            scalar,
            is_array: false,
        }
    }
}

impl FromStr for ColumnType {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let mut lexer = Lexer::new(text, "type")?;
        let ty = ColumnType::parse_next(&mut lexer)?;
        lexer.expect_end("nothing more").map(|()| ty)
    }
}

impl fmt::Display for Scalar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())?;
        match self {
            Scalar::Numeric(Some((precision, scale))) => write!(f, "({precision},{scale})"),
            Scalar::Varchar(Some(length)) | Scalar::Char(length) => write!(f, "({length})"),
            Scalar::Time(Some(digits)) | Scalar::Timestamp(Some(digits)) | Scalar::TimestampTz(Some(digits)) => {
                write!(f, "({digits})")
            }
            _ => Ok(()),
        }
    }
}

impl fmt::Display for ColumnType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.scalar, if self.is_array { "[]" } else { "" })
    }
}
