//! The attributes of `#[derive(Collection)]` itself: `#[collection(…)]`, `#[key]` and `#[index]`.

use proc_macro2::Span;
use syn::ext::IdentExt;
use syn::parse::{Parse, ParseStream};
use syn::punctuated::Punctuated;
use syn::spanned::Spanned;
use syn::{Attribute, Error, ExprPath, Ident, LitInt, LitStr, Meta, Result, Token, Type, parenthesized};

/// The arguments of `#[collection("users", index(city, age), unique(tenant, address.zip))]`.
#[derive(Default)]
pub(crate) struct Settings {
    pub(crate) topic: Option<LitStr>,
    pub(crate) indexes: Vec<Index>,
    pub(crate) version: Option<LitInt>,
    /// The row type of the previous schema version.
    pub(crate) from: Option<Type>,
    pub(crate) before_write: Option<ExprPath>,
}

/// An index declared by an attribute.
pub(crate) struct Index {
    /// The path of each field, outermost name first.
    pub(crate) fields: Vec<Vec<Ident>>,
    pub(crate) unique: bool,
    /// Whether this is a full-text index, which has exactly one field.
    pub(crate) text: bool,
    pub(crate) span: Span,
}

impl Settings {
    /// Parses and merges all `#[collection(…)]` attributes.
    pub(crate) fn from_attributes(attributes: &[Attribute]) -> Result<Self> {
        let mut settings = Self::default();
        for attribute in attributes
            .iter()
            .filter(|attribute| attribute.path().is_ident("collection"))
        {
            attribute.parse_args_with(|input: ParseStream| {
                while !input.is_empty() {
                    settings.parse_setting(input)?;
                    if !input.is_empty() {
                        input.parse::<Token![,]>()?;
                    }
                }
                Ok(())
            })?;
        }
        match (&settings.version, &settings.from) {
            (Some(version), _) if version.base10_parse::<u32>()? == 0 => {
                Err(Error::new(version.span(), "the first version is 1"))
            }
            (Some(version), None) if version.base10_digits() != "1" => bail!(
                version.span(),
                "`version` needs the previous version's type: add `from = UserV1`"
            ),
            (None, Some(older)) => bail!(older.span(), "`from` needs a version number: add `version = 2`"),
            _ => Ok(settings),
        }
    }

    fn parse_setting(&mut self, input: ParseStream) -> Result<()> {
        if let Some(name) = input.parse::<Option<LitStr>>()? {
            if self.topic.replace(name.clone()).is_some() {
                bail!(name.span(), "duplicate topic name");
            }
            return check_topic(&name.value(), name.span());
        }
        let expected = "expected the topic's name in quotes, `index(…)`, `unique(…)`, `text(…)`, `version`, `from` or `before_write`";
        let word = Ident::parse_any(input).map_err(|error| Error::new(error.span(), expected))?;
        match word.to_string().as_str() {
            "version" => parse_once(&mut self.version, input),
            "from" => parse_once(&mut self.from, input),
            "before_write" => parse_once(&mut self.before_write, input),
            "index" | "unique" | "text" => Index::parse(&word, input).map(|index| self.indexes.push(index)),
            _ => bail!(word.span(), expected),
        }
    }
}

/// Parses `= VALUE` into a setting that may appear only once.
fn parse_once<V: Parse + Spanned>(setting: &mut Option<V>, input: ParseStream) -> Result<()> {
    input.parse::<Token![=]>()?;
    let value: V = input.parse()?;
    let span = value.span();
    match setting.replace(value) {
        Some(_) => bail!(span, "duplicate setting"),
        None => Ok(()),
    }
}

impl Index {
    /// Parses the parenthesized fields after `word`, which is `index`, `unique` or `text`.
    fn parse(word: &Ident, input: ParseStream) -> Result<Self> {
        let inner;
        parenthesized!(inner in input);
        let paths = inner.parse_terminated(Punctuated::<Ident, Token![.]>::parse_separated_nonempty, Token![,])?;
        if paths.is_empty() {
            bail!(word.span(), "name the fields in parentheses, as in `index(city, age)`");
        }
        if word == "text" && paths.len() > 1 {
            bail!(word.span(), "a text index has one field: declare one for each");
        }
        Ok(Index {
            fields: paths.into_iter().map(Vec::from_iter).collect(),
            unique: word == "unique",
            text: word == "text",
            span: word.span(),
        })
    }
}

/// Whether a field has the attribute `#[key]`.
pub(crate) fn is_key(attributes: &[Attribute]) -> Result<bool> {
    let mut keys = attributes.iter().filter(|attribute| attribute.path().is_ident("key"));
    let Some(first) = keys.next() else { return Ok(false) };
    if !matches!(first.meta, Meta::Path(_)) {
        bail!(
            first.span(),
            "`#[key]` takes no arguments: for a composite key, mark several fields"
        );
    }
    match keys.next() {
        Some(second) => bail!(second.span(), "duplicate `#[key]`"),
        None => Ok(true),
    }
}

/// The indexes that `#[index]`, `#[index(unique)]` and `#[index(text)]` declare on the field `name`.
pub(crate) fn indexes_on(name: &Ident, attributes: &[Attribute]) -> Result<Vec<Index>> {
    let declared = attributes.iter().filter(|attribute| attribute.path().is_ident("index"));
    declared
        .map(|attribute| {
            let (mut unique, mut text) = (false, false);
            if !matches!(attribute.meta, Meta::Path(_)) {
                attribute.parse_nested_meta(|word| {
                    let is_first = !unique && !text;
                    (unique, text) = (word.path.is_ident("unique"), word.path.is_ident("text"));
                    if is_first && (unique || text) {
                        Ok(())
                    } else {
                        Err(word.error("expected `#[index]`, `#[index(unique)]` or `#[index(text)]`"))
                    }
                })?;
            }
            Ok(Index {
                fields: vec![vec![name.clone()]],
                unique,
                text,
                span: attribute.span(),
            })
        })
        .collect()
}

/// Applies Kafka's rules for topic names, so that an invalid name fails at compile time instead of at the first write.
pub(crate) fn check_topic(name: &str, span: Span) -> Result<()> {
    let legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    if (1..=249).contains(&name.len()) && name.bytes().all(legal) && name != "." && name != ".." {
        return Ok(());
    }
    let reason =
        "a topic name has 1 to 249 ASCII letters, digits, `.`, `_` or `-`: set one with `#[collection(\"…\")]`";
    Err(Error::new(span, reason))
}
