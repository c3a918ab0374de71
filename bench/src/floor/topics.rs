//! Topics by name. Topics and partitions are created on first use by any request.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

use super::index::LogSlice;

const MAX_PARTITIONS: usize = 100_000;
/// Maximum length of a topic name, as in Kafka.
const MAX_NAME: usize = 249;

/// A topic or partition error. Each maps to a Kafka error code.
#[derive(Debug, thiserror::Error)]
pub(super) enum TopicError {
    /// The name is not a legal topic and file name.
    #[error("a topic name must have 1 to 249 letters, digits, '.', '_' or '-'")]
    InvalidName,
    #[error("topic already exists")]
    Exists,
    /// The topic does not exist, or the partition index is out of range.
    #[error("unknown topic or partition")]
    Unknown,
    #[error("cannot create a partition file: {0}")]
    Io(#[from] io::Error),
}

impl TopicError {
    /// Kafka's error code.
    pub(super) fn code(&self) -> i16 {
        match self {
            Self::Unknown => 3,
            Self::InvalidName => 17,
            Self::Exists => 36,
            Self::Io(_) => 56,
        }
    }
}

/// A partition, as the requests that only read it see it.
pub(super) trait Log: Sized {
    /// Creates an empty partition, one of `partitions` in its topic.
    fn create(path: &Path, partitions: usize) -> io::Result<Self>;

    /// The high watermark.
    fn end_offset(&self) -> i64;

    /// See [`Index::find_batches`](super::index::Index::find_batches).
    fn find_batches(&self, offset: i64, limit: usize, at_least_one: bool) -> LogSlice;
}

type Partitions<L> = Vec<Option<Arc<L>>>;

#[derive(Debug)]
pub(super) struct Topics<L> {
    directory: PathBuf,
    topics: RwLock<BTreeMap<Box<[u8]>, Partitions<L>>>,
    next_producer_id: AtomicI64,
}

impl<L: Log> Topics<L> {
    /// Partition files will be created in `directory`.
    pub(super) fn new(directory: PathBuf) -> Self {
        Self {
            directory,
            topics: RwLock::default(),
            next_producer_id: AtomicI64::new(0),
        }
    }

    pub(super) fn next_producer_id(&self) -> i64 {
        self.next_producer_id.fetch_add(1, Ordering::Relaxed)
    }

    /// Returns a partition, creating it and its topic if necessary.
    pub(super) fn partition(&self, topic: &[u8], index: i32) -> Result<Arc<L>, TopicError> {
        let index = usize::try_from(index)
            .ok()
            .filter(|&index| index < MAX_PARTITIONS)
            .ok_or(TopicError::Unknown)?;
        let topics = self.topics.read().unwrap_or_else(PoisonError::into_inner);
        if let Some(Some(partition)) = topics.get(topic).and_then(|partitions| partitions.get(index)) {
            return Ok(Arc::clone(partition));
        }
        drop(topics);
        self.open(topic, index)
    }

    fn open(&self, topic: &[u8], index: usize) -> Result<Arc<L>, TopicError> {
        let path = self.path(topic, index)?;
        let mut topics = self.topics.write().unwrap_or_else(PoisonError::into_inner);
        let partitions = topics.entry(topic.into()).or_default();
        if partitions.len() <= index {
            partitions.resize(index + 1, None);
        }
        if let Some(partition) = &partitions[index] {
            return Ok(Arc::clone(partition));
        }
        let partition = Arc::new(L::create(&path, partitions.len())?);
        partitions[index] = Some(Arc::clone(&partition));
        Ok(partition)
    }

    /// Creates a topic. Each partition's file is created on first use.
    pub(super) fn create(&self, topic: &[u8], partitions: i32) -> Result<(), TopicError> {
        self.path(topic, 0)?;
        let count = usize::try_from(partitions.max(1)).unwrap_or(1).min(MAX_PARTITIONS);
        let mut topics = self.topics.write().unwrap_or_else(PoisonError::into_inner);
        if topics.contains_key(topic) {
            return Err(TopicError::Exists);
        }
        topics.insert(topic.into(), vec![None; count]);
        Ok(())
    }

    /// Deletes a topic and its files. Requests that already hold a partition can still use it.
    pub(super) fn delete(&self, topic: &[u8]) -> Result<(), TopicError> {
        let mut topics = self.topics.write().unwrap_or_else(PoisonError::into_inner);
        let partitions = topics.remove(topic).ok_or(TopicError::Unknown)?;
        // Remove the files under the lock, or a new topic with the same name could lose its files.
        for (index, _) in partitions
            .iter()
            .enumerate()
            .filter(|(_, partition)| partition.is_some())
        {
            fs::remove_file(self.path(topic, index)?)?;
        }
        drop(topics);
        Ok(())
    }

    /// Returns a topic's partition count. A missing topic is created with one partition.
    pub(super) fn partition_count(&self, topic: &[u8]) -> Result<usize, TopicError> {
        let known = self
            .topics
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .get(topic)
            .map(Vec::len);
        match known {
            Some(count) => Ok(count),
            None => match self.create(topic, 1) {
                Ok(()) | Err(TopicError::Exists) => Ok(1),
                Err(error) => Err(error),
            },
        }
    }

    pub(super) fn names(&self) -> Vec<Box<[u8]>> {
        self.topics
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .keys()
            .cloned()
            .collect()
    }

    fn path(&self, topic: &[u8], index: usize) -> Result<PathBuf, TopicError> {
        let name = std::str::from_utf8(topic).map_err(|_| TopicError::InvalidName)?;
        let legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        if name.is_empty() || name.len() > MAX_NAME || name.starts_with('.') || !name.bytes().all(legal) {
            return Err(TopicError::InvalidName);
        }
        Ok(self.directory.join(format!("{name}-{index}.log")))
    }
}

/// Creates a partition's file, truncating any file at `path`.
pub(super) fn create_file(path: &Path) -> io::Result<File> {
    File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(true)
        .open(path)
}
