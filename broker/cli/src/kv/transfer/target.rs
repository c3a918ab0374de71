//! Where an export goes.
//!
//! Invariant: a file or object has its name only when it is whole. A file is synced, then renamed, then its folder is synced. A target that
//! is dropped before takes back what it has written.

use std::fs::{self, File, Permissions};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use objects::Location;
use objects::object_store::{self, ObjectStoreExt, WriteMultipart};
use tempfile::NamedTempFile;
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use super::{beside, cannot};
use crate::error::ToolError;

/// Bytes that are handed on at once, and how many such pieces wait.
const PIECE_BYTES: usize = 256 << 10;
const WAITING: usize = 4;
/// Bytes of a part in an object store, which takes 10,000 of them; and how many are under way.
const PART_BYTES: usize = 32 << 20;
const PARTS_UNDER_WAY: usize = 2;
/// So long a store gets to forget the parts of an upload that has failed.
const ABORT_PATIENCE: Duration = Duration::from_secs(5);

/// A place that is being written to.
pub(in crate::kv) struct Target {
    name: String,
    way: Sink,
}

enum Sink {
    /// Standard output, a pipe or a device.
    Stream(Box<dyn Write + Send>),
    /// A file beside the one that is meant.
    File(NamedTempFile, PathBuf),
    Object(Upload),
}

/// Nothing once it is finished.
struct Upload(Option<WriteMultipart>);

impl Target {
    pub(in crate::kv) fn standard_output() -> Self {
        Target {
            name: "standard output".to_owned(),
            way: Sink::Stream(Box::new(io::stdout())),
        }
    }

    /// Begins to write: who cannot is told so before a table is read.
    pub(in crate::kv) async fn open(place: &Location) -> Result<Self, ToolError> {
        let way = match &place.local {
            Some(path) => Sink::local(path).map_err(|problem| cannot("write", place, problem))?,
            None => {
                let upload = place.store.put_multipart(&place.path).await;
                let upload = upload.map_err(|problem| cannot("write", place, store_error(problem)))?;
                Sink::Object(Upload(Some(WriteMultipart::new_with_chunk_size(upload, PART_BYTES))))
            }
        };
        let name = place.to_string();
        Ok(Target { name, way })
    }

    /// Whether there is something to take back.
    pub(in crate::kv) fn is_stream(&self) -> bool {
        matches!(self.way, Sink::Stream(_))
    }

    /// Where rows are kept meanwhile: on the disk that gets them, if that is one of this machine.
    pub(in crate::kv) fn folder(&self) -> PathBuf {
        match &self.way {
            Sink::File(_, path) if std::env::var_os("TMPDIR").is_none() => folder_of(path).to_owned(),
            _ => std::env::temp_dir(),
        }
    }

    /// Takes all that `write` writes, and makes it whole. Gives what that gives, and how many bytes they were.
    pub(in crate::kv) async fn fill<T: Send + 'static>(
        mut self,
        write: impl FnOnce(&mut (dyn Write + Send)) -> files::Result<T> + Send + 'static,
    ) -> Result<(T, u64), ToolError> {
        let (sender, mut pieces) = mpsc::channel(WAITING);
        let written = beside(move || {
            let mut out = BufWriter::with_capacity(PIECE_BYTES, ChunkSender(sender));
            let outcome = write(&mut out)?;
            out.flush()?;
            Ok::<_, files::Error>(outcome)
        });
        let way = &mut self.way;
        let taken = async move {
            let mut bytes = 0;
            while let Some(piece) = pieces.recv().await {
                bytes += piece.len() as u64;
                way.write(piece).await?;
            }
            Ok::<_, io::Error>(bytes)
        };
        let (written, taken) = tokio::join!(written, taken);
        let is_stream = self.is_stream();
        let failed = |problem: io::Error| match problem.kind() {
            io::ErrorKind::BrokenPipe if is_stream => ToolError::Unread,
            _ => cannot("write", &self.name, problem),
        };
        let (bytes, outcome) = (taken.map_err(failed)?, written?);
        self.way.finish().await.map_err(failed)?;
        Ok((outcome, bytes))
    }
}

impl Sink {
    fn local(path: &Path) -> io::Result<Self> {
        let (path, old) = match fs::metadata(path) {
            Ok(old) if !old.is_file() => return Ok(Sink::Stream(Box::new(File::options().write(true).open(path)?))),
            // A link goes on pointing to it, and nobody may read it who could not read the old one.
            Ok(old) => (path.canonicalize()?, Some(old.permissions())),
            Err(_) => (path.to_owned(), None),
        };
        let mut builder = tempfile::Builder::new();
        builder.prefix(".weir-").suffix(".partial");
        builder.permissions(old.unwrap_or_else(|| Permissions::from_mode(0o666)));
        Ok(Sink::File(builder.tempfile_in(folder_of(&path))?, path))
    }

    async fn write(&mut self, piece: Vec<u8>) -> io::Result<()> {
        match self {
            Sink::Stream(stream) => stream.write_all(&piece),
            Sink::File(file, _) => file.as_file_mut().write_all(&piece),
            Sink::Object(Upload(upload)) => {
                if let Some(upload) = upload {
                    upload.wait_for_capacity(PARTS_UNDER_WAY).await.map_err(store_error)?;
                    upload.put(piece.into());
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
                File::open(folder_of(&path))?.sync_all()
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
            let abort = async { tokio::time::timeout(ABORT_PATIENCE, upload.abort()).await };
            // Parts that stay are seen by nobody.
            let _ = tokio::task::block_in_place(|| Handle::current().block_on(abort));
        }
    }
}

fn store_error(error: object_store::Error) -> io::Error {
    io::Error::other(objects::describe(&error))
}

fn folder_of(path: &Path) -> &Path {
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
