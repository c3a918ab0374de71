//! Wakes all tasks of an event loop that a flush has completed with one notification.
//!
//! Waking a task from another thread is a system call, and on a busy core a switch to that thread and back. So a pass collects the
//! wake-ups of the tasks that a [`WakeRelay`] has wrapped, and hands them to each relay at once.
//!
//! Invariant: a wake-up is only deferred, and only while its thread is in [`with_deferred_wakeups`].

use std::cell::RefCell;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};

use parking_lot::Mutex;
use tokio::sync::Notify;

thread_local! {
    static DEFERRED: RefCell<Option<Vec<Arc<RelayedWaker>>>> = const { RefCell::new(None) };
}

/// Wakes the tasks of one event loop on that loop's own thread.
#[derive(Debug, Default)]
pub struct WakeRelay {
    woken: Mutex<Vec<Arc<RelayedWaker>>>,
    not_empty: Notify,
}

#[derive(Debug)]
struct RelayedWaker {
    task: Waker,
    relay: Arc<WakeRelay>,
}

impl WakeRelay {
    /// Never returns. It must run on the event loop for as long as the wrapped tasks do.
    pub async fn run(&self) {
        loop {
            self.not_empty.notified().await;
            let woken = std::mem::take(&mut *self.woken.lock());
            woken.iter().for_each(|it| it.task.wake_by_ref());
        }
    }

    /// Lets flushes wake `task` through this relay. Spawn the result as a task: its waker must not change.
    pub fn wrap<F: Future>(self: Arc<Self>, task: F) -> impl Future<Output = F::Output> {
        let (mut task, mut waker) = (Box::pin(task), None);
        poll_fn(move |cx| {
            let waker = waker.get_or_insert_with(|| {
                let (task, relay) = (cx.waker().clone(), self.clone());
                Waker::from(Arc::new(RelayedWaker { task, relay }))
            });
            task.as_mut().poll(&mut Context::from_waker(waker))
        })
    }
}

impl Wake for RelayedWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        // Destructors of other thread-local values can wake tasks after `DEFERRED` is gone.
        let defer = |deferred: &RefCell<Option<Vec<_>>>| deferred.borrow_mut().as_mut().map(|it| it.push(self.clone()));
        if !matches!(DEFERRED.try_with(defer), Ok(Some(()))) {
            self.task.wake_by_ref();
        }
    }
}

/// Runs `complete`, deferring its wake-ups of wrapped tasks until it returns. `complete` must not wait for such a task.
/// Any other wait, such as for a partition's lock, delays all the wake-ups.
pub(crate) fn with_deferred_wakeups(complete: impl FnOnce()) {
    let outer = DEFERRED.replace(Some(Vec::new()));
    complete();
    let mut woken = DEFERRED.replace(outer).unwrap_or_default();
    woken.sort_by_key(|it| Arc::as_ptr(&it.relay));
    for of_relay in woken.chunk_by(|a, b| Arc::ptr_eq(&a.relay, &b.relay)) {
        let RelayedWaker { task, relay } = &*of_relay[0];
        if of_relay.len() == 1 {
            task.wake_by_ref();
        } else {
            relay.woken.lock().extend_from_slice(of_relay);
            relay.not_empty.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    use tokio::sync::oneshot;

    use super::*;

    #[derive(Default)]
    struct Count(AtomicUsize);

    impl Wake for Count {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Relaxed);
        }
    }

    #[test]
    fn several_tasks_are_woken_through_their_relay_and_a_single_one_directly() {
        for (tasks, is_deferred, is_relayed) in [(3, true, true), (1, true, false), (3, false, false)] {
            let relay = Arc::new(WakeRelay::default());
            let (of_relay, of_tasks) = (Arc::<Count>::default(), Arc::<Count>::default());
            let counts = || (of_relay.0.load(Relaxed), of_tasks.0.load(Relaxed));
            let (relay_waker, task_waker) = (Waker::from(of_relay.clone()), Waker::from(of_tasks.clone()));
            let mut run = pin!(relay.run());
            let mut poll_relay = || assert!(run.as_mut().poll(&mut Context::from_waker(&relay_waker)).is_pending());
            poll_relay();
            let begin = |_| {
                let (sender, receiver) = oneshot::channel();
                let mut task = Box::pin(relay.clone().wrap(receiver));
                assert!(task.as_mut().poll(&mut Context::from_waker(&task_waker)).is_pending());
                (sender, task)
            };
            let (senders, _tasks): (Vec<_>, Vec<_>) = (0..tasks).map(begin).unzip();
            let complete = || {
                senders.into_iter().for_each(|it| it.send(()).unwrap());
                assert_eq!(counts(), (0, if is_deferred { 0 } else { tasks }));
            };
            match is_deferred {
                true => with_deferred_wakeups(complete),
                false => complete(),
            }
            assert_eq!(counts(), if is_relayed { (1, 0) } else { (0, tasks) });
            poll_relay();
            assert_eq!(counts().1, tasks);
        }
    }
}
