//! Who is at the other end of a connection, and what they may do.
//!
//! Both ends use it: the broker, its tools, and programs that ask a broker for rows. Settings have Kafka's names, and come as
//! [`Properties`]. Invariant: no secret is in an error, a log line, or what `Debug` prints.

#![forbid(unsafe_code)]

pub mod acl;
pub mod client;
#[doc(hidden)]
pub mod http_client;
mod identity;
mod properties;
mod protocol;
pub mod quota;
pub mod sasl;
pub mod tls;

pub use identity::{Identity, Principal, Proof};
pub use properties::Properties;
pub use protocol::Protocol;
