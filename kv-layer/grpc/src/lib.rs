//! The tables' requests in gRPC, as requests of the HTTP door: so rights, limits and the way to the right node exist once.
//!
//! Invariant: what a client sends gets into a request only as a text, or as JSON that was checked to be one value. Nothing here reads or
//! writes anything.
//!
//! [`Call::read`] makes a request of a message, and its [`Answer`] makes [`Messages`] of what that is answered.

#![forbid(unsafe_code)]

mod call;
mod commit;
mod failure;
mod find;
mod frame;
mod json;
mod lines;
mod reply;
mod row;
mod write;

#[cfg(test)]
mod tests;

/// The messages of `kv.proto`.
#[allow(clippy::all, unreachable_pub)]
mod proto {
    include!(concat!(env!("OUT_DIR"), "/weir.kv.v1.rs"));
}

pub use call::{Answer, Call, Method};
pub use failure::{failed, refused};
pub use frame::{MAX_BYTES, Messages, PIECE_BYTES};
pub use lines::Lines;
pub use reply::Reply;
pub use tonic::{Code, Status};

/// The service and its messages, for who makes a client.
pub const PROTO: &str = include_str!("../kv.proto");

type Result<T, E = Status> = std::result::Result<T, E>;

// Released name.
pub use MAX_BYTES as MOST_BYTES;
