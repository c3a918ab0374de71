//! Row fields that are stored in the key. The key takes precedence if the value omits or contradicts them.

use std::borrow::Cow;
use std::fmt;
use std::str::FromStr;

use crate::condition::Lexer;
use crate::{
    Condition, Error, FieldPath, Found, KeyFormat, KvRow, Number, Order, Picker, Result, Shape, Test, Value, Values,
};

/// The fields that make up a key, in order. In the string form `shop, number json`, `shop` is always a string, and
/// `number` is a number or boolean if it parses as one.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct KeyFields {
    paths: Vec<FieldPath>,
    /// For each field, whether it is always a string, even if it looks like a number or boolean.
    are_text: Vec<bool>,
}

impl KeyFields {
    /// Takes each field's name, and whether it is always a string.
    pub fn new<'n>(fields: impl IntoIterator<Item = (&'n str, bool)>) -> Self {
        let (paths, are_text) = fields
            .into_iter()
            .map(|(name, is_text)| (FieldPath::named(name), is_text))
            .unzip();
        KeyFields { paths, are_text }
    }

    /// The paths of the key fields, in key order.
    pub fn paths(&self) -> &[FieldPath] {
        &self.paths
    }

    /// The only key that can match, if the condition fixes every key field.
    pub fn key(&self, condition: &Condition) -> Option<Vec<u8>> {
        let texts = self
            .paths
            .iter()
            .map(|field| key_text(required_value(condition, field)?));
        join_key(&texts.collect::<Option<Vec<_>>>()?)
    }

    /// The key prefix of all matching rows, if the condition fixes some leading key fields but not all. Otherwise
    /// empty.
    pub fn prefix(&self, condition: &Condition) -> Vec<u8> {
        let fields = self
            .paths
            .iter()
            .map(|field| key_text(required_value(condition, field)?));
        let mut texts: Vec<_> = fields.map_while(|text| text).collect();
        if texts.is_empty() || texts.len() == self.paths.len() {
            return Vec::new();
        }
        texts.push("");
        join_key(&texts).unwrap_or_default()
    }

    /// Whether the key fields extracted from a value agree with the key. False negatives are possible, false positives
    /// are not.
    pub fn agree(&self, key: &[u8], found: &[Found<'_>]) -> bool {
        let Ok(key) = str::from_utf8(key) else { return false };
        match (found, &self.are_text[..]) {
            ([found], [is_text]) => *found == parse_field(key, *is_text),
            _ => {
                // Escaped fields cannot be compared without decoding them.
                let is_plain = !key.contains('%') && key.split('/').count() == found.len();
                let texts = key.split('/').zip(&self.are_text);
                is_plain
                    && texts
                        .zip(found)
                        .all(|((text, is_text), found)| *found == parse_field(text, *is_text))
            }
        }
    }

    /// Decodes a key into a JSON object of its fields.
    fn decode_key(&self, key: &[u8]) -> Result<String> {
        let texts = string_key_format(self.paths.len())?.split(key)?;
        let fields = self.paths.iter().zip(&self.are_text).zip(texts);
        let field = |((path, is_text), text): ((&FieldPath, &bool), String)| {
            let name = Found::Text(path.names()[0].as_str().into()).to_json_text();
            match parse_field(&text, *is_text) {
                quoted @ Found::Text(_) => format!("{name}:{}", quoted.to_json_text()),
                _ => format!("{name}:{text}"),
            }
        };
        Ok(format!("{{{}}}", Vec::from_iter(fields.map(field)).join(",")))
    }
}

pub(crate) fn join_key(texts: &[&str]) -> Option<Vec<u8>> {
    match texts {
        [] => None,
        [one] => Some(one.as_bytes().to_vec()),
        several => string_key_format(several.len()).ok()?.join(several).ok(),
    }
}

/// The value that the condition requires `target` to equal, if any.
fn required_value<'c>(condition: &'c Condition, target: &FieldPath) -> Option<&'c Value> {
    match condition {
        Condition::Test {
            field,
            test: Test::Eq(value),
        } if field == target => Some(value),
        Condition::And(parts) => parts.iter().find_map(|part| required_value(part, target)),
        _ => None,
    }
}

/// The value's text in a key. Only strings qualify, because a number has several possible spellings.
fn key_text(value: &Value) -> Option<&str> {
    match value {
        Value::Text(text) => Some(text),
        Value::Null | Value::Bool(_) | Value::Number(_) => None,
    }
}

/// Converts the text of a key field to its value in the row.
fn parse_field(text: &str, is_text: bool) -> Found<'_> {
    match text {
        _ if is_text => Found::Text(Cow::Borrowed(text)),
        "true" | "false" => Found::Bool(text == "true"),
        _ => (crate::json::Number::of(text.as_bytes()).and_then(|_| Number::parse(text)))
            .map_or(Found::Text(Cow::Borrowed(text)), Found::Number),
    }
}

/// A key format that consists of `fields` strings.
pub(crate) fn string_key_format(fields: usize) -> Result<KeyFormat> {
    vec!["string"; fields].join("/").parse()
}

impl fmt::Display for KeyFields {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, (field, is_text)) in self.paths.iter().zip(&self.are_text).enumerate() {
            let comma = if index > 0 { ", " } else { "" };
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
            let field = lexer.parse_field()?;
            if field.names().len() > 1 {
                bail!("{field} is a nested field, and cannot be part of the key");
            }
            fields.paths.push(field);
            fields.are_text.push(!lexer.consume_keyword("json"));
            if !lexer.consume_symbol(",") {
                lexer.expect_end("'json', ',' or the end")?;
                return Ok(fields);
            }
        }
    }
}

/// The [`Shape`] of untyped rows: the stored value, with the key fields merged in.
#[derive(Debug, Clone)]
pub struct AsStored {
    values: Values,
    fields: KeyFields,
    picker: Picker,
}

impl AsStored {
    /// Creates the shape. `fields` is empty if the key fields are unknown.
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
        let decode_error = |error: Error| error.into_decode_error(key);
        let found = self.picker.pick(value).map_err(decode_error)?;
        if self.fields.agree(key, &found) {
            return Ok(Some(Cow::Borrowed(value)));
        }
        let of_key = self.fields.decode_key(key).map_err(decode_error)?;
        crate::merge(value, of_key.as_bytes())
            .map(|whole| Some(whole.into()))
            .map_err(decode_error)
    }

    fn read(&self, row: KvRow) -> Result<KvRow> {
        Ok(row)
    }

    /// Breaks ties by the typed values of the key fields.
    fn whole_order(&self, order: &[Order]) -> Vec<Order> {
        by_key_at_last(order, &self.fields)
    }
}

/// Appends the key fields to a sort order as tie-breakers. An empty order stays empty, which sorts by the key itself.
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
    fn key_fields_round_trip_through_text() {
        for text in ["id", "shop, number json", "\"a b\" json, json"] {
            assert_eq!(text.parse::<KeyFields>().unwrap().to_string(), text);
        }
        for text in ["", "a,", "a.b", "a text", "a json json"] {
            assert!(text.parse::<KeyFields>().is_err(), "{text}");
        }
    }

    #[test]
    fn key_fields_override_stored_value() {
        let rows = AsStored::new(Values::Json, "shop, number json, part json".parse().unwrap());
        let json = |key: &str, value: &str| {
            let whole = rows.json(key.as_bytes(), value.as_bytes()).unwrap().unwrap();
            serde_json::from_slice::<serde_json::Value>(&whole).unwrap()
        };
        let whole = serde_json::json!({ "shop": "7/b", "number": 8, "part": "x", "a": 1 });
        assert_eq!(json("7%2Fb/8/x", r#"{"a":1}"#), whole);
        assert_eq!(json("7%2Fb/8/x", r#"{"a":1,"shop":null,"number":8}"#), whole);
        assert_eq!(json("7%2Fb/8/x", r#"{"a":1,"shop":7,"number":9,"part":"x"}"#), whole);
        // The producer split the key without unescaping it.
        assert_eq!(
            json("7%2Fb/8/x", r#"{"a":1,"shop":"7%2Fb","number":8,"part":"x"}"#),
            whole
        );
        let wide = rows.json(b"a/20000000000000000001/x", b"{}").unwrap().unwrap();
        assert_eq!(*wide, *br#"{"shop":"a","number":20000000000000000001,"part":"x"}"#);
        assert!(matches!(rows.json(b"a/b", b"{}"), Err(Error::Decode { key, .. }) if key == "a/b"));
    }

    #[test]
    fn derives_key_or_prefix_from_condition() {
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
