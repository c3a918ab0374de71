//! Downloads that resume at the byte they have reached.
//!
//! Invariant: a download yields the whole range of one version of the object, or ends with an error.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use object_store::path::Path;
use object_store::{GetOptions, GetResult, GetResultPayload, ObjectMeta, Result};

use super::Bucket;
use crate::failure::{Failure, Kind, generic_error};
use crate::retry::Failures;

struct Download {
    bucket: Bucket,
    path: Path,
    options: GetOptions,
    /// The object's metadata from the first response.
    meta: ObjectMeta,
    remaining: Range<u64>,
    /// `None` after an interruption.
    body: Option<BoxStream<'static, Result<Bytes>>>,
}

pub(super) async fn get(bucket: &Bucket, path: &Path, options: GetOptions) -> Result<GetResult> {
    let request = || bucket.basic_client().get_opts(path, options.clone());
    let first = bucket.0.retry.run(path, request).await?;
    if options.head {
        return Ok(first);
    }
    let GetResultPayload::Stream(body) = first.payload else {
        unreachable!("only folders return files");
    };
    let download = Download {
        bucket: bucket.clone(),
        path: path.clone(),
        options,
        meta: first.meta.clone(),
        remaining: first.range.clone(),
        body: Some(body),
    };
    let chunks = stream::try_unfold(download, |mut download| async {
        Ok(download.next().await?.map(|chunk| (chunk, download)))
    });
    let payload = GetResultPayload::Stream(chunks.boxed());
    Ok(GetResult { payload, ..first })
}

impl Download {
    /// Each chunk has a retry budget of its own.
    async fn next(&mut self) -> Result<Option<Bytes>> {
        let mut failures = Failures::default();
        loop {
            match self.read().await {
                Ok(chunk) => return Ok(chunk),
                Err(_) if self.remaining.is_empty() => return Ok(None),
                Err(error) => {
                    self.body = None;
                    self.bucket.0.retry.back_off(&self.path, error, &mut failures).await?;
                }
            }
        }
    }

    async fn read(&mut self) -> Result<Option<Bytes>> {
        let body = match &mut self.body {
            Some(body) => body,
            None => {
                let body = self.resume().await?;
                self.body.insert(body)
            }
        };
        let chunk = body.next().await.transpose()?;
        match &chunk {
            Some(chunk) if chunk.len() as u64 > self.remaining.end - self.remaining.start => Err(generic_error(
                format!("the store sent more of {} than requested", self.path),
            )),
            Some(bytes) => {
                self.remaining.start += bytes.len() as u64;
                Ok(chunk)
            }
            None if self.remaining.is_empty() => Ok(None),
            None => Err(generic_error(Failure {
                kind: Kind::Transient(Duration::ZERO),
                message: format!(
                    "the download of {} ended early, at byte {}",
                    self.path, self.remaining.start
                ),
            })),
        }
    }

    /// Requests the remaining range, and fails if the object has changed. Compares ETags on the client, because not
    /// every store implements `If-Match`.
    async fn resume(&mut self) -> Result<BoxStream<'static, Result<Bytes>>> {
        let failed = |reason: &str| {
            let (path, reached) = (&self.path, self.remaining.start);
            generic_error(format!(
                "the download of {path} was interrupted at byte {reached}, and {reason}"
            ))
        };
        if self.meta.e_tag.is_none() {
            return Err(failed("cannot be resumed because the store sent no ETag"));
        }
        let options = GetOptions {
            range: Some(self.remaining.clone().into()),
            ..self.options.clone()
        };
        let (store, changed) = (self.bucket.basic_client(), failed("the object has changed since"));
        let rest = store.get_opts(&self.path, options).await?;
        match (&rest.meta.e_tag, rest.meta.size) == (&self.meta.e_tag, self.meta.size) {
            true => Ok(rest.into_stream()),
            false => Err(changed),
        }
    }
}
