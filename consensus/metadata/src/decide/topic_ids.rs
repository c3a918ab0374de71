//! Ids for new topics.

use std::collections::BTreeSet;

use uuid::Uuid;

use super::{Refusal, RefusalKind};
use crate::image::Image;

/// Attempts to generate a usable topic id. Ids are random, so the first nearly always succeeds.
const TOPIC_ID_TRIES: usize = 16;

/// Generates unique ids for new topics.
pub struct TopicIds<'a> {
    image: &'a Image,
    random: &'a mut dyn FnMut() -> Uuid,
    issued: BTreeSet<Uuid>,
    /// The topics that this operation has created, which the image does not have yet. Used on systems other than Linux
    /// to detect names that differ only in case.
    pub(super) created_names: Vec<String>,
}

impl<'a> TopicIds<'a> {
    /// For topics that are added to `image`; `random` gives random ids.
    pub fn new(image: &'a Image, random: &'a mut dyn FnMut() -> Uuid) -> Self {
        Self {
            image,
            random,
            issued: BTreeSet::new(),
            created_names: Vec::new(),
        }
    }

    pub(super) fn next(&mut self) -> Result<Uuid, Refusal> {
        for _ in 0..TOPIC_ID_TRIES {
            let id = (self.random)();
            if is_usable(id) && self.image.topic_by_id(id).is_none() && self.issued.insert(id) {
                return Ok(id);
            }
        }
        Err(Refusal::new(RefusalKind::Failed, "No unused topic id was found."))
    }
}

/// Excludes reserved ids, and ids whose base64 form starts with a dash, which Kafka's tools would parse as an option.
fn is_usable(id: Uuid) -> bool {
    let dash = 62;
    id.as_bytes()[0] >> 2 != dash && id.as_u128() > MAX_RESERVED_TOPIC_ID
}

/// Kafka reserves the first ids (`Uuid.RESERVED`): zero for none, one for `__cluster_metadata`.
const MAX_RESERVED_TOPIC_ID: u128 = 99;
