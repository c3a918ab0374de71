//! A location as the store of tiered storage.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use object_store::{Error, ObjectStoreExt};
use remote::{Listed, Reply, Store, StoreError};
use tokio::runtime::Handle;

use crate::{Location, describe};

/// Implements [`remote::Store`]. Each request runs as a task, so it continues if its reply is dropped.
#[derive(Clone)]
pub struct RemoteStore {
    location: Arc<Location>,
    runtime: Arc<dyn Fn() -> Handle + Send + Sync>,
}

impl RemoteStore {
    /// For a location from [`Location::open`]. `runtime` is called for each request, so it may start its threads at the first.
    pub fn new(location: Location, runtime: impl Fn() -> Handle + Send + Sync + 'static) -> Self {
        RemoteStore {
            location: Arc::new(location),
            runtime: Arc::new(runtime),
        }
    }

    fn request<T: Send + 'static, F>(&self, request: impl FnOnce(Arc<Location>) -> F) -> Reply<T>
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
        self.request(|location| async move { location.store.put(&path, bytes.into()).await.map(drop) })
    }

    fn get(&self, name: &str, range: Option<Range<u64>>) -> Reply<Bytes> {
        let path = self.location.below(name);
        self.request(|location| async move {
            match range {
                Some(range) => location.store.get_range(&path, range).await,
                None => location.store.get(&path).await?.bytes().await,
            }
        })
    }

    fn list(&self, directory: &str) -> Reply<Vec<Listed>> {
        let path = self.location.below(directory);
        self.request(|location| async move {
            let listed = location.store.list(Some(&path)).map_ok(|object| Listed {
                name: relative(&location, &object.location),
                size: object.size,
            });
            listed.try_collect().await
        })
    }

    fn list_root(&self) -> Reply<Vec<String>> {
        self.request(|location| async move {
            let listed = location.store.list_with_delimiter(Some(&location.path)).await?;
            Ok(listed
                .common_prefixes
                .iter()
                .map(|it| relative(&location, it))
                .collect())
        })
    }

    fn delete(&self, names: Vec<String>) -> Reply<()> {
        let paths: Vec<_> = names.iter().map(|name| Ok(self.location.below(name))).collect();
        self.request(|location| async move {
            let deleted = location.store.delete_stream(stream::iter(paths).boxed());
            deleted.try_for_each(|_| async { Ok(()) }).await
        })
    }
}

fn relative(location: &Location, path: &Path) -> String {
    let parts = path.parts().skip(location.path.parts().count());
    parts.collect::<Path>().into()
}
