//! Code generation for `#[derive(Collection)]`: field handles and, if there is a `#[key]`, the `Row` implementation.

use proc_macro2::TokenStream;
use quote::{format_ident, quote};
use syn::spanned::Spanned;
use syn::{Data, DeriveInput, Error, ExprPath, Fields, FieldsNamed, Ident, Result, Type};

use crate::attributes::{Index, Settings, check_topic};
use crate::field::Field;
use crate::operand::{Shape, is_option};
use crate::serde::SerdeAttrs;

pub(crate) fn expand(input: &DeriveInput) -> Result<TokenStream> {
    let named = named_fields(input)?;
    let serde = SerdeAttrs::parse(&input.attrs);
    if serde.has(&["into", "transparent"]) {
        let reason = "serde stores this struct in another shape: derive `Collection` on the type that is stored";
        bail!(input.ident.span(), reason);
    }
    let settings = Settings::from_attributes(&input.attrs)?;
    let rename_all = serde.value("rename_all");
    let fields = named
        .named
        .iter()
        .map(|field| Field::parse(field, rename_all))
        .collect::<Result<Vec<_>>>()?;
    let keys: Vec<&Field> = fields.iter().filter(|field| field.key).collect();

    let handles = expand_handles(input, &fields, &serde);
    let indexes: Vec<&Index> = fields
        .iter()
        .flat_map(|field| &field.indexes)
        .chain(&settings.indexes)
        .collect();
    let row = match (keys.is_empty(), &settings.topic) {
        (false, _) => expand_row(&input.ident, &keys, &settings, &indexes)?,
        (true, None) if settings.version.is_some() || settings.before_write.is_some() => {
            let reason = "`version`, `from` and `before_write` belong to the type with the `#[key]`";
            bail!(input.ident.span(), reason);
        }
        (true, None) => match indexes.first() {
            Some(index) => {
                let reason =
                    "an index belongs to the type with the `#[key]`: write it there, as in `index(address.zip)`";
                bail!(index.span, reason);
            }
            None => TokenStream::new(),
        },
        (true, Some(topic)) => {
            bail!(topic.span(), "a collection needs a key: add `#[key]` to a field");
        }
    };
    let refused = index_errors(&indexes, &keys);
    Ok(quote! {
        #refused
        #[doc(hidden)]
        #[allow(dead_code, non_camel_case_types)]
        const _: () = {
            #handles
            #row
        };
    })
}

fn named_fields(input: &DeriveInput) -> Result<&FieldsNamed> {
    if !input.generics.params.is_empty() {
        bail!(input.generics.span(), "a row type cannot be generic");
    }
    match &input.data {
        Data::Struct(data) => match &data.fields {
            Fields::Named(fields) => Ok(fields),
            _ => bail!(input.ident.span(), "a row type needs named fields"),
        },
        Data::Enum(data) => bail!(
            data.enum_token.span,
            "a row type must be a struct; an enum can be a field without deriving `Collection`"
        ),
        Data::Union(data) => bail!(data.union_token.span, "a row type must be a struct"),
    }
}

/// Emits a compile error for each index on a key field. The other code is still generated, to avoid follow-on errors.
fn index_errors(indexes: &[&Index], keys: &[&Field]) -> TokenStream {
    let is_key = |path: &Vec<Ident>| keys.iter().any(|key| path[0] == *key.name);
    let reason = "a key field cannot be indexed, because stored rows may omit it: use `get`";
    let of_keys = indexes.iter().filter(|index| index.fields.iter().any(is_key));
    of_keys
        .map(|index| Error::new(index.span, reason).into_compile_error())
        .collect()
}

/// Generates the struct of field handles that query closures receive: `u` in `find(|u| u.city.eq("Oslo"))`.
fn expand_handles(input: &DeriveInput, fields: &[Field], serde: &SerdeAttrs) -> TokenStream {
    let (name, vis) = (&input.ident, &input.vis);
    let handles = format_ident!("FieldsOf{name}");
    let (mut declared, mut made, mut writers) = (Vec::new(), Vec::new(), Vec::new());
    for field in fields.iter().filter(|field| !field.hidden) {
        let (field_name, whole, stored) = (field.name, field.ty, &field.serde_names[0]);
        let (handle, operand) = match (&field.serializer, &field.shape) {
            (None, Shape::Single(operand)) => (quote!(Field), quote!(#operand)),
            (None, Shape::List(operand)) => (quote!(List), quote!(#operand)),
            (Some(writer), _) => {
                let written = field.operand_name();
                writers.push(expand_operand(writer, &written, whole));
                (quote!(Field), quote!(#written))
            }
        };
        let missing = expand_default(field, serde);
        declared.push(quote!(pub #field_name: ::weir::__derive::#handle<__Row, #operand>));
        made.push(quote!(#field_name: ::weir::__derive::#handle::<__Row, #operand>::new(within, #stored)#missing));
    }
    quote! {
        #(#writers)*
        #vis struct #handles<__Row: 'static> {
            #(#declared,)*
            __row: ::std::marker::PhantomData<fn() -> __Row>,
        }
        impl ::weir::__derive::Fields for #name {
            type Handles<__Row: 'static> = #handles<__Row>;
            fn handles<__Row: 'static>(within: &'static [&'static str]) -> #handles<__Row> {
                #handles { #(#made,)* __row: ::std::marker::PhantomData }
            }
        }
    }
}

/// Generates the `.or(…)` call that makes conditions use a field's serde default if a stored row lacks the field.
fn expand_default(field: &Field, container: &SerdeAttrs) -> Option<TokenStream> {
    let whole = field.ty;
    let default = match (&field.default, container.has(&["default"])) {
        _ if is_option(whole) || matches!(field.shape, Shape::List(_)) => return None,
        (Some(Some(function)), _) => quote!(#function()),
        (Some(None), _) => quote!(<#whole as ::std::default::Default>::default()),
        (None, true) => {
            let name = field.name;
            match container.value("default") {
                Some(function) => {
                    // serde reports an invalid path.
                    let function: ExprPath = syn::parse_str(function).ok()?;
                    quote!(#function().#name)
                }
                None => quote!(<Self as ::std::default::Default>::default().#name),
            }
        }
        (None, false) => return None,
    };
    let value = match &field.serializer {
        Some(_) => {
            let written = field.operand_name();
            quote!(<#written as ::weir::__derive::Operand>::value(#default))
        }
        None => quote!(::weir::__derive::Value::of(&#default)),
    };
    Some(quote!(.or(|| #value)))
}

/// Generates the operand type `name` for a field of type `whole` that has the custom serializer `writer`.
fn expand_operand(writer: &ExprPath, name: &Ident, whole: &Type) -> TokenStream {
    quote! {
        struct #name;
        impl ::weir::__derive::Operand for #name {
            type Arg<'a> = #whole;
            fn value(value: #whole) -> ::weir::__derive::Result<::weir::__derive::Value> {
                struct __Written(#whole);
                impl ::weir::__derive::serde::Serialize for __Written {
                    fn serialize<__S: ::weir::__derive::serde::Serializer>(
                        &self,
                        serializer: __S,
                    ) -> ::std::result::Result<__S::Ok, __S::Error> {
                        #writer(&self.0, serializer)
                    }
                }
                ::weir::__derive::Value::of(&__Written(value))
            }
        }
    }
}

/// Generates the `Row` implementation.
fn expand_row(name: &Ident, keys: &[&Field], settings: &Settings, indexes: &[&Index]) -> Result<TokenStream> {
    let topic = match &settings.topic {
        Some(topic) => topic.value(),
        None => snake_case(&name.to_string()),
    };
    check_topic(&topic, name.span())?;
    let arguments: Vec<_> = keys.iter().map(|key| key.operand().argument_type()).collect();
    let names: Vec<_> = keys.iter().map(|key| key.name).collect();
    let (argument, pattern) = match (arguments.as_slice(), names.as_slice()) {
        ([argument], [name]) => (quote!(#argument), quote!(#name)),
        _ => (quote!((#(#arguments),*)), quote!((#(#names),*))),
    };
    let key_fields = keys.iter().map(|key| {
        let (whole, stored) = (key.ty, &key.serde_names);
        quote!(::weir::__derive::KeyField::new::<#whole>(&[#(#stored),*]))
    });
    let indexes = expand_indexes(indexes);
    let (versions, check) = expand_versions(settings).unzip();
    let before_write = settings.before_write.as_ref().map(|function| {
        quote! {
            const BEFORE_WRITE: ::std::option::Option<::weir::__derive::Tidy<Self>> = ::std::option::Option::Some(|__row| {
                #function(__row).map_err(|reason| ::weir::__derive::Error::invalid(::std::string::ToString::to_string(&reason)))
            });
        }
    });
    Ok(quote! {
        #check
        impl ::weir::__derive::Row for #name {
            type Key<'a> = #argument;
            const TOPIC: &'static str = #topic;
            const KEY: &'static [::weir::__derive::KeyField] = &[#(#key_fields),*];
            #versions
            #before_write
            #indexes
            fn key(&self) -> ::weir::__derive::KeyText {
                ::weir::__derive::KeyText::default()#(.and(&self.#names))*
            }
            fn key_of(#pattern: Self::Key<'_>) -> ::weir::__derive::KeyText {
                ::weir::__derive::KeyText::default()#(.and(&#names))*
            }
        }
    })
}

/// Generates a versioned type's extra `Row` items, and a compile-time check that `from` names the previous version.
fn expand_versions(settings: &Settings) -> Option<(TokenStream, TokenStream)> {
    let (version, older) = (settings.version.as_ref()?, settings.from.as_ref()?);
    let items = quote! {
        const STORED_VERSION: u32 = #version;
        const FROM_OLDER: ::std::option::Option<::weir::__derive::Convert<Self>> =
            ::std::option::Option::Some(::weir::__derive::convert::<#older, Self>);
    };
    let check = quote! {
        const _: () = ::std::assert!(
            <#older as ::weir::__derive::Row>::STORED_VERSION + 1 == #version,
            "`from` must name the type of the previous version"
        );
    };
    Some((items, check))
}

/// Generates `Row::indexes`. It accesses fields through the handles, so that a wrong name is a compile error.
fn expand_indexes(indexes: &[&Index]) -> Option<TokenStream> {
    if indexes.is_empty() {
        return None;
    }
    let over = indexes.iter().map(|index| {
        if let ([path], true) = (&index.fields[..], index.text) {
            // Only string fields have `matches`, so this call checks the field's type.
            return quote!({
                let _ = row #(.#path)*.matches("");
                ::weir::__derive::Index::of_words(::weir::__derive::Indexed::over(row #(.#path)*))
            });
        }
        let paths = index
            .fields
            .iter()
            .map(|path| quote!(::weir::__derive::Indexed::over(row #(.#path)*)));
        let unique = index.unique.then(|| quote!(.unique()));
        quote!(::weir::__derive::Index::over([#(#paths),*]) #unique)
    });
    Some(quote! {
        fn indexes() -> ::std::vec::Vec<::weir::__derive::Index> {
            let row = <Self as ::weir::__derive::Fields>::handles::<Self>(&[]);
            ::std::vec![#(#over),*]
        }
    })
}

/// Converts `UserAccount` to `user_account`, and `HTTPRoute` to `http_route`.
pub(crate) fn snake_case(name: &str) -> String {
    let letters: Vec<char> = name.chars().collect();
    let mut snake = String::with_capacity(name.len() + 4);
    for (at, letter) in letters.iter().enumerate() {
        let follows = at > 0 && !letters[at - 1].is_uppercase() && letters[at - 1] != '_';
        let leads =
            at > 0 && letters[at - 1].is_uppercase() && letters.get(at + 1).is_some_and(|next| next.is_lowercase());
        if letter.is_uppercase() && (follows || leads) {
            snake.push('_');
        }
        snake.extend(letter.to_lowercase());
    }
    snake
}
