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

/// One argument of `#[collection(…)]`.
enum Setting {
    Topic(LitStr),
    Index(Index),
    Version(LitInt),
    From(Box<Type>),
    BeforeWrite(ExprPath),
}

impl Settings {
    /// Parses and merges all `#[collection(…)]` attributes.
    pub(crate) fn from_attributes(attributes: &[Attribute]) -> Result<Self> {
        let mut settings = Self::default();
        for attribute in attributes
            .iter()
            .filter(|attribute| attribute.path().is_ident("collection"))
        {
            for setting in attribute.parse_args_with(Punctuated::<Setting, Token![,]>::parse_terminated)? {
                match setting {
                    Setting::Index(index) => settings.indexes.push(index),
                    Setting::Version(version) => set_once(&mut settings.version, version)?,
                    Setting::From(older) => set_once(&mut settings.from, *older)?,
                    Setting::BeforeWrite(function) => set_once(&mut settings.before_write, function)?,
                    Setting::Topic(name) if settings.topic.is_some() => {
                        return Err(Error::new(name.span(), "duplicate topic name"));
                    }
                    Setting::Topic(name) => {
                        check_topic(&name.value(), name.span())?;
                        settings.topic = Some(name);
                    }
                }
            }
        }
        match (&settings.version, &settings.from) {
            (Some(version), _) if version.base10_parse::<u32>()? == 0 => {
                Err(Error::new(version.span(), "the first version is 1"))
            }
            (Some(version), None) if version.base10_digits() != "1" => Err(Error::new(
                version.span(),
                "`version` needs the previous version's type: add `from = UserV1`",
            )),
            (None, Some(older)) => Err(Error::new(
                older.span(),
                "`from` needs a version number: add `version = 2`",
            )),
            _ => Ok(settings),
        }
    }
}

fn set_once<V: Spanned>(setting: &mut Option<V>, value: V) -> Result<()> {
    let span = value.span();
    match setting.replace(value) {
        Some(_) => Err(Error::new(span, "duplicate setting")),
        None => Ok(()),
    }
}

impl Parse for Setting {
    fn parse(input: ParseStream) -> Result<Self> {
        if input.peek(LitStr) {
            return Ok(Self::Topic(input.parse()?));
        }
        let expected = "expected the topic's name in quotes, `index(…)`, `unique(…)`, `text(…)`, `version`, `from` or `before_write`";
        let word: Ident = input
            .call(Ident::parse_any)
            .map_err(|error| Error::new(error.span(), expected))?;
        if word == "version" || word == "from" || word == "before_write" {
            input.parse::<Token![=]>()?;
            return Ok(match word.to_string().as_str() {
                "version" => Self::Version(input.parse()?),
                "from" => Self::From(input.parse()?),
                _ => Self::BeforeWrite(input.parse()?),
            });
        }
        if word != "index" && word != "unique" && word != "text" {
            return Err(Error::new(word.span(), expected));
        }
        let inner;
        parenthesized!(inner in input);
        let paths = Punctuated::<Path, Token![,]>::parse_terminated(&inner)?;
        if paths.is_empty() {
            return Err(Error::new(
                word.span(),
                "name the fields in parentheses, as in `index(city, age)`",
            ));
        }
        if word == "text" && paths.len() > 1 {
            return Err(Error::new(
                word.span(),
                "a text index has one field: declare one for each",
            ));
        }
        Ok(Self::Index(Index {
            fields: paths.into_iter().map(|path| path.0).collect(),
            unique: word == "unique",
            text: word == "text",
            span: word.span(),
        }))
    }
}

/// A path to a possibly nested field: `city`, `address.zip`.
struct Path(Vec<Ident>);

impl Parse for Path {
    fn parse(input: ParseStream) -> Result<Self> {
        let names = Punctuated::<Ident, Token![.]>::parse_separated_nonempty(input)?;
        Ok(Self(names.into_iter().collect()))
    }
}

/// Whether a field has the attribute `#[key]`.
pub(crate) fn is_key(attributes: &[Attribute]) -> Result<bool> {
    let mut keys = attributes.iter().filter(|attribute| attribute.path().is_ident("key"));
    let Some(first) = keys.next() else { return Ok(false) };
    if !matches!(first.meta, Meta::Path(_)) {
        return Err(Error::new(
            first.span(),
            "`#[key]` takes no arguments: for a composite key, mark several fields",
        ));
    }
    match keys.next() {
        Some(second) => Err(Error::new(second.span(), "duplicate `#[key]`")),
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
