//! Transactions whose partitions are led by several nodes.
//!
//! The leader of `__table_commits`, the *decider*, carries each one out ([`decide`]). It asks the leaders of its partitions in the order
//! of their ids, so that no two transactions wait for each other. Each checks its share, holds what is read and written, and agrees once
//! all before is durable ([`vote`]). Then the rows are committed in `__table_commits`: now it has happened. Each leader appends its rows and
//! lets go, and the decision is deleted.
//!
//! Holds are in memory alone. So a new leader serves nobody before its *fence* ([`fence`]): the decider gives up all that is undecided and
//! has asked that partition, and tells which rows are owed to it. What is undecided is in memory, too, and ends with the decider's epoch: a
//! leader that has held rows for a while asks whether they are still needed ([`tend`]). Neither fences nor aborts are written down.
//!
//! Invariants:
//! - from a vote that counts until its rows are committed, nobody writes what the share is about, and nobody reads what it writes, at
//!   whichever replica ([`read`]);
//! - no replica cleans a log from where rows of a standing decision may lie: a fence looks for them there;
//! - nothing is fenced, and no reader asks for holds, before the first such transaction of a cluster. That one waits until every node
//!   does both ([`first`]).

mod ask;
mod decide;
mod fence;
mod first;
mod message;
mod once;
pub(crate) mod planted;
mod post;
mod read;
mod tend;
mod values;
mod vote;

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::thread::Builder;

use bytes::Bytes;
use model::{Error, Result};
use node::metadata::image::Topic;
use node::{Node, Partition};
use parking_lot::Mutex;
use storage::journal::GroupId;
use uuid::Uuid;

use crate::tables::{Opening, when_open};
use crate::{Table, Tables, block_on};
use decide::Desk;
use message::{Answer, Question};
pub(crate) use message::{Blob, Share, Transaction, Written, name};
pub(crate) use post::{Post, append_past};

/// Where decisions stand. A node that was alone has given its `__table_commits` a random id: so this one says that the cluster has such
/// transactions.
pub(crate) const DECISIONS: GroupId = GroupId {
    topic_id: Uuid::from_bytes(*b"weir.tbl.commits"),
    partition: 0,
};

/// So long something is tried for which a leader is missing, in milliseconds. Doors wait longer.
const PATIENCE_MS: u64 = 20_000;

/// Something that takes a while.
pub type Task<T = ()> = Pin<Box<dyn Future<Output = T> + Send>>;

/// Why another node has not answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lost {
    /// The question has surely not arrived.
    NotAsked,
    /// It may have.
    NotAnswered,
}

/// What tables need to work with those of other nodes.
pub trait Network: Send + Sync {
    /// Has another node's [`Tables::answer`] answer, at most once. It need never end.
    fn ask(&self, node: i32, question: Bytes) -> Task<Result<Bytes, Lost>>;

    /// Ends after so many milliseconds, on any executor.
    fn pause(&self, ms: u64) -> Task;

    /// Brings work to its end beside other work. Nothing of it is done within this call.
    fn spawn(&self, work: Task);

    /// The same for work that reads a whole log.
    fn spawn_long(&self, work: Task) -> std::io::Result<()> {
        on_own_thread(work)
    }
}

/// Does work that reads a whole log: that is nothing for a thread that serves others.
pub(crate) fn on_own_thread(work: Task) -> std::io::Result<()> {
    let thread = Builder::new().name("weir-open".to_owned());
    thread.spawn(move || block_on(work)).map(drop)
}

/// What the handlers of cluster requests need from [`Tables`](crate::Tables), which owns them. Local reads and writes do not use it.
pub(crate) trait Catalog: Send + Sync {
    /// Starts to open the table of a partition, unless it is open.
    fn begin_open(&self, partition: &Arc<Partition>) -> Result<Opening>;

    /// Creates the cluster's `__table_commits`.
    fn create_decision_log(self: Arc<Self>) -> Task<Result<bool>>;

    /// Fails while transactions from the node's time as a single broker are unfinished.
    fn end_commits_alone(&self) -> Result<()>;
}

/// A node's part in such transactions.
pub(crate) struct Spread {
    node: Arc<Node>,
    tables: Weak<dyn Catalog>,
    pub(crate) network: Arc<dyn Network>,
    /// By partition and address: a replica that is opened anew gets another one.
    posts: Mutex<BTreeMap<(GroupId, usize), Arc<Post>>>,
    desk: Mutex<Desk>,
    is_in_use: AtomicBool,
}

impl Tables {
    /// Has them work with the tables of other nodes. To be called once: when the node has the metadata of a moment after its start, and
    /// before they are told of topics.
    pub fn join(self: &Arc<Self>, network: Arc<dyn Network>) {
        let spread = Arc::new(Spread {
            node: self.node.clone(),
            tables: Arc::<Tables>::downgrade(self),
            network,
            posts: Mutex::default(),
            desk: Mutex::default(),
            is_in_use: AtomicBool::new(false),
        });
        assert!(self.spread.set(spread.clone()).is_ok(), "tables join once");
        spread.begin_tending();
    }

    /// Answers what another node has asked by [`Network::ask`]. It has to be polled to its end.
    pub async fn answer(&self, question: Bytes) -> Bytes {
        let answer = async { self.spread()?.clone().answer(Question::decode(&question)?).await };
        Answer::encode(answer.await)
    }

    pub(crate) fn spread(&self) -> Result<&Arc<Spread>> {
        self.spread.get().ok_or_else(not_running)
    }

    /// Whether the cluster has had a transaction over several partitions.
    pub fn have_spread(&self) -> bool {
        self.spread.get().is_some_and(|spread| spread.is_in_use())
    }

    /// The post of a table's partition, in a cluster. It is to be asked for before the partition gets any other gate.
    pub(crate) fn post_of(&self, partition: &Arc<Partition>) -> Option<Arc<Post>> {
        let is_of_rows = !node::metadata::topic_name::is_internal_topic(&partition.topic);
        let spread = self.spread.get().filter(|_| is_of_rows)?;
        Some(spread.post_of(partition))
    }
}

impl Spread {
    fn answer(self: Arc<Self>, question: Question) -> Task<Result<Answer>> {
        Box::pin(async move {
            match question {
                Question::MayBegin => self.may_begin(),
                Question::HasBegun => self.has_begun(),
                Question::Commit(transaction) => self.carry_out(&transaction).await.map(Answer::Done),
                Question::Fence(id) => self.note_fence(id.into()).await.map(Answer::Owed),
                Question::IsNeeded(id, mark) => self.is_needed(id.into(), mark).await.map(Answer::Is),
                Question::Standing => self.standing_from().await.map(Answer::Standing),
                Question::Vote(share, mark) => self.vote(&share, mark).await.map(Answer::Vote),
                Question::Finish(id, mark, from) => self.finish(id.into(), mark, from).await.map(Answer::At),
                Question::LetGo(id, mark) => self.post(id.into()).map(|post| Answer::Is(post.let_go(mark))),
                Question::Released(id, key) => self.released(id.into(), key.as_deref()).await.map(Answer::Epoch),
                Question::EndRows(id, key) => self.end_rows(id.into(), key.as_deref()).await,
                Question::Get(id, key) => self.get_here(id.into(), &key).await.map(Answer::Row),
                Question::Values(id, sought) => self.look_here(id.into(), &sought).await.map(Answer::Values),
                Question::Earlier(id, writes) => self.earlier_here(id.into(), writes).await.map(Answer::Earlier),
            }
        })
    }

    /// Whether leaders fence, and readers ask for holds. Once it is so it stays so.
    fn is_in_use(&self) -> bool {
        if self.is_in_use.load(Ordering::Acquire) {
            return true;
        }
        let is_in_use = self.node.image().topic_by_id(DECISIONS.topic_id).is_some();
        if is_in_use {
            // The cleaner is kept off before anybody hears of it.
            let posts = self.posts.lock();
            posts.values().for_each(|post| post.partition.keep_uncleaned(Some(0)));
            self.is_in_use.store(true, Ordering::Release);
        }
        is_in_use
    }

    fn post_of(self: &Arc<Self>, partition: &Arc<Partition>) -> Arc<Post> {
        self.is_in_use();
        let mut posts = self.posts.lock();
        let post = posts.entry((partition.id, Arc::as_ptr(partition).addr()));
        let post = post.or_insert_with(|| {
            if self.is_in_use.load(Ordering::Acquire) {
                partition.keep_uncleaned(Some(0));
            }
            Post::new(self, partition)
        });
        post.clone()
    }

    fn post(self: &Arc<Self>, id: GroupId) -> Result<Arc<Post>> {
        Ok(self.post_of(&self.partition(id)?))
    }

    fn partition(&self, id: GroupId) -> Result<Arc<Partition>> {
        let partition = self.node.topics().partition_by_id(id.topic_id, id.partition);
        partition.ok_or_else(|| self.leaderless(id))
    }

    async fn table(&self, partition: &Arc<Partition>) -> Result<Arc<Table>> {
        let tables = self.tables()?;
        when_open(tables.begin_open(partition)?, partition).await
    }

    fn tables(&self) -> Result<Arc<dyn Catalog>> {
        self.tables.upgrade().ok_or_else(not_running)
    }

    fn now_ms(&self) -> u64 {
        self.node.clock().monotonic_ms()
    }

    fn leaderless(&self, id: GroupId) -> Error {
        let image = self.node.image();
        let name = image.topic_by_id(id.topic_id).map(|topic| topic.name.to_string());
        Error::Elsewhere(format!(
            "no node leads {}-{} for now: a majority of its replicas has to run",
            name.unwrap_or_else(|| id.topic_id.to_string()),
            id.partition
        ))
    }
}

fn not_running() -> Error {
    Error::Elsewhere("the node is starting or stopping".to_owned())
}

/// Waits until this node has applied all metadata that its replica knows to be committed.
pub(crate) async fn know_committed(node: &Node, metadata: &Partition) {
    let end = metadata.reader().high_watermark().offset;
    // Its sender lives as long as the node.
    let _ = node.applied().wait_for(|applied| *applied >= end).await;
}

/// The node that leads a partition, as far as this node knows.
pub(crate) fn leader_of(node: &Node, topic: &Topic, partition: i32) -> Option<i32> {
    if let Some(here) = node.topics().partition_by_id(topic.id, partition) {
        let alone = (!here.has_company()).then(|| node.meta().node_id);
        let known = || here.known_leader().map(|(leader, _)| leader);
        let told = || here.led_elsewhere().map(|known| known.node_id);
        return alone.or_else(known).or_else(told);
    }
    let topic_id = topic.id;
    let told = node.peers().leaders().of(GroupId { topic_id, partition });
    // Until a leader is announced, the preferred one.
    let preferred = || topic.partition(partition)?.replicas.first().copied();
    told.map(|known| known.node_id).or_else(preferred)
}
