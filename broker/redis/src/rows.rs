//! The interface through which commands read and write a database's rows.

use std::borrow::Cow;
use std::time::Instant;

use bytes::Bytes;
use model::Error;
use tables::{BatchPause, Keys, Row};

use crate::collection::Collection;
use crate::commands::OnRows;
use crate::failure::{is_temporary, not_executed};
use crate::layout::{self, stored};
use crate::lua::{Deadline, Scripts};
use crate::reply::Replies;

pub(crate) const WRONG_TYPE: &str = "WRONGTYPE Operation against a key holding the wrong kind of value";

pub(crate) const CANNOT_LIST_KEYS: &str =
    "ERR in a script or transaction, KEYS, SCAN, DBSIZE and RANDOMKEY require a table with one partition";

/// The result of a command handler.
pub type Done = Result<(), Halt>;

/// Why a command stopped without writing its reply.
#[derive(Debug, PartialEq)]
pub enum Halt {
    /// The command failed, and the client gets this error.
    Error(Cow<'static, str>),
    /// The command must be retried in another batch.
    Pause(BatchPause),
}

impl From<String> for Halt {
    fn from(error: String) -> Self {
        Halt::Error(error.into())
    }
}

impl From<&'static str> for Halt {
    fn from(error: &'static str) -> Self {
        Halt::Error(error.into())
    }
}

impl From<BatchPause> for Halt {
    fn from(pause: BatchPause) -> Self {
        match pause {
            // The whole command, script or transaction is routed again, or fails without effect.
            BatchPause::Refused(ref error) if is_temporary(error) => Halt::Pause(pause),
            BatchPause::Refused(error) => Halt::Error(error_message(&error).into()),
            pause => Halt::Pause(pause),
        }
    }
}

/// Formats a table error as a Redis error message, with its error code. The command must have had no effect.
pub fn error_message(error: &Error) -> String {
    match error {
        Error::Full(_) => format!("OOM {error}"),
        _ if is_temporary(error) => not_executed(error),
        _ => format!("ERR {error}"),
    }
}

/// Whether a read takes part in conflict detection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Read {
    /// A read that is only returned to the client, and need not be consistent with other reads.
    Returned,
    /// A read that joins the read set: the batch is retried if the record changes before the commit.
    Rests,
    /// An untracked read of a record that only changes together with a record in the read set.
    Dependent,
}

/// A database's records, addressed by their keys in the topic.
pub trait Rows {
    /// Reads a record.
    fn read(&mut self, key: &Bytes, mode: Read) -> Result<Option<Row>, Halt>;
    /// Writes a record, or deletes it if `value` is `None`. `expires_ms` is a Unix timestamp.
    fn put(&mut self, key: &Bytes, value: Option<Bytes>, expires_ms: Option<i64>) -> Done;
    /// The current time for expiry, in Unix milliseconds.
    fn now_ms(&self) -> i64;
    /// When the batch started.
    fn began(&self) -> Instant;
    /// Whether keys are escaped, so that internal records can share the table.
    fn escapes(&self) -> bool;
    /// Whether the table has a single partition.
    fn is_in_one_piece(&self) -> bool;
    /// Whether the batch is small enough to take optional cleanup writes.
    fn has_room(&self) -> bool;
    /// Runs a command handler, and rolls back its writes if it fails.
    fn attempt(&mut self, handler: OnRows, args: &[Bytes], out: &mut Replies) -> Done;
    /// Sets whether every read joins the read set. Returns the previous setting.
    fn hold_still(&mut self, holds: bool) -> bool;
    /// Sets or clears a script's deadline. Reads fail after it, because a single command can read for a long time.
    fn set_deadline(&mut self, deadline: Option<Deadline>);
    /// Queues a message for delivery after the commit. Returns the number of subscribers on this node.
    fn publish(&mut self, channel: &Bytes, message: &Bytes) -> Result<usize, Halt>;
    /// The script cache.
    fn scripts(&self) -> &Scripts;
    /// Whether the command was called by a script.
    fn is_in_script(&self) -> bool {
        false
    }
    /// Whether the thread also serves connections. A slow script then stops with [`BatchPause::Full`].
    fn is_inline(&self) -> bool {
        false
    }
    /// Lists the keys of about `count` records from `cursor`, including this batch's writes. The listing is not checked
    /// for conflicts.
    fn keys(&mut self, _cursor: u64, _count: usize) -> Result<Keys, Halt> {
        Err(CANNOT_LIST_KEYS.into())
    }
}

/// The record that holds a Redis key.
pub(crate) enum KeyRecord {
    String(Row),
    /// The head record of a collection.
    Head(Row),
}

impl KeyRecord {
    pub(crate) fn expires_ms(&self) -> Option<i64> {
        let (KeyRecord::String(row) | KeyRecord::Head(row)) = self;
        row.ends_ms
    }
}

/// Access by client-visible key.
impl dyn Rows + '_ {
    /// Whether the table supports collections.
    pub fn takes_collections(&self) -> bool {
        self.escapes() && self.is_in_one_piece()
    }

    /// Whether a collection can exist under this stored key.
    fn may_be_collection(&mut self, stored: &[u8], mode: Read) -> Result<bool, Halt> {
        let fits = stored.len() + 2 <= tables::MAX_KEY_BYTES;
        Ok(fits && self.takes_collections() && self.read(&layout::MARK, mode)?.is_some())
    }

    fn find_stored(&mut self, key: &Bytes, mode: Read) -> Result<Option<KeyRecord>, Halt> {
        if let Some(row) = self.read(key, mode)? {
            return Ok(Some(KeyRecord::String(row)));
        }
        match (self.may_be_collection(key, mode)?, mode) {
            (false, _) => Ok(None),
            // The string and head lookups must be consistent with each other, so both are tracked.
            (true, Read::Returned) => self.find_stored(key, Read::Rests),
            (true, _) => Ok(self.read(&layout::head(key), mode)?.map(KeyRecord::Head)),
        }
    }

    /// Looks up a key of any type.
    pub(crate) fn find(&mut self, key: &Bytes, mode: Read) -> Result<Option<KeyRecord>, Halt> {
        self.find_stored(&stored(key, self.escapes()), mode)
    }

    /// The offset of the latest write to a stored key, which `WATCH` compares.
    pub fn state(&mut self, key: &Bytes) -> Result<Option<i64>, Halt> {
        let found = self.find_stored(key, Read::Rests)?;
        Ok(found.map(|(KeyRecord::String(row) | KeyRecord::Head(row))| row.offset))
    }

    fn read_string(&mut self, key: &Bytes, mode: Read) -> Result<Option<Row>, Halt> {
        match self.find(key, mode)? {
            Some(KeyRecord::String(row)) => Ok(Some(row)),
            Some(KeyRecord::Head(_)) => Err(WRONG_TYPE.into()),
            None => Ok(None),
        }
    }

    /// Reads a string that is only returned to the client.
    pub(crate) fn get(&mut self, key: &Bytes) -> Result<Option<Row>, Halt> {
        self.read_string(key, Read::Returned)
    }

    /// Reads a string that a write depends on, and adds it to the read set.
    pub(crate) fn get_for_update(&mut self, key: &Bytes) -> Result<Option<Row>, Halt> {
        self.read_string(key, Read::Rests)
    }

    /// Replaces a key of any type with a string, or deletes it if `value` is `None`.
    pub(crate) fn write(&mut self, key: &Bytes, value: Option<Bytes>, expires_ms: Option<i64>) -> Done {
        let key = &*stored(key, self.escapes());
        if self.may_be_collection(key, Read::Rests)?
            && let Some(head) = self.read(&layout::head(key), Read::Rests)?
        {
            Collection::delete(self, &head)?;
            if value.is_none() && self.read(key, Read::Rests)?.is_none() {
                return Ok(());
            }
        }
        self.put(key, value, expires_ms)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// An in-memory [`Rows`] with a manual clock.
    #[derive(Default)]
    pub(crate) struct InMemory {
        pub(crate) rows: BTreeMap<Bytes, (Bytes, Option<i64>)>,
        pub(crate) now_ms: i64,
        pub(crate) scripts: Scripts,
        /// The memory charged in this process at the last write.
        pub(crate) charged_bytes: usize,
        pub(crate) is_inline: bool,
        pub(crate) began: Option<Instant>,
    }

    impl Rows for InMemory {
        fn read(&mut self, key: &Bytes, _: Read) -> Result<Option<Row>, Halt> {
            let row = self.rows.get(key).map(|(value, expires_ms)| Row {
                key: key.clone(),
                value: value.clone(),
                offset: 0,
                ends_ms: *expires_ms,
            });
            Ok(row.filter(|row| row.ends_ms.is_none_or(|expires_ms| expires_ms > self.now_ms)))
        }

        fn put(&mut self, key: &Bytes, value: Option<Bytes>, expires_ms: Option<i64>) -> Done {
            self.charged_bytes = crate::memory::USED.load(std::sync::atomic::Ordering::Relaxed);
            match value {
                Some(value) => drop(self.rows.insert(key.clone(), (value, expires_ms))),
                None => drop(self.rows.remove(key)),
            }
            Ok(())
        }

        fn now_ms(&self) -> i64 {
            self.now_ms
        }

        fn began(&self) -> Instant {
            self.began.unwrap_or_else(Instant::now)
        }

        fn is_inline(&self) -> bool {
            self.is_inline
        }

        fn escapes(&self) -> bool {
            true
        }

        fn is_in_one_piece(&self) -> bool {
            true
        }

        fn has_room(&self) -> bool {
            true
        }

        fn attempt(&mut self, handler: OnRows, args: &[Bytes], out: &mut Replies) -> Done {
            let before = self.rows.clone();
            handler(self, args, out).inspect_err(|_| self.rows = before)
        }

        fn hold_still(&mut self, _: bool) -> bool {
            true
        }

        fn set_deadline(&mut self, _: Option<Deadline>) {}

        fn publish(&mut self, _: &Bytes, _: &Bytes) -> Result<usize, Halt> {
            Ok(0)
        }

        fn scripts(&self) -> &Scripts {
            &self.scripts
        }

        fn keys(&mut self, _: u64, _: usize) -> Result<Keys, Halt> {
            let exists = |expires_ms: &Option<i64>| expires_ms.is_none_or(|expires_ms| expires_ms > self.now_ms);
            let rows = self.rows.iter().filter(|(_, (_, expires_ms))| exists(expires_ms));
            let keys = rows.map(|(key, _)| key.clone()).collect();
            Ok(Keys { keys, next: 0 })
        }
    }
}
