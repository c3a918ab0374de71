//! From JSON, as [`read`](super::read) shows it, to Avro's binary encoding. What would be lost or cut is refused; only floats are rounded.
//!
//! A field that is missing has its default, else `null` if it can. A union has the first branch that keeps a value as it
//! is, else the first that fits.

use jiff::civil::Date;
use jiff::tz::Offset;

use super::read::DAY_NANOSECONDS;
use super::{Avro, Field, Id, Limit, Meaning, Type};
use crate::given::{Given, no_such_field};
use crate::misfit::{clipped, deeper};
use crate::wire::{put_varint, zigzag};
use crate::{Effort, Misfit};

/// What it costs to try a branch of a union in vain.
const MISFIT_STEPS: u64 = 32;

/// Its place in a union, and its type.
type Branch = (i64, Id);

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
        self.effort.spend(branches.len() as u64)?;
        let mut possible: Vec<Branch> = (0..).zip(branches.iter().copied()).collect();
        possible.retain(|(_, of)| matches!(self.schema.types[*of], Type::Null) == given.is_null());
        let (mut exact, mut loose) = (Vec::new(), Vec::new());
        for &(index, of) in &possible {
            match possible.len() == 1 || self.is_default || self.is_exact(of, given)? {
                true => exact.push((index, of)),
                false => loose.push((index, of)),
            }
        }
        let (begin, mut why) = (self.out.len(), None);
        for (place, &(index, of)) in exact.iter().chain(&loose).enumerate() {
            self.long(index);
            match self.value(of, given, depth) {
                Ok(()) if place < exact.len() && !self.is_default => {
                    return self.check_alone(of, &exact[place + 1..], given, depth);
                }
                Err(wrong @ Misfit::Wrong { .. }) => why = why.or(Some(wrong)),
                done => return done,
            }
            self.effort.spend(MISFIT_STEPS)?;
            self.out.truncate(begin);
        }
        Err(why.unwrap_or_else(|| given.is_not("of any branch of the union")))
    }

    /// Whether a branch that takes this would neither round it nor add fields to it.
    fn is_exact(&mut self, of: Id, given: Given<'_>) -> Result<bool, Misfit> {
        let is_shown_as = |digits: String| match given.whole::<i64>() {
            Ok(whole) => whole.to_string() == digits,
            Err(_) => given.is_text() || digits.parse::<f64>().ok() == given.double().ok(),
        };
        let schema = self.schema;
        Ok(match &schema.types[of] {
            Type::Float => given.float().is_ok_and(|it| is_shown_as(it.to_string())),
            Type::Double => given.double().is_ok_and(|it| is_shown_as(it.to_string())),
            Type::Record(_, fields) if given.json().starts_with('{') => {
                let members = given.members(self.effort)?;
                fields.iter().all(|field| members.contains_key(&field.name))
            }
            _ => true,
        })
    }

    /// Refuses a record that another branch would take as well: its name may be all that it says, and JSON does not have that.
    fn check_alone(&mut self, taken: Id, others: &[Branch], given: Given<'_>, depth: usize) -> Result<(), Misfit> {
        let (schema, end) = (self.schema, self.out.len());
        for &(_, of) in others {
            let (Type::Record(one, _), Type::Record(other, _)) = (&schema.types[taken], &schema.types[of]) else {
                continue;
            };
            match self.value(of, given, depth) {
                Ok(()) => {
                    let (one, other) = (clipped(&one.full), clipped(&other.full));
                    let why = format!("it can be both {one} and {other}, which only a serializer tells apart");
                    return Err(Misfit::wrong(why));
                }
                Err(Misfit::Wrong { .. }) => self.effort.spend(MISFIT_STEPS)?,
                Err(misfit) => return Err(misfit),
            }
            self.out.truncate(end);
        }
        Ok(())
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
