//! The thread that writes chunks to the partitions' files, through the page cache, and syncs them for a checkpoint.
//!
//! It works in order. A checkpoint waits for the previous one, so the queue holds less than a ring of data.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;

use storage::disk::{Disk as _, DiskFile, RealDisk};

use crate::floor::topics::create_file;

/// A partition's file.
pub(super) struct Segment {
    pub(super) file: File,
    /// The same file, because only `storage` wraps `sync_file_range`.
    writeback: Arc<dyn DiskFile>,
}

pub(super) struct Writer {
    jobs: Sender<Job>,
    synced: Receiver<()>,
    is_syncing: bool,
}

enum Job {
    Write {
        segment: Arc<Segment>,
        position: u64,
        chunk: Arc<Vec<u8>>,
        skipped: usize,
    },
    Sync(Vec<Arc<Segment>>),
}

impl Segment {
    pub(super) fn create(path: &Path) -> io::Result<Self> {
        let file = create_file(path)?;
        let writeback = RealDisk::new(1).open(path)?;
        writeback.keep_open();
        Ok(Self { file, writeback })
    }
}

impl Writer {
    pub(super) fn start() -> io::Result<Self> {
        let ((jobs, queue), (done, synced)) = (channel(), channel());
        thread::Builder::new().name("writer".into()).spawn(move || {
            if let Err(error) = queue.iter().try_for_each(|job: Job| job.run(&done)) {
                eprintln!("weir-bench floor: cannot write a partition file: {error}");
            }
        })?;
        Ok(Self {
            jobs,
            synced,
            is_syncing: false,
        })
    }

    /// Queues a write of `chunk[skipped..]` at `position`. The chunk is dropped after the write.
    pub(super) fn write(
        &self,
        segment: &Arc<Segment>,
        position: u64,
        chunk: Arc<Vec<u8>>,
        skipped: usize,
    ) -> io::Result<()> {
        let segment = Arc::clone(segment);
        let job = Job::Write {
            segment,
            position,
            chunk,
            skipped,
        };
        self.jobs.send(job).map_err(|_| stopped())
    }

    /// Waits for the previous sync, and queues the next.
    pub(super) fn sync(&mut self, segments: Vec<Arc<Segment>>) -> io::Result<()> {
        if std::mem::replace(&mut self.is_syncing, true) {
            self.synced.recv().map_err(|_| stopped())?;
        }
        self.jobs.send(Job::Sync(segments)).map_err(|_| stopped())
    }
}

impl Job {
    fn run(self, synced: &Sender<()>) -> io::Result<()> {
        match self {
            Job::Write {
                segment,
                position,
                chunk,
                skipped,
            } => {
                let bytes = &chunk[skipped..];
                segment.file.write_all_at(bytes, position)?;
                segment.writeback.start_writeback(position + bytes.len() as u64);
                Ok(())
            }
            Job::Sync(segments) => {
                segments.iter().try_for_each(|segment| segment.file.sync_data())?;
                synced.send(()).map_err(io::Error::other)
            }
        }
    }
}

fn stopped() -> io::Error {
    io::Error::other("the thread that writes partition files has stopped")
}
