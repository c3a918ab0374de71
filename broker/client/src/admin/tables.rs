//! Problems that make tables unavailable although their logs are online. Weir reports them in a tagged field of
//! DescribeLogDirs; Kafka reports nothing.

use bytes::Bytes;
use kafka_protocol::messages::DescribeLogDirsRequest;

use super::offsets::TopicPartition;
use crate::cluster::Cluster;
use crate::error::ClientError;

/// The tagged field of a broker's first directory. It has one line of UTF-8 for each problem: topic, partition and reason, separated by
/// tabs. Topic and partition are empty for a problem of all tables. It is absent if there is no problem.
pub const TABLES_TAG: i32 = 10_020;

/// A problem of the tables on one broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableProblem {
    /// The partition that cannot be loaded; `None` if the tables' shared memory budget is exhausted.
    pub partition: Option<TopicPartition>,
    pub reason: String,
}

impl TableProblem {
    /// Sentinel partition index: the table is available, but hides keys that were written to the wrong partition.
    pub const MISPLACED_KEYS: i32 = -1;

    /// Sentinel partition index: the table is a view that has stopped.
    pub const VIEW_STOPPED: i32 = -2;

    /// Sentinel partition index: the table is a view that temporarily cannot make progress.
    pub const VIEW_PAUSED: i32 = -3;

    pub fn new(partition: Option<TopicPartition>, reason: String) -> Self {
        TableProblem { partition, reason }
    }

    /// The value of [`TABLES_TAG`].
    pub fn encode(problems: &[TableProblem]) -> Bytes {
        let line = |problem: &TableProblem| {
            let reason = problem.reason.replace('\n', " ");
            match &problem.partition {
                Some((topic, index)) => format!("{topic}\t{index}\t{reason}\n"),
                None => format!("\t\t{reason}\n"),
            }
        };
        problems.iter().map(line).collect::<String>().into()
    }

    /// A line that cannot be parsed still counts as a problem.
    fn decode(line: &str) -> Self {
        match line.splitn(3, '\t').collect::<Vec<_>>()[..] {
            [topic, index, reason] => {
                Self::new(index.parse().ok().map(|index| (topic.to_owned(), index)), reason.into())
            }
            _ => Self::new(None, line.to_owned()),
        }
    }
}

impl Cluster {
    /// The problems of the tables on a broker.
    pub async fn table_problems(&self, broker: i32) -> Result<Vec<TableProblem>, ClientError> {
        let request = DescribeLogDirsRequest::default().with_topics(Some(Vec::new()));
        let response = self.log_dirs_of(broker, &request).await?;
        let mut problems = Vec::new();
        for dir in response.iter().flat_map(|response| &response.results) {
            if let Some(text) = dir.unknown_tagged_fields.get(&TABLES_TAG) {
                problems.extend(String::from_utf8_lossy(text).lines().map(TableProblem::decode));
            }
        }
        Ok(problems)
    }
}
