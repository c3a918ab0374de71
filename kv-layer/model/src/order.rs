//! The sort order of query results.

use std::cmp::Ordering;
use std::fmt;

use crate::condition::Lexer;
use crate::{FieldPath, Found, Result};

const MAX_FIELDS: usize = 16;

/// A sort field and direction, written `age desc` or `age`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Order {
    /// The field to sort by.
    pub field: FieldPath,
    /// Whether the greatest value comes first.
    pub descending: bool,
}

impl Order {
    /// Parses a list such as `age desc, name`, in which later fields break ties. Blank input is an empty list.
    pub fn parse(text: &str) -> Result<Vec<Self>> {
        let mut lexer = Lexer::new(text, "order")?;
        let mut orders = Vec::new();
        if lexer.at_end() {
            return Ok(orders);
        }
        loop {
            let field = lexer.parse_field()?;
            let descending = lexer.consume_keyword("desc");
            if !descending {
                lexer.consume_keyword("asc");
            }
            if orders.iter().any(|order: &Order| order.field == field) {
                bail!("the sort order lists {field} twice");
            }
            if orders.len() == MAX_FIELDS {
                bail!("a sort order can have at most {MAX_FIELDS} fields");
            }
            orders.push(Order { field, descending });
            if !lexer.consume_symbol(",") {
                lexer.expect_end("'asc', 'desc', ',' or the end")?;
                return Ok(orders);
            }
        }
    }

    /// Formats a list for [`Order::parse`].
    pub fn text(orders: &[Self]) -> String {
        let orders: Vec<_> = orders.iter().map(Self::to_string).collect();
        orders.join(", ")
    }

    /// Compares two rows, given their values in the sort fields.
    pub fn compare(orders: &[Self], one: &[Found<'_>], other: &[Found<'_>]) -> Ordering {
        let by_field = orders.iter().zip(one.iter().zip(other)).map(|(order, (one, other))| {
            let ascending = one.order(other);
            if order.descending {
                ascending.reverse()
            } else {
                ascending
            }
        });
        by_field.fold(Ordering::Equal, Ordering::then)
    }
}

impl fmt::Display for Order {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.field, if self.descending { " desc" } else { "" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Error;
    use crate::Picker;

    #[test]
    fn order_round_trips_through_text() {
        let orders = Order::parse(" age DESC ,address.zip asc, \"desc\"\"\" ").unwrap();
        assert_eq!(Order::text(&orders), "age desc, address.zip, \"desc\"\"\"");
        assert_eq!(Order::parse(&Order::text(&orders)), Ok(orders));
        assert_eq!(Order::parse("  "), Ok(Vec::new()));
        let Err(Error::Invalid { reason, .. }) = Order::parse("age down") else {
            panic!("'down' is no order");
        };
        assert_eq!(
            reason,
            "expected 'asc', 'desc', ',' or the end at character 5 of the order, found 'down'"
        );
        for text in [
            ",",
            "age,",
            "age desc desc",
            "age; name",
            "1",
            "age, name, age",
            "a,b,c,d,e,f,g,h,i,j,k,l,m,n,o,p,q",
        ] {
            assert!(Order::parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn later_fields_break_ties() {
        let orders = Order::parse("age desc, name").unwrap();
        let picker = Picker::new(orders.iter().map(|order| &order.field));
        let mut rows = [
            r#"{"name":"bo"}"#,
            r#"{"age":7,"name":"di"}"#,
            r#"{"age":7,"name":"al"}"#,
            r#"{"age":10}"#,
        ];
        rows.sort_by(|one, other| {
            let [one, other] = [one, other].map(|row| picker.pick(row.as_bytes()).unwrap());
            Order::compare(&orders, &one, &other)
        });
        assert_eq!(
            rows,
            [
                r#"{"age":10}"#,
                r#"{"age":7,"name":"al"}"#,
                r#"{"age":7,"name":"di"}"#,
                r#"{"name":"bo"}"#
            ]
        );
    }
}
