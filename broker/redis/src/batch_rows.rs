//! The rows of a table as one batch of commands sees them.

use std::collections::{HashMap, HashSet};
use std::time::Instant;

use bytes::Bytes;
use tables::{BatchPause, CommandBatch, Keys, Row};

use crate::collection::Collection;
use crate::commands::OnRows;
use crate::layout;
use crate::lua::{Deadline, Scripts, TOO_SLOW};
use crate::memory::Charge;
use crate::reply::Replies;
use crate::rows::{CANNOT_LIST, Done, Halt, Read, Rows};
use crate::staging::{self, Staged};
use crate::subscriptions::{Message, Subscriptions};
use crate::write_buffer::{Buffered, WriteBuffer};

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

/// The memory that a batch takes for each key that it has read or pinned, in addition to the key.
const READ_OVERHEAD: usize = 128;

/// A batch that would be larger is staged. The rest is room for heads and owner records.
const MAX_UNSTAGED: usize = tables::MAX_BYTES_TOGETHER - (512 << 10);
/// Bytes that a command, script or transaction writes. They are in memory until the commit.
const MAX_BUFFERED: usize = 1 << 30;
const TOO_LARGE: &str =
    "ERR a command, script or transaction can write at most 1 GiB, counting 160 bytes more for each element";

/// Returns the keys of about so many committed records from a cursor on. It may block.
pub type ListKeys<'t> = &'t dyn Fn(u64, usize) -> Result<Keys, Halt>;

/// What others are to hear of if a turn is done.
#[derive(Debug, Default)]
pub struct Effects {
    /// The keys of heads that were written or deleted.
    pub heads: Vec<Bytes>,
    /// What was published.
    pub messages: Vec<Message>,
    /// What has to be written before the turn. No further command can join it then.
    pub staged: Staged,
}

/// The rows of a table, read and written through one optimistic transaction.
pub struct BatchRows<'t> {
    /// What is done together.
    pub turn: &'t mut CommandBatch,
    /// What comes of it.
    pub effects: Effects,
    /// Whether the caller writes [`Effects::staged`].
    pub can_stage: bool,
    /// See [`Rows::has_level_2`].
    pub has_level_2: bool,
    /// Set if the thread may block.
    pub list_keys: Option<ListKeys<'t>>,
    buffer: WriteBuffer,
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
    /// The memory of the keys that the current unit has read, and its charge including the writes.
    read_memory: usize,
    charge: Charge,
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
            can_stage: false,
            has_level_2: false,
            list_keys: None,
            buffer: WriteBuffer::default(),
            table,
            subscriptions,
            scripts,
            holds_still: false,
            rests_on: HashMap::new(),
            mark: None,
            published: 0,
            read_key_bytes: 0,
            read_memory: 0,
            charge: Charge::default(),
            deadline: None,
            began: Instant::now(),
        }
    }

    /// Runs a read-only command whose arguments are all keys. It sees one state of them if they are in one partition.
    pub fn read_atomically(&mut self, does: OnRows, words: &[Bytes], out: &mut Replies) -> Done {
        // Each key can have a string and a head.
        let _pinned = Charge::of(2 * words.len() * READ_OVERHEAD)?;
        let done = self.pin(&words[1..]).and_then(|()| self.attempt(does, words, out));
        self.turn.unpin();
        done
    }

    /// Runs `work` as a unit: if it fails, nothing of it is written. Its writes enter the batch when the outermost unit ends.
    pub fn atomically(&mut self, work: impl FnOnce(&mut Self) -> Done) -> Done {
        let (mark, messages) = (self.turn.mark(), self.effects.messages.len());
        if self.buffer.depth() == 0 {
            self.read_memory = 0;
        }
        self.buffer.begin();
        let done = match (work(self), self.buffer.depth()) {
            (Ok(()), 1) => self.flush(),
            (Ok(()), _) => {
                self.buffer.release();
                return Ok(());
            }
            (failed, _) => failed,
        };
        self.buffer.roll_back();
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
        }
        done
    }

    /// Moves the buffered writes into the batch, and stages what does not fit.
    fn flush(&mut self) -> Done {
        if self.buffer.bytes() == 0 {
            return Ok(());
        }
        let (writes, staged) = match self.can_stage && self.turn.bytes() + self.buffer.bytes() > MAX_UNSTAGED {
            true => self.stage()?,
            false => (self.buffer.drain(), Staged::default()),
        };
        for (key, write) in writes {
            self.turn.write(&key, write.value, write.ends_ms)?;
        }
        let owners = staged.owners.iter().map(|(key, head)| Buffered::size_of(key, head));
        if self.turn.bytes() + owners.sum::<usize>() > tables::MAX_BYTES_TOGETHER {
            return Err(Halt::Pause(BatchPause::Full));
        }
        (self.mark, self.effects.staged) = (None, staged);
        Ok(())
    }

    /// Only a new collection can be staged, so existing ones with too many changes are copied first.
    fn stage(&mut self) -> Result<(Vec<(Bytes, Buffered)>, Staged), Halt> {
        let (mut unstaged, mut existing) = (self.turn.bytes() + self.buffer.bytes(), Vec::new());
        for (id, size) in staging::sizes(&self.buffer) {
            match self.along(&layout::owner(&id))? {
                Some(_) => existing.push((id, size)),
                None => unstaged -= size,
            }
        }
        let mut relocated = HashSet::new();
        // If the other writes are too many on their own, the batch fails anyway.
        let can_fit = unstaged - existing.iter().map(|(_, size)| size).sum::<usize>() <= tables::MAX_BYTES_TOGETHER;
        for (id, size) in &existing {
            if can_fit && unstaged > MAX_UNSTAGED {
                Collection::relocate(self, id)?;
                relocated.insert(*id);
                unstaged -= size;
            }
        }
        let mut new: HashSet<_> = staging::sizes(&self.buffer).into_iter().map(|(id, _)| id).collect();
        existing.iter().for_each(|(id, _)| _ = new.remove(id));
        let mut writes = self.buffer.drain();
        let staged = Staged::take(&mut writes, &new, &relocated);
        Ok((writes, staged))
    }

    /// Whether a write waits in the buffer. That of a single command's string does not: it is the common case, and gains nothing.
    fn is_buffered(&self, key: &[u8]) -> bool {
        let is_of_collection = || self.escapes() && (layout::is_head(key) || layout::part_of(key).is_some());
        self.buffer.depth() > 0 && (self.holds_still || is_of_collection()) && self.is_in_one_piece()
    }

    fn buffered_row(&self, key: &Bytes, write: &Buffered) -> Option<Row> {
        let has_expired = write.ends_ms.is_some_and(|ends_ms| ends_ms <= self.now_ms());
        write.value.clone().filter(|_| !has_expired).map(|value| Row {
            key: key.clone(),
            value,
            offset: i64::MAX,
            ends_ms: write.ends_ms,
        })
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

    fn charge(&self) -> Done {
        self.charge
            .resize(self.read_memory + self.buffer.bytes() + self.turn.bytes())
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
        self.read_memory += key.len() + READ_OVERHEAD;
        self.charge()?;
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
        if let Some(write) = self.buffer.get(key) {
            return Ok(self.buffered_row(key, write));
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
        if layout::is_head(key) {
            self.effects.heads.push(key.clone());
        }
        if !self.is_buffered(key) {
            self.turn.write(key, value, ends_ms)?;
            return self.charge();
        }
        // The table checks the write now, so that an error is that of the right command.
        let mark = self.turn.mark();
        self.turn.write(key, value.clone(), ends_ms)?;
        self.turn.back_to(mark);
        // A key that is created and deleted again must appear in the log, where `WATCH` looks for it.
        if value.is_none()
            && layout::part_of(key).is_none()
            && let Some(created) = self.buffer.get(key).filter(|it| it.value.is_some()).cloned()
            && self.along(key)?.is_none()
        {
            self.turn.write(key, created.value, created.ends_ms)?;
        }
        self.buffer.put(key, value, ends_ms);
        match self.buffer.bytes() > MAX_BUFFERED {
            true => Err(TOO_LARGE.into()),
            false => self.charge(),
        }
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
        self.turn.bytes() + self.buffer.bytes() < ROOMY
    }

    fn attempt(&mut self, does: OnRows, words: &[Bytes], out: &mut Replies) -> Done {
        let begin = out.len();
        let done = self.atomically(|rows| does(rows, words, out).and_then(|()| out.check_length(begin)));
        done.inspect_err(|_| out.truncate(begin))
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

    fn is_in_script(&self) -> bool {
        self.deadline.is_some()
    }

    fn has_level_2(&self) -> bool {
        self.has_level_2
    }

    fn keys(&mut self, cursor: u64, count: usize) -> Result<Keys, Halt> {
        if self.deadline.is_some_and(Deadline::has_passed) {
            return Err(TOO_SLOW.into());
        }
        // Elsewhere the batch's own writes are not in the buffer.
        let list = self.list_keys.filter(|_| self.is_in_one_piece() || !self.holds_still);
        let mut page = list.ok_or(CANNOT_LIST)?(cursor, count)?;
        let exists = |key: &Bytes, write: &Buffered| self.buffered_row(key, write).is_some();
        page.keys
            .retain(|key| self.buffer.get(key).is_none_or(|write| exists(key, write)));
        // The first page also has the keys that the table lacks so far.
        if cursor == 0 {
            let written = self
                .buffer
                .iter()
                .filter(|(key, write)| layout::part_of(key).is_none() && exists(key, write));
            for key in written.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
                // An offset that is not in the log is that of this batch.
                if self.along(&key)?.is_none_or(|row| row.offset == i64::MAX) {
                    page.keys.push(key);
                }
            }
        }
        Ok(page)
    }
}
