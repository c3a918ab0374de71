//! The topic settings that assign a topic to a link. They are created with the topic, in one metadata change.

use node::metadata::image::{Image, Overrides, ResourceType};
use uuid::Uuid;

/// The link's name.
pub(crate) const LINK: &str = "weir.link";
/// Identifies the source topic: see [`source_identity`].
pub(crate) const SOURCE: &str = "weir.link.source";
/// The reason why mirroring was stopped.
pub(crate) const STOPPED: &str = "weir.link.stopped";
/// When a compacted mirror was last caught up, as `<Unix ms>/<sum of end offsets>/<delete.retention.ms>`.
pub(crate) const CAUGHT_UP: &str = "weir.link.whole";

/// The topics of a link, with their settings.
pub(crate) fn topics_of<'a>(image: &'a Image, link: &'a str) -> impl Iterator<Item = (&'a str, &'a Overrides)> {
    let is_marked = move |(_, settings): &(&str, &Overrides)| settings.get(LINK).is_some_and(|name| name == link);
    image.resources(ResourceType::Topic).filter(is_marked)
}

/// Identifies a source topic by its cluster id and, if it has one, its topic id.
pub(crate) fn source_identity(cluster_id: &str, topic_id: Uuid) -> String {
    match topic_id.is_nil() {
        true => format!("{cluster_id}/"),
        false => format!("{cluster_id}/{}", node::topic_id::encode(topic_id)),
    }
}

/// Fails unless these settings belong to a mirror of `origin`. Tolerates a source that has gained topic ids since.
pub(crate) fn check_source_identity(settings: &Overrides, origin: &str) -> Result<(), String> {
    let stored = settings
        .get(SOURCE)
        .map_or("", |it| it.trim_end_matches(UNVERIFIED_SUFFIX));
    match stored == origin || (stored.ends_with('/') && origin.starts_with(stored)) {
        true => Ok(()),
        false => Err(format!(
            "the source topic was recreated, or the source is a different cluster (found {origin}, expected {stored}): {RECREATE_ADVICE}"
        )),
    }
}

/// Whether a topic with these settings is known to be this link's copy of `origin`, and has not been stopped.
pub(crate) fn is_mirror(settings: &Overrides, link: &str, origin: &str) -> bool {
    settings.get(LINK).is_some_and(|name| name == link)
        && check_source_identity(settings, origin).is_ok()
        && !settings.contains_key(STOPPED)
        && !is_unverified(settings)
}

/// Whether a topic was taken over and is not yet verified against the source. None of its records are deleted until
/// then.
pub(crate) fn is_unverified(settings: &Overrides) -> bool {
    settings
        .get(SOURCE)
        .is_some_and(|origin| origin.ends_with(UNVERIFIED_SUFFIX))
}

/// Appended to the origin of a taken-over topic until it is verified.
pub(crate) const UNVERIFIED_SUFFIX: char = '?';

/// The advice in errors that stop mirroring permanently.
pub(crate) const RECREATE_ADVICE: &str =
    "save what you need from the mirror topic and delete it, so that it is mirrored again";
