//! Multipart uploads in which each request is retried by itself.

use std::collections::BTreeMap;
use std::sync::Arc;

use object_store::multipart::PartId;
use object_store::path::Path;
use object_store::{MultipartId, MultipartUpload, PutMultipartOptions, PutPayload, PutResult, Result, UploadPart};
use parking_lot::Mutex;

use super::Bucket;
use crate::failure::generic;

#[derive(Debug)]
pub(super) struct Upload {
    shared: Arc<Shared>,
    started_parts: usize,
}

#[derive(Debug)]
struct Shared {
    bucket: Bucket,
    path: Path,
    id: MultipartId,
    finished_parts: Mutex<BTreeMap<usize, PartId>>,
}

impl Upload {
    pub(super) async fn begin(bucket: &Bucket, path: &Path, options: PutMultipartOptions) -> Result<Self> {
        let create = || bucket.basic().create_multipart_opts(path, options.clone());
        let shared = Arc::new(Shared {
            id: bucket.0.retry.run(path, create).await?,
            bucket: bucket.clone(),
            path: path.clone(),
            finished_parts: Mutex::default(),
        });
        Ok(Upload {
            shared,
            started_parts: 0,
        })
    }
}

#[async_trait::async_trait]
impl MultipartUpload for Upload {
    fn put_part(&mut self, data: PutPayload) -> UploadPart {
        let (shared, index) = (self.shared.clone(), self.started_parts);
        self.started_parts += 1;
        Box::pin(async move {
            let Shared { bucket, path, id, .. } = &*shared;
            let put = || bucket.basic().put_part(path, id, index, data.clone());
            let part = bucket.0.retry.run(path, put).await?;
            shared.finished_parts.lock().insert(index, part);
            Ok(())
        })
    }

    async fn complete(&mut self) -> Result<PutResult> {
        let Shared { bucket, path, id, .. } = &*self.shared;
        let parts: Vec<_> = self.shared.finished_parts.lock().values().cloned().collect();
        if parts.len() != self.started_parts {
            return Err(generic(format!("a part of {path} has not been uploaded")));
        }
        let complete = || bucket.basic().complete_multipart(path, id, parts.clone());
        bucket.0.retry.run(path, complete).await
    }

    async fn abort(&mut self) -> Result<()> {
        let Shared { bucket, path, id, .. } = &*self.shared;
        bucket
            .0
            .retry
            .run(path, || bucket.basic().abort_multipart(path, id))
            .await
    }
}
