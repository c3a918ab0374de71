//! Names of the directories beside a partition's own: incoming, deleted and retained logs.

use std::path::{Path, PathBuf};

use twox_hash::XxHash3_128;

/// `NAME_MAX` of common filesystems.
const MAX_NAME_BYTES: usize = 255;
/// Characters kept when a topic name must be shortened.
const TOPIC_PREFIX_LEN: usize = 120;

/// The path `<topic>-<partition>` with `ending` appended.
///
/// If that is too long, the topic is shortened to a prefix, `~` (illegal in topic names), and a hash of its full name.
pub fn sibling_path(dir: &Path, ending: &str) -> PathBuf {
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    match name.rsplit_once('-') {
        Some((topic, number)) if name.len() + ending.len() > MAX_NAME_BYTES => {
            let beginning: String = topic.chars().take(TOPIC_PREFIX_LEN).collect();
            let hash = XxHash3_128::oneshot(topic.as_bytes());
            dir.with_file_name(format!("{beginning}~{hash:032x}-{number}{ending}"))
        }
        _ => PathBuf::from(format!("{}{ending}", dir.display())),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn short_name_is_not_shortened() {
        let dir = format!("data/{}-0", "x".repeat(245));
        assert_eq!(
            sibling_path(Path::new(&dir), ".install"),
            Path::new(&format!("{dir}.install"))
        );
    }

    #[test]
    fn long_topic_names_are_shortened_uniquely() {
        let data = tempfile::tempdir().unwrap();
        let mut names = BTreeSet::new();
        for (last, number) in [('a', 0), ('b', 0), ('a', 99_999)] {
            for ending in [".install".to_owned(), format!(".{:032x}.999-damaged", 7)] {
                let dir = data.path().join(format!("{}{last}-{number}", "x".repeat(248)));
                let name = sibling_path(&dir, &ending);
                std::fs::create_dir(&name).unwrap();
                assert!(name.to_str().unwrap().ends_with(&format!("-{number}{ending}")));
                assert_eq!(name.parent(), Some(data.path()));
                names.insert(name);
            }
        }
        assert_eq!(names.len(), 6);
    }
}
