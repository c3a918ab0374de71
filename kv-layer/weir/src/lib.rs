//! A database whose tables are compacted Kafka topics: in the program itself, or at a broker.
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
//! [`Weir::open`] takes a directory, which `weir serve` can serve to Kafka clients when the program has ended; [`Weir::connect`]
//! the address of a broker. An answered write is on the disk. There are threads of its own: any executor can poll the futures.

#![forbid(unsafe_code)]

/// The manual's programs.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/tables/overview.md")]
struct Manual;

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

mod background;
mod changes;
mod collection;
mod db;
#[cfg(feature = "embedded")]
mod embedded;
mod given;
mod kv;
mod reader;
#[cfg(feature = "client")]
mod remote;
mod side;
mod transaction;

pub use changes::{KvChanges, Resume, WatchCursor};
pub use collection::*;
pub use db::Weir;
pub use kv::{Kv, Scan};
pub use model::AsOf;
pub use model::{Change as KvChange, Cursor, Entry, Error, KvRow, Page, Result, Revision};
pub use reader::{KvReader, Reader};
pub use transaction::{CollectionIn, KvIn, Savepoint, Transaction};
