//! Decodes Avro's binary encoding. Counts are not trusted: nothing is preallocated, and even an empty element costs a step.
//!
//! In the JSON output, unions are untagged, bytes are base64, dates and timestamps are strings, and decimals are
//! numbers.
//!
//! With a reader's schema, values are resolved as for a consumer: added fields have their defaults, renamed fields their
//! new names, and promoted values their new types. Fields and symbols that the reader lacks are kept.

use super::{Avro, Field, LogicalType, Type, TypeIndex, decimal};
use crate::calendar::format_date;
use crate::json_writer::JsonWriter;
use crate::validation_error::{Result, checked_next_depth, mismatch};
use crate::wire::{read_fixed, read_varint, take, unzigzag, utf8};
use crate::{ValidationError, WorkBudget};

/// The reader's schema, and its type for a value.
pub(super) type Target<'t> = Option<(&'t Avro, TypeIndex)>;

struct Reader<'r> {
    types: &'r [Type],
    bytes: &'r [u8],
    budget: &'r mut WorkBudget,
    out: &'r mut JsonWriter,
}

impl Avro {
    pub(crate) fn read(
        &self,
        payload: &[u8],
        reader: Option<&Avro>,
        budget: &mut WorkBudget,
        out: &mut JsonWriter,
    ) -> Result<()> {
        // For a top-level `bytes` schema, serializers omit the length prefix.
        if let Type::Bytes(LogicalType::None) = self.types[self.root] {
            budget.spend_bytes(payload.len())?;
            out.bytes(payload);
            return Ok(());
        }
        let target = reader.map(|reader| (reader, reader.root));
        match payload.len() - self.read_value(self.root, payload, target, budget, out)? {
            0 => Ok(()),
            left => Err(mismatch(format!("{left} trailing bytes after the value"))),
        }
    }

    /// Decodes the value at the start of `bytes`, and returns its length.
    pub(super) fn read_value(
        &self,
        id: TypeIndex,
        bytes: &[u8],
        target: Target<'_>,
        budget: &mut WorkBudget,
        out: &mut JsonWriter,
    ) -> Result<usize> {
        let mut reader = Reader {
            types: &self.types,
            bytes,
            budget,
            out,
        };
        reader.decode_value(id, target, 0)?;
        Ok(bytes.len() - reader.bytes.len())
    }
}

impl<'r> Reader<'r> {
    fn decode_value(&mut self, id: TypeIndex, target: Target<'_>, depth: usize) -> Result<()> {
        self.budget.spend(1)?;
        self.out.check_size()?;
        let types = self.types;
        if let Type::Union(branches) = &types[id] {
            let branch = self.read_indexed(branches, "union branch")?;
            return self.decode_value(*branch, target, depth);
        }
        let target = match target {
            Some((reader, wanted)) => {
                let resolved = reader.resolve(wanted, &types[id], self.budget)?;
                resolved.map(|it| (reader, &reader.types[it]))
            }
            None => None,
        };
        let inner = match target {
            Some((reader, Type::Array(ty) | Type::Map(ty))) => Some((reader, *ty)),
            _ => None,
        };
        match (&types[id], target) {
            (Type::Record(_, fields), Some((reader, Type::Record(_, wanted)))) => {
                self.resolve_record(fields, reader, wanted, checked_next_depth(depth)?)
            }
            (Type::Record(_, fields), _) => {
                let depth = checked_next_depth(depth)?;
                self.out.raw('{');
                for field in fields {
                    self.decode_field(&field.name, field.ty, None, depth)?;
                }
                self.out.raw('}');
                Ok(())
            }
            (Type::Array(ty), _) => self.decode_blocks(*ty, inner, false, checked_next_depth(depth)?),
            (Type::Map(ty), _) => self.decode_blocks(*ty, inner, true, checked_next_depth(depth)?),
            (scalar, _) => self.decode_scalar(scalar, target.map_or(scalar, |(_, wanted)| wanted)),
        }
    }

    fn decode_field(&mut self, name: &str, ty: TypeIndex, target: Target<'_>, depth: usize) -> Result<()> {
        self.out.begin_member(name);
        self.decode_value(ty, target, depth).map_err(|it| it.in_field(name))
    }

    fn resolve_record(&mut self, written: &[Field], reader: &Avro, wanted: &[Field], depth: usize) -> Result<()> {
        self.budget.spend(wanted.len() as u64)?;
        let (mut is_read, mut next) = (vec![false; wanted.len()], 0);
        self.out.raw('{');
        for field in written {
            // Fields rarely change their order, so the search starts after the previous match.
            let mut steps = 0;
            let mut indexes = (next..wanted.len()).chain(0..next).inspect(|_| steps += 1);
            let found = indexes.find(|at| wanted[*at].name == field.name).or_else(|| {
                (0..wanted.len()).find(|at| {
                    let Field { name, aliases, .. } = &wanted[*at];
                    !is_read[*at] && aliases.contains(&field.name) && written.iter().all(|it| it.name != *name)
                })
            });
            self.budget.spend(steps)?;
            match found {
                Some(at) => {
                    (is_read[at], next) = (true, at + 1);
                    self.decode_field(&wanted[at].name, field.ty, Some((reader, wanted[at].ty)), depth)?;
                }
                None => self.decode_field(&field.name, field.ty, None, depth)?,
            }
        }
        for (field, _) in wanted.iter().zip(is_read).filter(|(_, is_read)| !is_read) {
            match (field.default.as_ref()).map(|json| reader.write_default(field.ty, json, self.budget)) {
                Some(Ok(bytes)) => {
                    self.out.begin_member(&field.name);
                    reader.read_value(field.ty, &bytes, None, self.budget, self.out)?;
                }
                // Without a valid default, the row has no such field.
                None | Some(Err(ValidationError::Wrong { .. })) => {}
                Some(Err(error)) => return Err(error),
            }
        }
        self.out.raw('}');
        Ok(())
    }

    fn decode_blocks(&mut self, ty: TypeIndex, target: Target<'_>, has_keys: bool, depth: usize) -> Result<()> {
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
                    self.decode_field(key, ty, target, depth)?;
                } else {
                    self.out.begin_element();
                    self.decode_value(ty, target, depth)
                        .map_err(|it| it.in_field(&index.to_string()))?;
                }
                index += 1;
            }
            if size.is_some_and(|size| size != (before - self.bytes.len()) as i64) {
                return Err(mismatch("a block's size does not match its declared size"));
            }
        }
    }

    fn decode_scalar(&mut self, scalar: &Type, wanted: &Type) -> Result<()> {
        let logical = match scalar.logical() {
            LogicalType::None => wanted.logical(),
            own => own,
        };
        match scalar {
            Type::Boolean => match read_fixed(&mut self.bytes)? {
                [byte @ (0 | 1)] => self.out.raw(byte == 1),
                [byte] => return Err(mismatch(format!("{byte} is not a boolean"))),
            },
            Type::Int(_) | Type::Long(_) => {
                let number = self.read_long()?;
                if matches!(scalar, Type::Int(_)) && i32::try_from(number).is_err() {
                    return Err(mismatch(format!("{number} is too large for an int")));
                }
                write_number(number, logical, self.out);
            }
            Type::Float => match (f32::from_le_bytes(read_fixed(&mut self.bytes)?), wanted) {
                (number, Type::Double) => self.out.float(f64::from(number)),
                (number, _) => self.out.float(number),
            },
            Type::Double => self.out.float(f64::from_le_bytes(read_fixed(&mut self.bytes)?)),
            Type::Bytes(LogicalType::None) | Type::String if matches!(wanted, Type::String) => {
                let text = utf8(self.read_length_prefixed()?)?;
                self.out.string(text);
            }
            Type::Bytes(_) | Type::String => {
                let bytes = self.read_length_prefixed()?;
                self.write_bytes(bytes, logical)?;
            }
            Type::Fixed(_, size, _) => {
                let bytes = self.take_bytes(*size)?;
                self.write_bytes(bytes, logical)?;
            }
            Type::Enum { symbols, .. } => {
                let symbol = self.read_indexed(symbols, "enum symbol")?;
                self.out.string(symbol);
            }
            _ => self.out.raw("null"),
        }
        Ok(())
    }

    fn write_bytes(&mut self, bytes: &[u8], logical: LogicalType) -> Result<()> {
        let (LogicalType::Decimal(scale), 1.., true) = (logical, bytes.len(), self.out.is_enabled()) else {
            self.out.bytes(bytes);
            return Ok(());
        };
        let digits = format!(
            "{:0>width$}",
            decimal::digits_of(bytes, self.budget)?,
            width = scale + 1
        );
        let (whole, fraction) = digits.split_at(digits.len() - scale);
        let sign = if decimal::is_negative(bytes) { "-" } else { "" };
        let point = if scale > 0 { "." } else { "" };
        self.out.raw(format_args!("{sign}{whole}{point}{fraction}"));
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
    match (logical, logical.infinities()) {
        _ if !out.is_enabled() => {}
        (_, Some([least, _])) if number == least => out.string("-infinity"),
        (_, Some([_, most])) if number == most => out.string("infinity"),
        (LogicalType::Date, _) => out.string(&format_date(number.into())),
        (LogicalType::Timestamp(unit), _) => out.string(&out.format_time(i128::from(number) * unit, unit)),
        (LogicalType::None | LogicalType::Decimal(_), _) => out.raw(number),
    }
}
