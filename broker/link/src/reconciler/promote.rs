//! The end of a promotion: a topic takes writes once the leaders of all its partitions have stopped copying, and have settled.

use client::admin::{ConfigChange, Resource};
use client::{ClientError, Cluster};
use futures_util::{StreamExt, stream};

use super::AT_ONCE;
use crate::links::Link;
use crate::report::{Survey, TopicSurvey, reports};
use crate::{status, topic_settings};

/// One round. The survey gets the topics that take no writes yet.
pub(super) async fn round(link: &Link, here: &Cluster, survey: &mut Survey) -> Result<(), ClientError> {
    let image = std::sync::Arc::clone(&link.node.image());
    let marked: Vec<_> = topic_settings::topics_of(&image, &link.definition.name).collect();
    if marked.is_empty() {
        return Ok(());
    }
    let mut reports = reports(here, &link.definition.name).await?;
    reports.retain(|report| report.is_promoted);
    let release = async |name: &str| {
        let partitions = image.topic(name).map_or(0, |topic| topic.partitions.len());
        let problem = match status::copying(&reports, name).settled.len() >= partitions {
            true => unmark(here, name).await.err()?.to_string(),
            false => "not all of its partitions have a leader that has stopped mirroring".to_owned(),
        };
        let waiting = TopicSurvey {
            partitions,
            problem: Some(problem),
            ..TopicSurvey::default()
        };
        Some((name.to_owned(), waiting))
    };
    let each = stream::iter(marked.iter().map(|(name, _)| release(name)));
    (survey.topics).extend(each.buffered(AT_ONCE).collect::<Vec<_>>().await.into_iter().flatten());
    Ok(())
}

async fn unmark(here: &Cluster, topic: &str) -> Result<(), ClientError> {
    let changes = [
        topic_settings::LINK,
        topic_settings::SOURCE,
        topic_settings::STOPPED,
        topic_settings::WHOLE,
    ]
    .map(|name| ConfigChange::Unset(name.to_owned()));
    here.alter_configs(&Resource::topic(topic), &changes, false).await
}
