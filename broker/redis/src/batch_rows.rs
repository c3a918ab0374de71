//! The rows of a table as one batch of commands sees them.

use std::collections::{HashMap, HashSet};
use std::time::Instant;

use bytes::Bytes;
use tables::{BatchPause, CommandBatch, Keys, Row};

use crate::collection::Collection;
use crate::commands::OnRows;
use crate::layout;
use crate::lua::{Deadline, SCRIPT_TIMED_OUT, Scripts};
use crate::memory::Charge;
use crate::reply::Replies;
use crate::rows::{CANNOT_LIST_KEYS, Done, Halt, Read, Rows};
use crate::staging::{self, Staged};
use crate::subscriptions::{Message, Subscriptions};
use crate::write_buffer::{BufferedWrite, WriteBuffer};

/// Deferrable cleanup is added to a batch only while it writes fewer bytes than this.
const INLINE_CLEANUP_BYTES: usize = 128 << 10;
/// Maximum total size of the messages that one batch publishes.
const MAX_PUBLISHED_BYTES: usize = 16 << 20;
const MESSAGE_OVERHEAD: usize = 64;
/// Maximum total size of the keys that a script or transaction reads. They are kept until the commit, outside Lua's
/// memory.
const MAX_READ_KEY_BYTES: usize = 48 << 20;
const TOO_MANY_KEYS: &str = "ERR a script or transaction can read at most 48 MiB of keys";

/// The memory that a batch takes for each key that it has read or pinned, in addition to the key.
const READ_OVERHEAD: usize = 128;

/// Limits of the rows that an inline script remembers. They are searched linearly.
const MAX_REMEMBERED_ROWS: usize = 48;
const MAX_REMEMBERED_VALUE_BYTES: usize = 4 << 10;

/// A larger batch writes its collections' records ahead, in separate batches: see [`staging`]. The margin is for head
/// and owner records.
const STAGING_THRESHOLD_BYTES: usize = tables::MAX_BYTES_TOGETHER - (512 << 10);
/// Maximum bytes that a command, script or transaction writes. They stay in memory until the commit.
const MAX_BUFFERED: usize = 1 << 30;
const TOO_LARGE: &str =
    "ERR a command, script or transaction can write at most 1 GiB, counting 160 bytes more for each element";

/// `(cursor, count)`: lists the keys of about `count` committed records, starting at `cursor`. May block.
pub type ListKeys<'t> = &'t dyn Fn(u64, usize) -> Result<Keys, Halt>;

/// Side effects that the caller must apply when it commits the batch.
#[derive(Debug, Default)]
pub struct Effects {
    /// The keys of the collection head records that were written or deleted.
    pub heads: Vec<Bytes>,
    /// Published Pub/Sub messages.
    pub messages: Vec<Message>,
    /// Records to write before the batch. If there are any, no further command can join the batch.
    pub staged: Staged,
}

/// The rows of a table, read and written through one optimistic transaction.
pub struct BatchRows<'t> {
    /// The underlying optimistic transaction.
    pub turn: &'t mut CommandBatch,
    /// The side effects of the commands so far.
    pub effects: Effects,
    /// Whether the caller writes [`Effects::staged`].
    pub can_stage: bool,
    /// Lists the table's committed keys. `None` if the thread must not block.
    pub list_keys: Option<ListKeys<'t>>,
    /// See [`Rows::is_inline`].
    pub is_inline: bool,
    buffer: WriteBuffer,
    table: &'t str,
    subscriptions: &'t Subscriptions,
    scripts: &'t Scripts,
    /// Whether every read joins the read set, as in a script or transaction.
    tracks_all_reads: bool,
    /// Keys already in the read set, with their rows' offsets. Avoids duplicate entries in scripts and transactions.
    read_set: HashMap<Bytes, Option<i64>>,
    /// Rows of the read set that the running inline script need not look up again. Its writes in `buffer` hide them.
    remembered: Vec<(Bytes, Option<Row>)>,
    /// The table's marker record, cached once it is in the read set.
    marker: Option<Option<Row>>,
    published_bytes: usize,
    read_key_bytes: usize,
    /// Memory used by the keys that the current atomic unit has read.
    read_memory: usize,
    charge: Charge,
    deadline: Option<Deadline>,
    started: Instant,
}

impl<'t> BatchRows<'t> {
    /// Wraps a batch on `table`.
    pub fn new(
        batch: &'t mut CommandBatch,
        table: &'t str,
        subscriptions: &'t Subscriptions,
        scripts: &'t Scripts,
    ) -> Self {
        BatchRows {
            turn: batch,
            effects: Effects::default(),
            can_stage: false,
            list_keys: None,
            is_inline: false,
            buffer: WriteBuffer::default(),
            table,
            subscriptions,
            scripts,
            tracks_all_reads: false,
            read_set: HashMap::new(),
            remembered: Vec::new(),
            marker: None,
            published_bytes: 0,
            read_key_bytes: 0,
            read_memory: 0,
            charge: Charge::default(),
            deadline: None,
            started: Instant::now(),
        }
    }

    /// Runs a read-only command whose arguments are all keys. It sees a consistent snapshot if they are in one
    /// partition.
    pub fn read_atomically(&mut self, handler: OnRows, args: &[Bytes], out: &mut Replies) -> Done {
        // Each key can have a string record and a collection head.
        let _pinned = Charge::of(2 * args.len() * READ_OVERHEAD)?;
        let done = self
            .pin_key_records(&args[1..])
            .and_then(|()| self.attempt(handler, args, out));
        self.turn.unpin();
        done
    }

    /// Runs `work` as an atomic unit: if it fails, its writes are rolled back. The writes enter the batch when the
    /// outermost unit ends.
    pub fn atomically(&mut self, work: impl FnOnce(&mut Self) -> Done) -> Done {
        let (mark, messages) = (self.turn.mark(), self.effects.messages.len());
        if self.buffer.savepoint_depth() == 0 {
            self.read_memory = 0;
        }
        self.buffer.begin_savepoint();
        let done = match (work(self), self.buffer.savepoint_depth()) {
            (Ok(()), 1) => self.flush(),
            (Ok(()), _) => {
                self.buffer.release_savepoint();
                return Ok(());
            }
            (failed, _) => failed,
        };
        self.buffer.roll_back();
        if let Err(halt) = &done {
            match halt {
                // Undo the writes but keep the read set, because the error reply depends on what was read.
                Halt::Error(_) => self.turn.unwrite(mark),
                Halt::Pause(_) => {
                    self.turn.back_to(mark);
                    self.read_set.clear();
                }
            }
            self.marker = None;
            self.effects.messages.truncate(messages);
        }
        done
    }

    /// Moves the buffered writes into the batch, and stages what does not fit.
    fn flush(&mut self) -> Done {
        if self.buffer.bytes() == 0 {
            return Ok(());
        }
        let (writes, staged) = match self.can_stage && self.turn.bytes() + self.buffer.bytes() > STAGING_THRESHOLD_BYTES
        {
            true => self.stage_collections()?,
            false => (self.buffer.drain(), Staged::default()),
        };
        for (key, write) in writes {
            self.turn.write(&key, write.value, write.expires_ms)?;
        }
        let owners = staged
            .owners
            .iter()
            .map(|(key, head)| BufferedWrite::size_of(key, head));
        if self.turn.bytes() + owners.sum::<usize>() > tables::MAX_BYTES_TOGETHER {
            return Err(Halt::Pause(BatchPause::Full));
        }
        (self.marker, self.effects.staged) = (None, staged);
        Ok(())
    }

    /// Splits the buffered writes into those that stay in this batch and those that are staged. Only a new collection
    /// can be staged, so existing ones with too many changes are first copied to a new id.
    fn stage_collections(&mut self) -> Result<(Vec<(Bytes, BufferedWrite)>, Staged), Halt> {
        let (mut unstaged, mut existing) = (self.turn.bytes() + self.buffer.bytes(), Vec::new());
        for (id, size) in staging::bytes_per_collection(&self.buffer) {
            match self.read_untracked(&layout::owner_record_key(&id))? {
                Some(_) => existing.push((id, size)),
                None => unstaged -= size,
            }
        }
        let mut relocated = HashSet::new();
        // Copying is pointless if the writes that cannot be staged exceed the limit on their own: the batch fails
        // anyway.
        let can_fit = unstaged - existing.iter().map(|(_, size)| size).sum::<usize>() <= tables::MAX_BYTES_TOGETHER;
        for (id, size) in &existing {
            if can_fit && unstaged > STAGING_THRESHOLD_BYTES {
                Collection::move_to_new_id(self, id)?;
                relocated.insert(*id);
                unstaged -= size;
            }
        }
        let mut new: HashSet<_> = staging::bytes_per_collection(&self.buffer)
            .into_iter()
            .map(|(id, _)| id)
            .collect();
        existing.iter().for_each(|(id, _)| _ = new.remove(id));
        let mut writes = self.buffer.drain();
        let staged = Staged::take_new_collections(&mut writes, &new, &relocated);
        Ok((writes, staged))
    }

    /// Whether a write to `key` goes through the write buffer. A single command's string write bypasses it: that is the
    /// common case, and buffering gains nothing.
    fn uses_write_buffer(&self, key: &[u8]) -> bool {
        let is_of_collection = || self.escapes() && (layout::is_head(key) || layout::part_of(key).is_some());
        self.buffer.savepoint_depth() > 0 && (self.tracks_all_reads || is_of_collection()) && self.is_in_one_piece()
    }

    fn buffered_row(&self, key: &Bytes, write: &BufferedWrite) -> Option<Row> {
        let has_expired = write.expires_ms.is_some_and(|expires_ms| expires_ms <= self.now_ms());
        write.value.clone().filter(|_| !has_expired).map(|value| Row {
            key: key.clone(),
            value,
            offset: i64::MAX,
            ends_ms: write.expires_ms,
        })
    }

    /// Pins every record that a lookup of these keys can read.
    fn pin_key_records(&mut self, keys: &[Bytes]) -> Done {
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

    fn update_memory_charge(&self) -> Done {
        self.charge
            .resize(self.read_memory + self.buffer.bytes() + self.turn.bytes())
    }

    fn read_untracked(&mut self, key: &Bytes) -> Result<Option<Row>, Halt> {
        let mark = self.turn.mark();
        let row = self.turn.get_to_write(key)?;
        self.turn.back_to(mark);
        Ok(row)
    }

    fn read_tracked(&mut self, key: &Bytes) -> Result<Option<Row>, Halt> {
        if let Some((_, row)) = self.remembered.iter().rfind(|(known, _)| known == key) {
            return Ok(row.clone());
        }
        let offset = |row: &Option<Row>| row.as_ref().map(|row| row.offset);
        if let Some(known) = self.read_set.get(key).copied() {
            let row = self.read_untracked(key)?;
            if offset(&row) == known {
                return Ok(row);
            }
        }
        if self.tracks_all_reads {
            self.read_key_bytes += key.len();
            if self.read_key_bytes > MAX_READ_KEY_BYTES {
                return Err(TOO_MANY_KEYS.into());
            }
        }
        self.read_memory += key.len() + READ_OVERHEAD;
        self.update_memory_charge()?;
        let row = self.turn.get_to_write(key)?;
        let fits = self.remembered.len() < MAX_REMEMBERED_ROWS
            && row
                .as_ref()
                .is_none_or(|row| row.value.len() <= MAX_REMEMBERED_VALUE_BYTES);
        if self.is_inline && self.is_in_script() && fits && self.uses_write_buffer(key) {
            self.remembered.push((key.clone(), row.clone()));
        } else if self.tracks_all_reads {
            self.read_set.insert(key.clone(), offset(&row));
        }
        Ok(row)
    }
}

impl Rows for BatchRows<'_> {
    fn read(&mut self, key: &Bytes, how: Read) -> Result<Option<Row>, Halt> {
        if self.deadline.is_some_and(Deadline::has_passed) {
            return Err(SCRIPT_TIMED_OUT.into());
        }
        if let Some(write) = self.buffer.get(key) {
            return Ok(self.buffered_row(key, write));
        }
        let is_mark = *key == layout::MARK && self.escapes();
        match (how, &self.marker) {
            _ if self.turn.is_pinned() => Ok(self.turn.get(key)?),
            (_, Some(mark)) if is_mark => Ok(mark.clone()),
            (Read::Dependent, _) => self.read_untracked(key),
            (Read::Returned, _) if !self.tracks_all_reads => Ok(self.turn.get(key)?),
            _ if is_mark => Ok(self.marker.insert(self.turn.get_to_write(key)?).clone()),
            _ => self.read_tracked(key),
        }
    }

    fn put(&mut self, key: &Bytes, value: Option<Bytes>, expires_ms: Option<i64>) -> Done {
        if *key == layout::MARK {
            self.marker = None;
        }
        if layout::is_head(key) {
            self.effects.heads.push(key.clone());
        }
        if !self.uses_write_buffer(key) {
            self.turn.write(key, value, expires_ms)?;
            return self.update_memory_charge();
        }
        // Validates the write now, so that an error is attributed to the right command.
        let mark = self.turn.mark();
        self.turn.write(key, value.clone(), expires_ms)?;
        self.turn.back_to(mark);
        // A key that is created and deleted again must appear in the log, where `WATCH` looks for it.
        if value.is_none()
            && layout::part_of(key).is_none()
            && let Some(created) = self.buffer.get(key).filter(|it| it.value.is_some()).cloned()
            && self.read_untracked(key)?.is_none()
        {
            self.turn.write(key, created.value, created.expires_ms)?;
        }
        self.buffer.put(key, value, expires_ms);
        match self.buffer.bytes() > MAX_BUFFERED {
            true => Err(TOO_LARGE.into()),
            false => self.update_memory_charge(),
        }
    }

    fn now_ms(&self) -> i64 {
        self.turn.now_ms()
    }

    fn began(&self) -> Instant {
        self.started
    }

    fn escapes(&self) -> bool {
        self.turn.is_of_bytes()
    }

    fn is_in_one_piece(&self) -> bool {
        self.turn.is_in_one_piece()
    }

    fn has_room(&self) -> bool {
        self.turn.bytes() + self.buffer.bytes() < INLINE_CLEANUP_BYTES
    }

    fn attempt(&mut self, handler: OnRows, args: &[Bytes], out: &mut Replies) -> Done {
        let begin = out.len();
        let done = self.atomically(|rows| handler(rows, args, out).and_then(|()| out.check_length(begin)));
        done.inspect_err(|_| out.truncate(begin))
    }

    fn hold_still(&mut self, holds: bool) -> bool {
        std::mem::replace(&mut self.tracks_all_reads, holds)
    }

    fn set_deadline(&mut self, deadline: Option<Deadline>) {
        self.deadline = deadline;
        self.remembered.clear();
    }

    fn publish(&mut self, channel: &Bytes, message: &Bytes) -> Result<usize, Halt> {
        self.published_bytes += channel.len() + message.len() + MESSAGE_OVERHEAD;
        if self.published_bytes > MAX_PUBLISHED_BYTES {
            return Err(Halt::Pause(BatchPause::Full));
        }
        self.effects.messages.push(Message::new(channel, message));
        Ok(self.subscriptions.subscriber_count(self.table, channel))
    }

    fn scripts(&self) -> &Scripts {
        self.scripts
    }

    fn is_in_script(&self) -> bool {
        self.deadline.is_some()
    }

    fn is_inline(&self) -> bool {
        self.is_inline
    }

    fn keys(&mut self, cursor: u64, count: usize) -> Result<Keys, Halt> {
        if self.deadline.is_some_and(Deadline::has_passed) {
            return Err(SCRIPT_TIMED_OUT.into());
        }
        // With several partitions, writes bypass the buffer, so a script or transaction would not see its own keys.
        let list = self
            .list_keys
            .filter(|_| self.is_in_one_piece() || !self.tracks_all_reads);
        let mut page = list.ok_or(CANNOT_LIST_KEYS)?(cursor, count)?;
        let exists = |key: &Bytes, write: &BufferedWrite| self.buffered_row(key, write).is_some();
        page.keys
            .retain(|key| self.buffer.get(key).is_none_or(|write| exists(key, write)));
        // The first page also includes the keys created by this batch.
        if cursor == 0 {
            let written = self
                .buffer
                .iter()
                .filter(|(key, write)| layout::part_of(key).is_none() && exists(key, write));
            for key in written.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
                // Offset `i64::MAX` marks a row written by this batch.
                if self.read_untracked(&key)?.is_none_or(|row| row.offset == i64::MAX) {
                    page.keys.push(key);
                }
            }
        }
        Ok(page)
    }
}
