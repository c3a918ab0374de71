//! Reads backups through.

use std::collections::HashSet;

use futures_util::{StreamExt, stream};
use serde::Serialize;

use crate::{Error, Progress, SIDE_BY_SIDE, Store};

/// What was read.
#[derive(Debug, Default, Serialize)]
pub struct Verified {
    /// The ids of the backups.
    pub backups: Vec<String>,
    /// Files of batches.
    pub files: u64,
    /// Their bytes.
    pub bytes: u64,
    /// Each file that is missing or damaged, in a sentence.
    pub problems: Vec<String>,
}

/// Reads every file that these backups name, once. Backups that are pruned meanwhile are left out, unless none remains.
pub async fn verify(store: &Store, ids: Vec<String>, progress: Progress<'_>) -> Result<Verified, Error> {
    let (mut verified, mut seen) = (Verified::default(), HashSet::new());
    for id in &ids {
        let Some(manifest) = verified.note(store.manifest(id).await)? else {
            continue;
        };
        let unseen = manifest.files().filter(|(path, _)| seen.insert(path.clone()));
        let mut reading = stream::iter(unseen)
            .map(|(path, piece)| async move { (piece, store.batches(&path, piece).await.map(drop)) })
            .buffered(SIDE_BY_SIDE);
        while let Some((piece, read)) = reading.next().await {
            verified.note(read)?;
            verified.files += 1;
            verified.bytes += piece.bytes;
            progress(piece.records, piece.bytes);
        }
    }
    if !verified.problems.is_empty() {
        let remaining = store.remaining(&ids).await?;
        if (1..ids.len()).contains(&remaining.len()) {
            return Box::pin(verify(store, remaining, progress)).await;
        }
    }
    verified.backups = ids;
    Ok(verified)
}

impl Verified {
    /// A store that does not answer says nothing of its files: that stays an error.
    fn note<T>(&mut self, read: Result<T, Error>) -> Result<Option<T>, Error> {
        match read {
            Err(problem @ (Error::Missing(_) | Error::Damaged { .. })) => {
                self.problems.push(problem.to_string());
                Ok(None)
            }
            read => read.map(Some),
        }
    }
}
