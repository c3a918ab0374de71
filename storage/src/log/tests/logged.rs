//! Captures the levels of the events that a thread logs.

use std::sync::Arc;

use parking_lot::Mutex;
use tracing::span::{Attributes, Id, Record};
use tracing::{Dispatch, Event, Level, Metadata, Subscriber};

/// Runs `action`, and returns the level of each event that it logs to `target`.
pub(super) fn logged_levels(target: &'static str, action: impl FnOnce()) -> Vec<Level> {
    let levels = Arc::<Mutex<Vec<Level>>>::default();
    let recorder = || Recorder(target, levels.clone());
    // With only one subscriber, the first thread to reach an event decides for all whether it is enabled.
    let _second = Dispatch::new(recorder());
    tracing::subscriber::with_default(recorder(), action);
    std::mem::take(&mut levels.lock())
}

struct Recorder(&'static str, Arc<Mutex<Vec<Level>>>);

impl Subscriber for Recorder {
    fn enabled(&self, _: &Metadata<'_>) -> bool {
        true
    }

    fn event(&self, event: &Event<'_>) {
        if event.metadata().target() == self.0 {
            self.1.lock().push(*event.metadata().level());
        }
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}
