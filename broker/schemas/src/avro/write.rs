//! From JSON, as [`read`](super::read) shows it, to Avro's binary encoding. What would be lost or cut is refused; only floats are rounded.
//!
//! A field that is missing has its default, else `null` if it can. A union has the first branch that fits.

use jiff::civil::Date;
use jiff::tz::Offset;

use super::read::DAY_NANOSECONDS;
use super::{Avro, Field, Id, Limit, Meaning, Type};
use crate::given::{Given, no_such_field};
use crate::misfit::deeper;
use crate::wire::{put_varint, zigzag};
use crate::{Effort, Misfit};

/// What it costs to try a branch of a union in vain.
const MISFIT_STEPS: u64 = 32;

struct Writer<'w> {
    schema: &'w Avro,
    effort: &'w mut Effort,
    out: Vec<u8>,
    /// A default is written, in which each letter of bytes is one of them.
    is_default: bool,
}

impl Avro {
    pub(crate) fn write(&self, given: Given<'_>, effort: &mut Effort) -> Result<Vec<u8>, Misfit> {
        let mut writer = Writer {
            schema: self,
            effort,
            out: Vec::new(),
            is_default: false,
        };
        writer.value(self.root, given, 0)?;
        Ok(writer.out)
    }
}

impl Writer<'_> {
    fn value(&mut self, id: Id, given: Given<'_>, depth: usize) -> Result<(), Misfit> {
        self.effort.spend_on(given.json().len())?;
        let schema = self.schema;
        match &schema.types[id] {
            Type::Union(branches) => self.union(branches, given, depth),
            Type::Record(_, fields) => self.record(fields, given, deeper(depth)?),
            Type::Array(of) => {
                let elements = given.elements(self.effort)?;
                self.block(elements.len());
                for (index, element) in elements.into_iter().enumerate() {
                    let written = self.value(*of, element, deeper(depth)?);
                    written.map_err(|it| it.inside(&index.to_string()))?;
                }
                self.long(0);
                Ok(())
            }
            Type::Map(of) => {
                let members = given.members(self.effort)?;
                self.block(members.len());
                for (key, member) in members {
                    self.sized(key.as_bytes());
                    self.value(*of, member, deeper(depth)?).map_err(|it| it.inside(&key))?;
                }
                self.long(0);
                Ok(())
            }
            simple => self.simple(simple, schema.limits.get(&id).copied(), given),
        }
    }

    fn union(&mut self, branches: &[Id], given: Given<'_>, depth: usize) -> Result<(), Misfit> {
        let (begin, mut why) = (self.out.len(), None);
        for (index, branch) in (0..).zip(branches) {
            self.effort.spend(1)?;
            if matches!(self.schema.types[*branch], Type::Null) != given.is_null() {
                continue;
            }
            self.long(index);
            match self.value(*branch, given, depth) {
                Err(wrong @ Misfit::Wrong { .. }) => why = why.or(Some(wrong)),
                done => return done,
            }
            self.effort.spend(MISFIT_STEPS)?;
            self.out.truncate(begin);
        }
        Err(why.unwrap_or_else(|| given.is_not("of any branch of the union")))
    }

    fn record(&mut self, fields: &[Field], given: Given<'_>, depth: usize) -> Result<(), Misfit> {
        let mut members = given.members(self.effort)?;
        for field in fields {
            let mut names = std::iter::once(&field.name).chain(&field.aliases);
            let written = match (names.find_map(|name| members.remove(name)), &field.default) {
                (Some(member), _) => self.value(field.of, member, depth),
                (None, Some(default)) => self.default(field.of, default, depth),
                (None, None) => self.value(field.of, Given::NULL, depth).map_err(|it| match it {
                    Misfit::Wrong { .. } => Misfit::wrong("it is missing, and has no default"),
                    other => other,
                }),
            };
            written.map_err(|it| it.inside(&field.name))?;
        }
        members.keys().next().map_or(Ok(()), |name| Err(no_such_field(name)))
    }

    fn default(&mut self, of: Id, json: &str, depth: usize) -> Result<(), Misfit> {
        let given = Given::of(json.as_bytes(), self.effort)?;
        let was_default = std::mem::replace(&mut self.is_default, true);
        let written = self.value(of, given, depth);
        self.is_default = was_default;
        written
    }

    fn simple(&mut self, simple: &Type, limit: Option<Limit>, given: Given<'_>) -> Result<(), Misfit> {
        match simple {
            Type::Boolean => self.out.push(given.boolean()?.into()),
            Type::Int(meaning) | Type::Long(meaning) => {
                let number = number(given, *meaning)?;
                if matches!(simple, Type::Int(_)) && i32::try_from(number).is_err() {
                    return Err(given.is_not("a number that fits an int"));
                }
                if matches!(limit, Some(Limit::TimeOfDay(units)) if !(0..units).contains(&number)) {
                    return Err(given.is_not("a time within a day"));
                }
                self.long(number);
            }
            Type::Float => self.out.extend(given.float()?.to_le_bytes()),
            Type::Double => self.out.extend(given.double()?.to_le_bytes()),
            Type::Bytes(meaning) => self.sized(&self.bytes(given, *meaning, limit)?),
            Type::Fixed(_, size, meaning) => {
                let bytes = self.bytes(given, *meaning, limit)?;
                let is_number = matches!(meaning, Meaning::Decimal(_)) && !given.is_text();
                let lacking = size.checked_sub(bytes.len() as u64).filter(|it| *it == 0 || is_number);
                let lacking = lacking.ok_or_else(|| given.is_not(&format!("of {size} bytes")))?;
                self.effort.spend(lacking)?;
                let sign = bytes.first().map_or(0, |first| if *first < 0x80 { 0 } else { 0xff });
                self.out
                    .extend(std::iter::repeat_n(sign, lacking as usize).chain(bytes));
            }
            Type::String => {
                let text = given.text()?;
                if matches!(limit, Some(Limit::Uuid)) && !is_uuid(&text) {
                    return Err(given.is_not("a UUID"));
                }
                self.sized(text.as_bytes());
            }
            Type::Enum { symbols, .. } => {
                self.effort.spend(symbols.len() as u64)?;
                let text = given.text()?;
                let index = symbols.iter().position(|symbol| *symbol == text);
                self.long(index.ok_or_else(|| given.is_not("a symbol of the enum"))? as i64);
            }
            _ if given.is_null() => {}
            _ => return Err(given.is_not("null")),
        }
        Ok(())
    }

    fn bytes(&self, given: Given<'_>, meaning: Meaning, limit: Option<Limit>) -> Result<Vec<u8>, Misfit> {
        match meaning {
            Meaning::Decimal(scale) if !given.is_text() => decimal(given, scale, limit),
            _ if self.is_default => {
                let bytes: Result<Vec<u8>, _> = given.text()?.chars().map(u8::try_from).collect();
                bytes.map_err(|_| given.is_not("bytes"))
            }
            Meaning::Decimal(scale) => {
                // Only those of more than 16 bytes are shown as bytes. Other text has the digits.
                let wide = given.bytes().ok().filter(|bytes| bytes.len() > 16);
                let has_room = !matches!(limit, Some(Limit::Precision(..=38)));
                let text = given.text()?;
                match Given::of(text.as_bytes(), &mut Effort::for_bytes(text.len())) {
                    Ok(number) => decimal(number, scale, limit),
                    Err(_) => wide.filter(|_| has_room).ok_or_else(|| given.is_not("a number")),
                }
            }
            _ => given.bytes(),
        }
    }

    /// All elements stand in one block, and none in none.
    fn block(&mut self, count: usize) {
        if count > 0 {
            self.long(count as i64);
        }
    }

    fn sized(&mut self, bytes: &[u8]) {
        self.long(bytes.len() as i64);
        self.out.extend_from_slice(bytes);
    }

    fn long(&mut self, number: i64) {
        put_varint(zigzag(number), &mut self.out);
    }
}

/// A date or a moment is text, or the number of its units.
fn number(given: Given<'_>, meaning: Meaning) -> Result<i64, Misfit> {
    let (nanoseconds, unit) = match meaning {
        Meaning::Timestamp(unit) if given.is_text() => (given.moment()?, unit),
        Meaning::Date if given.is_text() => {
            let text = given.text()?;
            let date = text.parse::<Date>().ok().filter(|date| date.to_string() == text);
            let at = date.and_then(|date| Offset::UTC.to_timestamp(date.at(0, 0, 0, 0)).ok());
            let at = at.ok_or_else(|| given.is_not("a date such as 2030-01-31"))?;
            (at.as_nanosecond(), DAY_NANOSECONDS)
        }
        _ => return given.whole(),
    };
    let units = i64::try_from(nanoseconds / unit)
        .ok()
        .filter(|_| nanoseconds % unit == 0);
    units.ok_or_else(|| given.is_not(&format!("a time in whole units of {unit} ns")))
}

/// In as few bytes as keep its sign.
fn decimal(given: Given<'_>, scale: usize, limit: Option<Limit>) -> Result<Vec<u8>, Misfit> {
    let unscaled = given.scaled(scale);
    let unscaled =
        unscaled.ok_or_else(|| given.is_not(&format!("a number with up to {scale} digits behind the point")))?;
    if let Some(Limit::Precision(digits)) = limit
        && unscaled
            .unsigned_abs()
            .checked_ilog10()
            .is_some_and(|log| u64::from(log) >= digits)
    {
        return Err(given.is_not(&format!(
            "a number of up to {digits} digits, {scale} of them behind the point"
        )));
    }
    let spare = (unscaled ^ (unscaled >> 127)).leading_zeros() - 1;
    Ok(unscaled.to_be_bytes()[spare as usize / 8..].to_vec())
}

fn is_uuid(text: &str) -> bool {
    let is_hex = |part: &str| part.bytes().all(|byte| byte.is_ascii_hexdigit());
    text.split('-').map(str::len).eq([8, 4, 4, 4, 12]) && text.split('-').all(is_hex)
}
