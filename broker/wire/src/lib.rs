//! The Kafka wire protocol: supported versions, headers, request decoding and multi-part responses.
//!
//! Invariant: network input never causes a panic, or uses more memory than a bounded multiple of its frame. Messages
//! come from the `kafka-protocol` crate, except on the hot path ([`produce`]) and for responses with file ranges
//! ([`fetch_response`]). Decoded elements take many times their encoded size, so [`validation`] validates every message first.

#![forbid(unsafe_code)]

mod error_codes;
pub mod fetch_response;
pub mod header;
pub mod produce;
pub mod request;
pub mod response;
mod throttle;
pub mod versions;

pub use client::ErrorCode;
pub use header::{HeaderError, RequestHeader};
pub use response::{BodyWriter, EncodeError, Part, Response};
pub use storage::kafka_encoding::{DecodeError, Reader, Writer};
pub use validation;
pub use versions::ApiSpec;
