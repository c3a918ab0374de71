//! Decodes stored rows, for conditions and into their Rust type.

use std::borrow::Cow;
use std::marker::PhantomData;

use model::{AsStored, Condition, KeyFields, KvRow, Order, Picker, Result, Shape, Values};

use super::{Row, key_fields, stored, version};

/// Rows of the type `T` as a broker sees them, which does not know it.
pub(super) fn as_stored<T: Row>() -> AsStored {
    AsStored::new(Values::Json, key_fields::<T>())
}

/// Rows of the type `T`.
pub(super) struct Typed<T> {
    /// The key's fields, and how they are found in a row, where condition or order name one: the value may lack them, or have others.
    key: Option<(KeyFields, Picker)>,
    /// Rows of older versions are looked at as what they become.
    converts: bool,
    rows: PhantomData<fn(&T)>,
}

impl<T: Row> Typed<T> {
    pub(super) fn new(condition: &Condition, order: &[Order]) -> Self {
        let key = key_fields::<T>();
        let asks = !order.is_empty() || condition.fields().into_iter().any(|field| key.paths().contains(field));
        Typed {
            key: asks.then(|| {
                let picker = Picker::new(key.paths());
                (key, picker)
            }),
            converts: false,
            rows: PhantomData,
        }
    }

    /// For who gets rows of older versions whatever they have, and so can ask the condition of what they become.
    pub(super) fn converted(condition: &Condition) -> Self {
        Typed {
            converts: T::FROM_OLDER.is_some(),
            ..Self::new(condition, &[])
        }
    }
}

impl<T: Row> Shape for Typed<T> {
    type Row = T;

    fn json<'v>(&self, key: &[u8], value: &'v [u8]) -> Result<Option<Cow<'v, [u8]>>> {
        if self.converts && !version::is_current::<T>(value) {
            let row: T = stored::read(key, value)?;
            return Ok(Some(version::marked::<T>(stored::json(&row)?).into()));
        }
        let has_key = match &self.key {
            Some((fields, picker)) => {
                let found = picker.pick(value).map_err(|error| stored::unfit(key, error))?;
                fields.agree(key, &found)
            }
            None => true,
        };
        Ok(Some(match has_key {
            true => Cow::Borrowed(value),
            false => Cow::Owned(stored::completed::<T>(key, value)?),
        }))
    }

    fn read(&self, row: KvRow) -> Result<T> {
        stored::read(&row.key, &row.value)
    }

    /// The key's fields decide between equal rows, by their types.
    fn whole_order(&self, order: &[Order]) -> Vec<Order> {
        model::by_key_at_last(order, &key_fields::<T>())
    }
}
