//! A node's Pub/Sub subscriptions. Channels are scoped to a table.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;

use crate::glob::matches;
use crate::memory::Charge;
use crate::reply::Replies;
use crate::rows::Done;

/// A subscriber whose backlog exceeds this size loses its messages.
const MAX_UNREAD_BYTES: usize = 32 << 20;
/// Limit on the total [`Source::charged_bytes`] of one connection's subscriptions.
const MAX_SUBSCRIBED_BYTES: usize = 4 << 20;
const MAX_NAME_BYTES: usize = tables::MAX_KEY_BYTES;
/// Bytes charged per message or subscription in addition to its length.
const ENTRY_OVERHEAD: usize = 128;
/// Each published channel is matched against every pattern, in O(channel × pattern) time. So channel names are kept
/// short, and each pattern byte is charged [`PATTERN_WEIGHT`] times.
pub(crate) const MAX_CHANNEL_BYTES: usize = 1 << 10;
const PATTERN_WEIGHT: usize = 16;

/// The kind of a subscription.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    /// A channel, by its name.
    Channel,
    /// All channels that match a glob pattern.
    Pattern,
}

impl Source {
    /// The bytes that a subscription counts against the connection's limit.
    fn charged_bytes(self, name: &[u8]) -> usize {
        ENTRY_OVERHEAD + name.len() * if self == Source::Pattern { PATTERN_WEIGHT } else { 1 }
    }
}

/// A published message.
#[derive(Debug, Clone)]
pub struct Message {
    /// The channel name.
    pub channel: Bytes,
    /// The payload.
    pub text: Bytes,
}

impl Message {
    /// Copies its arguments, so that the message does not keep the read buffer alive.
    pub fn new(channel: &[u8], text: &[u8]) -> Self {
        let (channel, text) = (Bytes::copy_from_slice(channel), Bytes::copy_from_slice(text));
        Message { channel, text }
    }
}

#[derive(Default)]
struct Inbox {
    unread: Mutex<UnreadMessages>,
    notify: Notify,
}

/// A subscriber's backlog. It counts against the memory budget until it is dropped.
#[derive(Default)]
pub struct UnreadMessages {
    /// Each message with the pattern that it matched, if any.
    messages: VecDeque<(Option<Bytes>, Message)>,
    bytes: usize,
    charge: Charge,
}

/// The subscribers of one table, by subscription. Inboxes are keyed by their address.
type TableSubscribers = BTreeMap<(Source, Bytes), HashMap<usize, Arc<Inbox>>>;

/// All subscribers of one node.
#[derive(Default)]
pub struct Subscriptions(RwLock<HashMap<String, TableSubscribers>>);

impl Subscriptions {
    fn for_each_subscriber(&self, table: &str, channel: &Bytes, mut visit: impl FnMut(Option<&Bytes>, &Inbox)) {
        let tables = self.0.read();
        let Some(table) = tables.get(table) else { return };
        let named = table.get(&(Source::Channel, channel.clone()));
        named
            .into_iter()
            .flat_map(HashMap::values)
            .for_each(|inbox| visit(None, inbox));
        for ((_, pattern), inboxes) in table.range((Source::Pattern, Bytes::new())..) {
            if matches(pattern, channel) {
                inboxes.values().for_each(|inbox| visit(Some(pattern), inbox));
            }
        }
    }

    pub(crate) fn subscriber_count(&self, table: &str, channel: &Bytes) -> usize {
        let mut count = 0;
        self.for_each_subscriber(table, channel, |_, _| count += 1);
        count
    }

    /// The subscribers of a channel, without those of patterns.
    pub(crate) fn count_by_name(&self, table: &str, channel: &Bytes) -> usize {
        let (tables, named) = (self.0.read(), (Source::Channel, channel.clone()));
        tables.get(table).and_then(|it| it.get(&named)).map_or(0, HashMap::len)
    }

    /// The channels or patterns that have a subscriber.
    pub(crate) fn names(&self, table: &str, source: Source) -> Vec<Bytes> {
        let tables = self.0.read();
        let names = tables.get(table).into_iter().flat_map(BTreeMap::keys);
        names
            .filter(|(of, _)| *of == source)
            .map(|(_, name)| name.clone())
            .collect()
    }

    /// Delivers a message to all matching subscribers.
    pub fn send(&self, table: &str, message: &Message) {
        self.for_each_subscriber(table, &message.channel, |pattern, inbox| {
            let mut unread = inbox.unread.lock();
            let bytes = message.channel.len() + message.text.len() + pattern.map_or(0, Bytes::len) + ENTRY_OVERHEAD;
            unread.bytes = unread.bytes.saturating_add(bytes);
            match unread.bytes > MAX_UNREAD_BYTES || unread.charge.resize(unread.bytes).is_err() {
                true => {
                    *unread = UnreadMessages {
                        bytes: usize::MAX,
                        ..UnreadMessages::default()
                    }
                }
                false => unread.messages.push_back((pattern.cloned(), message.clone())),
            }
            inbox.notify.notify_one();
        });
    }
}

/// One connection's subscriptions in one table. Dropping it unsubscribes from all.
pub struct Listener {
    subscriptions: Arc<Subscriptions>,
    table: String,
    inbox: Arc<Inbox>,
    names: BTreeSet<(Source, Bytes)>,
    bytes: usize,
}

impl Listener {
    /// Creates a subscriber without subscriptions.
    pub fn new(subscriptions: Arc<Subscriptions>, table: &str) -> Self {
        Listener {
            subscriptions,
            table: table.to_owned(),
            inbox: Arc::default(),
            names: BTreeSet::new(),
            bytes: 0,
        }
    }

    /// The table that the subscriptions are scoped to.
    pub fn table(&self) -> &str {
        &self.table
    }

    /// The number of subscriptions.
    pub fn count(&self) -> usize {
        self.names.len()
    }

    /// The numbers of channels and of patterns.
    pub fn counts(&self) -> (usize, usize) {
        let patterns = self.names.range((Source::Pattern, Bytes::new())..).count();
        (self.count() - patterns, patterns)
    }

    /// The subscribed names of one kind.
    pub fn names(&self, source: Source) -> Vec<Bytes> {
        let names = self.names.iter().filter(|(of, _)| *of == source);
        names.map(|(_, name)| name.clone()).collect()
    }

    /// Adds a subscription.
    pub fn add(&mut self, source: Source, name: &[u8]) -> Done {
        if name.len() > MAX_NAME_BYTES || self.bytes + source.charged_bytes(name) > MAX_SUBSCRIBED_BYTES {
            return Err(
                "ERR too many or too long names to wait for: the limits are 16 KiB per name, 4 MiB per connection \
                        and 256 KiB of patterns"
                    .into(),
            );
        }
        let named = (source, Bytes::copy_from_slice(name));
        if self.names.insert(named.clone()) {
            self.bytes += source.charged_bytes(name);
            let mut tables = self.subscriptions.0.write();
            let inboxes = tables.entry(self.table.clone()).or_default().entry(named).or_default();
            inboxes.insert(Arc::as_ptr(&self.inbox).addr(), self.inbox.clone());
        }
        Ok(())
    }

    /// Removes a subscription.
    pub fn remove(&mut self, source: Source, name: &Bytes) {
        let named = (source, name.clone());
        if !self.names.remove(&named) {
            return;
        }
        self.bytes -= source.charged_bytes(name);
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

    /// Waits for a message or wake-up that arrived after the previous call.
    pub async fn notified(&self) {
        self.inbox.notify.notified().await;
    }

    /// Takes the pending messages. Returns `None` if messages were lost to an overflow.
    pub fn take_unread(&self) -> Option<UnreadMessages> {
        Some(std::mem::take(&mut *self.inbox.unread.lock())).filter(|unread| unread.bytes <= MAX_UNREAD_BYTES)
    }

    /// Appends the pending messages to `out`. Returns false if messages were lost to an overflow.
    pub fn deliver(&self, out: &mut Replies) -> bool {
        let Some(mut unread) = self.take_unread() else {
            return false;
        };
        while let Some(payload) = unread.begin_next(out) {
            out.bulk(&payload);
        }
        true
    }
}

impl UnreadMessages {
    /// Whether all messages have been taken.
    pub fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    /// Appends the next message to `out`, except for its payload. The caller must send that as a bulk string.
    pub fn begin_next(&mut self, out: &mut Replies) -> Option<Bytes> {
        let (pattern, message) = self.messages.pop_front()?;
        out.push(3 + usize::from(pattern.is_some()));
        out.bulk(if pattern.is_some() { b"pmessage" } else { b"message" });
        pattern.iter().chain([&message.channel]).for_each(|word| out.bulk(word));
        Some(message.text)
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        while let Some((source, name)) = self.names.first().cloned() {
            self.remove(source, &name);
        }
    }
}
