//! Adapts a [`Location`] to the store interface of tiered storage.

use std::io::{Read, Seek, SeekFrom};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt, TryFutureExt, TryStreamExt, stream};
use object_store::path::Path;
use object_store::{Error, GetOptions, GetResult, GetResultPayload, ObjectStoreExt};
use storage::journal::GroupId;
use tiered_storage::{CpuYield, Listed, OWNER, ObjectId, Owner, Reply, Store, StoreError, partition_prefix};
use tokio::runtime::Handle;

use crate::failure::{Kind, generic_error, is_kind};
use crate::{Location, describe, owner};

/// A download yields the CPU after this many bytes.
const YIELD_BYTES: usize = 1 << 20;

/// Implements [`tiered_storage::Store`]. Each request runs as a task, so it continues if its reply is dropped.
#[derive(Clone)]
pub struct RemoteStore {
    location: Arc<Location>,
    runtime: Arc<dyn Fn() -> Handle + Send + Sync>,
}

impl RemoteStore {
    /// `location` must come from [`Location::open`]. `runtime` is called for each request, so it can start its threads
    /// lazily.
    pub fn new(location: Location, runtime: impl Fn() -> Handle + Send + Sync + 'static) -> Self {
        RemoteStore {
            location: Arc::new(location),
            runtime: Arc::new(runtime),
        }
    }

    fn read(&self, name: &str, range: Option<Range<u64>>, buffer: Vec<u8>) -> Reply<Vec<u8>> {
        let (path, needs_mount) = (self.location.below(name), self.needs_mount_check(name));
        self.spawn_request(|location| async move {
            let get = || {
                location
                    .store
                    .get_opts(&path, GetOptions::new().with_range(range.clone()))
            };
            let object = match get().await {
                Err(Error::NotFound { .. }) if needs_mount => {
                    check_object_exists(&location, &location.below(OWNER)).await?;
                    get().await?
                }
                Err(error) if is_past_end(&location, &path, range.as_ref(), &error).await => return Ok(buffer),
                object => object?,
            };
            read_into(object, buffer).await
        })
    }

    /// A folder without the `owner` object is assumed to be unmounted, so its objects are reported as unavailable
    /// instead of missing.
    fn needs_mount_check(&self, name: &str) -> bool {
        self.location.local.is_some() && name != OWNER
    }

    fn spawn_request<T: Send + 'static, F>(&self, request: impl FnOnce(Arc<Location>) -> F) -> Reply<T>
    where
        F: Future<Output = Result<T, Error>> + Send + 'static,
    {
        let task = (self.runtime)().spawn(request(self.location.clone()));
        Box::pin(async move {
            match task.await {
                Ok(Ok(value)) => Ok(value),
                Ok(Err(Error::NotFound { .. })) => Err(StoreError::NotFound),
                Ok(Err(error)) => Err(StoreError::Failed(describe(&error))),
                Err(error) => Err(StoreError::Failed(error.to_string())),
            }
        })
    }
}

impl Store for RemoteStore {
    fn put(&self, name: &str, bytes: Bytes) -> Reply<()> {
        let path = self.location.below(name);
        if self.needs_mount_check(name) {
            return self.spawn_request(|location| put_in_mounted_folder(location, path, bytes));
        }
        self.spawn_request(|location| async move { location.store.put(&path, bytes.into()).await.map(drop) })
    }

    fn replace_owner(&self, expected: Option<Owner>, new: Owner) -> Reply<()> {
        self.spawn_request(|location| owner::replace(location, expected, new))
    }

    fn get(&self, name: &str, range: Option<Range<u64>>) -> Reply<Bytes> {
        let reply = self.read(name, range, Vec::new());
        Box::pin(reply.map_ok(Bytes::from))
    }

    fn get_into(&self, name: &str, range: Range<u64>, buffer: Vec<u8>) -> Reply<Vec<u8>> {
        self.read(name, Some(range), buffer)
    }

    fn list(&self, directory: &str) -> Reply<Vec<Listed>> {
        let path = self.location.below(directory);
        self.spawn_request(|location| async move {
            let listed = location.store.list(Some(&path)).map_ok(|object| Listed {
                name: relative_path(&location, &object.location),
                size: object.size,
            });
            listed.try_collect().await
        })
    }

    fn list_ids(&self, group: GroupId) -> Reply<Vec<ObjectId>> {
        let path = self.location.below(&partition_prefix(group));
        self.spawn_request(|location| async move {
            let (mut listed, mut ids) = (location.store.list(Some(&path)), Vec::new());
            while let Some(object) = listed.try_next().await? {
                ids.extend(ObjectId::parse(group, &relative_path(&location, &object.location)));
            }
            Ok(ids)
        })
    }

    fn list_root(&self) -> Reply<Vec<String>> {
        self.spawn_request(|location| async move {
            let listed = location.store.list_with_delimiter(Some(&location.path)).await?;
            Ok(listed
                .common_prefixes
                .iter()
                .map(|it| relative_path(&location, it))
                .collect())
        })
    }

    fn delete(&self, names: Vec<String>) -> Reply<()> {
        let paths: Vec<_> = names.iter().map(|name| Ok(self.location.below(name))).collect();
        self.spawn_request(|location| async move {
            let deleted = location.store.delete_stream(stream::iter(paths).boxed());
            deleted.try_for_each(|_| async { Ok(()) }).await
        })
    }
}

/// Whether a read failed because the object ends before its range. That is a short read of a truncated object, not an outage.
async fn is_past_end(location: &Location, path: &Path, range: Option<&Range<u64>>, error: &Error) -> bool {
    match range.filter(|_| location.local.is_some()) {
        Some(range) => location.store.head(path).await.is_ok_and(|it| it.size <= range.start),
        None => is_kind(error, Kind::PastEnd),
    }
}

async fn read_into(object: GetResult, mut buffer: Vec<u8>) -> Result<Vec<u8>, Error> {
    let (start, len) = (object.range.start, object.range.end - object.range.start);
    buffer.try_reserve_exact(len as usize).map_err(generic_error)?;
    match object.payload {
        GetResultPayload::Stream(mut body) => {
            let mut cpu = CpuYield::every(YIELD_BYTES);
            while let Some(bytes) = body.try_next().await? {
                buffer.extend_from_slice(&bytes);
                cpu.advance(bytes.len());
            }
            Ok(buffer)
        }
        GetResultPayload::File(mut file, _) => {
            let read = tokio::task::spawn_blocking(move || {
                file.seek(SeekFrom::Start(start))?;
                file.take(len).read_to_end(&mut buffer).map(|_| buffer)
            });
            read.await?.map_err(generic_error)
        }
    }
}

/// While a folder is unmounted, a write goes to the mount point, and the next mount hides it. That can happen between
/// an upload round's two owner checks. So a put succeeds only if the object is still visible after the owner was
/// checked again.
async fn put_in_mounted_folder(location: Arc<Location>, path: Path, bytes: Bytes) -> Result<(), Error> {
    let owner = location.below(OWNER);
    check_object_exists(&location, &owner).await?;
    location.store.put(&path, bytes.into()).await?;
    check_object_exists(&location, &owner).await?;
    check_object_exists(&location, &path).await
}

async fn check_object_exists(location: &Location, path: &Path) -> Result<(), Error> {
    match location.store.head(path).await {
        Err(Error::NotFound { path, .. }) => {
            Err(generic_error(format!("{path} does not exist: is the folder mounted?")))
        }
        found => found.map(drop),
    }
}

fn relative_path(location: &Location, path: &Path) -> String {
    let parts = path.parts().skip(location.path.parts().count());
    parts.collect::<Path>().into()
}
