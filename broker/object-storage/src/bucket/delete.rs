//! Deletes objects: in bulk if the store can, otherwise one by one. A missing object counts as deleted.

use std::sync::atomic::Ordering::Relaxed;

use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use object_store::path::Path;
use object_store::{Error, ObjectStoreExt, Result};

use super::Bucket;
use crate::failure::{Failure, Kind};

/// S3's limit for one request.
const MAX_BULK_OBJECTS: usize = 1000;
const SINGLE_DELETES_IN_FLIGHT: usize = 16;

pub(super) fn delete_all(bucket: Bucket, paths: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
    let chunks = paths
        .chunks(MAX_BULK_OBJECTS)
        .then(move |paths| delete_chunk(bucket.clone(), paths));
    chunks.flatten().boxed()
}

async fn delete_chunk(bucket: Bucket, paths: Vec<Result<Path>>) -> BoxStream<'static, Result<Path>> {
    let is_done = try_bulk_delete(&bucket, paths.iter().flatten().cloned().collect()).await;
    if is_done {
        return stream::iter(paths).boxed();
    }
    let deletes = stream::iter(paths).map(move |path| delete_one(bucket.clone(), path));
    deletes.buffered(SINGLE_DELETES_IN_FLIGHT).boxed()
}

/// Returns whether a bulk request deleted all paths. It is not retried, because some stores always respond with 500.
async fn try_bulk_delete(bucket: &Bucket, paths: Vec<Path>) -> bool {
    let is_worthwhile = paths.len() > 1 && !bucket.0.refuses_bulk_delete.load(Relaxed);
    let Some(store) = bucket.0.backend.extended.as_ref().filter(|_| is_worthwhile) else {
        return false;
    };
    let deleted = store.delete_stream(stream::iter(paths).map(Ok).boxed());
    let Err(error) = deleted.try_collect::<Vec<_>>().await else {
        return true;
    };
    if Failure::of(&error).is_some_and(|it| matches!(it.kind, Kind::Refused | Kind::NotFound)) {
        bucket.0.refuses_bulk_delete.store(true, Relaxed);
    }
    false
}

async fn delete_one(bucket: Bucket, path: Result<Path>) -> Result<Path> {
    let path = path?;
    let delete = || async {
        match &bucket.0.backend.deleter {
            Some(deleter) => deleter.delete(&path).await,
            None => bucket.basic_client().delete(&path).await,
        }
    };
    match bucket.0.retry.run(&path, delete).await {
        Ok(()) | Err(Error::NotFound { .. }) => Ok(path),
        Err(error) => Err(error),
    }
}
