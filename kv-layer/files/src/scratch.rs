//! A temporary file of blocks. It is unlinked, so it disappears however the process exits.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use crate::{Error, Result};

/// Blocks of bytes that are written once and read again.
#[derive(Debug)]
pub(crate) struct Scratch {
    file: File,
    folder: PathBuf,
    end: u64,
}

/// The location of a block in the file.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Block {
    position: u64,
    length: usize,
}

impl Scratch {
    pub(crate) fn new(folder: &Path) -> Result<Self> {
        Ok(Scratch {
            file: temporary_file(folder)?,
            folder: folder.to_owned(),
            end: 0,
        })
    }

    /// Appends `bytes` as a block, and clears the buffer.
    pub(crate) fn spill(&mut self, bytes: &mut Vec<u8>) -> Result<Block> {
        let (position, length) = (self.end, bytes.len());
        let written = self.file.write_all_at(bytes, position);
        written.map_err(|source| temp_file_error(&self.folder, source))?;
        self.end += length as u64;
        bytes.clear();
        Ok(Block { position, length })
    }

    pub(crate) fn read<'r>(&self, block: Block, buffer: &'r mut Vec<u8>) -> Result<&'r [u8]> {
        if buffer.len() < block.length {
            buffer.resize(block.length, 0);
        }
        let bytes = &mut buffer[..block.length];
        let read = self.file.read_exact_at(bytes, block.position);
        read.map_err(|source| temp_file_error(&self.folder, source))?;
        Ok(bytes)
    }
}

pub(crate) fn temporary_file(folder: &Path) -> Result<File> {
    tempfile::tempfile_in(folder).map_err(|source| temp_file_error(folder, source))
}

fn temp_file_error(folder: &Path, source: io::Error) -> Error {
    let folder = folder.to_owned();
    Error::Temporary { folder, source }
}
