//! A parsed struct field: its Rust name, serialized names and operand type.

use quote::format_ident;
use syn::ext::IdentExt;
use syn::spanned::Spanned;
use syn::{Error, ExprPath, Ident, Result, Type};

use crate::attributes::{Index, indexes_on, is_key};
use crate::operand::{Operand, Shape, is_option};
use crate::serde::{SerdeAttrs, apply_rename_rule};

pub(crate) struct Field<'a> {
    pub(crate) name: &'a Ident,
    pub(crate) ty: &'a Type,
    /// The serialized name, followed by its aliases.
    pub(crate) serde_names: Vec<String>,
    pub(crate) key: bool,
    pub(crate) shape: Shape<'a>,
    /// The custom serialization function, if any.
    pub(crate) serializer: Option<ExprPath>,
    /// Set if the field has `#[serde(default)]`. Holds the named function, or `None` for `Default::default`.
    pub(crate) default: Option<Option<ExprPath>>,
    /// Whether serde skips or flattens the field, so that it cannot be queried.
    pub(crate) hidden: bool,
    pub(crate) indexes: Vec<Index>,
}

impl<'a> Field<'a> {
    /// `rename_all` is the struct's serde renaming rule.
    pub(crate) fn parse(field: &'a syn::Field, rename_all: Option<&str>) -> Result<Self> {
        let name = field
            .ident
            .as_ref()
            .ok_or_else(|| Error::new(field.span(), "expected a field with a name"))?;
        let serde = SerdeAttrs::parse(&field.attrs);
        let stored = match serde.value("rename") {
            Some(renamed) => renamed.to_owned(),
            None => apply_rename_rule(&name.unraw().to_string(), rename_all),
        };
        let parsed = Self {
            name,
            ty: &field.ty,
            serde_names: std::iter::once(stored.as_str())
                .chain(serde.values("alias"))
                .map(str::to_owned)
                .collect(),
            key: is_key(&field.attrs)?,
            shape: Shape::of(&field.ty),
            serializer: parse_custom_serializer(&serde, field)?,
            default: parse_serde_default(&serde, field)?,
            hidden: serde.has(&["skip", "skip_serializing", "flatten"]),
            indexes: indexes_on(name, &field.attrs)?,
        };
        if parsed.key {
            parsed.check_key(&serde)?;
        }
        Ok(parsed)
    }

    fn check_key(&self, serde: &SerdeAttrs) -> Result<()> {
        let reject = |reason| Err(Error::new(self.ty.span(), reason));
        if is_option(self.ty) {
            return reject("a key cannot be an `Option`");
        }
        if matches!(self.shape, Shape::List(_)) {
            return reject("a key must be a string, number or similar value, not a list");
        }
        if self.hidden || self.serializer.is_some() || serde.has(&["skip_deserializing", "deserialize_with"]) {
            return reject("a key must use its type's own serialization: remove `skip`, `flatten` or `with`");
        }
        Ok(())
    }

    /// The operand type of the field, or of its elements if it is a list.
    pub(crate) fn operand(&self) -> &Operand<'a> {
        match &self.shape {
            Shape::Single(operand) | Shape::List(operand) => operand,
        }
    }

    /// The name of the generated operand type for a field with a [custom serializer](Self::serializer).
    pub(crate) fn operand_name(&self) -> Ident {
        format_ident!("Written_{}", self.name.unraw())
    }
}

fn parse_serde_default(serde: &SerdeAttrs, field: &syn::Field) -> Result<Option<Option<ExprPath>>> {
    if !serde.has(&["default"]) {
        return Ok(None);
    }
    let function = serde
        .value("default")
        .map(|function| parse_function_path(function, field));
    function.transpose().map(Some)
}

/// The function named by `serialize_with = "function"` or `with = "module"`.
fn parse_custom_serializer(serde: &SerdeAttrs, field: &syn::Field) -> Result<Option<ExprPath>> {
    let function = match (serde.value("serialize_with"), serde.value("with")) {
        (Some(function), _) => function.to_owned(),
        (None, Some(module)) => format!("{module}::serialize"),
        (None, None) => return Ok(None),
    };
    parse_function_path(&function, field).map(Some)
}

fn parse_function_path(function: &str, field: &syn::Field) -> Result<ExprPath> {
    syn::parse_str(function).map_err(|_| Error::new(field.span(), format!("`{function}` is not a valid function path")))
}
