//! One field or several, as `select`, `distinct` and `group_by` take them: `u.city`, `(u.city, u.age)`.

use model::Column;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Field, List};

/// A field type that can be decoded without the rest of its row. A field with `#[serde(with = …)]` cannot.
#[diagnostic::on_unimplemented(
    message = "this field cannot be decoded without its row",
    note = "it has a custom serializer: read whole rows instead"
)]
pub trait Plain: 'static {
    /// The decoded type: `String` for text.
    type Owned: DeserializeOwned + Send + 'static;
}

impl Plain for str {
    type Owned = String;
}

impl<V: Serialize + DeserializeOwned + Send + 'static> Plain for V {
    type Owned = V;
}

/// A field of rows of type `R`, or a tuple of up to twelve fields.
pub trait Selection<R> {
    /// The selected fields.
    fn chosen(self) -> Chosen;
}

/// The fields of a [`Selection`].
#[derive(Debug, Clone)]
pub struct Chosen {
    pub(super) columns: Vec<Column>,
    /// For each column, whether it is a list.
    pub(super) are_lists: Vec<bool>,
    is_tuple: bool,
}

impl Chosen {
    fn single_column(column: Column, is_list: bool) -> Self {
        Chosen {
            columns: vec![column],
            are_lists: vec![is_list],
            is_tuple: false,
        }
    }

    /// Deserializes the fields' JSON values as `O`.
    pub(super) fn decode<O: DeserializeOwned>(&self, values: &[impl AsRef<str>]) -> Result<O, String> {
        let values: Vec<_> = values.iter().map(AsRef::as_ref).collect();
        let read = match self.is_tuple {
            true => serde_json::from_str(&format!("[{}]", values.join(","))),
            false => serde_json::from_str(&values.concat()),
        };
        read.map_err(|error| {
            let advice = match values.contains(&"null") {
                true => " (use an `Option` for a field that can be missing)",
                false => "",
            };
            let (fields, type_name) = (Column::text(&self.columns), std::any::type_name::<O>());
            format!("{fields} cannot be read as {type_name}{advice}: {error}")
        })
    }
}

impl<R, V: Plain + ?Sized> Selection<R> for Field<R, V> {
    fn chosen(self) -> Chosen {
        Chosen::single_column(self.column(), false)
    }
}

impl<R, V: Plain + ?Sized> Selection<R> for List<R, V> {
    fn chosen(self) -> Chosen {
        Chosen::single_column(self.column(), true)
    }
}

/// Implements `Selection` for the tuple of these types, and for each shorter tuple.
macro_rules! tuples {
    () => {};
    ($first:ident $($rest:ident)*) => {
        impl<R, $first: Selection<R>, $($rest: Selection<R>),*> Selection<R> for ($first, $($rest,)*) {
            #[allow(non_snake_case)]
            fn chosen(self) -> Chosen {
                let ($first, $($rest,)*) = self;
                let parts = [$first.chosen(), $($rest.chosen()),*];
                Chosen {
                    columns: parts.iter().flat_map(|part| part.columns.clone()).collect(),
                    are_lists: parts.iter().flat_map(|part| part.are_lists.clone()).collect(),
                    is_tuple: true,
                }
            }
        }
        tuples!($($rest)*);
    };
}
tuples!(A B C D E F G H I J K L);
