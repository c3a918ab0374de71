//! The destination of an export: a stream, a file or an object.
//!
//! Invariant: a file or object appears under its name only when it is complete. A file is synced, then renamed, then
//! its directory is synced. Dropping an unfinished target discards the partial output.

use std::fs::{self, File, Permissions};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use object_storage::Location;
use object_storage::object_store::{self, ObjectStoreExt, WriteMultipart};
use tempfile::NamedTempFile;
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use super::{file_error, run_blocking};
use crate::error::ToolError;

/// Output is passed to the writing task in chunks of this size.
const CHUNK_BYTES: usize = 256 << 10;
const MAX_QUEUED_CHUNKS: usize = 4;
/// The part size of a multipart upload, which can have at most 10,000 parts.
const PART_BYTES: usize = 32 << 20;
const PARALLEL_PARTS: usize = 2;
/// How long to wait for the store to abort a failed upload.
const ABORT_TIMEOUT: Duration = Duration::from_secs(5);

pub(in crate::kv) struct Target {
    name: String,
    sink: Sink,
}

enum Sink {
    /// Standard output, a pipe or a device.
    Stream(Box<dyn Write + Send>),
    /// A temporary file, and the path in the same directory that it will be renamed to.
    File(NamedTempFile, PathBuf),
    Object(Upload),
}

/// A multipart upload that is aborted on drop. `None` after it has finished.
struct Upload(Option<WriteMultipart>);

impl Target {
    pub(in crate::kv) fn standard_output() -> Self {
        Target {
            name: "standard output".to_owned(),
            sink: Sink::Stream(Box::new(io::stdout())),
        }
    }

    /// Opens the destination early, so that an unwritable one fails before the table is read.
    pub(in crate::kv) async fn open(location: &Location) -> Result<Self, ToolError> {
        let sink = match &location.local {
            Some(path) => Sink::local(path).map_err(|problem| file_error("write", location, problem))?,
            None => {
                let upload = location.store.put_multipart(&location.path).await;
                let upload = upload.map_err(|problem| file_error("write", location, store_error(problem)))?;
                Sink::Object(Upload(Some(WriteMultipart::new_with_chunk_size(upload, PART_BYTES))))
            }
        };
        let name = location.to_string();
        Ok(Target { name, sink })
    }

    /// A stream's partial output cannot be discarded.
    pub(in crate::kv) fn is_stream(&self) -> bool {
        matches!(self.sink, Sink::Stream(_))
    }

    /// The directory for spooled rows: that of a local target file, unless TMPDIR is set.
    pub(in crate::kv) fn spool_dir(&self) -> PathBuf {
        match &self.sink {
            Sink::File(_, path) if std::env::var_os("TMPDIR").is_none() => parent_dir(path).to_owned(),
            _ => std::env::temp_dir(),
        }
    }

    /// Runs `write`, then commits its output. Returns its result and the number of bytes written.
    pub(in crate::kv) async fn write_with<T: Send + 'static>(
        mut self,
        write: impl FnOnce(&mut (dyn Write + Send)) -> files::Result<T> + Send + 'static,
    ) -> Result<(T, u64), ToolError> {
        let (sender, mut chunks) = mpsc::channel(MAX_QUEUED_CHUNKS);
        let written = run_blocking(move || {
            let mut out = BufWriter::with_capacity(CHUNK_BYTES, ChunkSender(sender));
            let outcome = write(&mut out)?;
            out.flush()?;
            Ok::<_, files::Error>(outcome)
        });
        let sink = &mut self.sink;
        let stored = async move {
            let mut bytes = 0;
            while let Some(chunk) = chunks.recv().await {
                bytes += chunk.len() as u64;
                sink.write(chunk).await?;
            }
            Ok::<_, io::Error>(bytes)
        };
        let (written, stored) = tokio::join!(written, stored);
        let is_stream = self.is_stream();
        let failed = |problem: io::Error| match problem.kind() {
            io::ErrorKind::BrokenPipe if is_stream => ToolError::Unread,
            _ => file_error("write", &self.name, problem),
        };
        let (bytes, outcome) = (stored.map_err(failed)?, written?);
        self.sink.finish().await.map_err(failed)?;
        Ok((outcome, bytes))
    }
}

impl Sink {
    fn local(path: &Path) -> io::Result<Self> {
        let (path, old) = match fs::metadata(path) {
            Ok(old) if !old.is_file() => return Ok(Sink::Stream(Box::new(File::options().write(true).open(path)?))),
            // Replace a symlink's target, not the link, and keep the old file's permissions.
            Ok(old) => (path.canonicalize()?, Some(old.permissions())),
            Err(_) => (path.to_owned(), None),
        };
        let mut builder = tempfile::Builder::new();
        builder.prefix(".weir-").suffix(".partial");
        builder.permissions(old.unwrap_or_else(|| Permissions::from_mode(0o666)));
        Ok(Sink::File(builder.tempfile_in(parent_dir(&path))?, path))
    }

    async fn write(&mut self, chunk: Vec<u8>) -> io::Result<()> {
        match self {
            Sink::Stream(stream) => stream.write_all(&chunk),
            Sink::File(file, _) => file.as_file_mut().write_all(&chunk),
            Sink::Object(Upload(upload)) => {
                if let Some(upload) = upload {
                    upload.wait_for_capacity(PARALLEL_PARTS).await.map_err(store_error)?;
                    upload.put(chunk.into());
                }
                Ok(())
            }
        }
    }

    async fn finish(self) -> io::Result<()> {
        match self {
            Sink::Stream(mut stream) => stream.flush(),
            Sink::File(file, path) => {
                file.as_file().sync_all()?;
                file.persist(&path)?;
                File::open(parent_dir(&path))?.sync_all()
            }
            Sink::Object(mut upload) => match upload.0.take() {
                Some(upload) => upload.finish().await.map(drop).map_err(store_error),
                None => Ok(()),
            },
        }
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        if let Some(upload) = self.0.take() {
            let abort = async { tokio::time::timeout(ABORT_TIMEOUT, upload.abort()).await };
            // Best effort: leftover parts are invisible to readers.
            let _ = tokio::task::block_in_place(|| Handle::current().block_on(abort));
        }
    }
}

fn store_error(error: object_store::Error) -> io::Error {
    io::Error::other(object_storage::describe(&error))
}

fn parent_dir(path: &Path) -> &Path {
    path.parent().unwrap_or(path)
}

/// Sends chunks to the task that writes them.
struct ChunkSender(mpsc::Sender<Vec<u8>>);

impl Write for ChunkSender {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sent = self.0.blocking_send(bytes.to_vec());
        sent.map(|()| bytes.len()).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
