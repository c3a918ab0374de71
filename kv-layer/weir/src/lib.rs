//! A database whose tables are compacted Kafka topics. Embed it in your program, or connect to a Weir broker: the API is the same.
//!
//! ```
//! # tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(async {
//! let db = weir::Weir::memory()?;
//! let sessions = db.kv("sessions");
//! sessions.put("7", "ana").await?;
//! assert_eq!(sessions.get("7").await?.as_deref(), Some(&b"ana"[..]));
//! # Ok::<_, weir::Error>(()) }).unwrap();
//! ```
//!
//! # Opening a database
//!
//! | constructor | database | Cargo feature |
//! |---|---|---|
//! | [`Weir::open`] | embedded, in a directory; after the program exits, `weir serve` can serve it to Kafka clients | `embedded` |
//! | [`Weir::memory`] | embedded, in memory, for tests | `embedded` |
//! | [`Weir::connect`] | the tables of a broker or cluster | `client` |
//!
//! Both features are on by default, as is `text`, which adds full-text indexes to an embedded database.
//!
//! # Where to start
//!
//! - [`Kv`] is a table of byte strings. A [`Collection`](struct@Collection) is a table of structs, declared with
//!   [`#[derive(Collection)]`](macro@Collection).
//! - [`Query`] filters, sorts, pages and aggregates rows, using secondary indexes.
//! - [`Weir::transaction`] runs serializable transactions over any tables.
//! - [`Changes`] streams the changes of a table, and [`Reader`] reads from a follower or at a point in time.
//!
//! By default, an acknowledged write is on disk. The crate runs its own threads, so its futures work on any executor.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

/// Compiles the manual's examples as doctests.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/tables/rust.md")]
struct Manual;

#[cfg(doctest)]
#[doc = include_str!("../../../docs/tables/transactions.md")]
struct Transactions;

#[cfg(doctest)]
#[doc = include_str!("../../../docs/tables/rust-queries.md")]
struct Queries;

#[cfg(doctest)]
#[doc = include_str!("../../../docs/tables/point-in-time-reads.md")]
struct Past;

#[cfg(doctest)]
#[doc = include_str!("../../../docs/tables/watches.md")]
struct Watches;

#[cfg(doctest)]
#[doc = include_str!("../../../docs/tables/schema-evolution.md")]
struct Types;

#[cfg(doctest)]
#[doc = include_str!("../../../docs/tables/full-text-search.md")]
struct FullText;

mod backend;
mod background;
mod changes;
mod collection;
mod db;
mod declared_indexes;
#[cfg(feature = "embedded")]
mod embedded;
mod kv;
mod reader;
#[cfg(feature = "client")]
mod remote;
mod transaction;

pub use changes::{KvChanges, Resume, WatchCursor};
pub use collection::*;
pub use db::Weir;
pub use kv::{Kv, Scan};
pub use model::AsOf;
pub use model::{Change as KvChange, Cursor, Entry, Error, KvRow, Page, Result, Revision};
pub use reader::{KvReader, Reader};
pub use transaction::{CollectionIn, KvIn, Savepoint, Transaction};
