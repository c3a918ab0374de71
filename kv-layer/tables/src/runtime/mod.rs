//! Threads and scheduling. Nothing here depends on a particular executor.

mod block_on;
mod worker;
pub(crate) mod yielding;

use std::pin::Pin;
use std::thread::Builder;

pub use block_on::block_on;
pub(crate) use worker::Worker;
pub use yielding::yield_now;
pub(crate) use yielding::yield_sometimes;

/// A boxed future.
pub type Task<T = ()> = Pin<Box<dyn Future<Output = T> + Send>>;

/// Runs a task on a new thread. For work that would block a shared thread, such as reading a whole log.
pub(crate) fn spawn_thread(name: &str, work: Task) -> std::io::Result<()> {
    let thread = Builder::new().name(name.to_owned());
    thread.spawn(move || block_on(work)).map(drop)
}

pub(crate) fn spawn_error(error: std::io::Error) -> model::Error {
    model::Error::Unavailable(format!("cannot start a thread: {error}"))
}
