//! The data model of Weir's tables, shared by the engine, the protocol gateways and the clients: rows and revisions, keys and
//! partitioning, conditions and queries, sort order, watch events, and errors. This crate does no I/O.

#![forbid(unsafe_code)]

/// Returns an [`Error::Invalid`] with a formatted message.
macro_rules! bail {
    ($($message:tt)+) => { return Err($crate::Error::invalid(format!($($message)+))) };
}

mod aggregate;
pub mod columns;
mod condition;
mod cursor;
pub mod encode;
mod error;
mod error_json;
mod full_text;
mod index;
pub mod instant;
pub mod json;
mod key;
mod key_fields;
mod merge_patch;
mod order;
mod partitioner;
mod projection;
mod query;
mod rank;
mod read_mode;
mod revision;
mod row;
mod row_json;
mod skip_reason;
pub mod text_encoding;
mod typed;
pub mod unavailable;
mod watch;
mod watch_filter;
mod watch_group;

pub use aggregate::{Groups, Measure, Sample, Summary};
pub use condition::{Condition, FieldPath, Filter, Found, Number, Pattern, Picker, Test, Value};
pub use cursor::Cursor;
pub use error::{Error, Result};
pub use full_text::{Counts, Relevance, SearchTerms, TermStatistics, WORDS_VERSION, Weights, Words, each_word};
pub use index::{Index, Lookup};
pub use key::{KEY_LIMIT, KeyFormat};
pub use key_fields::{AsStored, KeyFields, by_key_at_last};
pub use merge_patch::{merge, with_unknown};
pub use order::Order;
pub use partitioner::KeyPartitioner;
pub use projection::{Column, RawFields, Select};
pub use query::{Find, Matcher, Page, PredicateRead, QuerySnapshot, Shape};
pub use rank::{Rank, Ranking};
pub use read_mode::{AsOf, Reading};
pub use revision::{NotARevision, Revision};
pub use row::{Commit, End, Entry, KvRow, Precondition, RowWrite, Values, sum, time};
pub use row_json::{JsonRow, WatchEvent};
pub use skip_reason::{MIN_EXPIRY_MS, SkipReason, expiry_of_header};
pub use watch::{Change, From, WatchPlace};
pub use watch_filter::WatchFilter;
pub use watch_group::check_group;
