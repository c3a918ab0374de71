//! `BITFIELD` and `BITFIELD_RO`: integers of any width at any bit offset of a string.

use std::ops::RangeInclusive;

use bytes::Bytes;

use crate::bitmaps::{bit, modify_bitmap, parse_offset, set_bit};
use crate::elements::{is_keyword, parse_int};
use crate::number::whole;
use crate::reply::Replies;
use crate::rows::{Done, Halt, Rows};
use crate::strings::SYNTAX;

const INVALID_TYPE: &str =
    "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.";

#[derive(Clone, Copy)]
enum Overflow {
    Wrap,
    Saturate,
    Fail,
}

#[derive(Clone, Copy, PartialEq)]
enum Action {
    Get,
    Set(i64),
    Add(i64),
}

struct Field {
    is_signed: bool,
    width: u32,
    offset: usize,
}

pub(crate) fn bitfield<const WRITES: bool>(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let steps = parse(&args[2..])?;
    let written = steps.iter().filter(|(_, action, _)| *action != Action::Get);
    out.array(steps.len());
    match written.map(|(field, ..)| field.end()).max() {
        Some(_) if !WRITES => Err("ERR BITFIELD_RO only supports the GET subcommand".into()),
        Some(bits) => modify_bitmap(rows, &args[1], bits, |bytes| {
            for (field, action, overflow) in &steps {
                match field.apply(bytes, *action, *overflow) {
                    Some(number) => out.number(number as i64),
                    None => out.null(),
                }
            }
        }),
        None => {
            let value = rows.get(&args[1])?.map(|row| row.value).unwrap_or_default();
            steps
                .iter()
                .for_each(|(field, ..)| out.number(field.read(&value) as i64));
            Ok(())
        }
    }
}

fn parse(mut args: &[Bytes]) -> Result<Vec<(Field, Action, Overflow)>, Halt> {
    let (mut steps, mut overflow) = (Vec::new(), Overflow::Wrap);
    loop {
        args = match args {
            [] => return Ok(steps),
            [name, kind, offset, rest @ ..] if is_keyword(name, "get") => {
                steps.push((Field::parse(kind, offset)?, Action::Get, overflow));
                rest
            }
            [name, kind, offset, number, rest @ ..] if is_keyword(name, "set") || is_keyword(name, "incrby") => {
                let action = if is_keyword(name, "set") {
                    Action::Set
                } else {
                    Action::Add
                };
                steps.push((Field::parse(kind, offset)?, action(parse_int(number)?), overflow));
                rest
            }
            [name, mode, rest @ ..] if is_keyword(name, "overflow") => {
                overflow = match mode.to_ascii_uppercase().as_slice() {
                    b"WRAP" => Overflow::Wrap,
                    b"SAT" => Overflow::Saturate,
                    b"FAIL" => Overflow::Fail,
                    _ => return Err("ERR Invalid OVERFLOW type specified".into()),
                };
                rest
            }
            _ => return Err(SYNTAX.into()),
        };
    }
}

impl Field {
    fn parse(kind: &[u8], position: &[u8]) -> Result<Self, Halt> {
        let (is_signed, width) = match kind.split_first().map(|(sign, width)| (sign, whole(width))) {
            Some((b'i', Some(width @ 1..=64))) => (true, width as u32),
            Some((b'u', Some(width @ 1..=63))) => (false, width as u32),
            _ => return Err(INVALID_TYPE.into()),
        };
        let offset = match position {
            [b'#', index @ ..] => parse_offset(index, width)?,
            _ => parse_offset(position, 1)?,
        };
        Ok(Field {
            is_signed,
            width,
            offset,
        })
    }

    fn end(&self) -> usize {
        self.offset + self.width as usize
    }

    fn value_range(&self) -> RangeInclusive<i128> {
        let lowest = if self.is_signed { -1 << (self.width - 1) } else { 0 };
        lowest..=lowest + (1 << self.width) - 1
    }

    fn wrap_to_range(&self, number: i128) -> i128 {
        let lowest = *self.value_range().start();
        (number - lowest).rem_euclid(1 << self.width) + lowest
    }

    fn read(&self, bytes: &[u8]) -> i128 {
        self.wrap_to_range((self.offset..self.end()).fold(0, |number, at| number << 1 | i128::from(bit(bytes, at))))
    }

    /// Returns the reply, or `None` if the step fails with an overflow.
    fn apply(&self, bytes: &mut [u8], action: Action, overflow: Overflow) -> Option<i128> {
        let (before, range) = (self.read(bytes), self.value_range());
        let exact = match action {
            Action::Get => return Some(before),
            // Redis converts the value to the field's signedness first.
            Action::Set(number) if !self.is_signed => i128::from(number as u64),
            // Redis' range check overflows for very negative numbers and treats them as too large.
            Action::Set(number) if self.width < 64 && range.end() - i128::from(number) > i128::from(i64::MAX) => {
                i128::from(number as u64)
            }
            Action::Set(number) => i128::from(number),
            Action::Add(number) => before + i128::from(number),
        };
        let after = match overflow {
            Overflow::Wrap => self.wrap_to_range(exact),
            Overflow::Saturate => exact.clamp(*range.start(), *range.end()),
            Overflow::Fail => range.contains(&exact).then_some(exact)?,
        };
        for (shift, at) in (self.offset..self.end()).rev().enumerate() {
            set_bit(bytes, at, after >> shift & 1 == 1);
        }
        Some(if matches!(action, Action::Set(_)) {
            before
        } else {
            after
        })
    }
}
