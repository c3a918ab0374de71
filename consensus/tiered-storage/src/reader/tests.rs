//! Readers beyond the limits of the caches are woken. The store is empty, so each download ends with an error.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use super::loading::{MAX_PENDING_DOWNLOADS, MAX_WAKERS};
use super::*;
use crate::simulated::{SimulatedRuntime, SimulatedStore};
use crate::{Block, Extent, Kind, Lane, ObjectId, Round};

const GROUP: GroupId = GroupId::new(uuid::Uuid::nil(), 0);

#[test]
fn index_reads_finish_despite_download_and_waiter_limits() {
    assert_all_readers_finish(|reader, at, waker| reader.indexes.footer(GROUP, &at.segment, waker).map(drop));
}

#[test]
fn block_reads_finish_despite_download_and_waiter_limits() {
    assert_all_readers_finish(|reader, at, waker| reader.chunks.get_or_download(at, 1, waker).map(drop));
}

fn assert_all_readers_finish(poll: fn(&Reader, &BlockRef, &Waker) -> Poll<()>) {
    let readers = 3 * MAX_WAKERS.max(MAX_PENDING_DOWNLOADS);
    for objects in [1, readers] {
        let (runtime, finished) = (SimulatedRuntime::new(1), Arc::new(AtomicUsize::new(0)));
        let bucket = Bucket::new(Arc::new(SimulatedStore::new(runtime.clone())));
        let settings = ReaderSettings {
            cache_bytes: 1 << 20,
            max_requests: 1,
            bytes_per_second: 1 << 20,
        };
        let reader = Arc::new(Reader::new(bucket, runtime.clone(), settings));
        for number in 0..readers {
            let (reader, finished, at) = (reader.clone(), finished.clone(), first_block((number % objects) as u64));
            let task = async move {
                poll_fn(|context| poll(&reader, &at, context.waker())).await;
                finished.fetch_add(1, Relaxed);
            };
            runtime.spawn(Lane::Read, Box::pin(task));
        }
        runtime.run_for(500);
        assert_eq!(finished.load(Relaxed), readers, "with {objects} objects");
    }
}

fn first_block(nonce: u64) -> BlockRef {
    let id = ObjectId {
        round: Round { epoch: 1, counter: 1 },
        kind: Kind::Segment,
        offset: 0,
        nonce,
    };
    let extent = Extent::empty_at(0);
    let blocks = vec![Block {
        end: 1,
        position: 0,
        len: 1,
        max_timestamp: 0,
        crc: 0,
    }];
    BlockRef {
        group: GROUP,
        segment: Segment {
            id,
            extent,
            footer_position: 1,
            footer_len: 1,
        },
        footer: Arc::new(Footer {
            extent,
            blocks,
            aborted: Vec::new(),
        }),
        block: 0,
    }
}
