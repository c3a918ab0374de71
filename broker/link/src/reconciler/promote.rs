//! Completes a promotion: a topic becomes writable after all its partition leaders have stopped mirroring and durably
//! aborted open transactions.

use client::admin::{ConfigChange, Resource};
use client::{ClientError, Cluster};
use futures_util::{StreamExt, stream};

use super::CONCURRENCY;
use crate::links::Link;
use crate::report::{Comparison, TopicComparison, reports};
use crate::{status, topic_settings};

/// Runs one round, and adds the topics that are not writable yet to `result`.
pub(super) async fn run_round(link: &Link, local: &Cluster, result: &mut Comparison) -> Result<(), ClientError> {
    let image = std::sync::Arc::clone(&link.node.image());
    let marked: Vec<_> = topic_settings::topics_of(&image, &link.definition.name).collect();
    if marked.is_empty() {
        return Ok(());
    }
    let mut reports = reports(local, &link.definition.name).await?;
    reports.retain(|report| report.is_promoted);
    let release = async |name: &str| {
        let partitions = image.topic(name).map_or(0, |topic| topic.partitions.len());
        let problem = match status::merged_progress(&reports, name).settled.len() >= partitions {
            true => unlink_topic(local, name).await.err()?.to_string(),
            false => "not all of its partitions have a leader that has stopped mirroring".to_owned(),
        };
        let waiting = TopicComparison {
            partitions,
            problem: Some(problem),
            ..TopicComparison::default()
        };
        Some((name.to_owned(), waiting))
    };
    let each = stream::iter(marked.iter().map(|(name, _)| release(name)));
    let waiting: Vec<_> = each.buffered(CONCURRENCY).collect().await;
    result.topics.extend(waiting.into_iter().flatten());
    Ok(())
}

/// Keeps [`topic_settings::SOURCE`], by which Produce knows that the log has batches of another cluster's producers.
async fn unlink_topic(local: &Cluster, topic: &str) -> Result<(), ClientError> {
    let changes = [topic_settings::LINK, topic_settings::STOPPED, topic_settings::CAUGHT_UP]
        .map(|name| ConfigChange::Unset(name.to_owned()));
    local.alter_configs(&Resource::topic(topic), &changes, false).await
}
