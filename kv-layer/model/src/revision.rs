//! Row revisions.

use std::fmt;
use std::str::FromStr;

/// A version of a row: the partition and offset of the record that wrote it. Its string form is `0:41`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Revision {
    /// The partition.
    pub partition: i32,
    /// The record's offset.
    pub offset: i64,
}

/// The error for a string that is not a valid [`Revision`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid revision '{0}': use PARTITION:OFFSET, as in 0:41")]
pub struct NotARevision(pub String);

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.partition, self.offset)
    }
}

impl FromStr for Revision {
    type Err = NotARevision;

    fn from_str(text: &str) -> std::result::Result<Self, NotARevision> {
        let digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
        text.split_once(':')
            .filter(|(partition, offset)| digits(partition) && digits(offset))
            .and_then(|(partition, offset)| {
                Some(Revision {
                    partition: partition.parse().ok()?,
                    offset: offset.parse().ok()?,
                })
            })
            .ok_or_else(|| NotARevision(text.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revision_round_trips_through_text() {
        let revision = Revision {
            partition: 3,
            offset: 41,
        };
        assert_eq!((revision.to_string().as_str(), "3:41".parse()), ("3:41", Ok(revision)));
        for text in [
            "",
            "41",
            ":41",
            "0:",
            "0:-1",
            "+0:1",
            "0:1:2",
            "0: 1",
            "0:99999999999999999999",
        ] {
            assert_eq!(text.parse::<Revision>(), Err(NotARevision(text.to_owned())));
        }
    }
}
