//! Multipart uploads in which each request is retried separately.
//!
//! An upload declares at its start whether its parts have a CRC. Some stores fail on that only at the end, so it starts without. A bucket
//! with Object Lock then refuses the first part, and the upload starts again with a CRC.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use object_store::multipart::PartId;
use object_store::path::Path;
use object_store::{MultipartId, MultipartUpload, PutMultipartOptions, PutPayload, PutResult, Result, UploadPart};
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use super::{Bucket, Client, is_refused};
use crate::failure::generic_error;

#[derive(Debug)]
pub(super) struct Upload {
    shared: Arc<UploadState>,
    started_parts: usize,
}

#[derive(Debug)]
struct UploadState {
    bucket: Bucket,
    path: Path,
    options: PutMultipartOptions,
    /// The id of the upload without CRCs. `checksummed_id` supersedes it; at least one of the two is set.
    basic_id: Option<MultipartId>,
    checksummed_id: OnceLock<MultipartId>,
    /// Set once the store has accepted a part. Until then, parts are sent one at a time.
    accepted: OnceCell<()>,
    finished_parts: Mutex<BTreeMap<usize, PartId>>,
}

impl Upload {
    pub(super) async fn begin(bucket: &Bucket, path: &Path, options: PutMultipartOptions) -> Result<Self> {
        let create = || bucket.basic_client().create_multipart_opts(path, options.clone());
        let created = bucket.0.retry.run(path, create).await;
        let shared = Arc::new(UploadState {
            bucket: bucket.clone(),
            path: path.clone(),
            options,
            basic_id: created.as_ref().ok().cloned(),
            checksummed_id: OnceLock::new(),
            accepted: OnceCell::new(),
            finished_parts: Mutex::default(),
        });
        if !(is_refused(&created) && shared.restart_with_checksums().await) {
            created?;
        }
        Ok(Upload {
            shared,
            started_parts: 0,
        })
    }
}

impl UploadState {
    fn client_and_upload_id(&self) -> (&dyn Client, &MultipartId) {
        let checksummed = self.bucket.0.backend.extended.as_deref().zip(self.checksummed_id.get());
        checksummed.unwrap_or_else(|| {
            (
                self.bucket.basic_client(),
                self.basic_id.as_ref().expect("the upload has begun"),
            )
        })
    }

    /// Returns whether the upload was restarted.
    async fn restart_with_checksums(&self) -> bool {
        let UploadState { bucket, path, .. } = self;
        let (Some(client), None) = (&bucket.0.backend.extended, self.checksummed_id.get()) else {
            return false;
        };
        let create = || client.create_multipart_opts(path, self.options.clone());
        let Ok(id) = bucket.0.retry.run(path, create).await else {
            return false;
        };
        if let Some(abandoned) = self.basic_id.as_ref().filter(|it| **it != id) {
            // The abandoned upload has no parts, so a failed abort wastes no space.
            let _ = bucket.basic_client().abort_multipart(path, abandoned).await;
        }
        self.checksummed_id.set(id).is_ok()
    }

    /// Sends a request with retries. Until the store has accepted one, requests run one at a time, and a refusal
    /// restarts the upload with checksums.
    async fn send<T, F: Future<Output = Result<T>>>(&self, request: impl Fn() -> F) -> Result<T> {
        let (send, mut first) = (|| self.bucket.0.retry.run(&self.path, &request), None);
        let send_first = async {
            let mut result = send().await;
            if is_refused(&result) && self.restart_with_checksums().await {
                result = send().await;
            }
            result.map(|value| first = Some(value))
        };
        self.accepted.get_or_try_init(|| send_first).await?;
        match first {
            Some(value) => Ok(value),
            None => send().await,
        }
    }
}

#[async_trait::async_trait]
impl MultipartUpload for Upload {
    fn put_part(&mut self, data: PutPayload) -> UploadPart {
        let (shared, index) = (self.shared.clone(), self.started_parts);
        self.started_parts += 1;
        Box::pin(async move {
            let put = || {
                let (client, id) = shared.client_and_upload_id();
                client.put_part(&shared.path, id, index, data.clone())
            };
            let part = shared.send(put).await?;
            shared.finished_parts.lock().insert(index, part);
            Ok(())
        })
    }

    /// If there are no parts, the S3 client uploads an empty part.
    async fn complete(&mut self) -> Result<PutResult> {
        let (shared, path) = (&*self.shared, &self.shared.path);
        let parts: Vec<_> = shared.finished_parts.lock().values().cloned().collect();
        if parts.len() != self.started_parts {
            return Err(generic_error(format!("a part of {path} has not been uploaded")));
        }
        let complete = || {
            let (client, id) = shared.client_and_upload_id();
            client.complete_multipart(path, id, parts.clone())
        };
        shared.send(complete).await
    }

    async fn abort(&mut self) -> Result<()> {
        let (UploadState { bucket, path, .. }, (client, id)) = (&*self.shared, self.shared.client_and_upload_id());
        bucket.0.retry.run(path, || client.abort_multipart(path, id)).await
    }
}
