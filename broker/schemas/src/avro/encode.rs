//! Encodes JSON, as [`decode`](super::decode) produces it, in Avro's binary encoding. Lossy conversions fail; only floats are rounded.
//!
//! A missing field gets its default, or else `null` if it is nullable. A union uses the first branch that preserves the
//! value exactly, or else the first that accepts it.

use jiff::civil::Date;
use jiff::tz::Offset;
use prost_reflect::prost::encoding::encode_varint;

use super::decode::DAY_NANOSECONDS;
use super::{Avro, Field, LogicalConstraint, LogicalType, Type, TypeIndex};
use crate::json_input::{JsonInput, no_such_field};
use crate::validation_error::{Result, checked_next_depth, mismatch, truncate_for_error};
use crate::wire::zigzag;
use crate::{ValidationError, WorkBudget};

/// Budget cost of trying a union branch that does not match.
const BRANCH_MISMATCH_COST: u64 = 32;

/// A union branch's index and type.
type Branch = (i64, TypeIndex);

struct Writer<'w> {
    schema: &'w Avro,
    budget: &'w mut WorkBudget,
    out: Vec<u8>,
    /// True while encoding a default, where each character of a `bytes` string stands for one byte.
    is_default: bool,
}

impl Avro {
    pub(crate) fn write(&self, input: JsonInput<'_>, budget: &mut WorkBudget) -> Result<Vec<u8>> {
        let mut writer = Writer {
            schema: self,
            budget,
            out: Vec::new(),
            is_default: false,
        };
        writer.encode_value(self.root, input, 0)?;
        Ok(writer.out)
    }
}

impl Writer<'_> {
    fn encode_value(&mut self, id: TypeIndex, input: JsonInput<'_>, depth: usize) -> Result<()> {
        self.budget.spend_bytes(input.json().len())?;
        let schema = self.schema;
        match &schema.types[id] {
            Type::Union(branches) => self.encode_union(branches, input, depth),
            Type::Record(_, fields) => self.encode_record(fields, input, checked_next_depth(depth)?),
            Type::Array(ty) => {
                let elements = input.elements(self.budget)?;
                self.write_block_header(elements.len());
                for (index, element) in elements.into_iter().enumerate() {
                    let written = self.encode_value(*ty, element, checked_next_depth(depth)?);
                    written.map_err(|it| it.in_field(&index.to_string()))?;
                }
                self.write_long(0);
                Ok(())
            }
            Type::Map(ty) => {
                let members = input.members(self.budget)?;
                self.write_block_header(members.len());
                for (key, member) in members {
                    self.write_length_prefixed(key.as_bytes());
                    self.encode_value(*ty, member, checked_next_depth(depth)?)
                        .map_err(|it| it.in_field(&key))?;
                }
                self.write_long(0);
                Ok(())
            }
            simple => self.encode_scalar(simple, schema.limits.get(&id).copied(), input),
        }
    }

    fn encode_union(&mut self, branches: &[TypeIndex], input: JsonInput<'_>, depth: usize) -> Result<()> {
        self.budget.spend(branches.len() as u64)?;
        let mut possible: Vec<Branch> = (0..).zip(branches.iter().copied()).collect();
        possible.retain(|(_, ty)| matches!(self.schema.types[*ty], Type::Null) == input.is_null());
        let (mut exact, mut loose) = (Vec::new(), Vec::new());
        for &(index, ty) in &possible {
            match possible.len() == 1 || self.is_default || self.encodes_exactly(ty, input)? {
                true => exact.push((index, ty)),
                false => loose.push((index, ty)),
            }
        }
        let (begin, mut reason) = (self.out.len(), None);
        for (position, &(index, ty)) in exact.iter().chain(&loose).enumerate() {
            self.write_long(index);
            match self.encode_value(ty, input, depth) {
                Ok(()) if position < exact.len() && !self.is_default => {
                    return self.check_unambiguous(ty, &exact[position + 1..], input, depth);
                }
                Err(wrong @ ValidationError::Wrong { .. }) => reason = reason.or(Some(wrong)),
                done => return done,
            }
            self.budget.spend(BRANCH_MISMATCH_COST)?;
            self.out.truncate(begin);
        }
        Err(reason.unwrap_or_else(|| input.type_mismatch("valid for any branch of the union")))
    }

    /// Whether encoding `input` as this type would neither round it nor add fields.
    fn encodes_exactly(&mut self, ty: TypeIndex, input: JsonInput<'_>) -> Result<bool> {
        let is_shown_as = |digits: String| match input.integer::<i64>() {
            Ok(whole) => whole.to_string() == digits,
            Err(_) => input.is_text() || digits.parse::<f64>().ok() == input.double().ok(),
        };
        let schema = self.schema;
        Ok(match &schema.types[ty] {
            Type::Float => input.float().is_ok_and(|it| is_shown_as(it.to_string())),
            Type::Double => input.double().is_ok_and(|it| is_shown_as(it.to_string())),
            Type::Record(_, fields) if input.json().starts_with('{') => {
                let members = input.members(self.budget)?;
                fields.iter().all(|field| members.contains_key(&field.name))
            }
            _ => true,
        })
    }

    /// Rejects a record that also matches another branch: the record's name may carry meaning, and the JSON does not
    /// include it.
    fn check_unambiguous(
        &mut self,
        chosen: TypeIndex,
        others: &[Branch],
        input: JsonInput<'_>,
        depth: usize,
    ) -> Result<()> {
        let (schema, end) = (self.schema, self.out.len());
        for &(_, ty) in others {
            let (Type::Record(one, _), Type::Record(other, _)) = (&schema.types[chosen], &schema.types[ty]) else {
                continue;
            };
            match self.encode_value(ty, input, depth) {
                Ok(()) => {
                    let (one, other) = (truncate_for_error(&one.full), truncate_for_error(&other.full));
                    let reason = format!("the value matches both {one} and {other}; use a serializer to choose one");
                    return Err(mismatch(reason));
                }
                Err(ValidationError::Wrong { .. }) => self.budget.spend(BRANCH_MISMATCH_COST)?,
                Err(error) => return Err(error),
            }
            self.out.truncate(end);
        }
        Ok(())
    }

    fn encode_record(&mut self, fields: &[Field], input: JsonInput<'_>, depth: usize) -> Result<()> {
        let mut members = input.members(self.budget)?;
        for field in fields {
            let mut names = std::iter::once(&field.name).chain(&field.aliases);
            let written = match (names.find_map(|name| members.remove(name)), &field.default) {
                (Some(member), _) => self.encode_value(field.ty, member, depth),
                (None, Some(default)) => self.encode_default(field.ty, default, depth),
                (None, None) => self
                    .encode_value(field.ty, JsonInput::NULL, depth)
                    .map_err(|it| match it {
                        ValidationError::Wrong { .. } => mismatch("the field is missing, and has no default"),
                        other => other,
                    }),
            };
            written.map_err(|it| it.in_field(&field.name))?;
        }
        members.keys().next().map_or(Ok(()), |name| Err(no_such_field(name)))
    }

    fn encode_default(&mut self, ty: TypeIndex, json: &str, depth: usize) -> Result<()> {
        let input = JsonInput::parse(json.as_bytes(), self.budget)?;
        let was_default = std::mem::replace(&mut self.is_default, true);
        let written = self.encode_value(ty, input, depth);
        self.is_default = was_default;
        written
    }

    fn encode_scalar(&mut self, scalar: &Type, limit: Option<LogicalConstraint>, input: JsonInput<'_>) -> Result<()> {
        match scalar {
            Type::Boolean => self.out.push(input.boolean()?.into()),
            Type::Int(logical) | Type::Long(logical) => {
                let number = parse_integer(input, *logical)?;
                if matches!(scalar, Type::Int(_)) && i32::try_from(number).is_err() {
                    return Err(input.type_mismatch("a 32-bit integer"));
                }
                if matches!(limit, Some(LogicalConstraint::TimeOfDay(units)) if !(0..units).contains(&number)) {
                    return Err(input.type_mismatch("a time of day"));
                }
                self.write_long(number);
            }
            Type::Float => self.out.extend(input.float()?.to_le_bytes()),
            Type::Double => self.out.extend(input.double()?.to_le_bytes()),
            Type::Bytes(logical) => {
                let bytes = self.parse_bytes(input, *logical, limit)?;
                self.write_length_prefixed(&bytes);
            }
            Type::Fixed(_, size, logical) => {
                let bytes = self.parse_bytes(input, *logical, limit)?;
                let is_number = matches!(logical, LogicalType::Decimal(_)) && !input.is_text();
                let padding = size.checked_sub(bytes.len() as u64).filter(|it| *it == 0 || is_number);
                let padding = padding.ok_or_else(|| input.type_mismatch(&format!("{size} bytes long")))?;
                self.budget.spend(padding)?;
                let sign = bytes.first().map_or(0, |first| if *first < 0x80 { 0 } else { 0xff });
                self.out
                    .extend(std::iter::repeat_n(sign, padding as usize).chain(bytes));
            }
            Type::String => {
                let text = input.text()?;
                if matches!(limit, Some(LogicalConstraint::Uuid)) && !is_uuid(&text) {
                    return Err(input.type_mismatch("a UUID"));
                }
                self.write_length_prefixed(text.as_bytes());
            }
            Type::Enum { symbols, .. } => {
                self.budget.spend(symbols.len() as u64)?;
                let text = input.text()?;
                let index = symbols.iter().position(|symbol| *symbol == text);
                self.write_long(index.ok_or_else(|| input.type_mismatch("a symbol of the enum"))? as i64);
            }
            _ if input.is_null() => {}
            _ => return Err(input.type_mismatch("null")),
        }
        Ok(())
    }

    fn parse_bytes(
        &mut self,
        input: JsonInput<'_>,
        logical: LogicalType,
        limit: Option<LogicalConstraint>,
    ) -> Result<Vec<u8>> {
        match logical {
            LogicalType::Decimal(scale) if !input.is_text() => encode_decimal(input, scale, limit),
            _ if self.is_default => {
                let bytes: Result<Vec<u8>, _> = input.text()?.chars().map(u8::try_from).collect();
                bytes.map_err(|_| input.type_mismatch("bytes"))
            }
            LogicalType::Decimal(scale) => {
                // The decoder renders only decimals wider than 16 bytes as base64. Any other string must be a number.
                let wide = input.bytes().ok().filter(|bytes| bytes.len() > 16);
                let allows_wide = !matches!(limit, Some(LogicalConstraint::Precision(..=38)));
                let text = input.text()?;
                if let Ok(number) = JsonInput::parse(text.as_bytes(), &mut WorkBudget::for_bytes(text.len())) {
                    return encode_decimal(number, scale, limit);
                }
                let wide = wide
                    .filter(|_| allows_wide)
                    .ok_or_else(|| input.type_mismatch("a number"))?;
                if let Some(LogicalConstraint::Precision(digits)) = limit
                    && !fits_precision(&wide, digits, self.budget)?
                {
                    return Err(input.type_mismatch(&format!("a number with precision {digits} and scale {scale}")));
                }
                Ok(wide)
            }
            _ => input.bytes(),
        }
    }

    /// Writes the header of the single block that holds all elements. An empty collection has no block.
    fn write_block_header(&mut self, count: usize) {
        if count > 0 {
            self.write_long(count as i64);
        }
    }

    fn write_length_prefixed(&mut self, bytes: &[u8]) {
        self.write_long(bytes.len() as i64);
        self.out.extend_from_slice(bytes);
    }

    fn write_long(&mut self, number: i64) {
        encode_varint(zigzag(number), &mut self.out);
    }
}

/// Parses an integer. A date or timestamp can be a string or a number of units.
fn parse_integer(input: JsonInput<'_>, logical: LogicalType) -> Result<i64> {
    let (nanoseconds, unit) = match logical {
        LogicalType::Timestamp(unit) if input.is_text() => (input.timestamp_nanos()?, unit),
        LogicalType::Date if input.is_text() => {
            let text = input.text()?;
            let date = text.parse::<Date>().ok().filter(|date| date.to_string() == text);
            let at = date.and_then(|date| Offset::UTC.to_timestamp(date.at(0, 0, 0, 0)).ok());
            let at = at.ok_or_else(|| input.type_mismatch("a date such as 2030-01-31"))?;
            (at.as_nanosecond(), DAY_NANOSECONDS)
        }
        _ => return input.integer(),
    };
    let units = i64::try_from(nanoseconds / unit)
        .ok()
        .filter(|_| nanoseconds % unit == 0);
    units.ok_or_else(|| input.type_mismatch(&format!("a time in whole units of {unit} ns")))
}

/// Encodes the unscaled value in the shortest two's complement form.
fn encode_decimal(input: JsonInput<'_>, scale: usize, limit: Option<LogicalConstraint>) -> Result<Vec<u8>> {
    let unscaled = input.scaled_integer(scale);
    let unscaled =
        unscaled.ok_or_else(|| input.type_mismatch(&format!("a number with at most {scale} decimal places")))?;
    if let Some(LogicalConstraint::Precision(digits)) = limit
        && unscaled
            .unsigned_abs()
            .checked_ilog10()
            .is_some_and(|log| u64::from(log) >= digits)
    {
        return Err(input.type_mismatch(&format!("a number with precision {digits} and scale {scale}")));
    }
    let spare = (unscaled ^ (unscaled >> 127)).leading_zeros() - 1;
    Ok(unscaled.to_be_bytes()[spare as usize / 8..].to_vec())
}

/// Whether a big-endian two's complement integer has at most `digits` decimal digits.
fn fits_precision(bytes: &[u8], mut digits: u64, budget: &mut WorkBudget) -> Result<bool> {
    let mut magnitude = bytes.to_vec();
    if bytes.first().is_some_and(|first| *first >= 0x80) {
        let mut carry = true;
        for byte in magnitude.iter_mut().rev() {
            (*byte, carry) = (!*byte).overflowing_add(carry.into());
        }
    }
    while magnitude.iter().any(|byte| *byte != 0) {
        if digits == 0 {
            return Ok(false);
        }
        budget.spend(magnitude.len() as u64)?;
        // Long division by at most 10^16, so that a remainder and the next byte fit in 64 bits.
        let step = digits.min(16);
        let (divisor, mut remainder) = (10_u64.pow(step as u32), 0);
        for byte in &mut magnitude {
            let dividend = remainder << 8 | u64::from(*byte);
            (*byte, remainder) = ((dividend / divisor) as u8, dividend % divisor);
        }
        digits -= step;
    }
    Ok(true)
}

fn is_uuid(text: &str) -> bool {
    let is_hex = |part: &str| part.bytes().all(|byte| byte.is_ascii_hexdigit());
    text.split('-').map(str::len).eq([8, 4, 4, 4, 12]) && text.split('-').all(is_hex)
}
