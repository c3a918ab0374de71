//! Captures the broker's output in an unlinked file, which needs no draining or cleanup.

use std::fs::{File, remove_file};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::sync::atomic::{AtomicU64, Ordering};

#[derive(Debug)]
pub(crate) struct Output(File);

impl Output {
    pub(crate) fn new() -> io::Result<Self> {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        loop {
            let number = NEXT.fetch_add(1, Ordering::Relaxed);
            let path = std::env::temp_dir().join(format!("weir-log-{}-{number}", std::process::id()));
            match File::options().read(true).append(true).create_new(true).open(&path) {
                Ok(file) => {
                    remove_file(path)?;
                    return Ok(Output(file));
                }
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                Err(error) => return Err(error),
            }
        }
    }

    pub(crate) fn writer(&self) -> io::Result<File> {
        self.0.try_clone()
    }

    pub(crate) fn read(&self) -> String {
        let length = self.0.metadata().map_or(0, |file| file.len());
        let mut content = vec![0; usize::try_from(length).unwrap_or(0)];
        // A positional read leaves the file offset, shared with the broker, unchanged.
        let read = self.0.read_at(&mut content, 0).unwrap_or(0);
        String::from_utf8_lossy(&content[..read]).into_owned()
    }
}
