//! `to_char` for numbers.

use super::arithmetic::Rounding::Nearest;
use super::float_format::split_exponent;
use super::numeric::{Numeric, pow10};
use super::template::{Item, Template};
use crate::Type::{Float4, Float8, Int4, Int8, Numeric as N, Text};
use crate::{Call, Error, Function, Result, Type, Value};

pub(super) const FUNCTIONS: &[Function] = &[
    Function::new("to_char", &[Int4, Text], Text, to_char),
    Function::new("to_char", &[Int8, Text], Text, to_char),
    Function::new("to_char", &[Float4, Text], Text, to_char),
    Function::new("to_char", &[Float8, Text], Text, to_char),
    Function::new("to_char", &[N, Text], Text, to_char),
];

fn to_char(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let mut template = Template::parse(a[1].text())?;
    if template.has(Item::Roman) {
        return Err(Error::unsupported("the pattern RN"));
    } else if template.has(Item::Exponent) {
        return format_scientific(&a[0], call.types[0], &template).map(Value::Text);
    }
    let text = format_decimal(&a[0], call.types[0], &mut template)?;
    let digits = text.trim_start_matches('-');
    let (whole, available) = (
        digits.find('.').unwrap_or(digits.len()),
        template.whole + template.shift,
    );
    let overflow = || format!("{}.{}", "#".repeat(available), "#".repeat(template.decimals));
    let digits = if whole > available { &overflow() } else { digits };
    let writer = Writer::new(
        &template,
        digits,
        available.saturating_sub(whole),
        text.starts_with('-'),
    );
    writer.write().map(Value::Text)
}

/// Rounds the number to the template's decimals. For a float, those are first capped at its significant digits.
fn format_decimal(value: &Value, of: Type, template: &mut Template) -> Result<String> {
    let factor = Numeric::from_big(pow10(template.shift as i64), 0);
    let exact = match value {
        Value::Float(number) => {
            let shifted = super::float::checked_value(number * factor.to_float(of)?, of, true, true)?.float();
            let whole = format!("{:.0}", shifted.abs()).replace("inf", "Infinity").len();
            let significant: usize = if of == Float4 { 6 } else { 15 };
            template.decimals = template.decimals.min(significant.saturating_sub(whole));
            return Ok(format!("{shifted:.*}", template.decimals).replace("inf", "Infinity"));
        }
        Value::Int(number) => Numeric::from(
            factor
                .product(&(*number).into())
                .to_integer(of)
                .map_err(shift_overflow_error)?,
        ),
        _ => value.numeric().product(&factor),
    };
    Ok(exact.round(template.decimals as i64, Nearest).to_string())
}

fn shift_overflow_error(_: Error) -> Error {
    Error::unsupported("the pattern V with a result beyond the integer type")
}

fn format_scientific(value: &Value, of: Type, template: &Template) -> Result<String> {
    let decimals = template.decimals;
    let exact = match value {
        Value::Float(number) if number.is_finite() => {
            let text = format!("{number:.decimals$e}");
            let (mantissa, exponent) = split_exponent(&text);
            return Ok(with_exponent(mantissa, exponent.into()));
        }
        Value::Float(_) => Numeric::NAN,
        Value::Int(number) if of == Int4 => return format_scientific(&Value::Float(*number as f64), Float8, template),
        Value::Int(number) => Numeric::from(*number),
        _ => value.numeric().clone(),
    };
    if !exact.is_finite() {
        return Ok(format!(" {}.{}", "#".repeat(template.whole), "#".repeat(decimals + 4)));
    }
    let mantissa = Numeric::from_big(exact.unscaled(), exact.digits().len() as i64 - 1).round(decimals as i64, Nearest);
    Ok(with_exponent(&mantissa.to_string(), exact.exponent()))
}

fn with_exponent(mantissa: &str, exponent: i64) -> String {
    format!(
        "{}{mantissa}e{exponent:+03}",
        if mantissa.starts_with('-') { "" } else { " " }
    )
}

/// Fills a template. Each digit pattern and the point is a slot; the first `padding` slots have no digit of the number.
struct Writer<'a> {
    template: &'a Template,
    digits: &'a [u8],
    padding: usize,
    is_negative: bool,
    is_compact: bool,
    /// With `FM`, the index of the last digit to print.
    last_shown: Option<usize>,
    /// The slot after which a closing sign is written, counted from 1.
    last_slot: usize,
    needs_sign: bool,
    /// Whether the previous slot shows a digit, so that a comma can follow.
    is_in_number: bool,
    slot: usize,
    out: String,
}

impl<'a> Writer<'a> {
    fn new(template: &'a Template, digits: &'a str, padding: usize, is_negative: bool) -> Self {
        let is_compact = template.has(Item::Compact);
        let needs_sign = !template.has_any(&[Item::Minus, Item::Sign])
            && (is_negative || !is_compact || template.has_any(&[Item::Anchored, Item::Plus]));
        let last_zero = template.zeros_to.saturating_sub(padding).min(digits.len() - 1);
        let last_shown = (is_compact && template.has(Item::Point) && digits.contains('.'))
            .then(|| last_zero.max(digits.trim_end_matches('0').len() - 1));
        let slots = template.whole + template.shift + template.decimals + usize::from(template.has(Item::Point));
        Writer {
            template,
            digits: digits.as_bytes(),
            padding,
            is_negative,
            is_compact,
            last_shown,
            last_slot: slots.saturating_sub(usize::from(!needs_sign && padding == 0)),
            needs_sign,
            is_in_number: false,
            slot: 0,
            out: String::new(),
        }
    }

    fn write(mut self) -> Result<String> {
        for item in &self.template.items {
            match item {
                Item::Nine | Item::Zero | Item::Point => self.write_digit_or_point(*item),
                Item::Comma if self.is_in_number => self.out.push(','),
                Item::Minus if self.is_negative => self.out.push('-'),
                Item::Plus if !self.is_negative => self.out.push('+'),
                Item::Comma | Item::Minus | Item::Plus => self.pad(),
                Item::Sign => self.out.push(self.sign()),
                Item::Currency => self.out.push(' '),
                Item::Literal(literal) => self.out.push(*literal),
                Item::Ordinal { is_upper } => self.write_ordinal(*is_upper)?,
                _ => {}
            }
        }
        // PostgreSQL's output ends at a slot for which no digit is left.
        self.out.truncate(self.out.find('\0').unwrap_or(self.out.len()));
        Ok(self.out)
    }

    fn write_digit_or_point(&mut self, item: Item) {
        let (template, at) = (self.template, self.slot.saturating_sub(self.padding));
        let (is_padding, digit) = (self.slot < self.padding, self.digits.get(at).copied().unwrap_or(0));
        let is_zero_filled = template.zeros_from.is_some_and(|from| from <= self.slot);
        // `9.9` shows 0.5 as `.5`, and `FM9.9` shows 0 as `0.`.
        let is_lone_zero = template.zeros_from.is_none() && at == 0 && digit == b'0' && template.decimals > 0;
        let ends_at_point = self.last_shown.is_some_and(|last| self.digits[last] == b'.');
        let is_sign_first = template.sign_at.is_some_and(|at| at != template.whole + template.shift);
        let has_brackets = template.has(Item::Brackets);
        if self.needs_sign && (!is_padding || is_zero_filled) && (!is_lone_zero || ends_at_point) {
            self.needs_sign = false;
            match template.has(Item::Anchored) {
                true => self.out.extend(is_sign_first.then_some(self.sign())),
                false if !self.is_negative => self.pad(),
                false => self.out.push(if has_brackets { '<' } else { '-' }),
            }
        }
        self.is_in_number = false;
        match digit {
            _ if is_padding && !is_zero_filled => self.pad(),
            b'.' if !is_padding => self.out.push('.'),
            _ if self.last_shown.is_some_and(|last| at > last) && item != Item::Zero => {}
            _ if is_lone_zero && ends_at_point => self.out.push('0'),
            _ if is_lone_zero => self.pad(),
            _ => {
                self.out.push(if is_padding { '0' } else { digit.into() });
                self.is_in_number = true;
            }
        }
        self.slot += 1;
        let is_before_last = self.last_shown == Some((at + usize::from(!is_padding)).min(self.digits.len()));
        if self.slot == self.last_slot && !is_before_last {
            match has_brackets && !self.needs_sign {
                true if self.is_negative => self.out.push('>'),
                true => self.pad(),
                false => (self.out).extend((template.has(Item::Anchored) && !is_sign_first).then_some(self.sign())),
            }
        }
    }

    fn write_ordinal(&mut self, is_upper: bool) -> Result<()> {
        self.out += match self.digits {
            _ if self.is_negative || self.template.has(Item::Point) => "",
            [b'#', ..] => "",
            [.., b'0'..=b'9'] => ordinal_suffix(self.digits, is_upper),
            _ => return Err(Error::new("22P02", "the value is not a number")),
        };
        Ok(())
    }

    fn sign(&self) -> char {
        if self.is_negative { '-' } else { '+' }
    }

    fn pad(&mut self) {
        self.out.extend((!self.is_compact).then_some(' '));
    }
}

pub(crate) fn ordinal_suffix(digits: &[u8], is_upper_case: bool) -> &'static str {
    let suffixes = match digits {
        [.., b'1', _] => ["th", "TH"],
        [.., b'1'] => ["st", "ST"],
        [.., b'2'] => ["nd", "ND"],
        [.., b'3'] => ["rd", "RD"],
        _ => ["th", "TH"],
    };
    suffixes[usize::from(is_upper_case)]
}
