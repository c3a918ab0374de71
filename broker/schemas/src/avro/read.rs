//! Avro's binary encoding. No count is believed: nothing is reserved for it, and each element costs a step, also one of no bytes.
//!
//! As JSON a union is its branch alone, bytes are base64, dates and timestamps are text, decimals are numbers.

use super::{Avro, Id, Meaning, Type};
use crate::misfit::deeper;
use crate::shown::{Shown, moment};
use crate::wire::{fixed, take, unzigzag, utf8, varint};
use crate::{Effort, Misfit};

pub(super) const DAY_NANOSECONDS: i128 = 86_400_000_000_000;

struct Reader<'r> {
    types: &'r [Type],
    bytes: &'r [u8],
    effort: &'r mut Effort,
    shown: &'r mut Shown,
}

impl Avro {
    pub(crate) fn read(&self, payload: &[u8], effort: &mut Effort, shown: &mut Shown) -> Result<(), Misfit> {
        // Serializers send what is nothing but bytes without their length.
        if let Type::Bytes(Meaning::None) = self.types[self.root] {
            effort.spend_on(payload.len())?;
            shown.bytes(payload);
            return Ok(());
        }
        let mut reader = Reader {
            types: &self.types,
            bytes: payload,
            effort,
            shown,
        };
        reader.value(self.root, 0)?;
        match reader.bytes.len() {
            0 => Ok(()),
            left => Err(Misfit::wrong(format!("{left} bytes are left behind its end"))),
        }
    }
}

impl<'r> Reader<'r> {
    fn value(&mut self, id: Id, depth: usize) -> Result<(), Misfit> {
        self.effort.spend(1)?;
        self.shown.check_size()?;
        let types = self.types;
        match &types[id] {
            Type::Union(branches) => {
                let branch = self.one_of(branches, "branch of the union")?;
                self.value(*branch, depth)
            }
            Type::Record(_, fields) => {
                let depth = deeper(depth)?;
                self.shown.raw('{');
                for field in fields {
                    self.shown.member(&field.name);
                    self.value(field.of, depth).map_err(|it| it.inside(&field.name))?;
                }
                self.shown.raw('}');
                Ok(())
            }
            Type::Array(of) => self.blocks(*of, false, deeper(depth)?),
            Type::Map(of) => self.blocks(*of, true, deeper(depth)?),
            simple => self.simple(simple),
        }
    }

    fn blocks(&mut self, of: Id, has_keys: bool, depth: usize) -> Result<(), Misfit> {
        self.shown.raw(if has_keys { '{' } else { '[' });
        let mut index = 0u64;
        loop {
            let count = self.long()?;
            if count == 0 {
                self.shown.raw(if has_keys { '}' } else { ']' });
                return Ok(());
            }
            // A negative count has the block's size behind it, by which readers skip it.
            let size = (count < 0).then(|| self.long()).transpose()?;
            let before = self.bytes.len();
            for _ in 0..count.unsigned_abs() {
                if has_keys {
                    let key = utf8(self.sized()?)?;
                    self.shown.member(key);
                    self.value(of, depth).map_err(|it| it.inside(key))?;
                } else {
                    self.shown.element();
                    self.value(of, depth).map_err(|it| it.inside(&index.to_string()))?;
                }
                index += 1;
            }
            if size.is_some_and(|size| size != (before - self.bytes.len()) as i64) {
                return Err(Misfit::wrong("a block has another size than it says"));
            }
        }
    }

    fn simple(&mut self, simple: &Type) -> Result<(), Misfit> {
        match simple {
            Type::Boolean => match fixed(&mut self.bytes)? {
                [byte @ (0 | 1)] => self.shown.raw(byte == 1),
                [byte] => return Err(Misfit::wrong(format!("{byte} is no boolean"))),
            },
            Type::Int(meaning) | Type::Long(meaning) => {
                let number = self.long()?;
                if matches!(simple, Type::Int(_)) && i32::try_from(number).is_err() {
                    return Err(Misfit::wrong(format!("{number} is too large for an int")));
                }
                show_number(number, *meaning, self.shown);
            }
            Type::Float => self.shown.float(f32::from_le_bytes(fixed(&mut self.bytes)?)),
            Type::Double => self.shown.float(f64::from_le_bytes(fixed(&mut self.bytes)?)),
            Type::Bytes(meaning) => show_bytes(self.sized()?, *meaning, self.shown),
            Type::Fixed(_, size, meaning) => show_bytes(self.taken(*size)?, *meaning, self.shown),
            Type::String => {
                let text = utf8(self.sized()?)?;
                self.shown.string(text);
            }
            Type::Enum { symbols, .. } => {
                let symbol = self.one_of(symbols, "symbol of the enum")?;
                self.shown.string(symbol);
            }
            _ => self.shown.raw("null"),
        }
        Ok(())
    }

    fn one_of<'l, T>(&mut self, list: &'l [T], what: &str) -> Result<&'l T, Misfit> {
        let index = self.long()?;
        let found = usize::try_from(index).ok().and_then(|index| list.get(index));
        found.ok_or_else(|| Misfit::wrong(format!("{index} is no {what}")))
    }

    fn sized(&mut self) -> Result<&'r [u8], Misfit> {
        let len = u64::try_from(self.long()?).map_err(|_| Misfit::wrong("a length is negative"))?;
        self.taken(len)
    }

    fn taken(&mut self, len: u64) -> Result<&'r [u8], Misfit> {
        let bytes = take(&mut self.bytes, len)?;
        self.effort.spend_on(bytes.len())?;
        Ok(bytes)
    }

    fn long(&mut self) -> Result<i64, Misfit> {
        varint(&mut self.bytes).map(unzigzag)
    }
}

fn show_number(number: i64, meaning: Meaning, shown: &mut Shown) {
    let at = |unit| moment(i128::from(number) * unit);
    let text = match meaning {
        _ if !shown.is_wanted() => return,
        Meaning::Date => at(DAY_NANOSECONDS).map(|at| jiff::tz::Offset::UTC.to_datetime(at).date().to_string()),
        Meaning::Timestamp(unit) => at(unit).map(|at| shown.time(at, unit)),
        Meaning::None | Meaning::Decimal(_) => None,
    };
    match text {
        Some(text) => shown.string(&text),
        None => shown.raw(number),
    }
}

fn show_bytes(bytes: &[u8], meaning: Meaning, shown: &mut Shown) {
    let (Meaning::Decimal(scale), 1..=16, true) = (meaning, bytes.len(), shown.is_wanted()) else {
        return shown.bytes(bytes);
    };
    let mut wide = [if bytes[0] < 0x80 { 0 } else { 0xff }; 16];
    wide[16 - bytes.len()..].copy_from_slice(bytes);
    let unscaled = i128::from_be_bytes(wide);
    let digits = format!("{:0>width$}", unscaled.unsigned_abs(), width = scale + 1);
    let (whole, fraction) = digits.split_at(digits.len() - scale);
    let (sign, point) = (if unscaled < 0 { "-" } else { "" }, if scale > 0 { "." } else { "" });
    shown.raw(format_args!("{sign}{whole}{point}{fraction}"));
}
