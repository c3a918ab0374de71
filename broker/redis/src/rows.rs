//! What commands see of a database: its rows, read and written in turn.

use std::borrow::Cow;
use std::time::Instant;

use bytes::Bytes;
use model::Error;
use tables::{BatchPause, Keys, Row};

use crate::collection::Collection;
use crate::commands::OnRows;
use crate::layout::{self, stored};
use crate::lua::{Deadline, Scripts};
use crate::reply::Replies;

pub(crate) const WRONG_TYPE: &str = "WRONGTYPE Operation against a key holding the wrong kind of value";

pub(crate) const CANNOT_LIST: &str =
    "ERR in a script or transaction, KEYS, SCAN, DBSIZE and RANDOMKEY require a table with one partition";

/// What has become of a command.
pub type Done = Result<(), Halt>;

/// Why a command has no answer of its own.
#[derive(Debug, PartialEq)]
pub enum Halt {
    /// It cannot be done: the client is told this.
    Error(Cow<'static, str>),
    /// It is to be tried again when something else was done.
    Pause(BatchPause),
}

impl From<&'static str> for Halt {
    fn from(error: &'static str) -> Self {
        Halt::Error(error.into())
    }
}

impl From<BatchPause> for Halt {
    fn from(pause: BatchPause) -> Self {
        match pause {
            // Another node is to be asked.
            BatchPause::Refused(Error::Elsewhere(_)) => Halt::Pause(pause),
            BatchPause::Refused(error) => Halt::Error(told(&error).into()),
            pause => Halt::Pause(pause),
        }
    }
}

/// An error of the table as clients are told it.
pub fn told(error: &Error) -> String {
    let word = match error {
        Error::Full(_) => "OOM",
        _ => "ERR",
    };
    format!("{word} {error}")
}

/// What a record is read for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Read {
    /// The client is told of it, and of nothing that has to agree with it.
    Told,
    /// All is done again if it has changed when the turn is decided on.
    Rests,
    /// It changes only with one that the turn rests on.
    Along,
}

/// The records of a database, by the keys that they have in the topic.
pub trait Rows {
    /// One of them.
    fn read(&mut self, key: &Bytes, how: Read) -> Result<Option<Row>, Halt>;
    /// Writes one, or deletes it where there is no value. `ends_ms`: when it ends, in milliseconds since 1970.
    fn put(&mut self, key: &Bytes, value: Option<Bytes>, ends_ms: Option<i64>) -> Done;
    /// The time by which rows end, in milliseconds since 1970.
    fn now_ms(&self) -> i64;
    /// When the turn has begun.
    fn began(&self) -> Instant;
    /// Whether keys are written so that other kinds of records can stand beside them.
    fn escapes(&self) -> bool;
    /// Whether all records lie in one partition.
    fn is_in_one_piece(&self) -> bool;
    /// Whether some records more than are needed can be written now.
    fn has_room(&self) -> bool;
    /// Has a command done. Of one that fails nothing stays.
    fn attempt(&mut self, does: OnRows, words: &[Bytes], out: &mut Replies) -> Done;
    /// From now on all that is read has to hold still, or need not any more. Tells what was so before.
    fn hold_still(&mut self, holds: bool) -> bool;
    /// Makes reads fail after the deadline of a script, or no longer. One command can read for a long time.
    fn set_deadline(&mut self, deadline: Option<Deadline>);
    /// Has a message sent once all is written. Tells how many listen on this node.
    fn publish(&mut self, channel: &Bytes, message: &Bytes) -> Result<usize, Halt>;
    /// The scripts that are known.
    fn scripts(&self) -> &Scripts;
    /// Whether the command was called by a script.
    fn is_in_script(&self) -> bool {
        false
    }
    /// Whether all nodes can read what level 2 of `weir.version` adds.
    fn has_level_2(&self) -> bool {
        false
    }
    /// The keys of about `count` records from a cursor on, with the effects of this batch. Nothing is validated at the commit.
    fn keys(&mut self, _cursor: u64, _count: usize) -> Result<Keys, Halt> {
        Err(CANNOT_LIST.into())
    }
}

/// What a key has.
pub(crate) enum Found {
    String(Row),
    /// The head of a collection.
    Head(Row),
}

impl Found {
    pub(crate) fn ends_ms(&self) -> Option<i64> {
        let (Found::String(row) | Found::Head(row)) = self;
        row.ends_ms
    }
}

/// The same by the keys that clients know.
impl dyn Rows + '_ {
    /// Whether there can be collections.
    pub fn takes_collections(&self) -> bool {
        self.escapes() && self.is_in_one_piece()
    }

    /// Whether there may be one with this stored key.
    fn may_have_head(&mut self, stored: &[u8], how: Read) -> Result<bool, Halt> {
        let fits = stored.len() + 2 <= tables::MAX_KEY_BYTES;
        Ok(fits && self.takes_collections() && self.read(&layout::MARK, how)?.is_some())
    }

    fn find_stored(&mut self, key: &Bytes, how: Read) -> Result<Option<Found>, Halt> {
        if let Some(row) = self.read(key, how)? {
            return Ok(Some(Found::String(row)));
        }
        match (self.may_have_head(key, how)?, how) {
            (false, _) => Ok(None),
            // Two records have to be of one moment.
            (true, Read::Told) => self.find_stored(key, Read::Rests),
            (true, _) => Ok(self.read(&layout::head(key), how)?.map(Found::Head)),
        }
    }

    /// What a key has, of whatever type.
    pub(crate) fn find(&mut self, key: &Bytes, how: Read) -> Result<Option<Found>, Halt> {
        self.find_stored(&stored(key, self.escapes()), how)
    }

    /// The offset of the record that was written when a stored key has changed last.
    pub fn state(&mut self, key: &Bytes) -> Result<Option<i64>, Halt> {
        let found = self.find_stored(key, Read::Rests)?;
        Ok(found.map(|(Found::String(row) | Found::Head(row))| row.offset))
    }

    fn string(&mut self, key: &Bytes, how: Read) -> Result<Option<Row>, Halt> {
        match self.find(key, how)? {
            Some(Found::String(row)) => Ok(Some(row)),
            Some(Found::Head(_)) => Err(WRONG_TYPE.into()),
            None => Ok(None),
        }
    }

    /// The string of a key, for the client.
    pub(crate) fn get(&mut self, key: &Bytes) -> Result<Option<Row>, Halt> {
        self.string(key, Read::Told)
    }

    /// The string of a key, on which it depends what is written.
    pub(crate) fn get_to_write(&mut self, key: &Bytes) -> Result<Option<Row>, Halt> {
        self.string(key, Read::Rests)
    }

    /// Gives a key a string in place of whatever it has, or deletes it where there is no value.
    pub(crate) fn write(&mut self, key: &Bytes, value: Option<Bytes>, ends_ms: Option<i64>) -> Done {
        let key = &*stored(key, self.escapes());
        if self.may_have_head(key, Read::Rests)?
            && let Some(head) = self.read(&layout::head(key), Read::Rests)?
        {
            Collection::delete(self, &head)?;
            if value.is_none() && self.read(key, Read::Rests)?.is_none() {
                return Ok(());
            }
        }
        self.put(key, value, ends_ms)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// Rows in memory, and a clock.
    #[derive(Default)]
    pub(crate) struct InMemory {
        pub(crate) rows: BTreeMap<Bytes, (Bytes, Option<i64>)>,
        pub(crate) now_ms: i64,
        pub(crate) scripts: Scripts,
    }

    impl Rows for InMemory {
        fn read(&mut self, key: &Bytes, _: Read) -> Result<Option<Row>, Halt> {
            let row = self.rows.get(key).map(|(value, ends_ms)| Row {
                key: key.clone(),
                value: value.clone(),
                offset: 0,
                ends_ms: *ends_ms,
            });
            Ok(row.filter(|row| row.ends_ms.is_none_or(|ends_ms| ends_ms > self.now_ms)))
        }

        fn put(&mut self, key: &Bytes, value: Option<Bytes>, ends_ms: Option<i64>) -> Done {
            match value {
                Some(value) => drop(self.rows.insert(key.clone(), (value, ends_ms))),
                None => drop(self.rows.remove(key)),
            }
            Ok(())
        }

        fn now_ms(&self) -> i64 {
            self.now_ms
        }

        fn began(&self) -> Instant {
            Instant::now()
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

        fn attempt(&mut self, does: OnRows, words: &[Bytes], out: &mut Replies) -> Done {
            let before = self.rows.clone();
            does(self, words, out).inspect_err(|_| self.rows = before)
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

        fn has_level_2(&self) -> bool {
            true
        }

        fn keys(&mut self, _: u64, _: usize) -> Result<Keys, Halt> {
            let exists = |ends_ms: &Option<i64>| ends_ms.is_none_or(|ends_ms| ends_ms > self.now_ms);
            let rows = self.rows.iter().filter(|(_, (_, ends_ms))| exists(ends_ms));
            let keys = rows.map(|(key, _)| key.clone()).collect();
            Ok(Keys { keys, next: 0 })
        }
    }
}
