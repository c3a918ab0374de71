//! The `#[derive(Collection)]` macro of the `weir` crate. Depend on `weir`, which re-exports it as `weir::Collection`.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

/// Returns a compile error at `span`.
macro_rules! bail {
    ($span:expr, $message:expr) => {
        return Err(syn::Error::new($span, $message))
    };
}

mod attributes;
mod expand;
mod field;
mod operand;
mod serde;

#[cfg(test)]
mod tests;

use proc_macro::TokenStream;

/// Derives the traits that make a struct the row type of a collection, or a nested part of a row.
///
/// A row type also derives serde's `Serialize` and `Deserialize`, and marks its primary key with `#[key]`:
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
/// # Attributes
///
/// | attribute | effect |
/// |---|---|
/// | `#[collection("users")]` | The topic that holds the rows. The default is the type's name in snake case. |
/// | `#[key]` | The primary key. On several fields, the key is a tuple of them in declaration order. |
/// | `#[index]` | A secondary index on the field. It is built when a query first needs it. |
/// | `#[index(unique)]` | A unique index: a second row with the same value is rejected. |
/// | `#[index(text)]` | A full-text index, for `matches`. |
/// | `#[collection(index(city, address.zip))]` | An index on several or nested fields. Likewise `unique(tenant, email)` and `text(address.note)`. |
/// | `#[collection(before_write = User::check)]` | A `fn(&mut User) -> Result<(), E>` that normalizes or rejects each row before it is written. |
/// | `#[collection(version = 2, from = UserV1)]` | Rows of the previous version are read as `UserV1`, then converted with `From` or `TryFrom`. |
///
/// # Fields in queries
///
/// Queries use a field's Rust name; the row is stored under its serde name. Fields that serde skips or flattens cannot be queried.
///
/// A struct without `#[key]` can be nested in a row: if `Address` derives `Collection`, a condition can use `u.address.city`.
#[proc_macro_derive(Collection, attributes(collection, key, index))]
pub fn collection(input: TokenStream) -> TokenStream {
    let input = syn::parse_macro_input!(input as syn::DeriveInput);
    expand::expand(&input)
        .unwrap_or_else(syn::Error::into_compile_error)
        .into()
}
