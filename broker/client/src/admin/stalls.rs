//! The work that a broker's watchdog reports as stalled, in a tagged field of DescribeLogDirs. Kafka reports none.

use bytes::Bytes;
use kafka_protocol::messages::DescribeLogDirsRequest;

use crate::cluster::Cluster;
use crate::error::ClientError;

/// The tagged field of a broker's first directory, absent if nothing is stalled. It has one line of UTF-8 for each
/// [`StallReport`], with the fields in their order, separated by tabs. Further fields are ignored.
pub const STALLS_TAG: i32 = 10_021;

/// Stalled work of one kind and topic. The broker supplies the texts, so that a client can show kinds that it does not know.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StallReport {
    /// `problem` or `warning` on the wire.
    pub is_problem: bool,
    /// The `kind` of the health finding.
    pub kind: String,
    /// The affected topic.
    pub topic: Option<String>,
    /// The affected partitions.
    pub partitions: Vec<i32>,
    /// What is wrong.
    pub symptom: String,
    /// What the operator should do.
    pub advice: String,
}

impl StallReport {
    /// The value of [`STALLS_TAG`].
    pub fn encode(reports: &[StallReport]) -> Bytes {
        let line = |it: &StallReport| {
            let severity = if it.is_problem { "problem" } else { "warning" };
            let partitions = Vec::from_iter(it.partitions.iter().map(i32::to_string)).join(",");
            let topic = it.topic.as_deref().unwrap_or_default();
            [severity, &it.kind, topic, &partitions, &it.symptom, &it.advice].join("\t") + "\n"
        };
        reports.iter().map(line).collect::<String>().into()
    }

    fn decode(line: &str) -> Self {
        let mut fields = line.split('\t');
        let mut next = || fields.next().unwrap_or_default().to_owned();
        StallReport {
            is_problem: next() != "warning",
            kind: next(),
            topic: Some(next()).filter(|it| !it.is_empty()),
            partitions: next().split(',').flat_map(str::parse).collect(),
            symptom: next(),
            advice: next(),
        }
    }
}

impl Cluster {
    /// The stalled work of a broker.
    pub async fn stalls(&self, broker: i32) -> Result<Vec<StallReport>, ClientError> {
        let request = DescribeLogDirsRequest::default().with_topics(Some(Vec::new()));
        let response = self.log_dirs_of(broker, &request).await?;
        let text = response.and_then(|it| it.results.first()?.unknown_tagged_fields.get(&STALLS_TAG).cloned());
        Ok(String::from_utf8_lossy(&text.unwrap_or_default())
            .lines()
            .map(StallReport::decode)
            .collect())
    }
}
