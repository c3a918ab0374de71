//! Encodes JSON, as [`decode`](super::decode) produces it, in Avro's binary encoding. Lossy conversions fail; only floats are rounded.
//!
//! A missing field gets its default, or else `null` if it is nullable. A union keeps the stored value's branch if that
//! preserves the value exactly. Otherwise it uses the first branch that does, or else the first that accepts it.
//!
//! Invariant: a value whose JSON equals that of the stored value keeps its bytes, unless its type has changed.

use std::collections::HashMap;
use std::mem::discriminant;

use prost_reflect::prost::encoding::encode_varint;

use super::compatibility::is_readable_as;
use super::stored::{Part, Stored};
use super::{Avro, Field, LogicalConstraint, LogicalType, Type, TypeIndex, decimal};
use crate::calendar::parse_date;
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
    /// `previous` is the valid payload that this one replaces, with its schema.
    pub(crate) fn write(
        &self,
        input: JsonInput<'_>,
        previous: Option<(&Avro, &[u8])>,
        budget: &mut WorkBudget,
    ) -> Result<Vec<u8>> {
        let stored = previous.map(|(schema, payload)| Stored::new(schema, schema.root, payload));
        let mut writer = Writer::new(self, budget);
        writer.encode_value(self.root, input, stored.transpose()?, 0)?;
        Ok(writer.out)
    }

    pub(super) fn write_default(&self, ty: TypeIndex, json: &str, budget: &mut WorkBudget) -> Result<Vec<u8>> {
        let mut writer = Writer::new(self, budget);
        writer.encode_default(ty, json, 0)?;
        Ok(writer.out)
    }
}

impl<'w> Writer<'w> {
    fn new(schema: &'w Avro, budget: &'w mut WorkBudget) -> Self {
        Writer {
            schema,
            budget,
            out: Vec::new(),
            is_default: false,
        }
    }

    fn encode_value(
        &mut self,
        id: TypeIndex,
        input: JsonInput<'_>,
        stored: Option<Stored<'_>>,
        depth: usize,
    ) -> Result<()> {
        self.budget.spend_bytes(input.json().len())?;
        let schema = self.schema;
        let ty = &schema.types[id];
        if let Type::Union(branches) = ty {
            return self.encode_union(id, branches, input, stored, depth);
        }
        let stored = stored.filter(|it| is_readable_as(it.ty(), ty));
        let parts = stored.map_or(Ok(Vec::new()), |it| it.parts(self.budget))?;
        let begin = self.out.len();
        let is_unchanged = match ty {
            Type::Record(_, fields) => return self.encode_record(fields, input, &parts, checked_next_depth(depth)?),
            Type::Array(items) => self.encode_array(*items, input, &parts, depth)?,
            Type::Map(values) => self.encode_map(*values, input, &parts, depth)?,
            scalar => {
                let is_unchanged = match stored.filter(|it| has_same_encoding(it.ty(), scalar)) {
                    Some(stored) => stored.json(schema, id, self.budget)? == input.json(),
                    None => false,
                };
                if !is_unchanged {
                    let limit = schema.limits.get(&id).copied().filter(|_| !self.is_default);
                    self.encode_scalar(scalar, limit, input)?;
                }
                is_unchanged
            }
        };
        if let Some(stored) = stored.filter(|_| is_unchanged) {
            self.out.truncate(begin);
            self.out.extend_from_slice(stored.bytes);
        }
        Ok(())
    }

    /// Returns whether the elements have the bytes of `parts`.
    fn encode_array(&mut self, ty: TypeIndex, input: JsonInput<'_>, parts: &[Part<'_>], depth: usize) -> Result<bool> {
        let (schema, elements) = (self.schema, input.elements(self.budget)?);
        let texts = parts.iter().map(|part| part.value.json(schema, ty, self.budget));
        let texts = texts.collect::<Result<Vec<_>>>()?;
        let by_text: HashMap<_, _> = texts.iter().map(String::as_str).zip(parts).collect();
        let has_same_len = elements.len() == parts.len();
        let mut is_unchanged = has_same_len;
        self.write_block_header(elements.len());
        for (index, element) in elements.into_iter().enumerate() {
            // An element may have moved.
            let part = match texts.get(index).is_some_and(|text| text == element.json()) {
                true => parts.get(index),
                false => (by_text.get(element.json()).copied()).or(parts.get(index).filter(|_| has_same_len)),
            };
            let begin = self.out.len();
            self.encode_value(ty, element, part.map(|it| it.value), checked_next_depth(depth)?)
                .map_err(|it| it.in_field(&index.to_string()))?;
            is_unchanged = is_unchanged && self.out[begin..] == *parts[index].encoded;
        }
        self.write_long(0);
        Ok(is_unchanged)
    }

    /// Keeps the order of the stored keys. Returns whether the entries have the bytes of `parts`.
    fn encode_map(&mut self, ty: TypeIndex, input: JsonInput<'_>, parts: &[Part<'_>], depth: usize) -> Result<bool> {
        let mut members = Vec::from_iter(input.members(self.budget)?);
        let positions: HashMap<_, _> = parts.iter().map(|part| part.name).zip(0_usize..).collect();
        members.sort_by_key(|(key, _)| positions.get(key.as_str()).copied().unwrap_or(usize::MAX));
        let mut is_unchanged = members.len() == positions.len();
        self.write_block_header(members.len());
        for (key, member) in members {
            self.write_length_prefixed(key.as_bytes());
            let (begin, part) = (self.out.len(), positions.get(key.as_str()).map(|at| &parts[*at]));
            self.encode_value(ty, member, part.map(|it| it.value), checked_next_depth(depth)?)
                .map_err(|it| it.in_field(&key))?;
            is_unchanged &= part.is_some_and(|part| self.out[begin..] == *part.encoded);
        }
        self.write_long(0);
        // A duplicate key may hide a value that the schema no longer reads.
        Ok(is_unchanged && positions.len() == parts.len())
    }

    fn encode_union(
        &mut self,
        id: TypeIndex,
        branches: &[TypeIndex],
        input: JsonInput<'_>,
        stored: Option<Stored<'_>>,
        depth: usize,
    ) -> Result<()> {
        self.budget.spend(branches.len() as u64)?;
        let mut possible: Vec<Branch> = (0..).zip(branches.iter().copied()).collect();
        possible.retain(|(_, ty)| matches!(self.schema.types[*ty], Type::Null) == input.is_null());
        let kept = match stored.filter(|_| possible.len() > 1) {
            Some(stored) => self.kept_branch(id, input, stored)?,
            None => None,
        };
        let (mut exact, mut loose) = (Vec::new(), Vec::new());
        for &(index, ty) in &possible {
            if kept == Some(ty) {
                exact.insert(0, (index, ty));
            } else if possible.len() == 1 || self.is_default || self.encodes_exactly(ty, input)? {
                exact.push((index, ty));
            } else {
                loose.push((index, ty));
            }
        }
        let (begin, mut reason) = (self.out.len(), None);
        for (position, &(index, ty)) in exact.iter().chain(&loose).enumerate() {
            self.write_long(index);
            match self.encode_value(ty, input, stored, depth) {
                Ok(()) if position < exact.len() && !self.is_default && kept != Some(ty) => {
                    return self.check_unambiguous(ty, &exact[position + 1..], input, depth);
                }
                Err(wrong @ ValidationError::Wrong { .. }) => reason = reason.or(Some(wrong)),
                done => return done,
            }
            self.budget.spend(BRANCH_MISMATCH_COST)?;
            self.out.truncate(begin);
        }
        // As in Avro's JSON encoding, `{"string":"paid"}` names its branch.
        if input.json().starts_with('{')
            && let members = input.members(self.budget)?
            && let Some((name, value)) = members.first_key_value().filter(|_| members.len() == 1)
            && let Some(&(index, ty)) = possible.iter().find(|it| self.schema.types[it.1].type_name() == name)
        {
            self.write_long(index);
            return self.encode_value(ty, *value, stored, depth);
        }
        Err(reason.unwrap_or_else(|| input.type_mismatch("valid for any branch of the union")))
    }

    /// The stored value's branch, if `input` should stay in it. New text does not become bytes just because it is valid
    /// base64.
    fn kept_branch(&mut self, union: TypeIndex, input: JsonInput<'_>, stored: Stored<'_>) -> Result<Option<TypeIndex>> {
        let schema = self.schema;
        let Some(ty) = schema.resolve(union, stored.ty(), self.budget)? else {
            return Ok(None);
        };
        let is_kept = (!schema.types[ty].is_binary() && self.encodes_exactly(ty, input)?)
            || stored.json(schema, ty, self.budget)? == input.json();
        Ok(is_kept.then_some(ty))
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

    /// Rejects a value that also matches a branch with another meaning: a second record, or both text and bytes.
    fn check_unambiguous(
        &mut self,
        chosen: TypeIndex,
        others: &[Branch],
        input: JsonInput<'_>,
        depth: usize,
    ) -> Result<()> {
        let (schema, end) = (self.schema, self.out.len());
        for &(_, ty) in others {
            let (one, other) = (&schema.types[chosen], &schema.types[ty]);
            let is_distinct = match (one, other) {
                (Type::Record(..), Type::Record(..)) => true,
                (Type::String | Type::Enum { .. }, bytes) | (bytes, Type::String | Type::Enum { .. }) => {
                    bytes.is_binary()
                }
                _ => false,
            };
            if !is_distinct {
                continue;
            }
            match self.encode_value(ty, input, None, depth) {
                Ok(()) => {
                    let [one, other] = [one, other].map(|it| truncate_for_error(it.type_name()));
                    return Err(mismatch(format!(
                        "the value matches both {one} and {other}; choose one by writing {{\"{other}\":VALUE}}"
                    )));
                }
                Err(ValidationError::Wrong { .. }) => self.budget.spend(BRANCH_MISMATCH_COST)?,
                Err(error) => return Err(error),
            }
            self.out.truncate(end);
        }
        Ok(())
    }

    fn encode_record(
        &mut self,
        fields: &[Field],
        input: JsonInput<'_>,
        parts: &[Part<'_>],
        depth: usize,
    ) -> Result<()> {
        let mut members = input.members(self.budget)?;
        let parts: HashMap<_, _> = parts.iter().map(|part| (part.name, part.value)).collect();
        for field in fields {
            let mut names = std::iter::once(&field.name).chain(&field.aliases);
            let stored = names.clone().find_map(|name| parts.get(name.as_str()).copied());
            let written = match (names.find_map(|name| members.remove(name)), &field.default) {
                (Some(member), _) => self.encode_value(field.ty, member, stored, depth),
                (None, Some(default)) => self.encode_default(field.ty, default, depth),
                (None, None) => self
                    .encode_value(field.ty, JsonInput::NULL, None, depth)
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
        let written = self.encode_value(ty, input, None, depth);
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
            LogicalType::Decimal(scale) if !input.is_text() => encode_decimal(input, scale, limit, self.budget),
            _ if self.is_default => {
                let bytes: Result<Vec<u8>, _> = input.text()?.chars().map(u8::try_from).collect();
                bytes.map_err(|_| input.type_mismatch("bytes"))
            }
            LogicalType::Decimal(scale) => {
                // Base64 is accepted only for decimals wider than 16 bytes. Any other string must be a number.
                let wide = input.bytes().ok().filter(|bytes| bytes.len() > 16);
                let allows_wide = !matches!(limit, Some(LogicalConstraint::Precision(..=38)));
                let text = input.text()?;
                if let Ok(number) = JsonInput::parse(text.as_bytes(), &mut WorkBudget::for_bytes(text.len())) {
                    return encode_decimal(number, scale, limit, self.budget);
                }
                let wide = wide
                    .filter(|_| allows_wide)
                    .ok_or_else(|| input.type_mismatch("a number"))?;
                if let Some(LogicalConstraint::Precision(digits)) = limit
                    && decimal::digits_of(&wide, self.budget)?.len() as u64 > digits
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

/// Whether the bytes of a stored scalar mean the same as a value of `wanted`.
fn has_same_encoding(stored: &Type, wanted: &Type) -> bool {
    let is_same_type = match (stored, wanted) {
        (Type::Fixed(_, one, _), Type::Fixed(_, other, _)) => one == other,
        (Type::Enum { .. }, _) => false,
        _ => discriminant(stored) == discriminant(wanted),
    };
    is_same_type && [LogicalType::None, wanted.logical()].contains(&stored.logical())
}

/// Parses an integer. A date or timestamp can be a string or a number of units.
fn parse_integer(input: JsonInput<'_>, logical: LogicalType) -> Result<i64> {
    let (units, wanted) = match (logical, logical.infinities(), input.json()) {
        (_, Some([least, _]), r#""-infinity""#) => return Ok(least),
        (_, Some([_, most]), r#""infinity""#) => return Ok(most),
        (LogicalType::Timestamp(unit), ..) if input.is_text() => {
            let nanoseconds = input.timestamp_nanos()?;
            if nanoseconds % unit != 0 {
                return Err(input.type_mismatch(&format!("a time in whole units of {unit} ns")));
            }
            (Some(nanoseconds / unit), "a time in the range of its type")
        }
        (LogicalType::Date, ..) if input.is_text() => (parse_date(&input.text()?), "a date such as 2030-01-31"),
        _ => return input.integer(),
    };
    let units = units.and_then(|units| i64::try_from(units).ok());
    units.ok_or_else(|| input.type_mismatch(wanted))
}

/// Encodes the unscaled value in the shortest two's complement form.
fn encode_decimal(
    input: JsonInput<'_>,
    scale: usize,
    limit: Option<LogicalConstraint>,
    budget: &mut WorkBudget,
) -> Result<Vec<u8>> {
    let unscaled = input.scaled_integer(scale);
    let unscaled =
        unscaled.ok_or_else(|| input.type_mismatch(&format!("a number with at most {scale} decimal places")))?;
    if let Some(LogicalConstraint::Precision(digits)) = limit
        && unscaled.trim_start_matches(['-', '0']).len() as u64 > digits
    {
        return Err(input.type_mismatch(&format!("a number with precision {digits} and scale {scale}")));
    }
    decimal::bytes_of(&unscaled, budget)
}

fn is_uuid(text: &str) -> bool {
    let is_hex = |part: &str| part.bytes().all(|byte| byte.is_ascii_hexdigit());
    text.split('-').map(str::len).eq([8, 4, 4, 4, 12]) && text.split('-').all(is_hex)
}
