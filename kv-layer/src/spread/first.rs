//! The first transaction of a cluster that goes over several partitions.
//!
//! Order: no node has decisions of the time when it was alone; `__table_commits` is made; every node has that in its metadata, and so
//! fences; the decider notes this in its log; the first vote is asked for. A node that starts or joins later has the metadata of that
//! moment before it serves. So all nodes have to run once, and until then no election and no read waits for anything more.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::try_join_all;
use model::{Error, Result};

use super::Spread;
use super::ask::try_again;
use super::message::{Answer, Question};
use crate::{OnlyIf, Table, Write};

/// The key of the note that every node fences.
pub(super) const BEGUN: &[u8] = b"begun";

impl Spread {
    /// Makes the topic for decisions, unless it is there.
    pub(super) async fn begin(self: &Arc<Self>) -> Result<()> {
        self.insist(|| async move {
            if !self.is_in_use() {
                self.ask_all(&Question::MayBegin).await?;
                self.tables()?.create_decision_log().await?;
            }
            Ok(())
        })
        .await
    }

    /// As the decider, makes sure that every node fences.
    pub(super) async fn check_begun(self: &Arc<Self>, log: &Arc<Table>) -> Result<()> {
        if log.has(BEGUN)? {
            return Ok(());
        }
        self.ask_all(&Question::HasBegun).await?;
        let note = Write::new(Bytes::from_static(BEGUN), Some(Bytes::new()), OnlyIf::Absent);
        log.write(note).await.map(drop).map_err(try_again)
    }

    pub(super) fn may_begin(&self) -> Result<Answer> {
        self.tables()?.end_commits_alone().map(|()| Answer::Is(true))
    }

    pub(super) fn has_begun(&self) -> Result<Answer> {
        match self.is_in_use() {
            true => Ok(Answer::Is(true)),
            false => Err(is_needed(self.node.meta().node_id)),
        }
    }

    async fn ask_all(self: &Arc<Self>, question: &Question) -> Result<()> {
        let image = self.node.image().clone();
        let nodes: Vec<i32> = image
            .brokers()
            .filter(|broker| broker.has_registered() && !broker.directory.is_some_and(|it| it.is_given_up()))
            .map(|broker| broker.id)
            .collect();
        let asked = nodes
            .into_iter()
            .map(|node| async move { self.ask(node, question, || true).await.map_err(|_| is_needed(node))? });
        try_join_all(asked).await.map(drop)
    }
}

fn is_needed(node: i32) -> Error {
    Error::Elsewhere(format!(
        "node {node} has to run: the first transaction of a cluster that goes over several partitions needs all nodes, later ones do not"
    ))
}
