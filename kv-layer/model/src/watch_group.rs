//! Watcher groups, whose positions are committed like a consumer group's offsets.

use crate::{Error, Result, WatchPlace};

const MAX_NAME_BYTES: usize = 255;
/// Marks offset metadata that was committed by a watcher.
const METADATA_PREFIX: &str = "weir-watch ";

/// Validates a group name.
pub fn check_group(name: &str) -> Result<()> {
    match (1..=MAX_NAME_BYTES).contains(&name.len()) && !name.contains(char::is_control) {
        true => Ok(()),
        false => Err(Error::Invalid {
            field: Some("group".to_owned()),
            reason: format!("a group name must have 1 to {MAX_NAME_BYTES} bytes and no control characters"),
        }),
    }
}

impl WatchPlace {
    /// The metadata to commit with each offset. It holds the rest of the cursor: log id and time.
    pub fn note(&self) -> String {
        format!("{METADATA_PREFIX}{:04x}-{}", self.topic, self.at_ms)
    }

    /// Rebuilds a cursor from each partition's committed offset and metadata. Returns `None` if another application
    /// committed any of them.
    pub fn noted<'n>(committed: impl IntoIterator<Item = (i64, &'n str)>) -> Option<Self> {
        let mut place = None::<WatchPlace>;
        for (offset, metadata) in committed {
            let (topic, at_ms) = metadata.strip_prefix(METADATA_PREFIX)?.split_once('-')?;
            let (topic, at_ms) = (u16::from_str_radix(topic, 16).ok()?, at_ms.parse().ok()?);
            let offsets = Vec::new();
            let cursor = place.get_or_insert(WatchPlace { topic, offsets, at_ms });
            if cursor.topic != topic || at_ms < 0 {
                return None;
            }
            cursor.at_ms = cursor.at_ms.min(at_ms);
            cursor.offsets.push(offset);
        }
        place
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restores_cursor_from_committed_offsets() {
        let place: WatchPlace = "002f-41.7-1766553000123".parse().unwrap();
        let note = place.note();
        assert_eq!(WatchPlace::noted([(41, &*note), (7, &*note)]), Some(place));
        let older = WatchPlace::noted([(41, &*note), (7, "weir-watch 002f-5")]);
        assert_eq!(older.unwrap().at_ms, 5);
        for other in ["", "weir-watch ", "weir-watch 0030-5", "weir-watch 002f--5", "002f-5"] {
            assert_eq!(WatchPlace::noted([(41, &*note), (7, other)]), None, "{other}");
        }
    }

    #[test]
    fn group_name_must_be_short_and_printable() {
        assert!(check_group("mailer/é 1").is_ok());
        for name in ["", "a\nb", &"x".repeat(256)] {
            assert!(check_group(name).is_err(), "{name}");
        }
    }
}
