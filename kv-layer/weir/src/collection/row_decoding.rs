//! Decodes stored rows, for conditions and into their Rust type.

use std::borrow::Cow;
use std::marker::PhantomData;

use model::{AsStored, Condition, Find, KeyFields, KvRow, Order, Picker, Result, Shape, Values};

use super::{Row, key_fields, stored, version};
use crate::backend::Table;

/// The untyped shape of `T`'s rows, as a broker sees them.
pub(super) fn untyped_shape<T: Row>() -> AsStored {
    AsStored::new(Values::Json, key_fields::<T>())
}

/// Binds a condition on `T`'s rows to the table's declared columns.
pub(crate) async fn typed_condition<T: Row>(table: &Table, condition: Condition) -> Result<Condition> {
    Ok(table.typed(Find::keyed(condition, key_fields::<T>())).await?.condition)
}

/// The [`Shape`] that decodes rows as `T`.
pub(super) struct TypedShape<T> {
    /// The key fields and their extractor, if the condition or order uses them. The stored value may omit or contradict
    /// them.
    key: Option<(KeyFields, Picker)>,
    /// Convert rows of older versions before evaluating the condition.
    converts: bool,
    rows: PhantomData<fn(&T)>,
}

impl<T: Row> TypedShape<T> {
    pub(super) fn new(condition: &Condition, order: &[Order]) -> Self {
        let key = key_fields::<T>();
        let uses_key = !order.is_empty() || condition.fields().into_iter().any(|field| key.paths().contains(field));
        TypedShape {
            key: uses_key.then(|| {
                let picker = Picker::new(key.paths());
                (key, picker)
            }),
            converts: false,
            rows: PhantomData,
        }
    }

    /// Evaluates the condition after version conversion. The caller must receive rows of older versions unfiltered.
    pub(super) fn with_version_conversion(condition: &Condition) -> Self {
        TypedShape {
            converts: T::FROM_OLDER.is_some(),
            ..Self::new(condition, &[])
        }
    }
}

impl<T: Row> Shape for TypedShape<T> {
    type Row = T;

    fn json<'v>(&self, key: &[u8], value: &'v [u8]) -> Result<Option<Cow<'v, [u8]>>> {
        if self.converts && !version::is_current::<T>(value) {
            let row: T = stored::decode(key, value)?;
            return Ok(Some(version::append_version_field::<T>(stored::to_json(&row)?).into()));
        }
        let has_key = match &self.key {
            Some((fields, picker)) => {
                let found = picker.pick(value).map_err(|error| stored::decode_error(key, error))?;
                fields.agree(key, &found)
            }
            None => true,
        };
        Ok(Some(match has_key {
            true => Cow::Borrowed(value),
            false => Cow::Owned(stored::with_key_fields::<T>(key, value)?),
        }))
    }

    fn read(&self, row: KvRow) -> Result<T> {
        stored::decode(&row.key, &row.value)
    }

    /// Breaks ties by the typed values of the key fields.
    fn whole_order(&self, order: &[Order]) -> Vec<Order> {
        model::by_key_at_last(order, &key_fields::<T>())
    }
}
