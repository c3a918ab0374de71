//! One partition's remote log in a simulated store.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use storage::compression::Codec;
use storage::journal::GroupId;
use storage::record_batch::{BatchBuilder, BatchHeader};
use storage::txn_index::Aborted;
use tiered_storage::simulated::{Faults, SimulatedRuntime, SimulatedStore};
use tiered_storage::{
    Batches, Bucket, Cipher, Kind, Manifest, Operation, Pointer, ReadRequest, Reader, ReaderSettings, RemoteError,
    Round, SegmentBuilder, UploadSlots, Writer,
};
use uuid::Uuid;

pub(crate) const GROUP: GroupId = GroupId::new(Uuid::from_u128(7), 3);

pub(crate) struct Log {
    pub(crate) runtime: Arc<SimulatedRuntime>,
    pub(crate) store: SimulatedStore,
    pub(crate) writer: Writer,
    pub(crate) manifest: Manifest,
}

impl Log {
    pub(crate) fn new(block_bytes: usize, page_segments: usize, cipher: Option<Arc<dyn Cipher>>) -> Self {
        let runtime = SimulatedRuntime::new(1);
        let store = SimulatedStore::new(runtime.clone());
        let writer = Writer {
            bucket: Bucket::new(Arc::new(store.clone())).with_cipher(cipher),
            group: GROUP,
            round: Round { epoch: 2, counter: 1 },
            runtime: runtime.clone(),
            slots: Arc::new(UploadSlots::new(4, u64::MAX >> 1)),
            segment_bytes: Writer::SEGMENT_BYTES,
            block_bytes,
            page_segments,
        };
        Log {
            manifest: Manifest::empty(writer.new_id(Kind::Manifest, 0), "orders", 0),
            runtime,
            store,
            writer,
        }
    }

    /// Uploads a segment with these batches, whose base offsets are set here.
    pub(crate) fn append<'a>(&mut self, batches: impl IntoIterator<Item = &'a Bytes>, aborted: Vec<Aborted>) {
        let mut builder = SegmentBuilder::new(&self.writer, self.manifest.end, 0);
        for batch in batches {
            let batch = at_offset(batch, builder.end());
            builder.push(&BatchHeader::parse(&batch).unwrap(), &batch);
        }
        self.manifest.end = builder.end();
        let (segment, object) = builder.finish(self.manifest.end, aborted, true, 0);
        self.store.set_object(&segment.id.name(GROUP), Some(object));
        self.manifest.tail.push(segment);
    }

    /// Ends the round, and begins the next.
    pub(crate) fn commit(&mut self) -> Pointer {
        self.runtime.block_on(self.manifest.spill(&self.writer)).unwrap();
        self.manifest.id = self.writer.new_id(Kind::Manifest, 0);
        let put = self.writer.bucket.put_manifest(GROUP, &self.manifest);
        self.runtime.block_on(put).unwrap();
        self.writer.round.counter += 1;
        self.manifest.pointer()
    }

    pub(crate) fn reader(&self, cache_bytes: usize) -> Arc<Reader> {
        let settings = ReaderSettings {
            cache_bytes,
            max_requests: 80,
            bytes_per_second: u64::MAX >> 1,
        };
        Arc::new(Reader::new(self.writer.bucket.clone(), self.runtime.clone(), settings))
    }

    pub(crate) fn set_latency(&self, latency_ms: u64) {
        self.store.set_faults(Faults {
            latency_ms,
            ..Faults::default()
        });
    }

    pub(crate) fn gets(&self) -> u64 {
        let traffic = self.writer.bucket.traffic(Operation::Get);
        traffic.requests.load(Ordering::Relaxed)
    }

    /// Reads the whole log through a cold cache.
    pub(crate) fn read_all(&self) -> Result<Vec<u8>, RemoteError> {
        let (reader, pointer) = (self.reader(1 << 20), self.manifest.pointer());
        let (mut all, mut offset) = (Vec::new(), 0);
        while let Some(batches) = self.runtime.block_on(read(&reader, &pointer, offset, 1 << 20))? {
            all.extend(batches.parts.concat());
            offset = batches.next_offset;
        }
        Ok(all)
    }

    /// Asserts that reading fails if any required byte is flipped or truncated.
    pub(crate) fn assert_every_byte_is_checked(&self) {
        let whole = self.read_all().unwrap();
        for name in self.store.names("") {
            let object = self.store.object(&name).unwrap();
            // Only a repair reads the length of a footer.
            let needed = object.len() - if name.ends_with(".segment") { 4 } else { 0 };
            for position in 0..needed {
                let mut flipped = object.to_vec();
                flipped[position] ^= 1 << (position % 8);
                for changed in [flipped.into(), object.slice(..position)] {
                    self.store.set_object(&name, Some(changed));
                    let read = self.read_all();
                    let is_named = matches!(&read, Err(RemoteError::Corrupt { name: it, .. }) if *it == name);
                    assert!(is_named, "byte {position} of {name}: {read:?}");
                }
            }
            self.store.set_object(&name, None);
            assert_eq!(self.read_all(), Err(RemoteError::Missing(name.clone())));
            self.store.set_object(&name, Some(object));
        }
        assert_eq!(self.read_all().unwrap(), whole);
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        self.runtime.stop();
    }
}

/// A batch with a record for each timestamp.
pub(crate) fn batch(timestamps: &[i64], value: &[u8]) -> Bytes {
    let mut builder = BatchBuilder::new(Codec::None).leader_epoch(2);
    for timestamp in timestamps {
        builder.push(*timestamp, None, Some(value), &[]);
    }
    builder.build()
}

/// Copies a batch with a new base offset, which its checksum does not cover.
pub(crate) fn at_offset(batch: &[u8], base_offset: i64) -> Vec<u8> {
    [&base_offset.to_be_bytes(), &batch[8..]].concat()
}

pub(crate) fn request(offset: i64, max_bytes: u64) -> ReadRequest {
    ReadRequest {
        offset,
        limit: i64::MAX,
        max_bytes,
    }
}

pub(crate) async fn read(
    reader: &Reader,
    pointer: &Pointer,
    offset: i64,
    max_bytes: u64,
) -> Result<Option<Batches>, RemoteError> {
    poll_fn(|context| reader.poll_read(GROUP, pointer, request(offset, max_bytes), context.waker())).await
}
