//! Kafka's primitive types (integers, varints, strings, arrays, tagged fields), for requests and for the records of the
//! metadata log and the coordinators. The zigzag varints inside a batch belong to [`crate::record_batch`].

mod reader;
mod writer;

#[cfg(test)]
mod tests;

pub use reader::{DecodeError, Reader, read_count, read_length, read_varint, remaining_after, skip};
pub use writer::Writer;

/// The maximum length of a string in bytes, also in the compact encoding. Kafka's readers reject longer strings.
pub const MAX_STRING_LEN: usize = i16::MAX as usize;
