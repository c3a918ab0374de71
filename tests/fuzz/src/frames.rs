//! Fuzzes a connection's framing and request headers.
//!
//! Checks that any fragmentation yields the same frames as a reference parser, up to the first rejected frame, and that
//! a decoded header names a supported API.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use kafka_protocol::messages::ApiKey;
use tokio::io::{AsyncRead, ReadBuf};
use weir_network::connection::frames::FrameReader;
use weir_wire::versions::APIS;
use weir_wire::{RequestHeader, produce};

use crate::choices::Choices;
use crate::mutate::{EDGES, mutate};
use crate::schema::put_varint;

/// The limits of the reader that is tested.
const MAX_FRAME: usize = 80_000;
const MAX_REQUEST: usize = 70_000;

/// Runs an input.
pub fn run(input: &[u8]) {
    let mut choices = Choices::new(input);
    let mut bytes = Vec::new();
    for _ in 0..=choices.below(4) {
        bytes.extend(frame(&mut choices));
    }
    if choices.percent(30) {
        mutate(&mut choices, &mut bytes, 3);
    }
    let (expected, is_refused) = split_frames(&bytes);
    let mut pieces = ChunkedReader {
        left: bytes.into(),
        choices: &mut choices,
    };
    let (frames, was_refused) = read_frames(&mut pieces);
    assert_eq!((frames.len(), was_refused), (expected.len(), is_refused));
    assert!(frames == expected, "the received frames differ from the sent frames");
    frames.into_iter().for_each(decode);
}

fn frame(choices: &mut Choices<'_>) -> Vec<u8> {
    let mut frame = Vec::new();
    match choices.below(8) {
        0 => frame = choices.bytes(60),
        plan => {
            let api = choices.pick(&APIS);
            let version = match plan {
                1 => choices.pick(&EDGES) as i16,
                _ => api.min + choices.below((api.max - api.min) as usize + 1) as i16,
            };
            let key = match plan {
                2 => choices.pick(&EDGES) as i16,
                _ => api.key,
            };
            frame.extend(key.to_be_bytes());
            frame.extend(version.to_be_bytes());
            frame.extend((choices.number() as i32).to_be_bytes());
            match choices.percent(80) {
                true => {
                    let client = choices.bytes(30);
                    frame.extend((client.len() as i16).to_be_bytes());
                    frame.extend(client.iter().map(|byte| if plan == 3 { *byte } else { byte & 0x7f }));
                }
                false => frame.extend((-1_i16).to_be_bytes()),
            }
            if api.is_flexible(version) {
                let tags = choices.below(3) as u32;
                put_varint(&mut frame, tags);
                for tag in 0..tags {
                    let content = choices.bytes(10);
                    put_varint(&mut frame, tag);
                    put_varint(&mut frame, content.len() as u32);
                    frame.extend(content);
                }
            }
            frame.extend(choices.bytes(80));
        }
    }
    let mut size = frame.len();
    match choices.below(128) {
        0..4 => size = choices.pick(&EDGES) as usize,
        4..8 => size = choices.below(MAX_FRAME + 10),
        // Large frames take a different code path, so pad this frame to its declared size.
        8 => {
            size = choices.below(MAX_FRAME + 10);
            frame.resize(size, 7);
        }
        _ => {}
    }
    [&(size as i32).to_be_bytes()[..], &frame].concat()
}

/// The reference parser. Returns the complete frames, and whether the next frame is rejected.
fn split_frames(bytes: &[u8]) -> (Vec<Bytes>, bool) {
    let mut frames = Vec::new();
    let mut left = bytes;
    while let Some((size, rest)) = left.split_first_chunk() {
        let size = i32::from_be_bytes(*size);
        let Some(len) = usize::try_from(size).ok().filter(|len| *len <= MAX_FRAME) else {
            return (frames, true);
        };
        let key = rest.first_chunk().map(|key| i16::from_be_bytes(*key));
        if len > MAX_REQUEST && key.is_some_and(|key| key != ApiKey::Produce as i16) {
            return (frames, true);
        }
        let Some((frame, rest)) = rest.split_at_checked(len) else {
            break;
        };
        frames.push(Bytes::copy_from_slice(frame));
        left = rest;
    }
    (frames, false)
}

/// Reads frames until the end of the input, as a connection does.
fn read_frames(pieces: &mut ChunkedReader<'_, '_>) -> (Vec<Bytes>, bool) {
    let mut reader = FrameReader::new(MAX_FRAME, MAX_REQUEST);
    let mut frames = Vec::new();
    let mut cx = Context::from_waker(Waker::noop());
    loop {
        match reader.next_frame() {
            Ok(Some(frame)) => {
                frames.push(frame);
                continue;
            }
            Ok(None) => {}
            Err(error) => {
                assert!(!error.to_string().is_empty());
                return (frames, true);
            }
        }
        let declared = match reader.declared() {
            Ok(declared) => declared,
            Err(_) => return (frames, true),
        };
        let limit = 1 + pieces.choices.below(1 << 17);
        let exactly = pieces.choices.percent(20);
        let before = reader.buffered();
        match reader.poll_read(pieces, &mut cx, declared, limit, exactly) {
            Poll::Ready(Ok(0)) => return (frames, false),
            Poll::Ready(Ok(n)) => {
                assert!(n <= limit, "{n} bytes were read, the limit was {limit}");
                assert_eq!(reader.buffered(), before + n);
            }
            Poll::Ready(Err(error)) => unreachable!("reading the chunks failed: {error}"),
            Poll::Pending => unreachable!("the chunks are available"),
        }
    }
}

fn decode(mut frame: Bytes) {
    match RequestHeader::decode(&mut frame) {
        Err(error) => assert!(!error.to_string().is_empty()),
        Ok(header) => {
            assert!(header.api.serves(header.api_version) || header.api.is(ApiKey::ApiVersions));
            if header.api.is(ApiKey::Produce) {
                // The decoded records must fit within the frame.
                let total = frame.len();
                if let Ok(body) = produce::decode(&frame, header.api_version) {
                    let partitions = body.topics.iter().flat_map(|topic| &topic.partitions);
                    let records = partitions.filter_map(|partition| partition.records.as_ref());
                    assert!(records.map(Bytes::len).sum::<usize>() <= total);
                }
            }
        }
    }
}

/// Returns its bytes in randomly sized chunks.
struct ChunkedReader<'c, 'a> {
    left: Bytes,
    choices: &'c mut Choices<'a>,
}

impl AsyncRead for ChunkedReader<'_, '_> {
    fn poll_read(mut self: Pin<&mut Self>, _: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = &mut *self;
        let max_len = match this.choices.below(8) {
            0 => 1,
            1 => 4,
            2 => this.choices.below(100),
            _ => usize::MAX,
        };
        let len = max_len.max(1).min(buf.remaining()).min(this.left.len());
        buf.put_slice(&this.left.split_to(len));
        Poll::Ready(Ok(()))
    }
}
