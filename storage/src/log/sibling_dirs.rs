//! Names of the directories beside a partition's own: incoming, deleted and retained logs.

use std::path::{Path, PathBuf};

use twox_hash::XxHash3_128;

/// The longest name that filesystems take.
const MAX_NAME_BYTES: usize = 255;
/// What is kept of a topic's name that is too long.
const KEPT_OF_A_TOPIC: usize = 120;

/// `<topic>-<number>` with an ending.
///
/// Where that would be too long, the topic is named by its beginning, `~`, which no topic has, and a hash of all of it.
pub fn name_beside(dir: &Path, ending: &str) -> PathBuf {
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    match name.rsplit_once('-') {
        Some((topic, number)) if name.len() + ending.len() > MAX_NAME_BYTES => {
            let beginning: String = topic.chars().take(KEPT_OF_A_TOPIC).collect();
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
    fn a_name_that_fits_is_kept_whole() {
        let dir = format!("data/{}-0", "x".repeat(245));
        assert_eq!(
            name_beside(Path::new(&dir), ".install"),
            Path::new(&format!("{dir}.install"))
        );
    }

    #[test]
    fn the_longest_topics_get_names_that_fit_and_differ() {
        let data = tempfile::tempdir().unwrap();
        let mut names = BTreeSet::new();
        for (last, number) in [('a', 0), ('b', 0), ('a', 99_999)] {
            for ending in [".install".to_owned(), format!(".{:032x}.999-damaged", 7)] {
                let dir = data.path().join(format!("{}{last}-{number}", "x".repeat(248)));
                let name = name_beside(&dir, &ending);
                std::fs::create_dir(&name).unwrap();
                assert!(name.to_str().unwrap().ends_with(&format!("-{number}{ending}")));
                assert_eq!(name.parent(), Some(data.path()));
                names.insert(name);
            }
        }
        assert_eq!(names.len(), 6);
    }
}
