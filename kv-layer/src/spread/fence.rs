//! What a new leader does before it serves: the votes of those before it cease to count, and what was decided on them is written.

use std::sync::Arc;

use model::{Error, Result};

use super::decide::Owed;
use super::message::{Answer, Question, unexpected};
use super::planted::Mistake;
use super::post::Term;
use super::{DECISIONS, Post, Spread, Task};
use crate::across::marks;

/// After a fence has failed, in milliseconds.
const AGAIN_MS: u64 = 500;

impl Spread {
    /// Goes on until the fence stands, or the term is over.
    pub(super) fn fence(self: Arc<Self>, post: Arc<Post>, term: Term) -> Task {
        Box::pin(async move {
            loop {
                let fenced = self.insist(|| self.try_to_fence(&post, term)).await;
                post.fenced(term, fenced.as_ref().err());
                let Err(error) = fenced else { return };
                if let Some(repeated) = self.node.may_say("a table's fence", &error) {
                    tracing::warn!(partition = %post.partition, %error, repeated, "a table waits for what transactions owe it");
                }
                self.network.pause(AGAIN_MS).await;
            }
        })
    }

    async fn try_to_fence(self: &Arc<Self>, post: &Post, term: Term) -> Result<()> {
        if post.check(term).is_err() {
            // Nobody is served in it any more.
            return Ok(());
        }
        let question = Question::Fence(post.partition.id.into());
        let Answer::Owed(owed) = self.ask_leader(DECISIONS, &question).await? else {
            return Err(unexpected());
        };
        let owed = owed.into_iter().map(|stored| Owed::decode(stored.0));
        let owed = owed.collect::<Result<Vec<_>, Error>>()?;
        let from = owed.iter().map(|owed| owed.part.from).min();
        let Some(from) = from.filter(|_| !Mistake::OwedRowsLeftOut.is_planted()) else {
            return Ok(());
        };
        let table = self.table(&post.partition).await?;
        self.make_durable(&table, term, table.partition.end()).await?;
        let written = marks(&table, from, table.reader.end_offset())?;
        for owed in owed.iter().filter(|owed| !written.contains_key(&owed.mark)) {
            let is_in_term = || post.check(term).is_ok();
            table
                .append_held_in(&owed.part.rows, Some(term.epoch), is_in_term)
                .await?;
        }
        self.make_durable(&table, term, table.partition.end()).await
    }
}
