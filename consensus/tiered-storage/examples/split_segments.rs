//! Rewrites a remote log with one segment per record, so that `bench/run.py tiered --history` gets a million segments from one gigabyte.
//!
//! Usage: `split_segments FOLDER TOPIC_ID`, for partition 0 of a topic without transactions, while the cluster is stopped. The result
//! looks like a round that was not committed, so the next leader adopts it.

use std::error::Error;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use storage::compression::Codec;
use storage::journal::GroupId;
use storage::record_batch::{BatchBuilder, BatchHeader, Records};
use tiered_storage::simulated::{SimulatedRuntime, SimulatedStore, ready};
use tiered_storage::{Bucket, Footer, Kind, SegmentBuilder, UploadSlots, Writer, partition_prefix};

fn main() -> Result<(), Box<dyn Error>> {
    let mut args = std::env::args().skip(1);
    let (folder, topic_id) = args
        .next()
        .zip(args.next())
        .ok_or("usage: split_segments FOLDER TOPIC_ID")?;
    let (folder, group) = (
        PathBuf::from(folder),
        GroupId::new(topic_id.parse().map_err(|_| "invalid topic id")?, 0),
    );
    let runtime = SimulatedRuntime::new(1);
    let store = SimulatedStore::new(runtime.clone()).direct();
    for directory in ["manifest", "data"].map(|it| format!("{}/{it}", partition_prefix(group))) {
        for file in fs::read_dir(folder.join(&directory))? {
            let name = format!("{directory}/{}", file?.file_name().display());
            store.set_object(&name, Some(fs::read(folder.join(&name))?.into()));
        }
    }
    let bucket = Bucket::new(Arc::new(store.clone()));
    let newest = ready(bucket.list_manifests(group))?
        .pop()
        .ok_or("there is no manifest")?;
    let mut manifest = ready(bucket.get_manifest(group, newest))?;
    let mut writer = Writer {
        bucket: bucket.clone(),
        group,
        round: newest.round,
        runtime,
        slots: Arc::new(UploadSlots::new(1, u64::MAX)),
        segment_bytes: Writer::SEGMENT_BYTES,
        block_bytes: Writer::BLOCK_BYTES,
        page_segments: Writer::PAGE_SEGMENTS,
    };
    writer.round.counter += 1;
    for segment in std::mem::take(&mut manifest.tail) {
        let footer = ready(bucket.get_footer(group, &segment))?;
        let batches = ready(bucket.get_blocks(group, segment.id, &footer, 0..footer.blocks.len()))?;
        for (header, bytes) in Footer::batches(&batches) {
            for record in Records::new(&batches.slice(bytes), Writer::SEGMENT_BYTES)? {
                let (record, mut batch) = (
                    record?,
                    BatchBuilder::new(Codec::None).leader_epoch(header.leader_epoch),
                );
                batch.push(record.timestamp, record.key.as_deref(), record.value.as_deref(), &[]);
                let batch = [&record.offset.to_be_bytes(), &batch.build()[8..]].concat();
                let mut builder = SegmentBuilder::new(&writer, record.offset, 0);
                builder.push(&BatchHeader::parse(&batch)?, &batch);
                let (segment, object) = builder.finish(record.offset + 1, Vec::new(), true, 0);
                fs::write(folder.join(segment.id.name(group)), object)?;
                manifest.tail.push(segment);
            }
        }
    }
    manifest.id = writer.new_id(Kind::Manifest, 0);
    ready(manifest.spill(&writer))?;
    ready(bucket.put_manifest(group, &manifest))?;
    for id in manifest.pages.iter().map(|it| it.id).chain([manifest.id]) {
        let name = id.name(group);
        fs::write(
            folder.join(&name),
            store.object(&name).ok_or("an object was not written")?,
        )?;
    }
    Ok(())
}
