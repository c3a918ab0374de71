//! Stores what a query spills in one temporary file of fixed-size blocks.
//!
//! Invariant: the file has no name, so no directory scan or backup sees it, and the kernel frees it when the query or the process
//! ends. On an encrypted disk, each file has its own key, and each write its own nonce.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use datafusion::error::Result as Planned;
use datafusion::execution::{SpillFile, SpillWriter, TempFileFactory};
use futures_util::stream::{self, BoxStream, StreamExt};
use parking_lot::Mutex;
use storage::disk::{Disk, StreamCipher};

use crate::{Error, Fault, Result};

const BLOCK_BYTES: usize = 64 << 10;

/// The disk space that all queries share for spilling.
#[derive(Debug)]
pub struct SpillSpace {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    max_bytes: u64,
    reserve_bytes: u64,
    used_bytes: AtomicU64,
}

impl SpillSpace {
    /// Queries may use `max_bytes` in `dir`, but at most half of the free space above `reserve_bytes`.
    pub fn new(disk: Arc<dyn Disk>, dir: PathBuf, max_bytes: u64, reserve_bytes: u64) -> Self {
        SpillSpace {
            disk,
            dir,
            max_bytes,
            reserve_bytes,
            used_bytes: AtomicU64::new(0),
        }
    }

    fn reserve_block(&self) -> Result<()> {
        let free = self.disk.free_bytes(&self.dir).map_err(io_error)?;
        let limit = self.max_bytes.min(free.saturating_sub(self.reserve_bytes));
        if self.used_bytes.fetch_add(BLOCK_BYTES as u64, Ordering::Relaxed) + BLOCK_BYTES as u64 <= limit {
            return Ok(());
        }
        self.used_bytes.fetch_sub(BLOCK_BYTES as u64, Ordering::Relaxed);
        Err(cannot_spill(match limit == self.max_bytes {
            true => "the limit weir.sql.spill.bytes is reached",
            false => "the data directory has too little free space",
        }))
    }
}

/// Creates the runs of one query, and its file with the first of them.
pub(super) struct RunFactory {
    space: Arc<SpillSpace>,
    file: Mutex<Option<Arc<Mutex<BlockFile>>>>,
}

impl RunFactory {
    pub(super) fn new(space: Arc<SpillSpace>) -> Self {
        let file = Mutex::default();
        RunFactory { space, file }
    }
}

impl TempFileFactory for RunFactory {
    fn create_temp_file(&self, _: &str) -> Planned<Arc<dyn SpillFile>> {
        let file = match &mut *self.file.lock() {
            Some(file) => file.clone(),
            none => {
                let file = BlockFile::create(self.space.clone()).map_err(io_error)?;
                none.insert(Arc::new(Mutex::new(file))).clone()
            }
        };
        let blocks = Mutex::default();
        Ok(Arc::new(SharedRun(Arc::new(Run { file, blocks }))))
    }
}

struct BlockFile {
    space: Arc<SpillSpace>,
    file: File,
    cipher: Option<Box<dyn StreamCipher>>,
    length: u64,
    free_positions: Vec<u64>,
    last_nonce: u64,
}

#[derive(Clone, Copy)]
struct Block {
    position: u64,
    length: usize,
    nonce: u64,
}

impl BlockFile {
    fn create(space: Arc<SpillSpace>) -> io::Result<Self> {
        let cipher = space.disk.stream_cipher(None, &rand::random::<[u8; 32]>())?;
        assert_eq!(cipher.is_some(), space.disk.is_encrypted());
        Ok(BlockFile {
            file: tempfile::tempfile_in(&space.dir)?,
            space,
            cipher,
            length: 0,
            free_positions: Vec::new(),
            last_nonce: 0,
        })
    }

    fn write(&mut self, mut bytes: Vec<u8>) -> Result<Block> {
        assert!(bytes.len() <= BLOCK_BYTES);
        let position = self.free_positions.pop().unwrap_or(self.length);
        if position == self.length {
            self.space.reserve_block()?;
            self.length += BLOCK_BYTES as u64;
        }
        self.last_nonce += 1;
        let (length, nonce) = (bytes.len(), self.last_nonce);
        self.apply_cipher(nonce, &mut bytes)?;
        self.file.write_all_at(&bytes, position).map_err(io_error)?;
        Ok(Block {
            position,
            length,
            nonce,
        })
    }

    fn read(&self, block: Block) -> Result<Bytes> {
        let mut bytes = vec![0; block.length];
        self.file.read_exact_at(&mut bytes, block.position).map_err(io_error)?;
        self.apply_cipher(block.nonce, &mut bytes)?;
        Ok(bytes.into())
    }

    fn apply_cipher(&self, nonce: u64, bytes: &mut [u8]) -> Result<()> {
        (self.cipher.as_ref()).map_or(Ok(()), |cipher| cipher.apply(nonce, bytes).map_err(io_error))
    }
}

impl Drop for BlockFile {
    fn drop(&mut self) {
        self.space.used_bytes.fetch_sub(self.length, Ordering::Relaxed);
    }
}

/// What DataFusion sees as one spill file. A query can have thousands, which must not each take a file descriptor.
struct Run {
    file: Arc<Mutex<BlockFile>>,
    blocks: Mutex<Vec<Block>>,
}

impl Drop for Run {
    fn drop(&mut self) {
        let positions = self.blocks.get_mut().iter().map(|block| block.position);
        self.file.lock().free_positions.extend(positions);
    }
}

struct SharedRun(Arc<Run>);

impl SpillFile for SharedRun {
    fn size(&self) -> Option<u64> {
        Some(self.0.blocks.lock().iter().map(|block| block.length as u64).sum())
    }

    fn read_stream(&self) -> Planned<BoxStream<'static, Planned<Bytes>>> {
        let (run, blocks) = (self.0.clone(), self.0.blocks.lock().clone());
        Ok(stream::iter(blocks)
            .map(move |block| Ok(run.file.lock().read(block)?))
            .boxed())
    }

    fn open_writer(&self) -> Planned<Box<dyn SpillWriter>> {
        let (run, pending) = (self.0.clone(), Vec::new());
        Ok(Box::new(RunWriter { run, pending }))
    }
}

struct RunWriter {
    run: Arc<Run>,
    pending: Vec<u8>,
}

impl Write for RunWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.pending.len() == BLOCK_BYTES {
            self.flush()?;
        }
        self.pending
            .write(&bytes[..bytes.len().min(BLOCK_BYTES - self.pending.len())])
    }

    fn flush(&mut self) -> io::Result<()> {
        if !self.pending.is_empty() {
            let block = self.run.file.lock().write(std::mem::take(&mut self.pending));
            self.run.blocks.lock().push(block.map_err(io::Error::other)?);
        }
        Ok(())
    }
}

impl SpillWriter for RunWriter {
    fn finish(&mut self) -> Planned<()> {
        Ok(self.flush()?)
    }
}

fn io_error(error: io::Error) -> Error {
    cannot_spill(&error.to_string())
}

fn cannot_spill(reason: &str) -> Error {
    Fault::Memory.because(format!(
        "out of query memory (weir.sql.memory.bytes), and cannot spill to disk: {reason}"
    ))
}
