//! Applies declared columns to queries.
//!
//! Binding attaches a [`Collation`] to a [`FieldPath`]. A picker returns such a field as its JSON text, from which filters, sort orders,
//! indexes and aggregates derive the same key. Paths with different collations are not equal, so an index serves only the tests that
//! compare as it does. Cursors and the text of a query have no collations.

mod collation;
mod comparison;
mod primary_key;
#[cfg(test)]
mod tests;

pub(crate) use collation::{Collation, PlainDecimal, stored_value};
pub(crate) use comparison::TypedTest;

use crate::columns::{Columns, Scalar};
use crate::{Condition, FieldPath, Find, Test};

impl Columns {
    /// Lets nodes check that they have the same declaration.
    pub fn checksum(&self) -> u32 {
        crc32fast::hash(self.to_string().as_bytes())
    }

    /// Those of a registered schema's columns that conditions compare by type. Only times and decimals need that, so other
    /// fields keep their untyped indexes. A time without a precision is text, with up to nine fractional digits.
    pub fn for_decoded_rows(&self) -> Option<Self> {
        let mut kept = self.clone();
        kept.columns.retain_mut(|column| {
            if let Scalar::Timestamp(digits) | Scalar::TimestampTz(digits) = &mut column.ty.scalar {
                digits.get_or_insert(9);
            }
            !matches!(
                Collation::of(column.ty.scalar),
                None | Some(Collation::Boolean | Collation::Number | Collation::Float | Collation::Uuid)
            )
        });
        (!kept.is_empty()).then_some(kept)
    }
}

impl FieldPath {
    /// This path, compared as its column's type requires.
    pub(crate) fn typed(&self, columns: &Columns) -> Self {
        let declared = match self.names() {
            [name] => columns.type_of(name),
            _ => None,
        };
        self.with_collation(declared.and_then(|ty| Collation::of(ty.scalar)))
    }
}

impl Condition {
    /// This condition, with comparisons by declared type. Tests on the text, and ranges whose bounds do not fit the type, are unchanged.
    pub fn typed(&self, columns: &Columns) -> Self {
        self.bind(columns, &[])
    }

    fn bind(&self, columns: &Columns, in_key: &[FieldPath]) -> Self {
        let bind_all = |parts: &[Condition]| parts.iter().map(|part| part.bind(columns, in_key)).collect();
        match self {
            Condition::All => Condition::All,
            Condition::And(parts) => Condition::And(bind_all(parts)),
            Condition::Or(parts) => Condition::Or(bind_all(parts)),
            Condition::Not(inner) => Condition::Not(Box::new(inner.bind(columns, in_key))),
            Condition::Test { field, test } => {
                let (typed, plain) = (field.typed(columns), field.untyped());
                // `Find::keyed` turns such a test into the bytes of a key.
                let names_key = matches!(test, Test::Eq(crate::Value::Text(_))) && in_key.contains(&plain);
                let is_typed = !names_key && typed.test_on_keys(test).is_some();
                Condition::test(if is_typed { typed } else { plain }, test.clone())
            }
        }
    }
}

impl Find {
    /// This query, with its condition and order bound to a declaration. Replaces an earlier binding.
    pub fn typed(mut self, columns: &Columns) -> Self {
        self.condition = self.condition.bind(columns, self.in_key.paths());
        for order in &mut self.order {
            order.field = order.field.typed(columns);
        }
        self
    }
}
