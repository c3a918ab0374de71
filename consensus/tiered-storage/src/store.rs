//! The remote log's dependencies: an object store and a task runtime.

use std::ops::Range;
use std::pin::Pin;

use bytes::Bytes;
use storage::journal::GroupId;

use crate::{OWNER, ObjectId, Owner, partition_prefix};

/// A future that any thread can poll.
pub type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;
/// The outcome of a request.
pub type Reply<T> = BoxFuture<Result<T, StoreError>>;

/// An object store. Names are relative to its root, with `/` between their parts.
///
/// A request starts when its method is called, and times out if the store does not respond. A failed write may still
/// take effect at any later time. A PUT is atomic, and GET and LIST reflect every successful PUT.
pub trait Store: Send + Sync {
    /// Writes an object, durably.
    fn put(&self, name: &str, bytes: Bytes) -> Reply<()>;
    /// Compare-and-set of the owner object; `None` expects it to be missing or corrupt. The default implementation
    /// writes unconditionally.
    fn replace_owner(&self, _expected: Option<Owner>, new: Owner) -> Reply<()> {
        self.put(OWNER, new.encode().into())
    }
    /// Reads an object, or a range of it. The reply is shorter if the object ends within the range.
    fn get(&self, name: &str, range: Option<Range<u64>>) -> Reply<Bytes>;
    /// Appends a range of an object to a buffer.
    fn get_into(&self, name: &str, range: Range<u64>, mut buffer: Vec<u8>) -> Reply<Vec<u8>> {
        let reply = self.get(name, Some(range));
        Box::pin(async move {
            buffer.extend_from_slice(&reply.await?);
            Ok(buffer)
        })
    }
    /// All objects below a directory, at any depth and in any order, with their full names.
    fn list(&self, directory: &str) -> Reply<Vec<Listed>>;
    /// Lists a partition's objects, skipping unrecognized names. Real stores override this to avoid holding all names
    /// in memory.
    fn list_ids(&self, group: GroupId) -> Reply<Vec<ObjectId>> {
        let listed = self.list(&partition_prefix(group));
        let parse = move |it: &Listed| ObjectId::parse(group, &it.name);
        Box::pin(async move { Ok(listed.await?.iter().filter_map(parse).collect()) })
    }
    /// The names of the directories in the root.
    fn list_root(&self) -> Reply<Vec<String>>;
    /// Deletes objects. A missing one is not an error.
    fn delete(&self, names: Vec<String>) -> Reply<()>;
}

/// An object in a listing.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Listed {
    /// The full name, relative to the store's root.
    pub name: String,
    pub size: u64,
}

/// Why a request failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StoreError {
    NotFound,
    /// Any other failure, with a message for the operator.
    Failed(String),
}

/// Where a task runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lane {
    /// Non-blocking tasks that a consumer is waiting for.
    Read,
    /// Tasks that may block on the local disk or a replica's lock, or use much CPU.
    Background,
}

/// Tasks, time and randomness.
pub trait Runtime: Send + Sync {
    /// Runs a task to completion, or until the node stops.
    fn spawn(&self, lane: Lane, task: BoxFuture<()>);
    /// Resolves after `ms`. Only for tasks spawned on this runtime.
    fn sleep(&self, ms: u64) -> BoxFuture<()>;
    /// A clock that never goes back, in milliseconds.
    fn monotonic_ms(&self) -> u64;
    /// Random bits.
    fn random(&self) -> u64;
}
