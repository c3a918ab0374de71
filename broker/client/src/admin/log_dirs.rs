//! DescribeLogDirs 1–5: disk space, partition sizes and offline partitions.

use std::collections::BTreeMap;

use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use kafka_protocol::messages::{ApiKey, DescribeLogDirsRequest, DescribeLogDirsResponse};
use weir_metadata::fault::{PartitionFault, strays_of};
use weir_metadata::topic_name::{CONSUMER_OFFSETS_TOPIC, offsets_partition};

use super::offsets::TopicPartition;
use super::tie_breakers::TIE_BREAKER_TAG;
use crate::cluster::{COORDINATOR_SUBJECT, Cluster};
use crate::error::{ClientError, ErrorCode};
use crate::topic_name;

/// An empty tagged field that marks a log directory as belonging to a node of a Weir cluster.
pub const NODE_TAG: i32 = 10_004;

/// The combined DescribeLogDirs results of all brokers.
#[derive(Debug, Clone, Default)]
pub struct Disks {
    /// The log directories of all brokers.
    pub dirs: Vec<LogDir>,
    /// The size in bytes of each partition's largest replica; `None` if any broker did not report sizes.
    pub sizes: Option<BTreeMap<TopicPartition, u64>>,
    /// Partitions that are offline on a broker (Weir only).
    pub faults: BTreeMap<TopicPartition, PartitionFault>,
    /// Brokers whose request failed, with the error.
    pub silent: Vec<(i32, ClientError)>,
    /// Whether the brokers are nodes of a Weir cluster, which report cluster status over HTTP.
    pub are_of_nodes: bool,
}

/// A broker's log directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogDir {
    pub broker: i32,
    pub path: String,
    /// Set if the directory is offline.
    pub error: Option<ErrorCode>,
    /// Total and free bytes of the filesystem, if the broker reports them.
    pub space: Option<(u64, u64)>,
    /// Number of stray partition directories, whose topics are not in the metadata (Weir only).
    pub strays: u32,
    /// A fault that prevents the broker from changing the cluster metadata (Weir only).
    pub metadata_fault: Option<PartitionFault>,
}

impl Cluster {
    /// Describes the log directories of all brokers. An unreachable broker does not fail the call.
    pub async fn disks(&self) -> Result<Disks, ClientError> {
        self.metadata(Some(&[]), false).await?;
        let mut disks = Disks {
            sizes: Some(BTreeMap::new()),
            ..Disks::default()
        };
        let request = DescribeLogDirsRequest::default().with_topics(None);
        for node in self.nodes().await {
            match self.log_dirs_of(node.id, &request).await {
                Ok(Some(response)) => response.results.iter().for_each(|dir| disks.add_dir(node.id, dir)),
                Ok(None) => disks.sizes = None,
                Err(error) => {
                    disks.sizes = None;
                    disks.silent.push((node.id, error));
                }
            }
        }
        Ok(disks)
    }

    /// If the error is caused by an offline partition, replaces it with the broker's description of the fault.
    pub(crate) async fn explain_offline_error(&self, error: ClientError) -> ClientError {
        let ClientError::Refused { subject, code, .. } = &error else {
            return error;
        };
        if *code == ErrorCode::COORDINATOR_NOT_AVAILABLE {
            let trouble = self.coordinator_fault(subject).await;
            return trouble.unwrap_or(error);
        }
        let partition = subject
            .rsplit_once('-')
            .and_then(|(topic, index)| Some((topic, index.parse().ok()?)));
        let Some((topic, index)) = partition.filter(|_| *code == ErrorCode::KAFKA_STORAGE_ERROR) else {
            return error;
        };
        let entry = DescribableLogDirTopic::default()
            .with_topic(topic_name(topic))
            .with_partitions(vec![index]);
        let request = DescribeLogDirsRequest::default().with_topics(Some(vec![entry]));
        for node in self.nodes().await {
            // Best effort: without a response, the original error is kept.
            let Ok(Some(response)) = self.log_dirs_of(node.id, &request).await else {
                continue;
            };
            let mut disks = Disks::default();
            response.results.iter().for_each(|dir| disks.add_dir(node.id, dir));
            if let Some(trouble) = disks.faults.remove(&(topic.to_owned(), index)) {
                return ClientError::OutOfService {
                    subject: subject.clone(),
                    trouble,
                };
            }
        }
        error
    }

    /// After a failed coordinator lookup, returns the fault of the group's `__consumer_offsets` partition, if any.
    async fn coordinator_fault(&self, subject: &str) -> Option<ClientError> {
        let group = subject.strip_prefix(COORDINATOR_SUBJECT)?;
        let disks = self.disks().await.ok()?;
        let sizes = disks.sizes.as_ref()?;
        let count = sizes
            .keys()
            .filter(|(topic, _)| topic == CONSUMER_OFFSETS_TOPIC)
            .count();
        let index = offsets_partition(group, i32::try_from(count).ok()?);
        let trouble = disks.faults.get(&(CONSUMER_OFFSETS_TOPIC.to_owned(), index))?;
        Some(ClientError::OutOfService {
            subject: format!("{subject} needs {CONSUMER_OFFSETS_TOPIC}-{index}, which"),
            trouble: trouble.clone(),
        })
    }

    /// Returns `None` if the broker does not support DescribeLogDirs.
    pub(super) async fn log_dirs_of(
        &self,
        broker: i32,
        request: &DescribeLogDirsRequest,
    ) -> Result<Option<DescribeLogDirsResponse>, ClientError> {
        let connection = self.broker(broker).await?;
        const FIRST_FLEXIBLE_VERSION: i16 = 2;
        match connection.serves(ApiKey::DescribeLogDirs) {
            Some(_) if connection.version::<DescribeLogDirsRequest>()? >= FIRST_FLEXIBLE_VERSION => {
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
    fn add_dir(&mut self, broker: i32, dir: &DescribeLogDirsResult) {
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
            metadata_fault: PartitionFault::from_tagged(&dir.unknown_tagged_fields),
        });
        for topic in &dir.topics {
            for partition in topic.partitions.iter().filter(|it| !it.is_future_key) {
                let name = (topic.name.to_string(), partition.partition_index);
                if let Some(trouble) = PartitionFault::from_tagged(&partition.unknown_tagged_fields) {
                    self.faults.insert(name.clone(), trouble);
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
