//! Decodes Avro's binary encoding. Counts are not trusted: nothing is preallocated, and even an empty element costs a step.
//!
//! In the JSON output, unions are untagged, bytes are base64, dates and timestamps are strings, and decimals are
//! numbers.

use super::{Avro, LogicalType, Type, TypeIndex};
use crate::WorkBudget;
use crate::json_writer::{JsonWriter, timestamp_from_nanos};
use crate::validation_error::{Result, checked_next_depth, mismatch};
use crate::wire::{read_fixed, read_varint, take, unzigzag, utf8};

pub(super) const DAY_NANOSECONDS: i128 = 86_400_000_000_000;

struct Reader<'r> {
    types: &'r [Type],
    bytes: &'r [u8],
    budget: &'r mut WorkBudget,
    out: &'r mut JsonWriter,
}

impl Avro {
    pub(crate) fn read(&self, payload: &[u8], budget: &mut WorkBudget, out: &mut JsonWriter) -> Result<()> {
        // For a top-level `bytes` schema, serializers omit the length prefix.
        if let Type::Bytes(LogicalType::None) = self.types[self.root] {
            budget.spend_bytes(payload.len())?;
            out.bytes(payload);
            return Ok(());
        }
        let mut reader = Reader {
            types: &self.types,
            bytes: payload,
            budget,
            out,
        };
        reader.decode_value(self.root, 0)?;
        match reader.bytes.len() {
            0 => Ok(()),
            left => Err(mismatch(format!("{left} trailing bytes after the value"))),
        }
    }
}

impl<'r> Reader<'r> {
    fn decode_value(&mut self, id: TypeIndex, depth: usize) -> Result<()> {
        self.budget.spend(1)?;
        self.out.check_size()?;
        let types = self.types;
        match &types[id] {
            Type::Union(branches) => {
                let branch = self.read_indexed(branches, "union branch")?;
                self.decode_value(*branch, depth)
            }
            Type::Record(_, fields) => {
                let depth = checked_next_depth(depth)?;
                self.out.raw('{');
                for field in fields {
                    self.out.begin_member(&field.name);
                    self.decode_value(field.ty, depth)
                        .map_err(|it| it.in_field(&field.name))?;
                }
                self.out.raw('}');
                Ok(())
            }
            Type::Array(ty) => self.decode_blocks(*ty, false, checked_next_depth(depth)?),
            Type::Map(ty) => self.decode_blocks(*ty, true, checked_next_depth(depth)?),
            simple => self.decode_scalar(simple),
        }
    }

    fn decode_blocks(&mut self, ty: TypeIndex, has_keys: bool, depth: usize) -> Result<()> {
        self.out.raw(if has_keys { '{' } else { '[' });
        let mut index = 0u64;
        loop {
            let count = self.read_long()?;
            if count == 0 {
                self.out.raw(if has_keys { '}' } else { ']' });
                return Ok(());
            }
            // A negative count is followed by the block's size in bytes, which lets readers skip the block.
            let size = (count < 0).then(|| self.read_long()).transpose()?;
            let before = self.bytes.len();
            for _ in 0..count.unsigned_abs() {
                if has_keys {
                    let key = utf8(self.read_length_prefixed()?)?;
                    self.out.begin_member(key);
                    self.decode_value(ty, depth).map_err(|it| it.in_field(key))?;
                } else {
                    self.out.begin_element();
                    self.decode_value(ty, depth)
                        .map_err(|it| it.in_field(&index.to_string()))?;
                }
                index += 1;
            }
            if size.is_some_and(|size| size != (before - self.bytes.len()) as i64) {
                return Err(mismatch("a block's size does not match its declared size"));
            }
        }
    }

    fn decode_scalar(&mut self, scalar: &Type) -> Result<()> {
        match scalar {
            Type::Boolean => match read_fixed(&mut self.bytes)? {
                [byte @ (0 | 1)] => self.out.raw(byte == 1),
                [byte] => return Err(mismatch(format!("{byte} is not a boolean"))),
            },
            Type::Int(logical) | Type::Long(logical) => {
                let number = self.read_long()?;
                if matches!(scalar, Type::Int(_)) && i32::try_from(number).is_err() {
                    return Err(mismatch(format!("{number} is too large for an int")));
                }
                write_number(number, *logical, self.out);
            }
            Type::Float => self.out.float(f32::from_le_bytes(read_fixed(&mut self.bytes)?)),
            Type::Double => self.out.float(f64::from_le_bytes(read_fixed(&mut self.bytes)?)),
            Type::Bytes(logical) => write_bytes(self.read_length_prefixed()?, *logical, self.out),
            Type::Fixed(_, size, logical) => write_bytes(self.take_bytes(*size)?, *logical, self.out),
            Type::String => {
                let text = utf8(self.read_length_prefixed()?)?;
                self.out.string(text);
            }
            Type::Enum { symbols, .. } => {
                let symbol = self.read_indexed(symbols, "enum symbol")?;
                self.out.string(symbol);
            }
            _ => self.out.raw("null"),
        }
        Ok(())
    }

    fn read_indexed<'l, T>(&mut self, list: &'l [T], what: &str) -> Result<&'l T> {
        let index = self.read_long()?;
        let found = usize::try_from(index).ok().and_then(|index| list.get(index));
        found.ok_or_else(|| mismatch(format!("{index} is not a valid {what} index")))
    }

    fn read_length_prefixed(&mut self) -> Result<&'r [u8]> {
        let len = u64::try_from(self.read_long()?).map_err(|_| mismatch("a length is negative"))?;
        self.take_bytes(len)
    }

    fn take_bytes(&mut self, len: u64) -> Result<&'r [u8]> {
        let bytes = take(&mut self.bytes, len)?;
        self.budget.spend_bytes(bytes.len())?;
        Ok(bytes)
    }

    fn read_long(&mut self) -> Result<i64> {
        read_varint(&mut self.bytes).map(unzigzag)
    }
}

fn write_number(number: i64, logical: LogicalType, out: &mut JsonWriter) {
    let at = |unit| timestamp_from_nanos(i128::from(number) * unit);
    let text = match logical {
        _ if !out.is_enabled() => return,
        LogicalType::Date => at(DAY_NANOSECONDS).map(|at| jiff::tz::Offset::UTC.to_datetime(at).date().to_string()),
        LogicalType::Timestamp(unit) => at(unit).map(|at| out.format_time(at, unit)),
        LogicalType::None | LogicalType::Decimal(_) => None,
    };
    match text {
        Some(text) => out.string(&text),
        None => out.raw(number),
    }
}

fn write_bytes(bytes: &[u8], logical: LogicalType, out: &mut JsonWriter) {
    let (LogicalType::Decimal(scale), 1..=16, true) = (logical, bytes.len(), out.is_enabled()) else {
        return out.bytes(bytes);
    };
    let mut wide = [if bytes[0] < 0x80 { 0 } else { 0xff }; 16];
    wide[16 - bytes.len()..].copy_from_slice(bytes);
    let unscaled = i128::from_be_bytes(wide);
    let digits = format!("{:0>width$}", unscaled.unsigned_abs(), width = scale + 1);
    let (whole, fraction) = digits.split_at(digits.len() - scale);
    let (sign, point) = (if unscaled < 0 { "-" } else { "" }, if scale > 0 { "." } else { "" });
    out.raw(format_args!("{sign}{whole}{point}{fraction}"));
}
