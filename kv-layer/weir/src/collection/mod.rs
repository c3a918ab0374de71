//! Typed collections: the rows of a topic as a Rust struct.
//!
//! [`field`], [`condition`] and [`order`] define the types used in query closures. [`key`], [`stored`] and
//! [`row_decoding`] convert between rows and records. [`table`], [`bulk`], [`query`] and [`stream`] implement the
//! operations; [`select`], [`aggregate`] and [`join`] produce a [`prepared_query`]. [`version`] reads rows of older
//! schema versions, [`upgrade`] rewrites them, and [`cached`] is the row cache.

mod aggregate;
mod bulk;
mod cached;
mod changes;
mod condition;
mod field;
mod join;
mod join_all;
mod key;
mod key_type;
mod order;
mod prepared_query;
mod query;
mod row_decoding;
mod select;
mod selection;
pub(crate) mod stored;
mod stream;
mod table;
mod upgrade;
pub(crate) mod version;

pub use aggregate::Grouped;
pub use cached::Cached;
pub use changes::{Change, Changes};
pub use condition::Where;
pub use field::{Field, Fields, List, Operand};
pub use key::Row;
use key::{KeyField, key_fields};
pub(crate) use key_type::key_format;
pub use order::OrderBy;
pub use prepared_query::{Answer, Answers};
pub use query::Query;
pub(crate) use query::Source;
pub(crate) use row_decoding::typed_condition;
pub use selection::{Plain, Selection};
pub use stream::Stream;
pub use table::{Collection, Stored};
pub use upgrade::Upgrade;

/// The key of a row as text.
pub(crate) fn key_text<T: Row>(key: T::Key<'_>) -> model::Result<Vec<u8>> {
    T::key_of(key).into_key_bytes()
}

/// Derives the row type of a collection.
///
/// ```
/// use serde::{Deserialize, Serialize};
/// use weir::{Collection, Weir};
///
/// #[derive(Collection, Serialize, Deserialize, Debug, PartialEq)]
/// #[collection("users")]
/// struct User {
///     #[key]
///     id: String,
///     age: u32,
///     address: Address,
/// }
///
/// #[derive(Collection, Serialize, Deserialize, Debug, PartialEq)]
/// struct Address {
///     city: String,
/// }
///
/// #[tokio::main]
/// async fn main() -> weir::Result<()> {
///     let users = Weir::memory()?.collection::<User>();
///     let ana = User { id: "ana".into(), age: 31, address: Address { city: "Oslo".into() } };
///     users.put(&ana).await?;
///     assert_eq!(users.find(|u| u.age.gte(18) & u.address.city.eq("Oslo")).await?, [ana]);
///     Ok(())
/// }
/// ```
///
/// A struct without a `#[key]` is not a row type:
///
/// ```compile_fail,E0277
/// # use serde::{Deserialize, Serialize};
/// #[derive(weir::Collection, Serialize, Deserialize)]
/// struct Address {
///     city: String,
/// }
/// let addresses = weir::Weir::memory().unwrap().collection::<Address>();
/// ```
pub use weir_derive::Collection;

/// Items used by the code that `#[derive(Collection)]` generates.
#[doc(hidden)]
pub mod __derive {
    pub use model::{Error, Index, Result, Value};
    pub use serde;

    pub use super::field::Indexed;
    pub use super::key::{Convert, KeyField, KeyText, Tidy};
    pub use super::version::convert;
    pub use super::{Field, Fields, List, Operand, Row};
}
