//! The gRPC encoding of the table API. Nothing here does I/O.
//!
//! [`decode`] turns a message into a typed request. Its [`Answer`] encodes the reply as [`Messages`].

#![forbid(unsafe_code)]

mod call;
mod commit;
mod failure;
mod find;
mod frame;
mod reply;
mod write;

#[cfg(test)]
mod tests;

/// The messages of `kv.proto`.
#[allow(clippy::all, unreachable_pub)]
mod proto {
    include!(concat!(env!("OUT_DIR"), "/weir.kv.v1.rs"));
}

pub use call::{Answer, Decoded, Method, decode};
pub use failure::{failed, status};
pub use frame::{MAX_BYTES, Messages, PIECE_BYTES};
pub use reply::{Lines, Reply};
pub use tonic::{Code, Status};

/// The service definition, for generating clients.
pub const PROTO: &str = include_str!("../kv.proto");

type Result<T, E = Status> = std::result::Result<T, E>;
