//! What tables are made of, for the engine, its clients and every door: rows and their revisions, keys and where
//! they lie, searches, conditions and their text, the order of values, what watchers are told, errors. Nothing here reads or writes anything.

#![forbid(unsafe_code)]

mod column;
mod condition;
mod cursor;
pub mod encode;
mod error;
mod error_json;
mod group;
mod index;
mod key;
mod key_fields;
mod merge;
mod order;
mod place;
mod rank;
mod reading;
mod revision;
mod row;
mod row_json;
mod search;
mod sieve;
mod skip;
mod summary;
mod watch;
mod words;

pub use column::{Column, RawFields, Select};
pub use condition::{Condition, FieldPath, Filter, Found, Number, Picker, Test, Value};
pub use cursor::Cursor;
pub use error::{Error, Result};
pub use group::check_group;
pub use index::{Index, Lookup};
pub use key::{KEY_LIMIT, KeyFormat};
pub use key_fields::{AsStored, KeyFields, by_key_at_last};
pub use merge::{merge, with_unknown};
pub use order::Order;
pub use place::{KeyPartitioner, Partitioner};
pub use rank::{Rank, Ranking};
pub use reading::{AsOf, Reading};
pub use revision::{NotARevision, Revision};
pub use row::{Commit, End, Entry, KvRow, Precondition, RowWrite, Values, sum, time};
pub use row_json::{JsonRow, WatchEvent};
pub use search::{Find, Matcher, Page, Searched, Seen, Shape};
pub use sieve::Sieve;
pub use skip::{MIN_EXPIRY_MS, SkipReason, expiry_of_header};
pub use summary::{Groups, Measure, Sample, Summary};
pub use watch::{Change, From, WatchPlace};
pub use words::{Census, Counts, Relevance, Sought, WORDS_VERSION, Weights, Words, each_word};
