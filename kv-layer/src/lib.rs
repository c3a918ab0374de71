//! Tables over compacted topics: the latest record of each key is a row, a record without a value deletes it.
//!
//! The log is the only truth, and every writer's records count, whoever wrote them. A table keeps in memory where each key's
//! latest record lies ([`Table`]), and checks each write against the newest form of its row ([`Write`]). It waits on the
//! node's threads alone: any executor can poll its futures.

#![forbid(unsafe_code)]

mod across;
mod apply;
mod at_hand;
mod beside_log;
mod block_on;
mod breathe;
mod by_schema;
mod commit;
mod define;
mod ends;
mod files;
mod find;
mod holds;
mod index;
mod kafka;
mod keydir;
mod layout;
mod link;
mod lists;
mod many;
mod memory;
mod office;
mod once;
mod own;
mod past;
mod scan;
mod search;
mod secret;
mod slots;
mod sought;
mod spread;
mod stored;
mod table;
mod tables;
#[cfg(test)]
mod tests;
mod topic;
mod ttl;
mod unique;
mod value_check;
mod walk;
mod watch;
mod window;
mod worker;

pub use across::COMMIT as COMMIT_HEADER;
pub use across::decision::{Decision, Part as DecisionPart};
pub use apply::says_end;
pub use block_on::block_on;
pub use breathe::breathe;
pub use by_schema::{Schemas, Unread};
pub use commit::{Decided, MAX_BYTES_TOGETHER, MAX_KEY_BYTES, OnlyIf, Outcome, RestsOn, Write, skip_reused_offsets};
pub use define::{Definition, Made, check_partitions, check_settings, register_alone};
pub use find::Matches;
pub use keydir::SECRET_LEN;
pub use layout::{Layout, check_change};
pub use memory::Memory;
pub use model::{
    AsStored, Change, Commit, End, Entry, Find, From, KvRow, Matcher, Page, Precondition, RowWrite, Searched, Seen,
    Shape, Values, WatchPlace, sum,
};
pub use once::{Earlier, Once};
pub use scan::Scan;
pub use search::Search;
pub use slots::Keys;
pub use spread::{Lost, Network, Task};
pub use table::{Row, Setup, Table};
pub use tables::{ClosedTable, Controller, ServedAt, Tables};
pub use topic::{
    GivenTo, LedNow, Moment, Rows, Settling, Stats, Topic, Turn, TurnMark, TurnPause, check_together, commit_all,
};
pub use unique::UniqueState;
pub use unique::values::UniqueValues;
pub use value_check::ValueCheck;
pub use walk::Walk;
pub use watch::Watch;

// Released name.
pub use MAX_BYTES_TOGETHER as MOST_BYTES_TOGETHER;
