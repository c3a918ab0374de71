//! A folder that behaves like a bucket.
//!
//! Invariant: the root is never created or removed, and while it is missing every operation fails. Otherwise a missing
//! mount would look like an empty store, and uploads would go to the local disk.

use std::path::{Path as FilePath, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, fs, io};

use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore,
    PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
};

use crate::failure::{causes, generic_error};

/// A staging file that has not been written to for this long was left by a crash.
const STAGING_FILE_MAX_AGE: Duration = Duration::from_secs(3600);
/// Puts are retried because a concurrent delete can remove the directory that a put has just created.
const PUT_ATTEMPTS: usize = 5;

#[derive(Debug, Clone)]
pub(crate) struct Folder {
    files: LocalFileSystem,
    root: Arc<FilePath>,
}

impl Folder {
    pub(crate) fn new(files: LocalFileSystem, root: &FilePath) -> Self {
        let root = root.into();
        Folder { files, root }
    }

    /// Checks the root, then runs `work` with it, on a thread that may block.
    async fn with_root<T: Send + 'static>(&self, work: impl FnOnce(&FilePath) -> T + Send + 'static) -> Result<T> {
        let root = self.root.clone();
        let checked = tokio::task::spawn_blocking(move || {
            let problem = match fs::metadata(&root) {
                Ok(metadata) if metadata.is_dir() => return Ok(work(&root)),
                Ok(_) => "is not a directory".to_owned(),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    "does not exist: create or mount it".to_owned()
                }
                Err(error) => format!("is not accessible: {error}"),
            };
            Err(generic_error(format!("the folder {} {problem}", root.display())))
        });
        checked.await?
    }

    async fn check_root(&self) -> Result<()> {
        self.with_root(|_| ()).await
    }

    async fn delete_file(self, path: Result<Path>) -> Result<Path> {
        let path = path?;
        let file = self.files.path_to_filesystem(&path)?;
        let deleted = self.with_root(move |root| match fs::remove_file(&file) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(generic_error(format!("cannot delete {}: {error}", file.display())))
            }
            _ => {
                remove_empty_parents(&file, root);
                Ok(())
            }
        });
        deleted.await?.map(|()| path)
    }
}

#[async_trait::async_trait]
impl ObjectStore for Folder {
    async fn put_opts(&self, path: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        let is_missing = |error: &io::Error| error.kind() == io::ErrorKind::NotFound;
        let mut attempts = 1;
        loop {
            self.check_root().await?;
            match self.files.put_opts(path, payload.clone(), options.clone()).await {
                Err(error)
                    if attempts < PUT_ATTEMPTS
                        && causes(&error).any(|it| it.downcast_ref().is_some_and(is_missing)) =>
                {
                    attempts += 1;
                }
                result => return result,
            }
        }
    }

    async fn put_multipart_opts(&self, path: &Path, options: PutMultipartOptions) -> Result<Box<dyn MultipartUpload>> {
        self.check_root().await?;
        self.files.put_multipart_opts(path, options).await
    }

    async fn get_opts(&self, path: &Path, options: GetOptions) -> Result<GetResult> {
        let error = match self.files.get_opts(path, options).await {
            Ok(object) => return Ok(object),
            Err(error) => error,
        };
        // An empty root is the only symptom of an unmounted filesystem.
        let is_empty = self.with_root(|root| fs::read_dir(root).is_ok_and(|mut it| it.next().is_none()));
        Err(match (is_empty.await?, error) {
            (true, Error::NotFound { path, .. }) => {
                let source = format!("the folder {} is empty: is it mounted?", self.root.display()).into();
                Error::NotFound { path, source }
            }
            (_, error) => error,
        })
    }

    fn delete_stream(&self, paths: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        let folder = self.clone();
        paths.then(move |path| folder.clone().delete_file(path)).boxed()
    }

    /// Also removes abandoned staging files, which no listing shows and so no caller could delete.
    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        let (folder, prefix) = (self.clone(), prefix.cloned().unwrap_or_default());
        let listing = async move {
            let directory = PathBuf::from(format!("/{prefix}"));
            folder
                .with_root(move |root| remove_stale_staging_files(&directory, root))
                .await?;
            let objects = folder.files.list(Some(&prefix));
            // Check the root again, because a directory that vanishes during a listing looks empty.
            let end = stream::once(async move { folder.check_root().await.err().map(Err) });
            Ok::<_, Error>(objects.chain(end.filter_map(std::future::ready)))
        };
        stream::once(listing).try_flatten().boxed()
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        let listing = self.files.list_with_delimiter(prefix).await;
        self.check_root().await.and(listing)
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.check_root().await?;
        self.files.copy_opts(from, to, options).await
    }
}

impl fmt::Display for Folder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.root.display().fmt(f)
    }
}

fn remove_empty_parents(file: &FilePath, root: &FilePath) {
    for directory in file
        .ancestors()
        .skip(1)
        .take_while(|it| *it != root && it.starts_with(root))
    {
        if fs::remove_dir(directory).is_err() {
            return;
        }
    }
}

/// Removes old staging files, `NAME#NUMBER`, and old empty directories. Errors are ignored: the folder may be read-only.
fn remove_stale_staging_files(directory: &FilePath, root: &FilePath) {
    let is_old = |path: &FilePath| {
        let modified = fs::symlink_metadata(path).and_then(|it| it.modified());
        modified.is_ok_and(|at| at.elapsed().is_ok_and(|age| age > STAGING_FILE_MAX_AGE))
    };
    if !directory.starts_with(root) {
        return;
    }
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let (path, name) = (entry.path(), entry.file_name());
        let suffix = name.to_str().and_then(|it| it.split_once('#')).map_or("", |(_, it)| it);
        if entry.file_type().is_ok_and(|it| it.is_dir()) {
            remove_stale_staging_files(&path, root);
        } else if suffix.parse::<u32>().is_ok() && is_old(&path) && fs::remove_file(&path).is_ok() {
            remove_empty_parents(&path, root);
        }
    }
    if directory != root && is_old(directory) && fs::remove_dir(directory).is_ok() {
        remove_empty_parents(directory, root);
    }
}
