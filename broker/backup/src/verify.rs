//! Verifies backups by reading all their files.

use std::collections::HashSet;

use futures_util::{StreamExt, stream};
use serde::Serialize;

use crate::{Error, MAX_CONCURRENT_PARTITIONS, Progress, Store};

/// The result of a verification.
#[derive(Debug, Default, Serialize)]
pub struct Verified {
    /// The ids of the backups.
    pub backups: Vec<String>,
    /// Number of segment files checked.
    pub files: u64,
    /// Total size of the checked files.
    pub bytes: u64,
    /// One message per missing or corrupt file.
    pub problems: Vec<String>,
}

/// Reads each file of these backups once. Ignores backups that are pruned concurrently, unless all of them are.
pub async fn verify(store: &Store, ids: Vec<String>, progress: Progress<'_>) -> Result<Verified, Error> {
    let (mut verified, mut seen) = (Verified::default(), HashSet::new());
    for id in &ids {
        let Some(manifest) = verified.record_problem(store.manifest(id).await)? else {
            continue;
        };
        let unseen = manifest.files().filter(|(path, _)| seen.insert(path.clone()));
        let mut reading = stream::iter(unseen)
            .map(|(path, segment)| async move { (segment, store.read_batches(&path, segment).await.map(drop)) })
            .buffered(MAX_CONCURRENT_PARTITIONS);
        while let Some((segment, read)) = reading.next().await {
            verified.record_problem(read)?;
            verified.files += 1;
            verified.bytes += segment.bytes;
            progress(segment.records, segment.bytes);
        }
    }
    if !verified.problems.is_empty() {
        let remaining = store.unpruned_backups(&ids).await?;
        if (1..ids.len()).contains(&remaining.len()) {
            return Box::pin(verify(store, remaining, progress)).await;
        }
    }
    verified.backups = ids;
    Ok(verified)
}

impl Verified {
    /// Records a missing or corrupt file. Other errors, such as an unreachable store, are returned.
    fn record_problem<T>(&mut self, read: Result<T, Error>) -> Result<Option<T>, Error> {
        match read {
            Err(problem @ (Error::Missing(_) | Error::Damaged { .. })) => {
                self.problems.push(problem.to_string());
                Ok(None)
            }
            read => read.map(Some),
        }
    }
}
