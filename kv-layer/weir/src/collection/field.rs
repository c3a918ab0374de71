//! The field handles that query closures receive, such as `city` in `find(|u| u.city.eq("Oslo"))`.

use std::any::{Any, TypeId};
use std::collections::HashMap;
use std::marker::PhantomData;
use std::ops::Deref;
use std::sync::{LazyLock, Mutex};

use model::{Column, Condition, Error, FieldPath, Pattern, Result, Test, Value, Words};
use serde::Serialize;

use super::Where;
use crate::background::lock;

/// A struct whose fields can be used in queries. Implemented by `#[derive(Collection)]`.
#[diagnostic::on_unimplemented(
    message = "the fields of `{Self}` cannot be used in queries",
    note = "add `#[derive(weir::Collection)]` to `{Self}`"
)]
pub trait Fields: Sized + 'static {
    /// This struct's field handles, for queries on rows of type `R`.
    #[doc(hidden)]
    type Handles<R: 'static>: Send + Sync + 'static;

    /// Creates the handles for a struct nested at the path `within`, which is empty for the row itself.
    #[doc(hidden)]
    fn handles<R: 'static>(within: &'static [&'static str]) -> Self::Handles<R>;
}

/// The type of a field in comparisons. Text is compared with a `&str`, any other type with a value of that type.
pub trait Operand: 'static {
    /// The argument type of a comparison.
    type Arg<'a>;

    /// Converts an operand as it would be serialized in a row.
    #[doc(hidden)]
    fn value(value: Self::Arg<'_>) -> Result<Value>;
}

impl Operand for str {
    type Arg<'a> = &'a str;

    fn value(value: &str) -> Result<Value> {
        Ok(value.into())
    }
}

impl<V: Serialize + 'static> Operand for V {
    type Arg<'a> = V;

    fn value(value: V) -> Result<Value> {
        Value::of(&value)
    }
}

/// The location of a field in a row: its enclosing fields and its name.
#[derive(Clone, Copy)]
struct FieldLocation {
    within: &'static [&'static str],
    name: &'static str,
}

impl FieldLocation {
    fn names(self) -> impl Iterator<Item = &'static str> {
        self.within.iter().copied().chain([self.name])
    }

    fn path(self) -> FieldPath {
        let mut names = self.names();
        let outermost = FieldPath::named(names.next().unwrap_or_default());
        names.fold(outermost, FieldPath::child)
    }

    fn build_condition<R>(self, test: Result<Test>) -> Where<R> {
        Where::new(test.map(|test| Condition::test(self.path(), test)))
    }

    /// Converts an operand for comparison with this field.
    fn convert_operand<V: Operand + ?Sized>(self, value: V::Arg<'_>) -> Result<Value> {
        let invalid = |reason: String| Error::Invalid {
            field: Some(self.path().to_string()),
            reason,
        };
        match V::value(value) {
            // NaN and infinity also serialize as `null`.
            Ok(Value::Null) => Err(invalid(format!(
                "cannot compare {} with null: use `is_none()`",
                self.path()
            ))),
            Ok(value) => Ok(value),
            Err(error) => Err(invalid(error.to_string())),
        }
    }
}

/// A field of type `V` in rows of type `R`, as the closures of queries receive it. A missing or `null` field is not equal to, less than or
/// greater than any value.
///
/// If `V` also derives `Collection`, its fields are available too: `u.address.city`.
pub struct Field<R: 'static, V: ?Sized + 'static> {
    location: FieldLocation,
    /// The serde default, which applies if a stored row lacks the field.
    missing: Option<fn() -> Result<Value>>,
    types: PhantomData<fn(&R, &V)>,
}

impl<R, V: ?Sized> Clone for Field<R, V> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<R, V: ?Sized> Copy for Field<R, V> {}

impl<R, V: ?Sized> Field<R, V> {
    #[doc(hidden)]
    pub fn new(within: &'static [&'static str], name: &'static str) -> Self {
        Field {
            location: FieldLocation { within, name },
            missing: None,
            types: PhantomData,
        }
    }

    /// Sets the default for rows that lack the field.
    #[doc(hidden)]
    pub fn or(self, missing: fn() -> Result<Value>) -> Self {
        Field {
            missing: Some(missing),
            ..self
        }
    }

    fn build_condition(self, test: Result<Test>) -> Where<R> {
        let condition = test.and_then(|test| match self.missing {
            Some(missing) => condition_with_default(self.path(), test, &missing()?),
            None => Ok(Condition::test(self.path(), test)),
        });
        Where::new(condition)
    }

    pub(super) fn path(self) -> FieldPath {
        self.location.path()
    }

    /// The field's path, with its default if that is a scalar.
    pub(super) fn column(self) -> Column {
        Column {
            field: self.path(),
            missing: self.missing.and_then(|missing| missing().ok()).unwrap_or(Value::Null),
        }
    }

    /// Matches if the field is missing or `null`.
    pub fn is_none(self) -> Where<R> {
        self.location.build_condition(Ok(Test::IsNull))
    }
}

impl<R, V: Operand + ?Sized> Field<R, V> {
    fn compare(self, value: V::Arg<'_>, test: fn(Value) -> Test) -> Where<R> {
        self.build_condition(self.location.convert_operand::<V>(value).map(test))
    }

    /// Matches if the field equals `value`.
    pub fn eq(self, value: V::Arg<'_>) -> Where<R> {
        self.compare(value, Test::Eq)
    }

    /// Matches if the field does not equal `value`, which includes a missing field.
    pub fn ne(self, value: V::Arg<'_>) -> Where<R> {
        !self.eq(value)
    }

    /// Matches if the field is less than `value`.
    pub fn lt(self, value: V::Arg<'_>) -> Where<R> {
        self.compare(value, Test::Lt)
    }

    /// Matches if the field is less than or equal to `value`.
    pub fn lte(self, value: V::Arg<'_>) -> Where<R> {
        self.compare(value, Test::Lte)
    }

    /// Matches if the field is greater than `value`.
    pub fn gt(self, value: V::Arg<'_>) -> Where<R> {
        self.compare(value, Test::Gt)
    }

    /// Matches if the field is greater than or equal to `value`.
    pub fn gte(self, value: V::Arg<'_>) -> Where<R> {
        self.compare(value, Test::Gte)
    }

    /// Matches if the field is between `first` and `last`, inclusive.
    pub fn between(self, first: V::Arg<'_>, last: V::Arg<'_>) -> Where<R> {
        self.gte(first) & self.lte(last)
    }

    /// Matches if the field equals one of `values`.
    pub fn one_of<'a>(self, values: impl IntoIterator<Item = V::Arg<'a>>) -> Where<R> {
        let values = values
            .into_iter()
            .map(|value| self.location.convert_operand::<V>(value))
            .collect::<Result<_>>();
        self.build_condition(values.map(Test::OneOf))
    }
}

impl<R> Field<R, str> {
    /// Matches if the text starts with `beginning`.
    pub fn starts_with(self, beginning: &str) -> Where<R> {
        self.build_condition(Ok(Test::StartsWith(beginning.to_owned())))
    }

    /// Matches if the text contains the substring `part`.
    pub fn contains(self, part: &str) -> Where<R> {
        self.build_condition(Ok(Test::Contains(part.to_owned())))
    }

    /// Matches if the whole text matches `pattern`, as in SQL: `%` matches any characters, `_` matches one, and a backslash escapes the
    /// next character.
    pub fn like(self, pattern: &str) -> Where<R> {
        self.build_condition(Pattern::new(pattern).map(Test::Like))
    }

    /// Full-text search: matches if the text has all words of `words`, in any order and case. There is no query syntax, so any input is
    /// valid. Without `order_by`, rows are sorted by relevance.
    pub fn matches(self, words: &str) -> Where<R> {
        self.build_condition(Ok(Test::Matches(Words::new(words))))
    }
}

impl<R> List<R, str> {
    /// Like [`Field::matches`], on all elements of the list together.
    pub fn matches(self, words: &str) -> Where<R> {
        self.location.build_condition(Ok(Test::Matches(Words::new(words))))
    }
}

/// Builds a condition that treats an absent field as having the value `missing`.
fn condition_with_default(field: FieldPath, test: Test, missing: &Value) -> Result<Condition> {
    let probe = FieldPath::named("it");
    let row = serde_json::json!({ "it": serde_json::Value::from(missing) }).to_string();
    let passes = Condition::test(probe, test.clone()).holds(row.as_bytes())?;
    Ok(match test {
        test if !passes => Condition::test(field, test),
        // Use `in` rather than `or`, so that an index can serve the test.
        Test::Eq(value) => Condition::test(field, Test::OneOf(vec![value, Value::Null])),
        Test::OneOf(mut values) => {
            values.push(Value::Null);
            Condition::test(field, Test::OneOf(values))
        }
        test => Condition::test(field.clone(), test) | Condition::test(field, Test::IsNull),
    })
}

/// A field handle that can be part of an index.
pub trait Indexed {
    /// The field's path in the row.
    fn over(self) -> FieldPath;
}

impl<R, V: ?Sized> Indexed for Field<R, V> {
    fn over(self) -> FieldPath {
        self.location.path()
    }
}

impl<R, V: ?Sized> Indexed for List<R, V> {
    fn over(self) -> FieldPath {
        self.location.path()
    }
}

/// A list field with elements of type `V` in rows of type `R`.
pub struct List<R: 'static, V: ?Sized + 'static> {
    location: FieldLocation,
    types: PhantomData<fn(&R, &V)>,
}

impl<R, V: ?Sized> Clone for List<R, V> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<R, V: ?Sized> Copy for List<R, V> {}

impl<R, V: ?Sized> List<R, V> {
    #[doc(hidden)]
    pub fn new(within: &'static [&'static str], name: &'static str) -> Self {
        List {
            location: FieldLocation { within, name },
            types: PhantomData,
        }
    }

    pub(super) fn column(self) -> Column {
        Field::<R, V>::new(self.location.within, self.location.name).column()
    }

    /// Matches if the list is missing or `null`. An empty list does not match.
    pub fn is_none(self) -> Where<R> {
        self.location.build_condition(Ok(Test::IsNull))
    }
}

impl<R, V: Operand + ?Sized> List<R, V> {
    /// Matches if the list has an element equal to `value`.
    pub fn contains(self, value: V::Arg<'_>) -> Where<R> {
        self.location
            .build_condition(self.location.convert_operand::<V>(value).map(Test::Has))
    }
}

/// Gives access to the fields of a nested struct, as in `u.address.city`.
///
/// `Field` is `Copy` and the reference must outlive the call, so the handles are allocated once for each path that the program uses, and
/// never freed.
impl<R, V: Fields> Deref for Field<R, V> {
    type Target = V::Handles<R>;

    fn deref(&self) -> &V::Handles<R> {
        type HandleCache = HashMap<(TypeId, Vec<&'static str>), &'static (dyn Any + Send + Sync)>;
        static HANDLES: LazyLock<Mutex<HandleCache>> = LazyLock::new(Mutex::default);

        let within: Vec<_> = self.location.names().collect();
        let mut cache = lock(&HANDLES);
        let handles = *cache
            .entry((TypeId::of::<V::Handles<R>>(), within))
            .or_insert_with_key(|(_, within)| {
                let within: &'static [&'static str] = Vec::leak(within.clone());
                Box::leak(Box::new(V::handles::<R>(within)))
            });
        handles.downcast_ref().expect("the key names the type")
    }
}
