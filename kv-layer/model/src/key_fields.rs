//! Fields that stand in a row's key. Its value may lack them, or have others: then the key counts.

use std::borrow::Cow;
use std::fmt;
use std::str::FromStr;

use serde_json::{Map, Value as Json};

use crate::condition::Lexer;
use crate::{
    Condition, Error, FieldPath, Found, KeyFormat, KvRow, Number, Order, Picker, Result, Shape, Test, Value, Values,
};

/// The fields that a key is made of, in their order. As text `shop, number json`: the second one is a number, `true` or `false`
/// where its text in the key is one; the first is always text.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct KeyFields {
    paths: Vec<FieldPath>,
    /// Which of them are text, whatever that looks like.
    are_text: Vec<bool>,
}

impl KeyFields {
    /// The fields of these names, each with whether it is text.
    pub fn new<'n>(fields: impl IntoIterator<Item = (&'n str, bool)>) -> Self {
        let (paths, are_text) = fields
            .into_iter()
            .map(|(name, is_text)| (FieldPath::named(name), is_text))
            .unzip();
        KeyFields { paths, are_text }
    }

    /// The fields.
    pub fn paths(&self) -> &[FieldPath] {
        &self.paths
    }

    /// The key that a row has to have to meet a condition, if that names one.
    pub fn key(&self, condition: &Condition) -> Option<Vec<u8>> {
        let texts = self.paths.iter().map(|field| text(asked(condition, field)?));
        self.joined(&texts.collect::<Option<Vec<_>>>()?)
    }

    /// What the keys begin with of all rows that meet a condition: the first fields of the key, where it names these alone.
    pub fn prefix(&self, condition: &Condition) -> Vec<u8> {
        let fields = self.paths.iter().map(|field| text(asked(condition, field)?));
        let mut texts: Vec<_> = fields.map_while(|text| text).collect();
        if texts.is_empty() || texts.len() == self.paths.len() {
            return Vec::new();
        }
        texts.push("");
        self.joined(&texts).unwrap_or_default()
    }

    fn joined(&self, texts: &[&str]) -> Option<Vec<u8>> {
        match texts {
            [] => None,
            [one] => Some(one.as_bytes().to_vec()),
            several => format(several.len()).ok()?.join(several).ok(),
        }
    }

    /// Whether a value that has this at these fields has there what the key has. It may say no where it does, and never the other way
    /// round.
    pub fn agree(&self, key: &[u8], found: &[Found<'_>]) -> bool {
        let Ok(key) = str::from_utf8(key) else { return false };
        match (found, &self.are_text[..]) {
            ([found], [is_text]) => *found == of_text(key, *is_text),
            _ => {
                // What is escaped is something else than it seems.
                let is_plain = !key.contains('%') && key.split('/').count() == found.len();
                let texts = key.split('/').zip(&self.are_text);
                is_plain
                    && texts
                        .zip(found)
                        .all(|((text, is_text), found)| *found == of_text(text, *is_text))
            }
        }
    }

    /// These fields as an object, read from a key.
    fn of_key(&self, key: &[u8]) -> Result<Map<String, Json>> {
        let texts = format(self.paths.len())?.split(key)?;
        let fields = self.paths.iter().zip(&self.are_text).zip(texts);
        let field = |((path, is_text), text): ((&FieldPath, &bool), String)| {
            let json = serde_json::from_str(&text).ok();
            let json = json.filter(|json: &Json| !is_text && (json.is_number() || json.is_boolean()));
            (path.names()[0].clone(), json.unwrap_or(Json::String(text)))
        };
        Ok(fields.map(field).collect())
    }
}

/// The value that a field of the row has to have.
fn asked<'c>(condition: &'c Condition, asked_of: &FieldPath) -> Option<&'c Value> {
    match condition {
        Condition::Test {
            field,
            test: Test::Eq(value),
        } if field == asked_of => Some(value),
        Condition::And(parts) => parts.iter().find_map(|part| asked(part, asked_of)),
        _ => None,
    }
}

/// As a key has it. A number can be written in several ways there, so it names no key.
fn text(value: &Value) -> Option<&str> {
    match value {
        Value::Text(text) => Some(text),
        Value::Null | Value::Bool(_) | Value::Number(_) => None,
    }
}

/// What a field of the key has in a row, from its text.
fn of_text(text: &str, is_text: bool) -> Found<'_> {
    let json = if is_text { None } else { serde_json::from_str(text).ok() };
    match json {
        Some(Json::Number(_)) => Number::parse(text).map_or(Found::Other, Found::Number),
        Some(Json::Bool(bool)) => Found::Bool(bool),
        _ => Found::Text(Cow::Borrowed(text)),
    }
}

/// Any text in each field.
fn format(fields: usize) -> Result<KeyFormat> {
    vec!["string"; fields].join("/").parse()
}

impl fmt::Display for KeyFields {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (place, (field, is_text)) in self.paths.iter().zip(&self.are_text).enumerate() {
            let comma = if place > 0 { ", " } else { "" };
            write!(f, "{comma}{field}{}", if *is_text { "" } else { " json" })?;
        }
        Ok(())
    }
}

impl FromStr for KeyFields {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let mut lexer = Lexer::new(text, "list of key fields")?;
        let mut fields = KeyFields::default();
        loop {
            let field = lexer.field()?;
            if field.names().len() > 1 {
                bail!("{field} is a nested field, and cannot be part of the key");
            }
            fields.paths.push(field);
            fields.are_text.push(!lexer.keyword("json"));
            if !lexer.symbol(",") {
                lexer.end("'json', ',' or the end")?;
                return Ok(fields);
            }
        }
    }
}

/// Rows as they are stored, with the fields that the key has.
#[derive(Debug, Clone)]
pub struct AsStored {
    values: Values,
    fields: KeyFields,
    picker: Picker,
}

impl AsStored {
    /// Rows with such values, whose keys are made of these fields, if that is known.
    pub fn new(values: Values, fields: KeyFields) -> Self {
        AsStored {
            values,
            picker: Picker::new(&fields.paths),
            fields,
        }
    }

    /// Whether [`Shape::json`] returns every value unchanged.
    pub fn is_plain_json(&self) -> bool {
        self.values != Values::Bytes && self.fields.paths.is_empty()
    }
}

impl Shape for AsStored {
    type Row = KvRow;

    fn json<'v>(&self, key: &[u8], value: &'v [u8]) -> Result<Option<Cow<'v, [u8]>>> {
        if self.values == Values::Bytes {
            return Ok(None);
        }
        if self.fields.paths.is_empty() {
            return Ok(Some(Cow::Borrowed(value)));
        }
        let unfit = |error: Error| error.in_row(key);
        let found = self.picker.pick(value).map_err(unfit)?;
        if self.fields.agree(key, &found) {
            return Ok(Some(Cow::Borrowed(value)));
        }
        let of_key = Json::Object(self.fields.of_key(key).map_err(unfit)?).to_string();
        crate::merge(value, of_key.as_bytes())
            .map(|whole| Some(whole.into()))
            .map_err(unfit)
    }

    fn read(&self, row: KvRow) -> Result<KvRow> {
        Ok(row)
    }

    /// The key's fields decide between equal rows, by their types.
    fn whole_order(&self, order: &[Order]) -> Vec<Order> {
        by_key_at_last(order, &self.fields)
    }
}

/// An order in which the fields of the key decide between rows that are equal in it. Without an order their text does.
pub fn by_key_at_last(order: &[Order], key: &KeyFields) -> Vec<Order> {
    let key = key.paths.iter().filter(|_| !order.is_empty()).map(|field| Order {
        field: field.clone(),
        descending: false,
    });
    order.iter().cloned().chain(key).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_read_as_they_are_written() {
        for text in ["id", "shop, number json", "\"a b\" json, json"] {
            assert_eq!(text.parse::<KeyFields>().unwrap().to_string(), text);
        }
        for text in ["", "a,", "a.b", "a text", "a json json"] {
            assert!(text.parse::<KeyFields>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_value_gets_what_the_key_has() {
        let rows = AsStored::new(Values::Json, "shop, number json, part json".parse().unwrap());
        let json = |key: &str, value: &str| {
            let whole = rows.json(key.as_bytes(), value.as_bytes()).unwrap().unwrap();
            serde_json::from_slice::<Json>(&whole).unwrap()
        };
        let whole = serde_json::json!({ "shop": "7/b", "number": 8, "part": "x", "a": 1 });
        assert_eq!(json("7%2Fb/8/x", r#"{"a":1}"#), whole);
        assert_eq!(json("7%2Fb/8/x", r#"{"a":1,"shop":null,"number":8}"#), whole);
        assert_eq!(json("7%2Fb/8/x", r#"{"a":1,"shop":7,"number":9,"part":"x"}"#), whole);
        // Whoever wrote it took the key apart without reading it.
        assert_eq!(
            json("7%2Fb/8/x", r#"{"a":1,"shop":"7%2Fb","number":8,"part":"x"}"#),
            whole
        );
        assert!(matches!(rows.json(b"a/b", b"{}"), Err(Error::Decode { key, .. }) if key == "a/b"));
    }

    #[test]
    fn a_condition_names_a_key_or_its_beginning() {
        let fields: KeyFields = "shop, part".parse().unwrap();
        let key = |condition: &str| fields.key(&condition.parse().unwrap());
        assert_eq!(key("shop = 'a/b' and part = 'c' and n = 1"), Some(b"a%2Fb/c".to_vec()));
        assert_eq!(
            (
                key("shop = 'a'"),
                key("shop = 'a' or part = 'c'"),
                key("shop = 1 and part = 'a'")
            ),
            (None, None, None)
        );
        let prefix = |condition: &str| fields.prefix(&condition.parse().unwrap());
        assert_eq!(
            (prefix("shop = 'a/b'"), prefix("part = 'a'")),
            (b"a%2Fb/".to_vec(), Vec::new())
        );
    }
}
