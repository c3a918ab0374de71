//! `#[derive(Collection)]` for the crate `weir`, which passes it on: programs name `weir::Collection`.
//!
//! [`attributes`] reads what is written above a struct and its fields, [`serde`] what serde was told about their names,
//! [`field`] puts both together, and [`expand`] writes the code.

#![forbid(unsafe_code)]

mod attributes;
mod expand;
mod field;
mod operand;
mod serde;

#[cfg(test)]
mod tests;

use proc_macro::TokenStream;

/// Makes a struct the type of a collection's rows, or of a part of them.
///
/// A row's type also derives serde's `Serialize` and `Deserialize`, and marks with `#[key]` what names a row:
///
/// ```text
/// #[derive(Collection, Serialize, Deserialize)]
/// #[collection("users")]
/// struct User {
///     #[key]
///     id: String,
///     city: String,
///     address: Address,
/// }
/// ```
///
/// | attribute | |
/// |---|---|
/// | `#[collection("users")]` | the topic that holds the rows; without it the type's name in snake case |
/// | `#[key]` | on one field, or on several: then the key is a tuple of them, in their order |
/// | `#[collection(before_write = User::check)]` | a `fn(&mut User) -> Result<(), E>` that tidies each row that is written, or refuses it |
/// | `#[collection(version = 2, from = UserV1)]` | rows of the version before are read as that type, and converted by `From` or `TryFrom` |
///
/// A struct without a `#[key]` is a part of others: once `Address` derives `Collection`, conditions can say
/// `u.address.city`.
///
/// Fields are called in conditions as in Rust, and stored as serde names them. Those that serde skips or flattens have
/// no place of their own in a stored row, and so cannot be searched by.
///
/// `#[index]` on a field, or `index(city, address.zip)` in `#[collection(…)]`, gives an index: a search reads the rows that it
/// names, not all. It is built when a search first needs it. A unique one, `#[index(unique)]` or `unique(tenant, email)`, refuses a
/// second row with the same values as well. `#[index(text)]`, or `text(address.note)`, is one of the words in a field, for `matches`.
#[proc_macro_derive(Collection, attributes(collection, key, index))]
pub fn collection(input: TokenStream) -> TokenStream {
    let input = syn::parse_macro_input!(input as syn::DeriveInput);
    expand::expand(&input)
        .unwrap_or_else(syn::Error::into_compile_error)
        .into()
}
