//! The topic offsets that a table contains, and where reading resumes.

use std::collections::BTreeMap;

use crate::{Error, Result};

const TOPIC: &str = "weir.topic";
const TOPIC_ID: &str = "weir.topic-id";
const OFFSETS: &str = "weir.offsets";

/// A topic, and for each partition the first offset that is not in the table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Checkpoint {
    pub(crate) topic: String,
    pub(crate) topic_id: String,
    pub(crate) offsets: Vec<i64>,
}

impl Checkpoint {
    /// Parses a checkpoint from a snapshot summary or table properties.
    pub(crate) fn from_properties(props: &BTreeMap<String, String>) -> Result<Option<Self>> {
        let (Some(topic), Some(topic_id), Some(offsets)) = (props.get(TOPIC), props.get(TOPIC_ID), props.get(OFFSETS))
        else {
            return Ok(None);
        };
        Ok(Some(Checkpoint {
            topic: topic.clone(),
            topic_id: topic_id.clone(),
            offsets: serde_json::from_str(offsets).map_err(|problem| Error::corrupt(OFFSETS, problem))?,
        }))
    }

    pub(crate) fn to_properties(&self) -> [(String, String); 3] {
        [
            (TOPIC.to_owned(), self.topic.clone()),
            (TOPIC_ID.to_owned(), self.topic_id.clone()),
            (OFFSETS.to_owned(), format!("{:?}", self.offsets)),
        ]
    }

    /// Returns the offsets to resume from, given the log's start and end offsets, and a description of each range that
    /// was deleted before it was exported. Such gaps are an error unless `accepts_gaps` is set.
    pub(crate) fn resume_offsets(
        &self,
        earliest: &Checkpoint,
        ends: &[i64],
        accepts_gaps: bool,
    ) -> Result<(Vec<i64>, Vec<String>)> {
        let topic = &earliest.topic;
        if self.topic != *topic {
            bail!(
                "the table contains records of topic {}, not of {topic}\n  use another location",
                self.topic
            );
        }
        if self.topic_id != earliest.topic_id {
            bail!(
                "the table contains records of a different topic {topic}, with ID {}: the topic was recreated, or this is \
                 another cluster\n  use another location",
                self.topic_id
            );
        }
        let mut offsets = self.offsets.clone();
        // Partitions that were added begin at 0.
        offsets.resize(offsets.len().max(ends.len()), 0);
        let mut gaps = Vec::new();
        for (partition, next) in offsets.iter_mut().enumerate() {
            let (begin, end) = (earliest.offsets.get(partition), ends.get(partition));
            let Some((&begin, _)) = begin.zip(end).filter(|(_, end)| **end >= *next) else {
                bail!(
                    "the table contains {topic}-{partition} up to offset {next}, but the log ends earlier: it has lost records, \
                     or was restored\n  roll the table back to an earlier snapshot, or use another location"
                );
            };
            if *next < begin {
                gaps.push(format!("offsets {next} to {} of {topic}-{partition}", begin - 1));
                *next = begin;
            }
        }
        match gaps.first().filter(|_| !accepts_gaps) {
            Some(gap) => bail!(
                "{gap} were deleted from the log before they were exported\n  skip them with --accept-gaps; raise retention.ms \
                 to prevent this"
            ),
            None => Ok((offsets, gaps)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(offsets: &[i64]) -> Checkpoint {
        Checkpoint {
            topic: "t".to_owned(),
            topic_id: "1".to_owned(),
            offsets: offsets.to_vec(),
        }
    }

    #[test]
    fn resume_rejects_truncated_log_and_unaccepted_gaps() {
        let resume = |begins: &[i64], ends: &[i64], accepts| at(&[5]).resume_offsets(&at(begins), ends, accepts);
        assert_eq!(resume(&[5, 0], &[5, 3], false).unwrap(), (vec![5, 0], vec![]));
        let refusal = |begins, ends| resume(begins, ends, false).unwrap_err().to_string();
        assert!(refusal(&[6], &[9]).starts_with("offsets 5 to 5 of t-0 were deleted from the log"));
        assert!(refusal(&[0, 2], &[9, 9]).starts_with("offsets 0 to 1 of t-1"));
        assert!(refusal(&[0], &[4]).contains("the log ends earlier"));
        assert_eq!(resume(&[7], &[9], true).unwrap().0, [7]);
        assert!(resume(&[0], &[4], true).is_err());
    }
}
