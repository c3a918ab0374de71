//! Order, equality, containment and key existence of `jsonb`.

use std::borrow::Cow;
use std::collections::HashSet;

use super::TEXT_ARRAY;
use super::canonical::key_order;
use super::scan::{Kind, children, unquote, values};
use crate::Type::{Bool, Jsonb, Text};
use crate::order::bytes_key;
use crate::{Call, Error, Function, Numeric, Result, Session, Value};

#[rustfmt::skip]
pub(super) static FUNCTIONS: &[Function] = &[
    Function::new("@>", &[Jsonb, Jsonb], Bool, |it, call| contains(&it[0], &it[1], call)),
    Function::new("<@", &[Jsonb, Jsonb], Bool, |it, call| contains(&it[1], &it[0], call)),
    Function::new("?", &[Jsonb, Text], Bool, exists),
    Function::new("?|", &[Jsonb, TEXT_ARRAY], Bool, exists_any),
    Function::new("?&", &[Jsonb, TEXT_ARRAY], Bool, exists_all),
    Function::new("jsonb_contains", &[Jsonb, Jsonb], Bool, |it, call| contains(&it[0], &it[1], call)),
    Function::new("jsonb_contained", &[Jsonb, Jsonb], Bool, |it, call| contains(&it[1], &it[0], call)),
    Function::new("jsonb_exists", &[Jsonb, Text], Bool, exists),
    Function::new("jsonb_exists_any", &[Jsonb, TEXT_ARRAY], Bool, exists_any),
    Function::new("jsonb_exists_all", &[Jsonb, TEXT_ARRAY], Bool, exists_all),
];

/// How many bytes one containment test may scan. Arrays of containers take quadratic time.
const MAX_SCANNED_BYTES: usize = 1 << 28;

/// See [`crate::sort_key`].
pub(crate) fn sort_key(jsonb: &str, out: &mut Vec<u8>) {
    // At the top level only, the empty array comes before all scalars.
    out.push(u8::from(jsonb != "[]"));
    append_sort_key(jsonb, out);
}

fn append_sort_key(jsonb: &str, out: &mut Vec<u8>) {
    let kind = Kind::of(jsonb);
    out.push(kind as u8);
    match kind {
        Kind::Null => {}
        Kind::String => bytes_key(unquote(jsonb).as_bytes(), out),
        Kind::Number => Numeric::parse(jsonb)
            .expect("a jsonb number is a numeric")
            .sort_key(out),
        Kind::Boolean => out.push(u8::from(jsonb == "true")),
        Kind::Array | Kind::Object => {
            out.extend((children(jsonb).count() as u32).to_be_bytes());
            for (key, value) in children(jsonb) {
                if kind == Kind::Object {
                    bytes_key(unquote(key).as_bytes(), out);
                }
                append_sort_key(value, out);
            }
        }
    }
}

fn contains(whole: &Value, part: &Value, call: &Call<'_>) -> Result<Value> {
    let (whole, part) = (whole.text(), part.text());
    // At the top level only, an array contains its scalars.
    if Kind::of(whole) == Kind::Array && Kind::of(part).is_scalar() {
        return Ok(values(whole)
            .any(|it| trim_fraction_zeros(it) == trim_fraction_zeros(part))
            .into());
    }
    Containment {
        scanned: 0,
        session: call.session,
    }
    .contains(whole, part)
    .map(Value::Bool)
}

struct Containment<'a> {
    session: &'a Session,
    scanned: usize,
}

impl Containment<'_> {
    fn contains(&mut self, whole: &str, part: &str) -> Result<bool> {
        self.session.check_canceled()?;
        self.scanned += whole.len() + part.len();
        if self.scanned > MAX_SCANNED_BYTES {
            return Err(Error::new("54000", "jsonb values are too large for a containment test"));
        }
        match (Kind::of(whole), Kind::of(part)) {
            (Kind::Object, Kind::Object) => self.object_contains(whole, part),
            (Kind::Array, Kind::Array) => self.array_contains(whole, part),
            _ => Ok(trim_fraction_zeros(whole) == trim_fraction_zeros(part)),
        }
    }

    /// Both objects are sorted, so one pass over each is enough.
    fn object_contains(&mut self, whole: &str, part: &str) -> Result<bool> {
        let mut members = children(whole);
        for (key, wanted) in children(part) {
            let name = unquote(key);
            match members.find(|(it, _)| key_order(&unquote(it)) >= key_order(&name)) {
                Some((found, value)) if found == key && self.contains(value, wanted)? => {}
                _ => return Ok(false),
            }
        }
        Ok(true)
    }

    fn array_contains(&mut self, whole: &str, part: &str) -> Result<bool> {
        let (mut scalars, containers): (Vec<_>, Vec<_>) = values(whole)
            .map(trim_fraction_zeros)
            .partition(|it| Kind::of(it).is_scalar());
        scalars.sort_unstable();
        for wanted in values(part) {
            let is_found = match Kind::of(wanted).is_scalar() {
                true => scalars.binary_search(&trim_fraction_zeros(wanted)).is_ok(),
                false => {
                    let mut results = containers.iter().map(|it| self.contains(it, wanted));
                    results.find(|it| *it != Ok(false)).unwrap_or(Ok(false))?
                }
            };
            if !is_found {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Removes trailing zeros from a number, so that equal scalars have the same text.
fn trim_fraction_zeros(jsonb: &str) -> &str {
    match jsonb.ends_with('0') && jsonb.contains('.') {
        true => jsonb.trim_end_matches('0').trim_end_matches('.'),
        false => jsonb,
    }
}

fn exists(arguments: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(keys(arguments[0].text()).any(|it| it == arguments[1].text()).into())
}

fn exists_any(arguments: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(each_key_exists(arguments).any(|exists| exists).into())
}

fn exists_all(arguments: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(each_key_exists(arguments).all(|exists| exists).into())
}

fn each_key_exists(arguments: &[Value]) -> impl Iterator<Item = bool> {
    let keys: HashSet<_> = keys(arguments[0].text()).collect();
    let wanted = arguments[1].array().iter().filter(|it| !it.is_null());
    wanted.map(move |it| keys.contains(it.text()))
}

/// The keys of an object, the strings in an array, or a string itself.
fn keys(jsonb: &str) -> impl Iterator<Item = Cow<'_, str>> {
    let candidates = children(jsonb).map(|(key, value)| if key.is_empty() { value } else { key });
    candidates.chain([jsonb]).filter(|it| it.starts_with('"')).map(unquote)
}
