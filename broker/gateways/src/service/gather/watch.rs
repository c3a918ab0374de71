//! Starts a watch from one stream per node. Only this node sees all positions, so it decides whether the watch can resume.

use std::collections::VecDeque;
use std::convert::identity;

use model::{Change, From, WatchEvent, WatchPlace};
use table_api::{ApiError, Chunk, Item, Operation, Reply, Watch};
use tables::GatheredPlace;

use super::{Gather, MergedStream, QueryPhase, SubRequestOptions, SubRequestResult, wait_for_node_failure};
use crate::service::{Outcome, Result, unexpected_reply};

/// The streams of all parts after their first event, which is a heartbeat.
pub(super) struct OpenWatch {
    pub(super) results: Vec<SubRequestResult>,
    pub(super) position: GatheredPlace,
    /// Events that arrived together with the heartbeats, by part.
    pub(super) received: VecDeque<(usize, Chunk)>,
}

impl Gather<'_> {
    pub(super) async fn watch(&self, watch: &Watch) -> Result<Outcome> {
        let from = self
            .service
            .groups
            .start_position(&self.topic, Some(self), watch)
            .await?;
        let mut open = self.open_watch(watch, from.clone()).await?;
        let restarts = matches!(&from, From::Place(cursor) if !open.position.resumes(cursor));
        if restarts {
            drop(open);
            open = self.open_watch(watch, From::Current).await?;
        }
        let (place, values) = (open.position.place(), self.topic.values());
        let event = |change, place| Item::Event(WatchEvent { change, place, values });
        let first = match restarts {
            false => vec![event(None, place)],
            // A timestamp of 0 forces a restart if the client reconnects between these two events.
            true => vec![
                event(
                    None,
                    WatchPlace {
                        at_ms: 0,
                        ..place.clone()
                    },
                ),
                event(Some(Change::Restart), place),
            ],
        };
        let merged = MergedStream::for_watch(self.node(), open, Chunk(first))?;
        Ok(self.stream(merged))
    }

    async fn open_watch(&self, watch: &Watch, from: From) -> Result<OpenWatch> {
        let operation = Operation::Watch(Box::new(watch.starting(from)));
        let mut results = self
            .scatter(operation, &SubRequestOptions::default(), self.prefer_local(), None)
            .await?;
        let (mut position, mut received) = (GatheredPlace::default(), VecDeque::new());
        for (index, SubRequestResult { node, set, outcome }) in results.iter_mut().enumerate() {
            let Outcome::Stream(stream) = outcome else {
                return Err(unexpected_reply());
            };
            let chunk = tokio::select! {
                biased;
                chunk = stream.next(identity) => chunk?,
                reason = wait_for_node_failure(self.node(), *node) => return Err(ApiError::unavailable(reason)),
            };
            let mut items = chunk.unwrap_or_default().0.into_iter();
            let Some(Item::Event(WatchEvent {
                change: None, place, ..
            })) = items.next()
            else {
                return Err(ApiError::unavailable(format!(
                    "the watch on node {node} has ended: retry"
                )));
            };
            position.update(set, &place)?;
            received.push_back((index, Chunk(items.collect())));
        }
        Ok(OpenWatch {
            results,
            position,
            received,
        })
    }

    /// Converts a group's per-partition offsets into a cursor. Without offsets, returns the current position.
    pub(in crate::service) async fn offsets_to_cursor(
        &self,
        group: &str,
        offsets: Option<Vec<Option<i64>>>,
    ) -> Result<WatchPlace> {
        let options = SubRequestOptions {
            step: offsets.map_or(QueryPhase::Now, QueryPhase::At),
            ..SubRequestOptions::default()
        };
        let (operation, mut position) = (Operation::Group(group.to_owned(), None), GatheredPlace::default());
        for result in self.scatter(operation, &options, self.prefer_local(), None).await? {
            let Reply::Document(document) = result.outcome.into_reply()? else {
                return Err(unexpected_reply());
            };
            position.update(
                &result.set,
                &document["position"].as_str().ok_or_else(unexpected_reply)?.parse()?,
            )?;
        }
        Ok(position.place())
    }
}
