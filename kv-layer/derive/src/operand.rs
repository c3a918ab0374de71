//! Infers a field's operand type in conditions from the syntax of its type: `&str` for strings, the element type for
//! lists, that of `T` for `Option<T>`, and otherwise the type itself.

use proc_macro2::TokenStream;
use quote::{ToTokens, quote};
use syn::{GenericArgument, PathArguments, PathSegment, Type};

/// Whether a field is a single value or a list.
pub(crate) enum Shape<'t> {
    Single(Operand<'t>),
    /// Holds the operand type of the elements.
    List(Operand<'t>),
}

/// The type that a value is compared with.
pub(crate) enum Operand<'t> {
    Text,
    Value(&'t Type),
}

impl<'t> Shape<'t> {
    pub(crate) fn of(whole: &'t Type) -> Self {
        match whole {
            Type::Group(group) => Self::of(&group.elem),
            Type::Paren(paren) => Self::of(&paren.elem),
            Type::Array(array) => Self::list_of(&array.elem),
            Type::Slice(slice) => Self::list_of(&slice.elem),
            Type::Path(path) => {
                let Some(last) = path.path.segments.last() else {
                    return Self::Single(Operand::Value(whole));
                };
                match (last.ident.to_string().as_str(), first_type_arg(last)) {
                    ("String" | "str", _) => Self::Single(Operand::Text),
                    ("Option" | "Box" | "Arc" | "Rc" | "Cow", Some(inner)) => Self::of(inner),
                    ("Vec" | "VecDeque" | "LinkedList" | "BinaryHeap" | "BTreeSet" | "HashSet", Some(element)) => {
                        Self::list_of(element)
                    }
                    _ => Self::Single(Operand::Value(whole)),
                }
            }
            _ => Self::Single(Operand::Value(whole)),
        }
    }

    fn list_of(element: &'t Type) -> Self {
        Self::List(match Self::of(element) {
            Self::Single(operand) => operand,
            Self::List(_) => Operand::Value(element),
        })
    }
}

/// The first type in angle brackets: `T` of `Option<T>`.
fn first_type_arg(segment: &PathSegment) -> Option<&Type> {
    let PathArguments::AngleBracketed(arguments) = &segment.arguments else {
        return None;
    };
    arguments.args.iter().find_map(|argument| match argument {
        GenericArgument::Type(inner) => Some(inner),
        _ => None,
    })
}

pub(crate) fn is_option(whole: &Type) -> bool {
    match whole {
        Type::Group(group) => is_option(&group.elem),
        Type::Path(path) => path.path.segments.last().is_some_and(|last| last.ident == "Option"),
        _ => false,
    }
}

impl Operand<'_> {
    /// The type in which callers pass the operand.
    pub(crate) fn argument_type(&self) -> TokenStream {
        match self {
            Self::Text => quote!(&'a str),
            Self::Value(whole) => quote!(#whole),
        }
    }
}

impl ToTokens for Operand<'_> {
    fn to_tokens(&self, tokens: &mut TokenStream) {
        match self {
            Self::Text => tokens.extend(quote!(str)),
            Self::Value(whole) => whole.to_tokens(tokens),
        }
    }
}
