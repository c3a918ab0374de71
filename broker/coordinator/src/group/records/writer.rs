//! Kafka's primitive types, written to the end of a buffer.

use bytes::{BufMut, BytesMut};

/// Writes a string with an i16 length. Names are checked against `MAX_NAME_BYTES` when a request or record is read.
pub(crate) fn put_string(buffer: &mut BytesMut, text: &str) {
    let length = i16::try_from(text.len()).expect("names are bounded where they enter");
    buffer.put_i16(length);
    buffer.put_slice(text.as_bytes());
}

/// A string with an i16 length, null as −1.
pub(crate) fn put_nullable_string(buffer: &mut BytesMut, text: Option<&str>) {
    match text {
        Some(text) => put_string(buffer, text),
        None => buffer.put_i16(-1),
    }
}

/// Writes bytes with an i32 length, which suffices because they came from a request frame.
pub(crate) fn put_bytes(buffer: &mut BytesMut, bytes: &[u8]) {
    let length = i32::try_from(bytes.len()).expect("no frame is larger than an i32 can say");
    buffer.put_i32(length);
    buffer.put_slice(bytes);
}

pub(crate) fn put_compact_string(buffer: &mut BytesMut, text: &str) {
    put_compact_bytes(buffer, text.as_bytes());
}

/// Null is encoded as length 0.
pub(crate) fn put_nullable_compact_string(buffer: &mut BytesMut, text: Option<&str>) {
    match text {
        Some(text) => put_compact_string(buffer, text),
        None => put_unsigned_varint(buffer, 0),
    }
}

pub(crate) fn put_compact_bytes(buffer: &mut BytesMut, bytes: &[u8]) {
    put_length(buffer, bytes.len() + 1);
    buffer.put_slice(bytes);
}

pub(crate) fn put_compact_array<T>(buffer: &mut BytesMut, items: &[T], put_item: impl Fn(&mut BytesMut, &T)) {
    put_length(buffer, items.len() + 1);
    items.iter().for_each(|item| put_item(buffer, item));
}

/// Writes a tagged fields section that contains only tag 0.
pub(crate) fn put_tag(buffer: &mut BytesMut, put_field: impl FnOnce(&mut BytesMut)) {
    let mut field = BytesMut::new();
    put_field(&mut field);
    buffer.put_slice(&[1, 0]);
    put_length(buffer, field.len());
    buffer.put_slice(&field);
}

fn put_length(buffer: &mut BytesMut, length: usize) {
    put_unsigned_varint(
        buffer,
        u32::try_from(length).expect("no frame is larger than an i32 can say"),
    );
}

pub(crate) fn put_unsigned_varint(buffer: &mut BytesMut, mut value: u32) {
    while value >= 0x80 {
        buffer.put_u8((value & 0x7f) as u8 | 0x80);
        value >>= 7;
    }
    buffer.put_u8(value as u8);
}
