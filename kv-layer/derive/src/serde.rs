//! Reads the `#[serde(…)]` attributes that affect how fields are stored. Only serialization matters:
//! `rename(serialize = "a", deserialize = "b")` yields `a`.
//!
//! Malformed attributes are ignored, because serde reports them.

use syn::punctuated::Punctuated;
use syn::{Attribute, Expr, ExprLit, Lit, Meta, MetaNameValue, Token};

/// The arguments of all `#[serde(…)]` attributes on one item, as names with optional string values.
pub(crate) struct SerdeAttrs(Vec<(String, Option<String>)>);

impl SerdeAttrs {
    pub(crate) fn parse(attributes: &[Attribute]) -> Self {
        let mut args = Vec::new();
        for attribute in attributes.iter().filter(|attribute| attribute.path().is_ident("serde")) {
            for meta in attribute
                .parse_args_with(MetaList::parse_terminated)
                .unwrap_or_default()
            {
                let Some(name) = meta.path().get_ident().map(ToString::to_string) else {
                    continue;
                };
                match &meta {
                    Meta::Path(_) => args.push((name, None)),
                    Meta::NameValue(value) => args.push((name, string_literal(value))),
                    Meta::List(list) => {
                        let parts = list.parse_args_with(MetaList::parse_terminated).unwrap_or_default();
                        let serialized = parts.iter().find_map(|part| match part {
                            Meta::NameValue(value) if value.path.is_ident("serialize") => string_literal(value),
                            _ => None,
                        });
                        args.extend(serialized.map(|serialized| (name, Some(serialized))));
                    }
                }
            }
        }
        Self(args)
    }

    /// Whether any of these arguments is present.
    pub(crate) fn has(&self, names: &[&str]) -> bool {
        self.0.iter().any(|(key, _)| names.contains(&key.as_str()))
    }

    /// All values of a repeatable argument.
    pub(crate) fn values(&self, name: &str) -> impl Iterator<Item = &str> {
        self.0
            .iter()
            .filter(move |(key, _)| key == name)
            .filter_map(|(_, text)| text.as_deref())
    }

    /// The first value of an argument.
    pub(crate) fn value(&self, name: &str) -> Option<&str> {
        self.values(name).next()
    }
}

type MetaList = Punctuated<Meta, Token![,]>;

fn string_literal(value: &MetaNameValue) -> Option<String> {
    match &value.value {
        Expr::Lit(ExprLit {
            lit: Lit::Str(text), ..
        }) => Some(text.value()),
        _ => None,
    }
}

/// Applies serde's `rename_all` rule to a field name in snake case.
pub(crate) fn apply_rename_rule(field: &str, rule: Option<&str>) -> String {
    match rule {
        Some("PascalCase") => pascal_case(field),
        Some("camelCase") => {
            let name = pascal_case(field);
            let first = name.chars().next().map_or(0, char::len_utf8);
            name[..first].to_ascii_lowercase() + &name[first..]
        }
        Some("UPPERCASE" | "SCREAMING_SNAKE_CASE") => field.to_ascii_uppercase(),
        Some("kebab-case") => field.replace('_', "-"),
        Some("SCREAMING-KEBAB-CASE") => field.to_ascii_uppercase().replace('_', "-"),
        _ => field.to_owned(),
    }
}

/// Converts `post_code` to `PostCode`.
fn pascal_case(field: &str) -> String {
    let mut name = String::with_capacity(field.len());
    for mut letters in field.split('_').map(str::chars) {
        name.extend(letters.next().map(|first| first.to_ascii_uppercase()));
        name.extend(letters);
    }
    name
}
