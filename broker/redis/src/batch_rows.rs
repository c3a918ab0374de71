//! The rows of a table as one batch of commands sees them.

use std::collections::HashMap;
use std::time::Instant;

use bytes::Bytes;
use tables::{BatchPause, CommandBatch, Row};

use crate::commands::OnRows;
use crate::layout;
use crate::lua::{Deadline, Scripts, TOO_SLOW};
use crate::reply::Replies;
use crate::rows::{Done, Halt, Read, Rows};
use crate::subscriptions::{Message, Subscriptions};

// Released names.
pub use BatchRows as OfTurn;

/// A turn that writes fewer bytes has room for what could also be done later.
const ROOMY: usize = 128 << 10;
/// Bytes of the messages of one turn, and what each takes beside its own.
const MAX_PUBLISHED: usize = 16 << 20;
const FRAME: usize = 64;
/// Bytes of the keys that a script or a transaction has read. They are kept until the commit, outside Lua's memory.
const MAX_READ_KEY_BYTES: usize = 48 << 20;
const TOO_MANY_KEYS: &str = "ERR a script or transaction can read at most 48 MiB of keys";

/// What others are to hear of if a turn is done.
#[derive(Debug, Default)]
pub struct Effects {
    /// The keys of heads that were written.
    pub heads: Vec<Bytes>,
    /// What was published.
    pub messages: Vec<Message>,
}

/// The rows of a table, read and written through one optimistic transaction.
pub struct BatchRows<'t> {
    /// What is done together.
    pub turn: &'t mut CommandBatch,
    /// What comes of it.
    pub effects: Effects,
    table: &'t str,
    subscriptions: &'t Subscriptions,
    scripts: &'t Scripts,
    /// All that is read has to hold still when something is written.
    holds_still: bool,
    /// The keys that the turn rests on already, where many commands may come back to them, each with its row's offset.
    rests_on: HashMap<Bytes, Option<i64>>,
    /// The table's mark, once the turn rests on it.
    mark: Option<Option<Row>>,
    published: usize,
    read_key_bytes: usize,
    deadline: Option<Deadline>,
    began: Instant,
}

impl<'t> BatchRows<'t> {
    /// Those of the table with this name.
    pub fn new(
        turn: &'t mut CommandBatch,
        table: &'t str,
        subscriptions: &'t Subscriptions,
        scripts: &'t Scripts,
    ) -> Self {
        BatchRows {
            turn,
            effects: Effects::default(),
            table,
            subscriptions,
            scripts,
            holds_still: false,
            rests_on: HashMap::new(),
            mark: None,
            published: 0,
            read_key_bytes: 0,
            deadline: None,
            began: Instant::now(),
        }
    }

    /// Runs a read-only command whose arguments are all keys. It sees one state of them if they are in one partition.
    pub fn read_atomically(&mut self, does: OnRows, words: &[Bytes], out: &mut Replies) -> Done {
        let done = self.pin(&words[1..]).and_then(|()| self.attempt(does, words, out));
        self.turn.unpin();
        done
    }

    /// Pins every record that a lookup of these keys can read.
    fn pin(&mut self, keys: &[Bytes]) -> Done {
        let escapes = self.escapes();
        let mut records: Vec<Bytes> = keys
            .iter()
            .map(|key| layout::stored(key, escapes).into_owned())
            .collect();
        let takes_collections = escapes && self.is_in_one_piece();
        records.extend(takes_collections.then_some(layout::MARK));
        self.turn.pin(&records)?;
        if takes_collections && self.turn.get(&layout::MARK)?.is_some() {
            let heads: Vec<Bytes> = records[..keys.len()].iter().map(|key| layout::head(key)).collect();
            records.extend(heads.into_iter().filter(|head| head.len() <= tables::MAX_KEY_BYTES));
            self.turn.pin(&records)?;
        }
        Ok(())
    }

    fn along(&mut self, key: &Bytes) -> Result<Option<Row>, Halt> {
        let mark = self.turn.mark();
        let row = self.turn.get_to_write(key)?;
        self.turn.back_to(mark);
        Ok(row)
    }

    fn rest_on(&mut self, key: &Bytes) -> Result<Option<Row>, Halt> {
        let offset = |row: &Option<Row>| row.as_ref().map(|row| row.offset);
        if let Some(known) = self.rests_on.get(key).copied() {
            let row = self.along(key)?;
            if offset(&row) == known {
                return Ok(row);
            }
        }
        if self.holds_still {
            self.read_key_bytes += key.len();
            if self.read_key_bytes > MAX_READ_KEY_BYTES {
                return Err(TOO_MANY_KEYS.into());
            }
        }
        let row = self.turn.get_to_write(key)?;
        if self.holds_still {
            self.rests_on.insert(key.clone(), offset(&row));
        }
        Ok(row)
    }
}

impl Rows for BatchRows<'_> {
    fn read(&mut self, key: &Bytes, how: Read) -> Result<Option<Row>, Halt> {
        if self.deadline.is_some_and(Deadline::has_passed) {
            return Err(TOO_SLOW.into());
        }
        let is_mark = *key == layout::MARK && self.escapes();
        match (how, &self.mark) {
            _ if self.turn.is_pinned() => Ok(self.turn.get(key)?),
            (_, Some(mark)) if is_mark => Ok(mark.clone()),
            (Read::Along, _) => self.along(key),
            (Read::Told, _) if !self.holds_still => Ok(self.turn.get(key)?),
            _ if is_mark => Ok(self.mark.insert(self.turn.get_to_write(key)?).clone()),
            _ => self.rest_on(key),
        }
    }

    fn put(&mut self, key: &Bytes, value: Option<Bytes>, ends_ms: Option<i64>) -> Done {
        if *key == layout::MARK {
            self.mark = None;
        }
        if value.is_some() && layout::is_head(key) {
            self.effects.heads.push(key.clone());
        }
        Ok(self.turn.write(key, value, ends_ms)?)
    }

    fn now_ms(&self) -> i64 {
        self.turn.now_ms()
    }

    fn began(&self) -> Instant {
        self.began
    }

    fn escapes(&self) -> bool {
        self.turn.is_of_bytes()
    }

    fn is_in_one_piece(&self) -> bool {
        self.turn.is_in_one_piece()
    }

    fn has_room(&self) -> bool {
        self.turn.bytes() < ROOMY
    }

    fn attempt(&mut self, does: OnRows, words: &[Bytes], out: &mut Replies) -> Done {
        let (mark, begin, messages) = (self.turn.mark(), out.len(), self.effects.messages.len());
        let done = does(self, words, out).and_then(|()| out.check_length(begin));
        if let Err(halt) = &done {
            match halt {
                // What the failure rests on stays.
                Halt::Error(_) => self.turn.unwrite(mark),
                Halt::Pause(_) => {
                    self.turn.back_to(mark);
                    self.rests_on.clear();
                }
            }
            self.mark = None;
            self.effects.messages.truncate(messages);
            out.truncate(begin);
        }
        done
    }

    fn hold_still(&mut self, holds: bool) -> bool {
        std::mem::replace(&mut self.holds_still, holds)
    }

    fn set_deadline(&mut self, deadline: Option<Deadline>) {
        self.deadline = deadline;
    }

    fn publish(&mut self, channel: &Bytes, message: &Bytes) -> Result<usize, Halt> {
        self.published += channel.len() + message.len() + FRAME;
        if self.published > MAX_PUBLISHED {
            return Err(Halt::Pause(BatchPause::Full));
        }
        self.effects.messages.push(Message::new(channel, message));
        Ok(self.subscriptions.listeners(self.table, channel))
    }

    fn scripts(&self) -> &Scripts {
        self.scripts
    }
}
