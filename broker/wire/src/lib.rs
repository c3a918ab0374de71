//! Bytes of the Kafka protocol: the versions that we serve, headers, decoding, and responses as parts.
//!
//! Invariant: no bytes from the network panic here, or make more memory resident than a bounded multiple of the frame
//! that carried them. Messages are the `kafka-protocol` crate's, except where a request is on the hot path
//! ([`produce`]), a response stands around file ranges ([`fetch_response`]) or the crate stops short of Kafka 4.4
//! ([`codec_gaps`], [`client::streams`]). Its decoder reserves whatever element count a message claims before it reads the elements, so every
//! message that it gets has passed [`schema`].

#![forbid(unsafe_code)]

pub mod codec_gaps;
pub mod fetch_response;
pub mod header;
pub mod produce;
pub mod request;
pub mod response;
mod throttle;
pub mod versions;
pub mod writer;

pub use client::{reader, schema};
pub use header::{HeaderError, RequestHeader};
pub use reader::DecodeError;
pub use response::{BodyWriter, EncodeError, Part, Response};
pub use versions::ApiSpec;
pub use writer::Writer;
