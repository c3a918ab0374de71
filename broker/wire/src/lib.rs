//! The Kafka wire protocol: supported versions, headers, request decoding and multi-part responses.
//!
//! Invariant: network input never causes a panic, or uses more memory than a bounded multiple of its frame. Messages
//! come from the `kafka-protocol` crate, except on the hot path ([`produce`]), for responses with file ranges
//! ([`fetch_response`]), and for versions of Kafka 4.4 that it lacks ([`codec_gaps`], [`client::streams`]). Its decoder
//! preallocates whatever element count a message declares, so [`schema`] validates every message first.

#![forbid(unsafe_code)]

pub mod codec_gaps;
mod error_codes;
pub mod fetch_response;
pub mod header;
pub mod produce;
pub mod request;
pub mod response;
mod throttle;
pub mod versions;
pub mod writer;

pub use client::{reader, schema};
pub use error_codes::error_name;
pub use header::{HeaderError, RequestHeader};
pub use reader::DecodeError;
pub use response::{BodyWriter, EncodeError, Part, Response};
pub use versions::ApiSpec;
pub use writer::Writer;
