//! What the remote log needs from its surroundings: an object store, and a way to run tasks.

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
/// A request starts when its method is called, and ends even if the store does not answer. A write that has failed may still take
/// effect, at any later time. A PUT is atomic, and GET and LIST show every PUT that has succeeded.
pub trait Store: Send + Sync {
    /// Writes an object, durably.
    fn put(&self, name: &str, bytes: Bytes) -> Reply<()>;
    /// Writes the owner if the store still has the expected one; `None` expects a missing or corrupt object. The default does not check.
    #[doc(hidden)]
    fn replace_owner(&self, _expected: Option<Owner>, new: Owner) -> Reply<()> {
        self.put(OWNER, new.encode().into())
    }
    /// Reads an object, or a range of it. Where the object ends within the range, the reply is shorter.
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
    /// A partition's objects, without those that have foreign names. A real store does not hold all the names in memory for this.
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
    /// Its full name.
    pub name: String,
    /// Its bytes.
    pub size: u64,
}

/// Why a request failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StoreError {
    /// The store says that the object does not exist.
    NotFound,
    /// Anything else, in words for the operator.
    Failed(String),
}

/// Where a task runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lane {
    /// A consumer waits for it, and it does not block.
    Read,
    /// It may wait for the local disk or a replica's lock, or compute for a while.
    Background,
}

/// Tasks, time and randomness.
pub trait Runtime: Send + Sync {
    /// Runs a task to its end, or until the node stops.
    fn spawn(&self, lane: Lane, task: BoxFuture<()>);
    /// Resolves after this long. Only for tasks that were spawned here.
    fn sleep(&self, ms: u64) -> BoxFuture<()>;
    /// A clock that never goes back, in milliseconds.
    fn monotonic_ms(&self) -> u64;
    /// Random bits.
    fn random(&self) -> u64;
}
