//! The connections of a node that wait for pub/sub messages. Channels are per table.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;

use crate::glob::matches;
use crate::memory::Charge;
use crate::reply::Replies;
use crate::rows::Done;

// Released names.
pub use Subscriptions as Hub;

/// Bytes of messages that a connection has not taken, beyond which it has lost them.
const MAX_UNREAD: usize = 32 << 20;
/// Bytes of all that a connection listens to, and of one name.
const MAX_NAMES: usize = 4 << 20;
const LONGEST_NAME: usize = tables::MAX_KEY_BYTES;
/// What a message or a name takes beside its bytes.
const FRAME: usize = 128;
/// Each message's channel is matched with all patterns, in as many steps as both are long, multiplied. So these are the bytes of a
/// channel, and a byte of a pattern counts so many times.
pub(crate) const LONGEST_CHANNEL: usize = 1 << 10;
const PATTERN_WEIGHS: usize = 16;

/// What is listened to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    /// A channel, by its name.
    Channel,
    /// The channels of a pattern.
    Pattern,
    /// A collection, by the key of its head.
    Head,
}

impl Source {
    /// What a name counts for.
    fn weight(self, name: &[u8]) -> usize {
        FRAME + name.len() * if self == Source::Pattern { PATTERN_WEIGHS } else { 1 }
    }
}

/// What is published.
#[derive(Debug, Clone)]
pub struct Message {
    /// Where.
    pub channel: Bytes,
    /// What it says.
    pub text: Bytes,
}

impl Message {
    /// One that keeps no other bytes in memory.
    pub fn new(channel: &[u8], text: &[u8]) -> Self {
        let (channel, text) = (Bytes::copy_from_slice(channel), Bytes::copy_from_slice(text));
        Message { channel, text }
    }
}

#[derive(Default)]
struct Inbox {
    unread: Mutex<Unread>,
    bell: Notify,
}

#[derive(Default)]
struct Unread {
    /// Each with the pattern that it came by.
    messages: Vec<(Option<Bytes>, Message)>,
    bytes: usize,
    charge: Charge,
}

/// Who listens to what in one table. An inbox is known by its address.
type Table = BTreeMap<(Source, Bytes), HashMap<usize, Arc<Inbox>>>;

/// All subscribers of one node.
#[derive(Default)]
pub struct Subscriptions(RwLock<HashMap<String, Table>>);

impl Subscriptions {
    fn each(&self, table: &str, channel: &Bytes, mut visit: impl FnMut(Option<&Bytes>, &Inbox)) {
        let tables = self.0.read();
        let Some(table) = tables.get(table) else { return };
        let named = table.get(&(Source::Channel, channel.clone()));
        named
            .into_iter()
            .flat_map(HashMap::values)
            .for_each(|inbox| visit(None, inbox));
        for ((_, pattern), inboxes) in table.range((Source::Pattern, Bytes::new())..(Source::Head, Bytes::new())) {
            if matches(pattern, channel) {
                inboxes.values().for_each(|inbox| visit(Some(pattern), inbox));
            }
        }
    }

    pub(crate) fn listeners(&self, table: &str, channel: &Bytes) -> usize {
        let mut count = 0;
        self.each(table, channel, |_, _| count += 1);
        count
    }

    /// Gives a message to all that listen.
    pub fn send(&self, table: &str, message: &Message) {
        self.each(table, &message.channel, |pattern, inbox| {
            let mut unread = inbox.unread.lock();
            let bytes = message.channel.len() + message.text.len() + pattern.map_or(0, Bytes::len) + FRAME;
            unread.bytes = unread.bytes.saturating_add(bytes);
            match unread.bytes > MAX_UNREAD || unread.charge.resize(unread.bytes).is_err() {
                true => {
                    *unread = Unread {
                        bytes: usize::MAX,
                        ..Unread::default()
                    }
                }
                false => unread.messages.push((pattern.cloned(), message.clone())),
            }
            inbox.bell.notify_one();
        });
    }

    /// Wakes those that wait for collections with these heads.
    pub fn stir(&self, table: &str, heads: Vec<Bytes>) {
        if heads.is_empty() {
            return;
        }
        let tables = self.0.read();
        let Some(table) = tables.get(table) else { return };
        let waiting = heads.into_iter().filter_map(|head| table.get(&(Source::Head, head)));
        waiting
            .flat_map(HashMap::values)
            .for_each(|inbox| inbox.bell.notify_one());
    }
}

/// What one connection listens to in one table, until this is dropped.
pub struct Listener {
    subscriptions: Arc<Subscriptions>,
    table: String,
    inbox: Arc<Inbox>,
    names: BTreeSet<(Source, Bytes)>,
    bytes: usize,
}

impl Listener {
    /// It listens to nothing yet.
    pub fn new(subscriptions: Arc<Subscriptions>, table: &str) -> Self {
        Listener {
            subscriptions,
            table: table.to_owned(),
            inbox: Arc::default(),
            names: BTreeSet::new(),
            bytes: 0,
        }
    }

    /// The name of its table.
    pub fn table(&self) -> &str {
        &self.table
    }

    /// To how many things it listens.
    pub fn count(&self) -> usize {
        self.names.len()
    }

    /// Those of one sort.
    pub fn names(&self, source: Source) -> Vec<Bytes> {
        let names = self.names.iter().filter(|(of, _)| *of == source);
        names.map(|(_, name)| name.clone()).collect()
    }

    /// Listens to one more.
    pub fn add(&mut self, source: Source, name: &[u8]) -> Done {
        if name.len() > LONGEST_NAME || self.bytes + source.weight(name) > MAX_NAMES {
            return Err(
                "ERR too many or too long names to wait for: the limits are 16 KiB per name, 4 MiB per connection \
                        and 256 KiB of patterns"
                    .into(),
            );
        }
        let named = (source, Bytes::copy_from_slice(name));
        if self.names.insert(named.clone()) {
            self.bytes += source.weight(name);
            let mut tables = self.subscriptions.0.write();
            let inboxes = tables.entry(self.table.clone()).or_default().entry(named).or_default();
            inboxes.insert(Arc::as_ptr(&self.inbox).addr(), self.inbox.clone());
        }
        Ok(())
    }

    /// Listens to one no more.
    pub fn remove(&mut self, source: Source, name: &Bytes) {
        let named = (source, name.clone());
        if !self.names.remove(&named) {
            return;
        }
        self.bytes -= source.weight(name);
        let mut tables = self.subscriptions.0.write();
        let Some(table) = tables.get_mut(&self.table) else {
            return;
        };
        let Some(inboxes) = table.get_mut(&named) else { return };
        inboxes.remove(&Arc::as_ptr(&self.inbox).addr());
        if inboxes.is_empty() {
            table.remove(&named);
        }
        if table.is_empty() {
            tables.remove(&self.table);
        }
    }

    /// Waits until something has happened since the last time.
    pub async fn rung(&self) {
        self.inbox.bell.notified().await;
    }

    /// Writes the messages that have come; whether none was lost.
    pub fn tell(&self, out: &mut Replies) -> bool {
        let unread = std::mem::take(&mut *self.inbox.unread.lock());
        for (pattern, message) in unread.messages {
            out.push(3 + usize::from(pattern.is_some()));
            out.bulk(if pattern.is_some() { b"pmessage" } else { b"message" });
            pattern
                .iter()
                .chain([&message.channel, &message.text])
                .for_each(|word| out.bulk(word));
        }
        unread.bytes <= MAX_UNREAD
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        while let Some((source, name)) = self.names.first().cloned() {
            self.remove(source, &name);
        }
    }
}
