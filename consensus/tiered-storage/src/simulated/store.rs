//! An in-memory object store with injected latency, failures, late writes and corrupt reads.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::SimulatedRuntime;
use crate::{Lane, Listed, OWNER, Owner, Reply, Runtime, Store, StoreError};

/// The faults to inject. The default is none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Faults {
    /// Each request takes this long.
    pub latency_ms: u64,
    /// The maximum extra latency. A request takes effect at a random time before its reply.
    pub jitter_ms: u64,
    /// The share of requests that fail; 100 is an outage.
    pub failure_percent: u64,
    /// If not 0, half of the failed writes still take effect, up to this long after they began.
    pub late_ms: u64,
    /// The share of GETs whose reply has a flipped bit or is truncated.
    pub corruption_percent: u64,
}

/// A change to the named object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// Written for the first time, or again with the same content.
    Created(String),
    /// Written again with different content.
    Overwritten(String),
    Deleted(String),
}

/// Clones share the objects and the faults.
#[derive(Clone)]
pub struct SimulatedStore {
    state: Arc<Mutex<State>>,
    /// `None` for a direct handle.
    runtime: Option<Arc<SimulatedRuntime>>,
}

#[derive(Default)]
struct State {
    objects: BTreeMap<String, Bytes>,
    faults: Faults,
    changes: Vec<Change>,
}

impl SimulatedStore {
    /// Creates an empty store whose requests run on `runtime`. Give the client a separate runtime if requests must
    /// outlive it.
    pub fn new(runtime: Arc<SimulatedRuntime>) -> Self {
        SimulatedStore {
            state: Arc::default(),
            runtime: Some(runtime),
        }
    }

    /// A fault-free handle to the same objects. Its replies are [ready](super::ready) immediately, so it needs no
    /// runtime.
    #[must_use]
    pub fn direct(&self) -> Self {
        SimulatedStore {
            state: self.state.clone(),
            runtime: None,
        }
    }

    /// Applies to the requests that begin from now on.
    pub fn set_faults(&self, faults: Faults) {
        self.state.lock().faults = faults;
    }

    /// The names of the objects that begin with a prefix, in order.
    pub fn names(&self, prefix: &str) -> Vec<String> {
        self.state.lock().with_prefix(prefix).map(|it| it.0.clone()).collect()
    }

    pub fn object(&self, name: &str) -> Option<Bytes> {
        self.state.lock().objects.get(name).cloned()
    }

    /// Writes or removes an object without recording a [`Change`].
    pub fn set_object(&self, name: &str, bytes: Option<Bytes>) {
        let objects = &mut self.state.lock().objects;
        match bytes {
            Some(bytes) => objects.insert(name.to_owned(), bytes),
            None => objects.remove(name),
        };
    }

    /// Returns the changes since the last call, in order.
    pub fn take_changes(&self) -> Vec<Change> {
        std::mem::take(&mut self.state.lock().changes)
    }

    fn request<T: Send + 'static>(
        &self,
        effect: impl FnOnce(&mut State) -> Result<T, StoreError> + Send + 'static,
    ) -> Reply<T> {
        let Some(runtime) = &self.runtime else {
            return Box::pin(std::future::ready(effect(&mut self.state.lock())));
        };
        let (faults, state) = (self.state.lock().faults, self.state.clone());
        let up_to = |max: u64| runtime.random() % (max + 1);
        let reply_ms = faults.latency_ms + up_to(faults.jitter_ms);
        let effect_ms = match up_to(99) < faults.failure_percent {
            false => Ok(up_to(reply_ms)),
            true => Err((faults.late_ms > 0 && up_to(1) == 0).then(|| up_to(faults.late_ms))),
        };
        let (sender, outcome) = oneshot::channel();
        if let Ok(ms) | Err(Some(ms)) = effect_ms {
            let due = runtime.sleep(ms);
            let task = async move {
                due.await;
                _ = sender.send(effect(&mut state.lock()));
            };
            runtime.spawn(Lane::Read, Box::pin(task));
        }
        let replied = runtime.sleep(reply_ms);
        Box::pin(async move {
            replied.await;
            let failed = || Err(StoreError::Failed("a simulated failure".to_owned()));
            match effect_ms {
                Ok(_) => outcome.await.unwrap_or_else(|_| failed()),
                Err(_) => failed(),
            }
        })
    }
}

impl Store for SimulatedStore {
    fn put(&self, name: &str, bytes: Bytes) -> Reply<()> {
        let name = name.to_owned();
        self.request(move |state| {
            state.put(name, &bytes);
            Ok(())
        })
    }

    fn replace_owner(&self, expected: Option<Owner>, new: Owner) -> Reply<()> {
        self.request(move |state| {
            let stored = state.objects.get(OWNER).cloned().unwrap_or_default();
            new.check_replaces(&stored, expected.as_ref())
                .map_err(StoreError::Failed)?;
            state.put(OWNER.to_owned(), &new.encode().into());
            Ok(())
        })
    }

    fn get(&self, name: &str, range: Option<Range<u64>>) -> Reply<Bytes> {
        let (name, percent) = (name.to_owned(), self.state.lock().faults.corruption_percent);
        let runtime = self.runtime.as_ref().filter(|it| it.random() % 100 < percent);
        let corruption = runtime.map(|it| it.random() as usize);
        self.request(move |state| {
            let object = state.objects.get(&name).ok_or(StoreError::NotFound)?;
            let (range, len) = (range.unwrap_or(0..u64::MAX), object.len() as u64);
            let bytes = object.slice(range.start.min(len) as usize..range.end.min(len) as usize);
            Ok(match corruption.filter(|_| !bytes.is_empty()) {
                None => bytes,
                Some(random) if random % 5 == 0 => bytes.slice(..random / 5 % bytes.len()),
                Some(random) => {
                    let mut flipped = bytes.to_vec();
                    flipped[random / 8 % bytes.len()] ^= 1 << (random % 8);
                    flipped.into()
                }
            })
        })
    }

    fn list(&self, directory: &str) -> Reply<Vec<Listed>> {
        let prefix = format!("{directory}/");
        self.request(move |state| {
            let listed = state.with_prefix(&prefix).map(|(name, bytes)| Listed {
                name: name.clone(),
                size: bytes.len() as u64,
            });
            let mut listed: Vec<_> = listed.collect();
            // Callers must not rely on the listing order.
            listed.reverse();
            Ok(listed)
        })
    }

    fn list_root(&self) -> Reply<Vec<String>> {
        self.request(|state| {
            let directories = state.objects.keys().filter_map(|name| Some(name.split_once('/')?.0));
            Ok(BTreeSet::from_iter(directories).into_iter().map(String::from).collect())
        })
    }

    fn delete(&self, names: Vec<String>) -> Reply<()> {
        self.request(|state| {
            let deleted = names.into_iter().filter(|name| state.objects.remove(name).is_some());
            state.changes.extend(deleted.map(Change::Deleted));
            Ok(())
        })
    }
}

impl State {
    fn put(&mut self, name: String, bytes: &Bytes) {
        let before = self.objects.insert(name.clone(), bytes.clone());
        self.changes.push(match before.is_some_and(|it| it != *bytes) {
            true => Change::Overwritten(name),
            false => Change::Created(name),
        });
    }

    fn with_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a String, &'a Bytes)> {
        let from = self.objects.range(prefix.to_owned()..);
        from.take_while(move |(name, _)| name.starts_with(prefix))
    }
}
