//! Pagination cursors.

use std::fmt;
use std::str::FromStr;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;

use crate::condition::parse_value;
use crate::{Error, Found, Order, Result};

/// Marks the cursor of a full-text search. Cannot collide with the text of a sort order.
const RELEVANCE_ORDER: &str = "best first";

/// The position after a row, from which a query resumes. It stays valid across writes, even if that row is deleted.
/// Its string form is opaque and URL-safe: letters, digits, `-` and `_`.
#[derive(Debug, Clone, PartialEq)]
pub struct Cursor {
    /// The query's sort order, as text.
    order: String,
    /// The row's values in the sort fields.
    values: Vec<Found<'static>>,
    key: Vec<u8>,
}

impl Cursor {
    /// Creates the cursor after the row with this key and these values in the sort fields.
    pub fn behind(order: &[Order], values: Vec<Found<'static>>, key: &[u8]) -> Self {
        Cursor {
            order: Order::text(order),
            values,
            key: key.to_vec(),
        }
    }

    /// Creates a cursor for a full-text search. `numbers` is its ranking state.
    pub(crate) fn for_ranked_search(numbers: impl Iterator<Item = u64>, key: &[u8]) -> Self {
        Cursor {
            order: RELEVANCE_ORDER.to_owned(),
            values: numbers.map(|number| Found::Number(number.into())).collect(),
            key: key.to_vec(),
        }
    }

    /// The numbers passed to [`Cursor::for_ranked_search`], or `None` for any other cursor.
    pub(crate) fn ranking_state(&self) -> Option<Vec<u64>> {
        let numbers = self.values.iter().map(|value| value.to_json().as_u64());
        numbers.collect::<Option<_>>().filter(|_| self.order == RELEVANCE_ORDER)
    }

    pub(crate) fn key(&self) -> &[u8] {
        &self.key
    }

    /// Returns the row's sort values and key. Fails if the cursor belongs to a query with another order.
    pub fn place(&self, order: &[Order]) -> Result<(&[Found<'static>], &[u8])> {
        let wanted = Order::text(order);
        if self.order != wanted || self.values.len() != order.len() {
            bail!(
                "the cursor belongs to a query ordered by '{}', not '{wanted}': use it with the query that returned it",
                self.order
            );
        }
        Ok((&self.values, &self.key))
    }
}

/// Base64 of the order and the values as a JSON array, a newline, and the key.
impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let values = self.values.iter().map(|value| match value {
            Found::List(_) | Found::Other => "[]".to_owned(),
            single => single.to_json_text(),
        });
        let order = serde_json::Value::from(self.order.as_str()).to_string();
        let text = format!("[{}]", Vec::from_iter(std::iter::once(order).chain(values)).join(","));
        let bytes = [text.as_bytes(), b"\n", &self.key].concat();
        f.write_str(&BASE64_URL_SAFE_NO_PAD.encode(bytes))
    }
}

impl FromStr for Cursor {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let parse = || {
            let bytes = BASE64_URL_SAFE_NO_PAD.decode(text).ok()?;
            let end = bytes.iter().position(|byte| *byte == b'\n')?;
            let Found::List(list) = parse_value(std::str::from_utf8(&bytes[..end]).ok()?) else {
                return None;
            };
            let mut list = list.into_iter();
            let Found::Text(order) = list.next()? else { return None };
            Some(Cursor {
                order: order.into_owned(),
                values: list.map(Found::into_sorted).collect(),
                key: bytes[end + 1..].to_vec(),
            })
        };
        parse().ok_or_else(|| Error::invalid(format!("invalid cursor '{text}': use a cursor that a query returned")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Picker;

    #[test]
    fn cursor_round_trips_through_text() {
        let order = Order::parse("a, b desc, c, d, e, f").unwrap();
        let picker = Picker::new(order.iter().map(|order| &order.field));
        let row = br#"{"a":18446744073709551615,"b":0.10000000000000000000001,"c":"o\"\nslo","d":[1],"e":true}"#;
        let values: Vec<_> = picker.pick(row).unwrap().into_iter().map(Found::into_sorted).collect();
        for key in [&b"ana"[..], b"", b"\n\xff\n"] {
            let cursor = Cursor::behind(&order, values.clone(), key);
            let read: Cursor = cursor.to_string().parse().unwrap();
            assert_eq!(read.key, key);
            let (found, _) = read.place(&order).unwrap();
            assert!(Order::compare(&order, found, &values).is_eq(), "{found:?}");
        }
    }

    #[test]
    fn rejects_malformed_cursor_or_different_order() {
        for text in ["", "ana", "W10K", "W10", "e30K", "!"] {
            let Err(Error::Invalid { reason, .. }) = text.parse::<Cursor>() else {
                panic!("'{text}' is no cursor");
            };
            assert!(reason.contains("invalid cursor"), "{reason}");
        }
        let order = Order::parse("a").unwrap();
        let cursor = Cursor::behind(&order, vec![Found::Null], b"k");
        assert!(cursor.place(&order).is_ok());
        assert!(cursor.place(&Order::parse("a desc").unwrap()).is_err() && cursor.place(&[]).is_err());
    }
}
