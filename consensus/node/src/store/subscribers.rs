//! A partition's subscribers ([`Follower`], not Raft followers), and the threads that do their work.
//!
//! Invariant: nobody who appends or flushes waits for a follower. A follower notes what it is told and asks for an [`Errand`]:
//! to open a thousand new partitions keeps no record from being synced.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{Condvar, Mutex, RwLock};
use storage::log::Segment;

use crate::store::flush::or_abort;

/// Told what becomes of a partition whose records mean something to the node: metadata, groups, tables.
///
/// It may be told in the middle of an append: it notes what it needs, and takes no lock that somebody may hold who appends.
pub trait Follower: Send + Sync {
    /// All below `end` is committed.
    fn committed(&self, end: i64);
    /// `Some`: this node leads the partition in this epoch; its first entry is committed, and all before it. `None`: it
    /// leads no longer.
    fn leads(&self, epoch: Option<i32>);
    /// The partition is out of service, or gone. One that is opened anew gets new followers.
    fn failed(&self);
    /// The cleaner has put a segment in the place of others.
    fn cleaned(&self, _new: &Arc<Segment>, _old: &[Arc<Segment>]) {}
}

/// A place that somebody can take and leave while others look at it: free, it costs them one load.
pub(crate) struct Slot<T: ?Sized> {
    is_taken: AtomicBool,
    holder: RwLock<Option<Arc<T>>>,
}

impl<T: ?Sized> Default for Slot<T> {
    fn default() -> Self {
        Slot {
            is_taken: AtomicBool::new(false),
            holder: RwLock::new(None),
        }
    }
}

impl<T: ?Sized> Slot<T> {
    pub(crate) fn is_taken(&self) -> bool {
        self.is_taken.load(Ordering::Acquire)
    }

    pub(crate) fn get(&self) -> Option<Arc<T>> {
        match self.is_taken() {
            true => self.holder.read().clone(),
            false => None,
        }
    }

    /// Gives it to somebody, or to nobody.
    pub(crate) fn set(&self, holder: Option<Arc<T>>) {
        let mut held = self.holder.write();
        self.is_taken.store(holder.is_some(), Ordering::Release);
        *held = holder;
    }
}

/// Something that is done soon after it is asked for, once for all who have asked meanwhile, by one thread at a time.
pub struct Errand {
    errands: Arc<Errands>,
    step: Mutex<Step>,
    run: Box<dyn Fn() -> Option<Sequel> + Send + Sync>,
}

/// What the thread of an errand does right behind it, while another thread may run the errand again.
pub(crate) type Sequel = Box<dyn FnOnce()>;

/// How an errand stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    Idle,
    Waiting,
    Running,
    /// It runs, and was asked for since it began.
    RunningAndAsked,
}

impl Errand {
    /// Has it done.
    pub fn ask(self: &Arc<Self>) {
        let mut step = self.step.lock();
        *step = match *step {
            Step::Idle => {
                self.queue();
                Step::Waiting
            }
            Step::Running => Step::RunningAndAsked,
            asked => asked,
        };
    }

    fn queue(self: &Arc<Self>) {
        self.errands.waiting.lock().queue.push_back(self.clone());
        self.errands.woken.notify_one();
    }

    fn run(self: &Arc<Self>) {
        *self.step.lock() = Step::Running;
        let sequel = (self.run)();
        let mut step = self.step.lock();
        *step = match *step {
            Step::RunningAndAsked => {
                self.queue();
                Step::Waiting
            }
            _ => Step::Idle,
        };
        drop(step);
        sequel.into_iter().for_each(|sequel| sequel());
    }
}

/// The errands that wait.
#[derive(Default)]
pub struct Errands {
    waiting: Mutex<Waiting>,
    woken: Condvar,
}

#[derive(Default)]
struct Waiting {
    queue: VecDeque<Arc<Errand>>,
    is_stopped: bool,
}

impl Errands {
    /// An errand that does `run` whenever it is asked for.
    pub fn errand(self: &Arc<Self>, run: impl Fn() + Send + Sync + 'static) -> Arc<Errand> {
        self.errand_with_sequel(move || {
            run();
            None
        })
    }

    /// The same for one that may leave something to be done behind it.
    pub(crate) fn errand_with_sequel(
        self: &Arc<Self>,
        run: impl Fn() -> Option<Sequel> + Send + Sync + 'static,
    ) -> Arc<Errand> {
        Arc::new(Errand {
            errands: self.clone(),
            step: Mutex::new(Step::Idle),
            run: Box::new(run),
        })
    }

    /// A thread's life, until [`Errands::stop`].
    pub fn run(&self) {
        or_abort(|| {
            while let Some(errand) = self.wait() {
                errand.run();
            }
        });
    }

    /// Does on the caller's thread what waits; whether anything did.
    pub fn run_waiting(&self) -> bool {
        let mut any = false;
        while let Some(errand) = self.next() {
            errand.run();
            any = true;
        }
        any
    }

    /// Lets the threads end once nothing waits any more.
    pub fn stop(&self) {
        self.waiting.lock().is_stopped = true;
        self.woken.notify_all();
    }

    fn next(&self) -> Option<Arc<Errand>> {
        self.waiting.lock().queue.pop_front()
    }

    fn wait(&self) -> Option<Arc<Errand>> {
        let mut waiting = self.waiting.lock();
        loop {
            if let Some(errand) = waiting.queue.pop_front() {
                return Some(errand);
            }
            if waiting.is_stopped {
                return None;
            }
            self.woken.wait(&mut waiting);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicUsize;

    use super::*;

    #[test]
    fn an_errand_is_done_once_for_all_who_asked_and_again_for_who_asks_later() {
        let errands = Arc::new(Errands::default());
        let count = Arc::new(AtomicUsize::new(0));
        let errand = errands.errand({
            let count = count.clone();
            move || _ = count.fetch_add(1, Ordering::Relaxed)
        });
        errand.ask();
        errand.ask();
        assert!(errands.run_waiting() && !errands.run_waiting());
        assert_eq!(count.load(Ordering::Relaxed), 1);
        errand.ask();
        errands.stop();
        // What waits is done before the thread ends.
        errands.run();
        assert_eq!(count.load(Ordering::Relaxed), 2);
    }

    #[test]
    fn an_errand_that_is_asked_for_while_it_runs_runs_again_after_that() {
        let errands = Arc::new(Errands::default());
        let (count, asked) = (Arc::new(AtomicUsize::new(0)), Arc::new(Mutex::new(None::<Arc<Errand>>)));
        let errand = errands.errand({
            let (count, asked) = (count.clone(), asked.clone());
            move || {
                if count.fetch_add(1, Ordering::Relaxed) == 0 {
                    asked.lock().as_ref().expect("it is set").ask();
                    assert!(!errands_wait(&asked), "it is not queued before it ends");
                }
            }
        });
        *asked.lock() = Some(errand.clone());
        errand.ask();
        errands.run_waiting();
        assert_eq!(count.load(Ordering::Relaxed), 2);
        *asked.lock() = None;
    }

    fn errands_wait(errand: &Mutex<Option<Arc<Errand>>>) -> bool {
        let errand = errand.lock();
        let errands = &errand.as_ref().expect("it is set").errands;
        !errands.waiting.lock().queue.is_empty()
    }

    #[test]
    fn a_seat_is_taken_and_left() {
        let seat: Slot<str> = Slot::default();
        assert!(seat.get().is_none());
        seat.set(Some("one".into()));
        assert_eq!(seat.get().as_deref(), Some("one"));
        seat.set(None);
        assert!(!seat.is_taken() && seat.get().is_none());
    }
}
