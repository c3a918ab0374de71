//! `to_number`. Like PostgreSQL, it skips one character of the input for each pattern that does not fit.

use super::numeric::Numeric;
use super::template::{Item, Template};
use crate::Type::{Numeric as N, Text};
use crate::{Call, Error, Function, Result, Value};

pub(super) const FUNCTIONS: &[Function] = &[Function::new("to_number", &[Text, Text], N, to_number)];

struct Reader<'a> {
    template: &'a Template,
    rest: &'a [u8],
    sign: Option<u8>,
    digits: String,
    /// The number of digits after the point, once that has been read.
    decimals: Option<usize>,
}

fn to_number(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let template = Template::parse(a[1].text())?;
    if a[1].text().is_empty() {
        return Ok(Value::Null);
    } else if template.has_any(&[Item::Roman, Item::Shift, Item::Exponent]) {
        return Err(Error::unsupported("to_number with the pattern RN, V or EEEE"));
    }
    let mut reader = Reader {
        template: &template,
        rest: a[0].text().as_bytes(),
        sign: None,
        digits: String::new(),
        decimals: None,
    };
    template.items.iter().for_each(|item| reader.read(*item));
    let number = Numeric::parse(&format!("{}{}", char::from(reader.sign.unwrap_or(b' ')), reader.digits))?;
    if number.sign() != 0 && number.exponent() >= template.whole as i64 {
        return Err(Error::new("22003", "numeric field overflow"));
    }
    Ok(number.into())
}

impl Reader<'_> {
    fn read(&mut self, item: Item) {
        match (item, self.rest.first()) {
            (Item::Nine | Item::Zero | Item::Point, _) => {
                self.read_digit_or_point(item);
                self.skip(1);
            }
            (Item::Comma, Some(b',')) if !self.template.has(Item::Compact) => self.skip(1),
            (Item::Minus | Item::Sign, Some(b'-')) | (Item::Plus | Item::Sign, Some(b'+')) => self.take_sign(),
            (Item::Minus | Item::Plus | Item::Sign | Item::Currency, _) => self.skip_non_numeric_char(),
            (Item::Ordinal { .. }, _) if !self.template.has(Item::Point) => {
                (0..2).for_each(|_| self.skip_non_numeric_char())
            }
            (Item::Literal(_), _) => self.skip_character(),
            _ => {}
        }
    }

    /// Reads a digit or decimal point and any adjacent sign. Leaves the last byte read for the caller to skip.
    fn read_digit_or_point(&mut self, item: Item) {
        let template = self.template;
        self.skip(usize::from(self.rest.starts_with(b" ")));
        if self.sign.is_none() && item != Item::Point && !self.has_digits() {
            match self.rest.first() {
                Some(b'-' | b'+') => self.take_sign(),
                Some(b'<') if template.has(Item::Brackets) => self.take_sign(),
                _ => {}
            }
        }
        let used = match self.rest.first() {
            Some(b'0'..=b'9') if self.decimals == Some(template.decimals) => return,
            Some(digit @ b'0'..=b'9') => Some((*digit, self.decimals.map(|it| it + 1))),
            Some(b'.') if template.has(Item::Point) && self.decimals.is_none() => Some((b'.', Some(0))),
            _ => None,
        };
        if let Some((byte, decimals)) = used {
            self.digits.push(byte.into());
            self.decimals = decimals;
        }
        match *self.rest {
            _ if self.sign.is_some() || !self.has_digits() => {}
            [_, sign @ (b'-' | b'+'), ..] if used.is_some() && template.has(Item::Anchored) => {
                self.sign = Some(sign);
                self.skip(1);
            }
            [sign @ (b'-' | b'+'), ..] if template.has_any(&[Item::Minus, Item::Plus, Item::Sign]) => {
                self.sign = Some(sign)
            }
            _ => {}
        }
    }

    fn has_digits(&self) -> bool {
        !matches!(&*self.digits, "" | ".")
    }

    fn take_sign(&mut self) {
        self.sign = Some(if self.rest[0] == b'+' { b'+' } else { b'-' });
        self.skip(1);
    }

    /// Skips a character that cannot be part of a number.
    fn skip_non_numeric_char(&mut self) {
        if self.rest.first().is_some_and(|it| !b"0123456789.,+-".contains(it)) {
            self.skip_character();
        }
    }

    fn skip_character(&mut self) {
        self.skip(self.rest.first().map_or(0, |it| it.leading_ones().max(1) as usize));
    }

    fn skip(&mut self, bytes: usize) {
        self.rest = self.rest.get(bytes..).unwrap_or_default();
    }
}
