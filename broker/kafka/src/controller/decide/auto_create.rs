//! Automatic topic creation, triggered by Metadata or FindCoordinator.

use node::metadata::decide;
use uuid::Uuid;

use super::{ApiError, Context, Decision};

/// The result of auto-creating one topic.
#[derive(Clone, Debug, PartialEq)]
pub struct CreatedTopic {
    pub name: String,
    /// `Ok` if the topic exists after the records commit, even if it existed before.
    pub result: Result<(), ApiError>,
}

/// See [`decide::auto_create_topics`].
pub fn auto_create_topics<'n>(
    context: &Context<'_>,
    names: impl IntoIterator<Item = &'n str>,
    new_topic_id: &mut dyn FnMut() -> Uuid,
) -> Decision<Vec<CreatedTopic>> {
    let Decision { records, response } = decide::auto_create_topics(&context.plain(), names, new_topic_id);
    let created = response.into_iter().map(|topic| CreatedTopic {
        name: topic.name,
        result: topic.result.map_err(ApiError::from),
    });
    Decision {
        records,
        response: created.collect(),
    }
}
