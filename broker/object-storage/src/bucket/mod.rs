//! A bucket of any cloud, with retries, and fallbacks for what a store does not implement.

mod delete;
mod download;
mod multipart;

use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::multipart::MultipartStore;
use object_store::path::Path;
use object_store::{
    CopyOptions, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore, PutMultipartOptions,
    PutOptions, PutPayload, PutResult, Result,
};

use crate::failure::{Kind, is_kind};
use crate::retry::Retry;

/// A client that makes one attempt per call.
pub(crate) trait Client: ObjectStore + MultipartStore + PaginatedListStore {}

impl<T: ObjectStore + MultipartStore + PaginatedListStore> Client for T {}

/// The clients of one bucket.
pub(crate) struct Backend {
    /// Uses only features that every store supports.
    pub(crate) basic: Box<dyn Client>,
    /// Sends CRC headers and bulk deletes, which some S3-compatible stores refuse. Object Lock requires the CRC.
    pub(crate) extended: Option<Box<dyn Client>>,
    /// Replaces `basic` for deletes.
    pub(crate) deleter: Option<crate::azure::Deleter>,
}

#[derive(Clone)]
pub(crate) struct Bucket(Arc<BucketState>);

struct BucketState {
    backend: Backend,
    retry: Retry,
    accepts_checksums: OnceLock<bool>,
    refuses_bulk_delete: AtomicBool,
}

impl Bucket {
    pub(crate) fn new(backend: Backend, retry: Retry) -> Self {
        Bucket(Arc::new(BucketState {
            backend,
            retry,
            accepts_checksums: OnceLock::new(),
            refuses_bulk_delete: AtomicBool::new(false),
        }))
    }

    fn basic_client(&self) -> &dyn Client {
        &*self.0.backend.basic
    }

    /// Makes one put attempt, with or without a checksum, and tries the other variant if the store refuses it: stores
    /// reject unsupported checksums with arbitrary errors, while Object Lock requires one. A rejection can also look
    /// like an outage, so the first variant alternates between attempts until support is known.
    async fn put_once(
        &self,
        attempt: u32,
        path: &Path,
        payload: &PutPayload,
        options: &PutOptions,
    ) -> Result<PutResult> {
        let basic = || self.basic_client().put_opts(path, payload.clone(), options.clone());
        let is_wanted = self
            .0
            .accepts_checksums
            .get()
            .copied()
            .unwrap_or(attempt.is_multiple_of(2));
        let Some(extended) = &self.0.backend.extended else {
            return basic().await;
        };
        let checksummed = || async {
            let result = extended.put_opts(path, payload.clone(), options.clone()).await;
            result.inspect(|_| _ = self.0.accepts_checksums.set(true))
        };
        let first = if is_wanted { checksummed().await } else { basic().await };
        let (basic, checksummed) = match is_wanted {
            _ if !is_refused(&first) => return first,
            true => (
                basic().await.inspect(|_| _ = self.0.accepts_checksums.set(false)),
                first,
            ),
            false => (first, checksummed().await),
        };
        if is_refused(&checksummed) { basic } else { checksummed }
    }

    /// Each page is retried separately.
    fn list_pages(
        &self,
        prefix: Option<&Path>,
        delimiter: Option<&'static str>,
    ) -> BoxStream<'static, Result<ListResult>> {
        let first = PaginatedListOptions {
            delimiter: delimiter.map(Into::into),
            ..PaginatedListOptions::default()
        };
        let start = (self.clone(), prefix.cloned().unwrap_or_default(), Some(first));
        let pages = stream::try_unfold(start, |(bucket, path, options)| async move {
            let Some(options) = options else { return Ok(None) };
            let prefix = (!path.as_ref().is_empty()).then(|| format!("{path}/"));
            let list = || bucket.basic_client().list_paginated(prefix.as_deref(), options.clone());
            let page = bucket.0.retry.run(&path, list).await?;
            let page_token = page.page_token.filter(|it| !it.is_empty());
            let next = page_token
                .is_some()
                .then_some(PaginatedListOptions { page_token, ..options });
            Ok(Some((page.result, (bucket, path, next))))
        });
        pages.boxed()
    }
}

fn is_refused<T>(result: &Result<T>) -> bool {
    result.as_ref().is_err_and(|error| is_kind(error, Kind::Refused))
}

#[async_trait::async_trait]
impl ObjectStore for Bucket {
    /// If a response is lost, a conditional put can fail because of its own first attempt.
    async fn put_opts(&self, path: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        let attempts = AtomicU32::new(0);
        let put = || self.put_once(attempts.fetch_add(1, Relaxed), path, &payload, &options);
        self.0.retry.run(path, put).await
    }

    async fn put_multipart_opts(&self, path: &Path, options: PutMultipartOptions) -> Result<Box<dyn MultipartUpload>> {
        Ok(Box::new(multipart::Upload::begin(self, path, options).await?))
    }

    async fn get_opts(&self, path: &Path, options: GetOptions) -> Result<GetResult> {
        download::get(self, path, options).await
    }

    fn delete_stream(&self, paths: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        delete::delete_all(self.clone(), paths)
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        let objects = |page: ListResult| stream::iter(page.objects).map(Ok);
        self.list_pages(prefix, None).map_ok(objects).try_flatten().boxed()
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        let mut pages = self.list_pages(prefix, Some("/"));
        let mut all = pages.try_next().await?.expect("a listing has a first page");
        while let Some(page) = pages.try_next().await? {
            all.objects.extend(page.objects);
            all.common_prefixes.extend(page.common_prefixes);
        }
        all.common_prefixes.sort_unstable();
        all.common_prefixes.dedup();
        Ok(all)
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.0
            .retry
            .run(from, || self.basic_client().copy_opts(from, to, options.clone()))
            .await
    }
}

impl fmt::Display for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self.basic_client(), f)
    }
}

/// Not derived, because the clients would print their credentials.
impl fmt::Debug for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
