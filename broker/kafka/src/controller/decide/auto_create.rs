//! Topics that are created because a client asked for them: by Metadata, or by FindCoordinator.

use node::metadata::decide;
use uuid::Uuid;

use super::{ApiError, Context, Decision};

/// One topic that was asked for: created now or before, or why it cannot be.
#[derive(Clone, Debug, PartialEq)]
pub struct CreatedTopic {
    /// Its name.
    pub name: String,
    /// Whether it exists, once the records have committed.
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
