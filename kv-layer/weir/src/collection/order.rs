//! Typed sort orders.

use std::marker::PhantomData;

use model::Order;

use super::Field;

/// A sort field and direction for rows of type `R`, such as `u.age.desc()`. A field alone sorts ascending.
pub struct OrderBy<R: 'static> {
    pub(super) order: Order,
    rows: PhantomData<fn(&R)>,
}

impl<R, V: ?Sized> Field<R, V> {
    fn order(self, descending: bool) -> OrderBy<R> {
        OrderBy {
            order: Order {
                field: self.path(),
                descending,
            },
            rows: PhantomData,
        }
    }

    /// Sorts ascending: missing or `null`, `false`, `true`, numbers, then text.
    pub fn asc(self) -> OrderBy<R> {
        self.order(false)
    }

    /// Sorts descending.
    pub fn desc(self) -> OrderBy<R> {
        self.order(true)
    }
}

impl<R, V: ?Sized> From<Field<R, V>> for OrderBy<R> {
    fn from(field: Field<R, V>) -> Self {
        field.asc()
    }
}
