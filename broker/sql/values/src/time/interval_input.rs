//! Reads intervals in PostgreSQL's, SQL's and ISO 8601's styles.

use super::Interval;
use super::calendar::{DAY, HOUR};
use super::tokens::{self, Fault, Kind, ParseResult, Token, require};
use super::unit::Unit;
use crate::{Error, Result, Type};

const MAX_INPUT_BYTES: usize = 255;

/// Parses `interval 'input' first [to last]`. The field names are in lower case, and equal if there is no `to`.
pub fn interval_with_fields(input: &str, first: &str, last: &str) -> Result<Interval> {
    use Unit::{Day, Hour, Minute, Month, Second, Year};
    let (first, last) = match (Unit::by_name(first), Unit::by_name(last)) {
        (Some(first @ (Year | Month)), Some(last @ (Year | Month))) if first >= last => (first, last),
        (Some(first @ (Day | Hour | Minute | Second)), Some(last)) if (Second..=first).contains(&last) => (first, last),
        _ => {
            return Err(Error::new(
                "42601",
                format!("invalid interval fields: {first} to {last}"),
            ));
        }
    };
    let interval = parse_with_default_unit(input, last, (first, last) == (Minute, Second));
    let interval = interval.map_err(|fault| fault.error(Type::Interval, input))?;
    Ok(interval.truncate(if last == Second { Unit::Microsecond } else { last }))
}

pub(super) fn read(input: &str) -> ParseResult<Interval> {
    parse_with_default_unit(input, Unit::Second, false)
}

fn parse_with_default_unit(input: &str, last: Unit, prefers_seconds: bool) -> ParseResult<Interval> {
    let sum = match input.strip_prefix('P') {
        Some(rest) => parse_iso(rest)?,
        None => parse_tokens(
            &tokens::split(&input.to_ascii_lowercase(), MAX_INPUT_BYTES)?,
            last,
            prefers_seconds,
        )?,
    };
    Ok(Interval::try_from_parts(
        sum.years * 12 + sum.months,
        sum.days,
        sum.micros,
    )?)
}

/// Reads from the right, so that a number's unit is known before the number.
fn parse_tokens(tokens: &[Token<'_>], last: Unit, prefers_seconds: bool) -> ParseResult<IntervalBuilder> {
    let bits = |first: Unit, last: Unit| (2 << last as u32) - (1 << first as u32);
    let (mut sum, mut unit, mut seen, mut is_ago) = (IntervalBuilder::default(), Some(last), 0_u32, false);
    for token in tokens.iter().rev() {
        let sign = if token.is_negative { -1 } else { 1 };
        let filled = match token.kind {
            Kind::Word if token.text == "ago" => {
                (unit, is_ago) = (None, true);
                0
            }
            Kind::Word => {
                unit = Some(Unit::by_name(token.text).ok_or(Fault::Syntax)?);
                0
            }
            Kind::Clock | Kind::Signed if token.text.contains(':') => {
                let (hours, micros) = tokens::parse_clock_time(token.text, prefers_seconds)?;
                // As in PostgreSQL, the time overwrites the hours of a fractional day after it, as in `1:00 1.5 days`.
                sum.micros = sign * (hours * i128::from(HOUR) + i128::from(micros));
                unit = Some(Unit::Day);
                bits(Unit::Microsecond, Unit::Hour)
            }
            _ => {
                let (mut whole, mut rest) = tokens::leading_number(token.text)?;
                if let Some(months) = rest.strip_prefix('-') {
                    let (months, after) = tokens::leading_number(months)?;
                    require(months < 12, Fault::Field)?;
                    require(after.is_empty(), Fault::Syntax)?;
                    (whole, rest, unit) = (whole * 12 + months, after, Some(Unit::Month));
                }
                let (fraction, this) = (tokens::parse_fraction(rest)?, unit.ok_or(Fault::Syntax)?);
                sum.add(sign * whole, sign as f64 * fraction, this)?;
                unit = Some(if this == Unit::Hour { Unit::Day } else { this });
                let has_micros = this == Unit::Second && fraction != 0.0;
                bits(if has_micros { Unit::Microsecond } else { this }, this)
            }
        };
        require(seen & filled == 0, Fault::Syntax)?;
        seen |= filled;
        sum.check_range()?;
    }
    require(seen != 0, Fault::Syntax)?;
    if is_ago {
        (sum.years, sum.months, sum.days, sum.micros) = (-sum.years, -sum.months, -sum.days, -sum.micros);
    }
    sum.check_range().map(|()| sum)
}

/// Parses an ISO 8601 duration, such as `P1Y2M3DT4H5M6S` or `P0001-02-03T04:05:06`, without its leading `P`.
fn parse_iso(text: &str) -> ParseResult<IntervalBuilder> {
    use Unit::{Day, Hour, Minute, Month, Second, Week, Year};
    require(!text.is_empty(), Fault::Syntax)?;
    let mut sum = IntervalBuilder::default();
    for (at, mut part) in text.split('T').enumerate() {
        let (separator, positions, designators) = match at {
            0 => (
                '-',
                [Year, Month, Day],
                &[('Y', Year), ('M', Month), ('W', Week), ('D', Day)][..],
            ),
            _ => (
                ':',
                [Hour, Minute, Second],
                &[('H', Hour), ('M', Minute), ('S', Second)][..],
            ),
        };
        if !part.is_empty() && !part.contains(char::is_alphabetic) {
            let numbers: Vec<_> = part.split(separator).collect();
            require(
                matches!(numbers.len(), 2 | 3) && !numbers.contains(&""),
                Fault::Unsupported,
            )?;
            numbers
                .iter()
                .zip(positions)
                .try_for_each(|(number, unit)| sum.add_decimal(number, unit))?;
            continue;
        }
        require(!part.contains(['e', 'E', 'x', 'X']), Fault::Unsupported)?;
        while !part.is_empty() {
            let (number, rest) = part.split_at(part.find(char::is_alphabetic).ok_or(Fault::Syntax)?);
            let designator = designators.iter().find(|it| rest.starts_with(it.0));
            sum.add_decimal(number, designator.ok_or(Fault::Syntax)?.1)?;
            part = &rest[1..];
        }
    }
    Ok(sum)
}

#[derive(Default)]
struct IntervalBuilder {
    years: i128,
    months: i128,
    days: i128,
    micros: i128,
}

impl IntervalBuilder {
    fn add_decimal(&mut self, number: &str, unit: Unit) -> ParseResult<()> {
        require(!number.starts_with('+'), Fault::Syntax)?;
        let number: f64 = number.parse().map_err(|_| Fault::Syntax)?;
        require(number.abs() <= 1e15, Fault::Field)?;
        self.add(number as i128, number.fract(), unit)
    }

    /// A fraction spills into smaller fields, except that years only yield months.
    fn add(&mut self, whole: i128, fraction: f64, unit: Unit) -> ParseResult<()> {
        let mut days = 0.0;
        match (unit, unit.micros(), unit.months()) {
            (Unit::Day, ..) => (self.days, days) = (self.days + whole, fraction),
            (Unit::Week, ..) => (self.days, days) = (self.days + whole * 7, fraction * 7.0),
            (Unit::Month, ..) => (self.months, days) = (self.months + whole, fraction * 30.0),
            (_, Some(micros), _) => {
                self.micros += whole * i128::from(micros) + round_half_toward_zero(fraction * micros as f64)
            }
            (_, _, Some(months @ 12..)) => {
                self.years += whole * i128::from(months / 12);
                self.months += (fraction * (months / 12) as f64 * 12.0).round_ties_even() as i128;
            }
            _ => return Err(Fault::Syntax),
        }
        self.days += days as i128;
        self.micros += round_half_toward_zero(days.fract() * DAY as f64);
        self.check_range()
    }

    fn check_range(&self) -> ParseResult<()> {
        let fits = [self.years, self.months, self.days]
            .iter()
            .all(|it| i32::try_from(*it).is_ok());
        require(fits && i64::try_from(self.micros).is_ok(), Fault::Field)
    }
}

/// Halves are rounded toward zero.
fn round_half_toward_zero(micros: f64) -> i128 {
    (if micros.fract().abs() > 0.5 {
        micros.round()
    } else {
        micros
    }) as i128
}
