//! Replaces the `owner` object of tiered storage, unless the store was swapped or taken over since the object was read.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use object_store::{Error, ObjectStoreExt, PutMode, Result, UpdateVersion};
use tiered_storage::{OWNER, Owner};

use crate::Location;
use crate::failure::{Failure, Kind, generic_error};

/// See [`tiered_storage::Store::replace_owner`].
pub(crate) async fn replace(location: Arc<Location>, expected: Option<Owner>, new: Owner) -> Result<()> {
    if let Some(folder) = location.local.clone() {
        return replace_in_folder(&location, folder, expected.as_ref(), &new).await;
    }
    let (store, path) = (&location.store, location.below(OWNER));
    let condition = check_owner(&location, expected.as_ref(), &new).await?;
    match store.put_opts(&path, new.encode().into(), condition.into()).await {
        Err(error) if Failure::of(&error).is_none_or(|it| matches!(it.kind, Kind::Refused | Kind::NotFound)) => {
            // The conditional put failed. If the owner is still the expected one, the store does not implement
            // conditional writes, so write unconditionally.
            check_owner(&location, expected.as_ref(), &new).await?;
            store.put(&path, new.encode().into()).await.map(drop)
        }
        result => result.map(drop),
    }
}

/// Writes and syncs a staging file, checks the owner, then renames the file to `owner`. In this order, the rename fails
/// if another filesystem was mounted after the check. The directory's fsync makes the rename durable.
async fn replace_in_folder(location: &Location, folder: PathBuf, expected: Option<&Owner>, new: &Owner) -> Result<()> {
    let name = format!("{OWNER}.{:016x}", rand::random::<u64>());
    let staged = location.below(&name);
    location.store.put(&staged, new.encode().into()).await?;
    let rename =
        move || fs::rename(folder.join(name), folder.join(OWNER)).and_then(|()| fs::File::open(folder)?.sync_all());
    let result = match check_owner(location, expected, new).await {
        Ok(_) => tokio::task::spawn_blocking(rename).await?.map_err(generic_error),
        Err(error) => Err(error),
    };
    if result.is_err() {
        let _ = location.store.delete(&staged).await;
    }
    result
}

/// Checks the stored owner, and returns a put precondition that fails if the object changes afterwards.
async fn check_owner(location: &Location, expected: Option<&Owner>, new: &Owner) -> Result<PutMode> {
    let (condition, stored) = match location.store.get(&location.below(OWNER)).await {
        Ok(object) => {
            let (e_tag, version) = (object.meta.e_tag.clone(), object.meta.version.clone());
            (PutMode::Update(UpdateVersion { e_tag, version }), object.bytes().await?)
        }
        Err(Error::NotFound { .. }) => (PutMode::Create, bytes::Bytes::new()),
        Err(error) => return Err(error),
    };
    new.check_replaces(&stored, expected)
        .map(|()| condition)
        .map_err(generic_error)
}
