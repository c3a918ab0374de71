//! Watcher groups, whose positions are committed like a consumer group's offsets.

use crate::{Error, Result, WatchPlace};

/// The most bytes of a group's name.
const MAX_NAME_BYTES: usize = 255;
/// What the text begins with that stands beside a watcher's offset.
const NOTE: &str = "weir-watch ";

/// Refuses what is no name for a group.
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
    /// The text that is committed beside each of its offsets: what else it says.
    pub fn note(&self) -> String {
        format!("{NOTE}{:04x}-{}", self.topic, self.at_ms)
    }

    /// The place that has these offsets and notes, one for each partition. `None` where another program has committed any of them.
    pub fn noted<'n>(committed: impl IntoIterator<Item = (i64, &'n str)>) -> Option<Self> {
        let mut place = None::<WatchPlace>;
        for (offset, note) in committed {
            let (topic, at_ms) = note.strip_prefix(NOTE)?.split_once('-')?;
            let (topic, at_ms) = (u16::from_str_radix(topic, 16).ok()?, at_ms.parse().ok()?);
            let offsets = Vec::new();
            let known = place.get_or_insert(WatchPlace { topic, offsets, at_ms });
            if known.topic != topic || at_ms < 0 {
                return None;
            }
            known.at_ms = known.at_ms.min(at_ms);
            known.offsets.push(offset);
        }
        place
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_is_found_again_in_offsets_and_notes() {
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
    fn a_group_has_a_short_name_that_can_be_printed() {
        assert!(check_group("mailer/é 1").is_ok());
        for name in ["", "a\nb", &"x".repeat(256)] {
            assert!(check_group(name).is_err(), "{name}");
        }
    }
}
