//! Batches that are expensive for the broker: decompression bombs and floods of producer ids.

use std::io;
use std::sync::LazyLock;

use kafka_protocol::messages::ApiKey;
use storage::compression::{Codec, compress};
use storage::record_batch::BatchBuilder;

use super::Target;
use crate::raw::{array, text};

const TOPIC: &str = "attacked";
const RECOMPRESSED: &str = "recompressed";

/// The body of a Produce v3 request with one batch.
fn produce(topic: &str, acks: i16, batch: &[u8]) -> Vec<u8> {
    let partition = [&0_i32.to_be_bytes()[..], &(batch.len() as i32).to_be_bytes(), batch].concat();
    let topic = [text(topic), array([partition])].concat();
    [
        &(-1_i16).to_be_bytes()[..],
        &acks.to_be_bytes(),
        &10_000_i32.to_be_bytes(),
        &array([topic]),
    ]
    .concat()
}

fn create_topic(target: &Target<'_>) -> io::Result<crate::raw::RawClient> {
    let mut client = target.open()?;
    // Metadata v4, which auto-creates the topic.
    client.request(ApiKey::Metadata, 4, &[array([text(TOPIC)]), vec![1]].concat())?;
    client.read_response()?;
    Ok(client)
}

/// For each codec, batches that fit the size limit and expand as much as the codec allows.
static BOMBS: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| {
    let sizes = [
        (Codec::Gzip, 400 << 20),
        (Codec::Gzip, 60 << 20),
        (Codec::Snappy, 18 << 20),
        (Codec::Lz4, 200 << 20),
        (Codec::Zstd, 500 << 20),
        (Codec::Zstd, 60 << 20),
    ];
    sizes.map(|(codec, size)| bomb(codec, size)).into()
});

/// A batch with one record whose value is `size` zero bytes.
fn bomb(codec: Codec, size: usize) -> Vec<u8> {
    let mut batch = BatchBuilder::new(codec);
    let mut bytes = batch.push(-1, None, Some(b""), &[]).build().to_vec();
    bytes.truncate(storage::record_batch::HEADER_LEN);
    // Attributes, deltas, a null key and the value's length. The zero after the value is the header count.
    let mut inner = vec![0, 0, 0, 1];
    varint(&mut inner, size as u64);
    let mut record = Vec::with_capacity(size + 32);
    varint(&mut record, (inner.len() + size + 1) as u64);
    record.extend(inner);
    record.resize(record.len() + size + 1, 0);
    bytes.extend(compress(codec, Some(1), &record).expect("zeros can be compressed"));
    weir_fuzz::batches::mend(&mut bytes);
    bytes
}

/// Appends a zigzag varint.
fn varint(bytes: &mut Vec<u8>, number: u64) {
    let mut left = number << 1;
    while left >= 0x80 {
        bytes.push(left as u8 | 0x80);
        left >>= 7;
    }
    bytes.push(left as u8);
}

/// Builds the bombs in advance, because that is slow.
pub(super) fn prepare() {
    LazyLock::force(&BOMBS);
}

/// Produces decompression bombs, half of them to a topic that recompresses its batches.
pub(super) fn bombs(target: &Target<'_>) -> io::Result<()> {
    let bombs = &*BOMBS;
    let mut client = create_topic(target)?;
    // CreateTopics v2.
    let config = [text("compression.type"), text("lz4")].concat();
    let topic = [
        text(RECOMPRESSED),
        1_i32.to_be_bytes().to_vec(),
        1_i16.to_be_bytes().to_vec(),
        array([]),
        array([config]),
    ];
    client.request(
        ApiKey::CreateTopics,
        2,
        &[array([topic.concat()]), 5_000_i32.to_be_bytes().to_vec(), vec![0]].concat(),
    )?;
    client.read_response()?;
    while target.is_running() {
        let number = target.next_id();
        let bomb = &bombs[(number / 2 % bombs.len() as u64) as usize];
        let topic = if number.is_multiple_of(2) { TOPIC } else { RECOMPRESSED };
        client.request(ApiKey::Produce, 7, &produce(topic, -1, bomb))?;
        client.await_response(|| target.is_running())?;
    }
    Ok(())
}

/// Produces each batch with a new producer id, whether or not the broker allocated it.
pub(super) fn producer_ids(target: &Target<'_>) -> io::Result<()> {
    const IN_FLIGHT: usize = 100;
    let mut client = create_topic(target)?;
    // InitProducerId v0 without a transactional id.
    let init = [&(-1_i16).to_be_bytes()[..], &i32::MAX.to_be_bytes()].concat();
    while target.is_running() {
        for _ in 0..IN_FLIGHT {
            let id = 1_000_000 + target.next_id() as i64;
            let mut batch = BatchBuilder::new(Codec::None).producer(id, 0, 0);
            let batch = batch.push(-1, None, Some(b"x"), &[]).build();
            client.request(ApiKey::Produce, 3, &produce(TOPIC, 1, &batch))?;
        }
        client.request(ApiKey::InitProducerId, 0, &init)?;
        for _ in 0..=IN_FLIGHT {
            client.read_response()?;
        }
    }
    Ok(())
}
