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

/// Something that takes a while.
pub type Task<T = ()> = Pin<Box<dyn Future<Output = T> + Send>>;

/// Does work that reads a whole log: that is nothing for a thread that serves others.
pub(crate) fn on_own_thread(name: &str, work: Task) -> std::io::Result<()> {
    let thread = Builder::new().name(name.to_owned());
    thread.spawn(move || block_on(work)).map(drop)
}
