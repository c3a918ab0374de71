//! Conditions that are tied to a row type.

use std::marker::PhantomData;
use std::ops::{BitAnd, BitOr, Not};

use model::{Condition, Result};

use super::Field;

/// A condition on rows of type `R`, such as `u.age.gte(18) & u.city.eq("Oslo")`. Combine conditions with `&` (and), `|` (or) and `!` (not).
pub struct Where<R: 'static> {
    /// An invalid operand is stored as an error, and reported when the query runs.
    condition: Result<Condition>,
    rows: PhantomData<fn(&R)>,
}

impl<R> Where<R> {
    pub(super) fn new(condition: Result<Condition>) -> Self {
        Where {
            condition,
            rows: PhantomData,
        }
    }

    pub(crate) fn into_condition(self) -> Result<Condition> {
        self.condition
    }

    fn combine_with(self, other: Self, join: impl FnOnce(Condition, Condition) -> Condition) -> Self {
        Self::new(self.condition.and_then(|one| Ok(join(one, other.condition?))))
    }
}

/// Matches rows that match both conditions.
impl<R, W: Into<Where<R>>> BitAnd<W> for Where<R> {
    type Output = Self;

    fn bitand(self, other: W) -> Self {
        self.combine_with(other.into(), BitAnd::bitand)
    }
}

/// Matches rows that match either condition.
impl<R, W: Into<Where<R>>> BitOr<W> for Where<R> {
    type Output = Self;

    fn bitor(self, other: W) -> Self {
        self.combine_with(other.into(), BitOr::bitor)
    }
}

/// Matches rows that do not match the condition.
impl<R> Not for Where<R> {
    type Output = Self;

    fn not(self) -> Self {
        Self::new(self.condition.map(Not::not))
    }
}

/// A `bool` field is a condition by itself: `find(|u| u.active)`.
impl<R> From<Field<R, bool>> for Where<R> {
    fn from(field: Field<R, bool>) -> Self {
        field.eq(true)
    }
}

/// `u.active & u.age.gte(18)`.
impl<R, W: Into<Where<R>>> BitAnd<W> for Field<R, bool> {
    type Output = Where<R>;

    fn bitand(self, other: W) -> Where<R> {
        Where::from(self) & other
    }
}

/// `u.active | u.age.gte(18)`.
impl<R, W: Into<Where<R>>> BitOr<W> for Field<R, bool> {
    type Output = Where<R>;

    fn bitor(self, other: W) -> Where<R> {
        Where::from(self) | other
    }
}

/// `!u.active` matches if the field is `false`, missing or `null`.
impl<R> Not for Field<R, bool> {
    type Output = Where<R>;

    fn not(self) -> Where<R> {
        !Where::from(self)
    }
}
