//! The topic settings that assign a topic to a link. They are created with the topic, in one metadata change.

use node::metadata::image::{Image, Overrides, ResourceType};
use uuid::Uuid;

/// The link's name.
pub(crate) const LINK: &str = "weir.link";
/// What the topic is a copy of: see [`origin`].
pub(crate) const SOURCE: &str = "weir.link.source";
/// Why it is not followed any more.
pub(crate) const STOPPED: &str = "weir.link.stopped";
/// When a compacted topic last had all of the source's records: ms since 1970, the sum of its ends and its `delete.retention.ms`, with slashes.
pub(crate) const WHOLE: &str = "weir.link.whole";

/// The topics of a link, with their settings.
pub(crate) fn topics_of<'a>(image: &'a Image, link: &'a str) -> impl Iterator<Item = (&'a str, &'a Overrides)> {
    let is_marked = move |(_, settings): &(&str, &Overrides)| settings.get(LINK).is_some_and(|name| name == link);
    image.resources(ResourceType::Topic).filter(is_marked)
}

/// What tells a topic from any other of its name: the cluster's id and its own, where it has one.
pub(crate) fn origin(cluster_id: &str, topic_id: Uuid) -> String {
    match topic_id.is_nil() {
        true => format!("{cluster_id}/"),
        false => format!("{cluster_id}/{}", node::topic_id::encode(topic_id)),
    }
}

/// An error unless a topic with these settings is a copy of that one. A source may have got ids for its topics since.
pub(crate) fn check_origin(settings: &Overrides, origin: &str) -> Result<(), String> {
    let noted = settings.get(SOURCE).map_or("", |it| it.trim_end_matches(UNPROVEN));
    match noted == origin || (noted.ends_with('/') && origin.starts_with(noted)) {
        true => Ok(()),
        false => Err(format!(
            "the source topic was recreated, or the source is a different cluster (found {origin}, expected {noted}): {ANEW}"
        )),
    }
}

/// Whether a topic with these settings is known to be this link's copy of `origin`, and has not been stopped.
pub(crate) fn is_mirror(settings: &Overrides, link: &str, origin: &str) -> bool {
    settings.get(LINK).is_some_and(|name| name == link)
        && check_origin(settings, origin).is_ok()
        && !settings.contains_key(STOPPED)
        && !is_unproven(settings)
}

/// Whether a topic was taken over, and is not known yet to have the source's records. Nothing of it is deleted before.
pub(crate) fn is_unproven(settings: &Overrides) -> bool {
    settings.get(SOURCE).is_some_and(|origin| origin.ends_with(UNPROVEN))
}

/// Behind the origin of such a topic.
pub(crate) const UNPROVEN: char = '?';

/// What helps where a copy cannot go on.
pub(crate) const ANEW: &str = "save what you need from the mirror topic and delete it, so that it is mirrored again";
