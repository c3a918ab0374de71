//! What is done now and then, so that nothing is left waiting for a message that was lost or a node that has died.

use std::collections::HashMap;
use std::sync::Arc;

use futures_util::future::join_all;
use storage::journal::GroupId;

use super::message::{Answer, Question};
use super::post::Held;
use super::{DECISIONS, PATIENCE_MS, Post, Spread};

/// Between two looks at terms, holds and decisions, in milliseconds.
const TEND_MS: u64 = 200;
/// Of a hold that is so old it is asked whether it is needed.
pub(super) const OLD_MS: u64 = 300;
/// Between two questions how far logs may be cleaned.
const CLEAN_MS: u64 = 1_000;

impl Spread {
    pub(super) fn begin_tending(self: &Arc<Self>) {
        self.every(TEND_MS, |spread| async move { spread.tend_posts() });
        self.every(TEND_MS, |spread| async move { spread.ask_for_old_holds().await });
        self.every(TEND_MS, |spread| async move { _ = spread.sweep().await });
        self.every(CLEAN_MS, |spread| async move { spread.let_clean().await });
    }

    fn every<F: Future<Output = ()> + Send + 'static>(self: &Arc<Self>, ms: u64, work: fn(Arc<Self>) -> F) {
        let (spread, network) = (Arc::downgrade(self), self.network.clone());
        self.network.spawn(Box::pin(async move {
            while let Some(spread) = spread.upgrade() {
                work(spread).await;
                network.pause(ms).await;
            }
        }));
    }

    /// Those that have to do with transactions.
    fn posts_in_use(&self) -> Vec<Arc<Post>> {
        match self.is_in_use() {
            true => self.posts.lock().values().cloned().collect(),
            false => Vec::new(),
        }
    }

    /// Begins and ends terms before anybody asks, and forgets replicas that are gone.
    fn tend_posts(&self) {
        self.posts_in_use().iter().for_each(|post| _ = post.term());
        self.posts.lock().retain(|(id, _), post| {
            let stays = self.partition(*id).is_ok_and(|now| Arc::ptr_eq(&now, &post.partition));
            if !stays {
                post.end_term();
            }
            stays
        });
    }

    async fn ask_for_old_holds(self: &Arc<Self>) {
        let (now_ms, mut asking) = (self.now_ms(), Vec::new());
        for post in self.posts_in_use() {
            for held in post.held(|held| held.since_ms + OLD_MS <= now_ms) {
                asking.push(self.ask_for(post.clone(), held));
            }
        }
        join_all(asking).await;
    }

    async fn ask_for(self: &Arc<Self>, post: Arc<Post>, held: Arc<Held>) {
        let question = Question::IsNeeded(post.partition.id.into(), held.mark);
        match self.ask_leader(DECISIONS, &question).await {
            Ok(Answer::Is(false)) => _ = post.let_go(held.mark),
            answer if held.since_ms + PATIENCE_MS <= self.now_ms() => {
                let why = answer.err().map(|error| format!(": {error}")).unwrap_or_default();
                let reason = format!(
                    "a transaction holds rows of {}, and cannot go on for now{why}",
                    post.partition
                );
                held.hold.is_stuck(&model::Error::Unavailable(reason));
            }
            _ => {}
        }
    }

    /// Lets the cleaner have what no fence will look at. Rows that are decided on after the question lie above what was committed before it.
    async fn let_clean(self: &Arc<Self>) {
        let mut behind = Vec::new();
        for post in self.posts_in_use() {
            let end = post.partition.reader().high_watermark().offset;
            if post.partition.uncleaned_from() != end {
                behind.push((post, end));
            }
        }
        if behind.is_empty() {
            return;
        }
        let Ok(Answer::Standing(standing)) = self.ask_leader(DECISIONS, &Question::Standing).await else {
            return;
        };
        let mut first: HashMap<GroupId, i64> = HashMap::new();
        for (id, from) in standing {
            let first = first.entry(id.into()).or_insert(from);
            *first = from.min(*first);
        }
        for (post, end) in behind {
            post.let_clean(first.get(&post.partition.id).map_or(end, |from| end.min(*from)));
        }
    }
}
