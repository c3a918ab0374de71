//! One field of the struct: its name in Rust, its place in a stored row, and what it is compared with.

use quote::format_ident;
use syn::ext::IdentExt;
use syn::spanned::Spanned;
use syn::{Error, ExprPath, Ident, Result, Type};

use crate::attributes::{Index, indexes_on, is_key};
use crate::operand::{Operand, Shape, is_option};
use crate::serde::{SerdeWords, renamed};

pub(crate) struct Field<'a> {
    pub(crate) name: &'a Ident,
    pub(crate) whole: &'a Type,
    /// Its name in a stored row, and behind it the names that serde reads, too.
    pub(crate) stored: Vec<String>,
    pub(crate) key: bool,
    pub(crate) shape: Shape<'a>,
    /// The function that writes its value, where that is not the type's own way.
    pub(crate) writer: Option<ExprPath>,
    /// Where serde makes it if a stored row lacks it: by this function, or by `Default`.
    pub(crate) default: Option<Option<ExprPath>>,
    /// Whether a stored row has no place for it.
    pub(crate) hidden: bool,
    pub(crate) indexes: Vec<Index>,
}

impl<'a> Field<'a> {
    /// Reads a field of a struct whose fields serde renames by the rule `rename_all`.
    pub(crate) fn of(field: &'a syn::Field, rename_all: Option<&str>) -> Result<Self> {
        let name = field
            .ident
            .as_ref()
            .ok_or_else(|| Error::new(field.span(), "expected a field with a name"))?;
        let serde = SerdeWords::of(&field.attrs);
        let stored = match serde.text("rename") {
            Some(renamed) => renamed.to_owned(),
            None => renamed(&name.unraw().to_string(), rename_all),
        };
        let read = Self {
            name,
            whole: &field.ty,
            stored: std::iter::once(stored.as_str())
                .chain(serde.texts("alias"))
                .map(str::to_owned)
                .collect(),
            key: is_key(&field.attrs)?,
            shape: Shape::of(&field.ty),
            writer: writer(&serde, field)?,
            default: default(&serde, field)?,
            hidden: serde.has(&["skip", "skip_serializing", "flatten"]),
            indexes: indexes_on(name, &field.attrs)?,
        };
        if read.key {
            read.check_key(&serde)?;
        }
        Ok(read)
    }

    fn check_key(&self, serde: &SerdeWords) -> Result<()> {
        let refuse = |reason| Err(Error::new(self.whole.span(), reason));
        if is_option(self.whole) {
            return refuse("a key cannot be an `Option`");
        }
        if matches!(self.shape, Shape::List(_)) {
            return refuse("a key must be a string, number or similar value, not a list");
        }
        if self.hidden || self.writer.is_some() || serde.has(&["skip_deserializing", "deserialize_with"]) {
            return refuse("a key must use its type's own serialization: remove `skip`, `flatten` or `with`");
        }
        Ok(())
    }

    /// What the field is compared with.
    pub(crate) fn operand(&self) -> &Operand<'a> {
        match &self.shape {
            Shape::One(operand) | Shape::List(operand) => operand,
        }
    }

    /// The name of the type that stands for the values of a field with a [`writer`](Self::writer).
    pub(crate) fn written(&self) -> Ident {
        format_ident!("Written_{}", self.name.unraw())
    }
}

fn default(serde: &SerdeWords, field: &syn::Field) -> Result<Option<Option<ExprPath>>> {
    if !serde.has(&["default"]) {
        return Ok(None);
    }
    let function = serde.text("default").map(|function| parse(function, field));
    function.transpose().map(Some)
}

/// What `serialize_with = "function"` or `with = "module"` name.
fn writer(serde: &SerdeWords, field: &syn::Field) -> Result<Option<ExprPath>> {
    let function = match (serde.text("serialize_with"), serde.text("with")) {
        (Some(function), _) => function.to_owned(),
        (None, Some(module)) => format!("{module}::serialize"),
        (None, None) => return Ok(None),
    };
    parse(&function, field).map(Some)
}

fn parse(function: &str, field: &syn::Field) -> Result<ExprPath> {
    syn::parse_str(function).map_err(|_| Error::new(field.span(), format!("`{function}` is not a valid function path")))
}
