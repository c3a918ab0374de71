//! DescribeLogDirs 1–5: brokers' disks, how large partitions are on them, and which are out of service.

use std::collections::BTreeMap;

use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use kafka_protocol::messages::{ApiKey, DescribeLogDirsRequest, DescribeLogDirsResponse};

use super::offsets::TopicPartition;
use super::tie_breakers::TIE_BREAKER_TAG;
use crate::cluster::{COORDINATOR_OF, Cluster};
use crate::error::{ClientError, ErrorCode};
use crate::topic_name;
use node::fault::PartitionFault;
use node::metadata::topic_name::{CONSUMER_OFFSETS_TOPIC, offsets_partition};
use node::strays_of;

/// The tagged field, which is empty, by which a directory says that it is of a node in a cluster of Weir.
pub const NODE_TAG: i32 = 10_004;

/// What all brokers say of their disks.
#[derive(Debug, Clone, Default)]
pub struct Disks {
    /// Each directory of each broker.
    pub dirs: Vec<LogDir>,
    /// Bytes of each partition, the largest replica's; `None` where a broker does not say.
    pub sizes: Option<BTreeMap<TopicPartition, u64>>,
    /// Partitions that a broker has and does not serve; only Weir tells.
    pub troubles: BTreeMap<TopicPartition, PartitionFault>,
    /// Brokers that did not answer, and why.
    pub silent: Vec<(i32, ClientError)>,
    /// They are those of a cluster of Weir, whose nodes tell over HTTP how it stands.
    pub are_of_nodes: bool,
}

/// A directory of a broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogDir {
    /// The broker.
    pub broker: i32,
    /// Its path there.
    pub path: String,
    /// Why it is out of service, if it is.
    pub error: Option<ErrorCode>,
    /// Bytes of its filesystem, and of them free; `None` where the broker does not say.
    pub space: Option<(u64, u64)>,
    /// Directories in it that were kept for topics that the metadata does not have; only Weir tells.
    pub strays: u32,
    /// What keeps the broker from changing the cluster's metadata; only Weir tells.
    pub metadata_trouble: Option<PartitionFault>,
}

impl Cluster {
    /// What all brokers say of their disks. One that does not answer keeps nobody from the others.
    pub async fn disks(&self) -> Result<Disks, ClientError> {
        self.metadata(Some(&[]), false).await?;
        let mut disks = Disks {
            sizes: Some(BTreeMap::new()),
            ..Disks::default()
        };
        let request = DescribeLogDirsRequest::default().with_topics(None);
        for node in self.nodes().await {
            match self.log_dirs_of(node.id, &request).await {
                Ok(Some(answer)) => answer.results.iter().for_each(|dir| disks.note(node.id, dir)),
                Ok(None) => disks.sizes = None,
                Err(problem) => {
                    disks.sizes = None;
                    disks.silent.push((node.id, problem));
                }
            }
        }
        Ok(disks)
    }

    /// The same error, with what the broker knows of it where it is about a partition that cannot be read or written.
    pub(crate) async fn diagnosed(&self, problem: ClientError) -> ClientError {
        let ClientError::Refused { subject, code, .. } = &problem else {
            return problem;
        };
        if *code == ErrorCode::COORDINATOR_NOT_AVAILABLE {
            let trouble = self.trouble_of_group(subject).await;
            return trouble.unwrap_or(problem);
        }
        let partition = subject
            .rsplit_once('-')
            .and_then(|(topic, index)| Some((topic, index.parse().ok()?)));
        let Some((topic, index)) = partition.filter(|_| *code == ErrorCode::KAFKA_STORAGE_ERROR) else {
            return problem;
        };
        let asked = DescribableLogDirTopic::default()
            .with_topic(topic_name(topic))
            .with_partitions(vec![index]);
        let request = DescribeLogDirsRequest::default().with_topics(Some(vec![asked]));
        for node in self.nodes().await {
            // Who does not answer this leaves the error as it is.
            let Ok(Some(answer)) = self.log_dirs_of(node.id, &request).await else {
                continue;
            };
            let mut disks = Disks::default();
            answer.results.iter().for_each(|dir| disks.note(node.id, dir));
            if let Some(trouble) = disks.troubles.remove(&(topic.to_owned(), index)) {
                return ClientError::OutOfService {
                    subject: subject.clone(),
                    trouble,
                };
            }
        }
        problem
    }

    /// What keeps the partition of `__consumer_offsets` out of service that a group belongs to, whose coordinator was looked for.
    async fn trouble_of_group(&self, subject: &str) -> Option<ClientError> {
        let group = subject.strip_prefix(COORDINATOR_OF)?;
        let disks = self.disks().await.ok()?;
        let sizes = disks.sizes.as_ref()?;
        let count = sizes
            .keys()
            .filter(|(topic, _)| topic == CONSUMER_OFFSETS_TOPIC)
            .count();
        let index = offsets_partition(group, i32::try_from(count).ok()?);
        let trouble = disks.troubles.get(&(CONSUMER_OFFSETS_TOPIC.to_owned(), index))?;
        Some(ClientError::OutOfService {
            subject: format!("{subject} needs {CONSUMER_OFFSETS_TOPIC}-{index}, which"),
            trouble: trouble.clone(),
        })
    }

    /// `None` where the broker does not serve it.
    pub(super) async fn log_dirs_of(
        &self,
        broker: i32,
        request: &DescribeLogDirsRequest,
    ) -> Result<Option<DescribeLogDirsResponse>, ClientError> {
        let connection = self.broker(broker).await?;
        const FIRST_WITH_TAGS: i16 = 2;
        match connection.serves(ApiKey::DescribeLogDirs) {
            Some(_) if connection.version::<DescribeLogDirsRequest>()? >= FIRST_WITH_TAGS => {
                let request = request
                    .clone()
                    .with_unknown_tagged_field(TIE_BREAKER_TAG, bytes::Bytes::new());
                connection.call(&request).await.map(Some)
            }
            Some(_) => connection.call(request).await.map(Some),
            None => Ok(None),
        }
    }
}

impl Disks {
    fn note(&mut self, broker: i32, dir: &DescribeLogDirsResult) {
        let bytes = |bytes: i64| u64::try_from(bytes).ok();
        let error = Some(ErrorCode(dir.error_code)).filter(|code| code.0 != 0);
        if error.is_some() {
            self.sizes = None;
        }
        self.are_of_nodes |= dir.unknown_tagged_fields.contains_key(&NODE_TAG);
        self.dirs.push(LogDir {
            broker,
            path: dir.log_dir.to_string(),
            error,
            space: bytes(dir.total_bytes).zip(bytes(dir.usable_bytes)),
            strays: strays_of(&dir.unknown_tagged_fields),
            metadata_trouble: PartitionFault::from_tagged(&dir.unknown_tagged_fields),
        });
        for topic in &dir.topics {
            for partition in topic.partitions.iter().filter(|it| !it.is_future_key) {
                let name = (topic.name.to_string(), partition.partition_index);
                if let Some(trouble) = PartitionFault::from_tagged(&partition.unknown_tagged_fields) {
                    self.troubles.insert(name.clone(), trouble);
                }
                if let Some(sizes) = &mut self.sizes {
                    let size = bytes(partition.partition_size).unwrap_or(0);
                    let largest = sizes.entry(name).or_default();
                    *largest = size.max(*largest);
                }
            }
        }
    }
}
