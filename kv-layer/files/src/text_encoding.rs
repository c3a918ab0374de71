//! Decoding of byte-order marks and UTF-16. The code is in `model`, so that reading a configuration does not depend on
//! Parquet.

pub use model::text_encoding::{Beginning, Encoding, TextReader, Utf16Decoder};
