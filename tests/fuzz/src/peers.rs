//! Fuzzes the frames between nodes, and the manifests of replica file transfers.
//!
//! Checks that decoded messages re-encode to the same bytes, and that no memory is allocated for data that has not
//! arrived.

use bytes::{BufMut, Bytes, BytesMut};
use node::peers::{Frame, Manifest};

use crate::choices::Choices;
use crate::mutate::{EDGES, mutate};

/// Maximum size of a Raft entry's batch.
const MAX_BATCH: usize = 64;
/// The number of frame types to try, including invalid types.
const KINDS: usize = 10;

/// Runs one input.
pub fn run(input: &[u8]) {
    read(input);
}

/// Runs one input, and returns the frame type if a frame was decoded.
pub fn read(input: &[u8]) -> Option<u8> {
    let mut choices = Choices::new(input);
    if choices.percent(75) {
        return frame(&mut choices);
    }
    manifest(&mut choices);
    None
}

fn frame(choices: &mut Choices<'_>) -> Option<u8> {
    let kind = choices.below(KINDS) as u8;
    let (mut head, mut batches) = (Vec::new(), Vec::new());
    head.put_u128(choices.number() as u128);
    head.put_i32(choices.below(4) as i32);
    match kind {
        1 => message(choices, &mut head, &mut batches),
        2 => {
            head.put_i32(number(choices) as i32);
            // Two node lists: the in-sync replicas, and the nodes that are not safe to stop.
            for _ in 0..2 {
                let nodes = choices.below(4);
                head.put_u8(nodes as u8);
                (0..nodes).for_each(|_| head.put_i32(number(choices) as i32));
            }
            head = head.repeat(choices.below(4));
        }
        3 => head.truncate(8),
        _ => (0..choices.below(3)).for_each(|_| head.put_i32(number(choices) as i32)),
    }
    if choices.percent(60) {
        mutate(choices, &mut head, 3);
    }
    let mut bytes = Vec::new();
    bytes.put_u8(kind);
    bytes.put_u32(head.len() as u32);
    bytes.put_slice(&head);
    // Corrupt the CRC only rarely, because decoding stops there.
    bytes.put_u32(crc32c::crc32c(&head) ^ u32::from(choices.percent(3)));
    bytes.put_slice(&batches);
    // Also mutate the bytes outside the frame's head.
    let mut spoiled = bytes.clone();
    mutate(choices, &mut spoiled, 3);
    Frame::decode(spoiled.into());
    if let Frame::Raft(_, message) = Frame::decode(bytes.into())? {
        let mut written = BytesMut::new();
        assert!(message.encode(&mut written), "a decoded message can be encoded");
        // Skip the type and the following flag, for which any nonzero byte means true.
        assert!(head.ends_with(&written[2..]));
        assert_eq!(message.batches.concat(), batches);
    }
    Some(kind)
}

/// Builds a Raft message and the batches of its entries.
fn message(choices: &mut Choices<'_>, head: &mut Vec<u8>, batches: &mut Vec<u8>) {
    head.put_u8(1 + choices.below(11) as u8);
    head.put_u8(choices.below(2) as u8);
    (0..8).for_each(|_| head.put_i64(number(choices)));
    head.put_i64(0);
    let context = choices.bytes(8);
    head.put_u8(context.len() as u8);
    head.put_slice(&context);
    let entries = choices.below(4);
    head.put_u16(entries as u16);
    for _ in 0..entries {
        head.put_i64(number(choices));
        if choices.percent(20) {
            let change = choices.bytes(12);
            head.put_u8(1);
            head.put_u32(change.len() as u32);
            head.put_slice(&change);
            continue;
        }
        let batch = choices.bytes(MAX_BATCH);
        head.put_u8(0);
        head.put_u32(24);
        head.put_i64(number(choices));
        head.put_i64(number(choices));
        head.put_u32(batch.len() as u32);
        head.put_u32(0);
        batches.extend(batch);
    }
}

fn manifest(choices: &mut Choices<'_>) {
    let mut bytes = Vec::new();
    (0..8).for_each(|_| bytes.put_i64(number(choices)));
    for _ in 0..2 {
        let part = choices.bytes(20);
        bytes.put_u32(part.len() as u32);
        bytes.put_slice(&part);
    }
    let epochs = choices.below(3);
    bytes.put_u32(epochs as u32);
    (0..2 * epochs + 4 * choices.below(4)).for_each(|_| bytes.put_i64(number(choices)));
    if choices.percent(60) {
        mutate(choices, &mut bytes, 3);
    }
    if let Some(manifest) = Manifest::decode(Bytes::from(bytes.clone())) {
        assert_eq!(manifest.encode(), bytes);
    }
}

fn number(choices: &mut Choices<'_>) -> i64 {
    match choices.percent(70) {
        true => choices.below(100) as i64,
        false => choices.pick(&EDGES),
    }
}
