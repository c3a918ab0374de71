//! The schema registry's shell: its [`topic`], what this node [caches](cache) of that, its paths ([`http`], [`authorization`]), and the
//! [`values`] that are checked and shown by it, also as [`rows`] of tables. What is decided, `schemas::registry` decides.
//!
//! Invariant: no node leads the registry. Each answers by all that was committed when it was asked, and a change is appended only right
//! behind the records that it was decided on: the topic's leader sees to that (`api/produce/conditional`). So no id is given twice.
//!
//! Until it is asked something it has no topic, connection or task.

#![forbid(unsafe_code)]

mod authorization;
mod cache;
mod http;
mod rows;
mod topic;
mod values;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use arc_swap::ArcSwap;
use node::metadata::features::NEEDS_LEVEL_2;
use schemas::registry::{ApiError, Change, Code, Decision, Request, SchemaCache, decide, decide_before_upgrade};
use tokio::runtime::Handle;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{Instant, sleep, timeout_at};
use weir_network::audit::{Audit, Ending};
use weir_network::authentication::Caller;
use weir_network::authorization::Access;
use weir_network::broker_context::BrokerContext;
use weir_network::internal_client::InternalClient;

use authorization::Permit;
use cache::RegistryCache;
use topic::{Topic, TopicError};

pub use http::router;
pub use schemas::registry::is_path;
pub use topic::{AT_END, TOPIC, grow, is_ours};
pub use values::{Demand, NotTaken};

/// So long a request is tried while the topic has no leader, or others write first.
const PATIENCE: Duration = Duration::from_secs(20);
/// Between two tries.
const PAUSE: Duration = Duration::from_millis(20);
/// Requests that are decided on at a time, each on a thread.
const DECIDING: usize = 4;
/// Threads that look at values which take long, beside those of Kafka's producers.
const LOOKING: usize = 2;

/// The registry, as this node serves it.
pub struct Registry {
    topic: Topic,
    access: Arc<Access>,
    audit: Arc<Audit>,
    /// Its connections live there, whichever thread asks.
    runtime: Handle,
    known: ArcSwap<RegistryCache>,
    parsed: SchemaCache,
    /// One reads the topic at a time, for all who wait.
    reading: Mutex<()>,
    /// The last one could not.
    is_failing: AtomicBool,
    /// Somebody reads it whom nobody waits for.
    is_renewing: AtomicBool,
    /// The last one who has waited for the schema of a row has given up.
    was_awaited_in_vain: AtomicBool,
    /// One changes it at a time here: the others would only find that its end has moved.
    writing: Mutex<()>,
    deciding: Arc<Semaphore>,
    looking: Arc<Semaphore>,
    missed: parking_lot::Mutex<values::MissingIds>,
}

/// A broker with a schema registry.
pub trait RegistryContext: BrokerContext {
    /// The registry, after it has started.
    fn registry(&self) -> Option<&Arc<Registry>>;
}

impl Registry {
    /// To be called on the runtime that is to read and write its topic.
    pub fn new(context: &impl BrokerContext, inside: Arc<InternalClient>) -> Arc<Self> {
        let replicas = context.config().offsets.topic_replication_factor;
        Arc::new(Registry {
            topic: Topic::new(context.node().clone(), inside, replicas),
            access: context.access().clone(),
            audit: context.audit().clone(),
            runtime: Handle::current(),
            known: ArcSwap::default(),
            parsed: SchemaCache::default(),
            reading: Mutex::default(),
            is_failing: AtomicBool::new(false),
            is_renewing: AtomicBool::new(false),
            was_awaited_in_vain: AtomicBool::new(false),
            writing: Mutex::default(),
            deciding: Arc::new(Semaphore::new(DECIDING)),
            looking: Arc::new(Semaphore::new(LOOKING)),
            missed: parking_lot::Mutex::default(),
        })
    }

    /// The broker's client of its own cluster.
    #[doc(hidden)]
    pub fn internal_client(&self) -> &Arc<InternalClient> {
        &self.topic.inside
    }

    /// The response body of a `GET` of one of the API's paths, under the caller's ACLs.
    pub async fn get(self: &Arc<Self>, path: &str, caller: Caller) -> Result<String, ApiError> {
        self.clone()
            .answer(Request::new("GET", path, Vec::new())?, Some(caller))
            .await
    }

    /// The body of the answer. No visitor: the port asks nobody who he is, and nothing is refused to anybody.
    async fn answer(self: Arc<Self>, request: Request, visitor: Option<Caller>) -> Result<String, ApiError> {
        let request = Arc::new(request);
        let permit = Arc::new(Permit::new(self.access.clone(), self.audit.clone(), visitor));
        let known = self.fresh().await?;
        let decision = self.decided(&request, &known, &permit).await?;
        if decision.change.is_none() {
            return Ok(decision.answer);
        }
        // It goes on, and is noted, when its client goes.
        let runtime = self.runtime.clone();
        let changing = runtime.spawn(async move { self.change(&request, &permit, known, decision).await });
        changing.await.map_err(failed)?
    }

    /// Appends what was decided, and decides anew as often as others have written first.
    async fn change(
        self: &Arc<Self>,
        request: &Arc<Request>,
        permit: &Arc<Permit>,
        mut known: Arc<RegistryCache>,
        mut decision: Decision,
    ) -> Result<String, ApiError> {
        let deadline = Instant::now() + PATIENCE;
        let late = |why: &str| Code::TimedOut.because(format!("Timed out updating the registry: {why}"));
        let _turn = timeout_at(deadline, self.writing.lock())
            .await
            .map_err(|_| late("earlier writes are still in progress"))?;
        // Those that were sent without an answer. Any of them may be in the topic, or may still get there.
        let mut doubted: Vec<(String, Change)> = Vec::new();
        let refusal = loop {
            let Decision {
                answer,
                change: Some(change),
            } = decision
            else {
                return Ok(decision.answer);
            };
            let why = match self.topic.append(known.place, &change.records).await {
                Ok(()) => return Ok(self.done(permit, &change, answer)),
                Err(TopicError::Lasting(refusal)) => {
                    permit.note(&change, Ending::Failed(&refusal.message));
                    break refusal;
                }
                Err(TopicError::Passing(why)) => why,
                Err(TopicError::Unanswered(why)) => {
                    if !doubted.iter().any(|(_, before)| before.records == change.records) {
                        doubted.push((answer, change));
                    }
                    why
                }
                Err(TopicError::Moved) => "too many concurrent writes".to_owned(),
            };
            if Instant::now() >= deadline {
                break late(&why);
            }
            let before = known.place;
            known = match self.fresh().await {
                Ok(known) => known,
                Err(refusal) => break refusal,
            };
            if let Some((answer, change)) = doubted.extract_if(.., |(_, it)| known.state.has(&it.records)).next() {
                return Ok(self.done(permit, &change, answer));
            }
            if known.place == before {
                sleep(PAUSE).await;
            }
            decision = match self.decided(request, &known, permit).await {
                Ok(decision) => decision,
                Err(refusal) => break refusal,
            };
        };
        let Some((_, change)) = doubted.last() else {
            return Err(refusal);
        };
        permit.note(change, Ending::Unknown);
        Err(refusal.code.because(format!(
            "{refusal}. The change may have been applied: check before you retry"
        )))
    }

    fn done(self: &Arc<Self>, permit: &Permit, change: &Change, answer: String) -> String {
        permit.note(change, Ending::Done);
        // Serializers that register a schema do not show the response.
        let response: serde_json::Value = serde_json::from_str(&answer).unwrap_or_default();
        if let Some(warnings) = response.get("warnings") {
            tracing::warn!(target: "broker::registry", subject = change.subject, %warnings, "registered a schema change that may be unsafe");
        }
        self.outdate();
        answer
    }

    async fn decided(
        self: &Arc<Self>,
        request: &Arc<Request>,
        known: &RegistryCache,
        permit: &Arc<Permit>,
    ) -> Result<Decision, ApiError> {
        let (this, request, state, permit) = (self.clone(), request.clone(), known.state.clone(), permit.clone());
        let work = move || match this.topic.has_only_current_readers() {
            true => decide(&request, &state, &this.parsed, &*permit),
            false => decide_before_upgrade(&request, &state, &this.parsed, &*permit, NEEDS_LEVEL_2),
        };
        self.on_thread(&self.deciding, work).await?
    }

    /// Does what may take long, when it has one of these turns.
    async fn on_thread<T: Send + 'static>(
        &self,
        turns: &Arc<Semaphore>,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let turn = turns.clone().acquire_owned().await.map_err(failed)?;
        let working = self.runtime.spawn_blocking(move || {
            let _turn = turn;
            work()
        });
        working.await.map_err(failed)
    }
}

impl fmt::Debug for Registry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Registry")
    }
}

fn failed(why: impl fmt::Display) -> ApiError {
    Code::StoreFailed.because(format!("The registry is unavailable: {why}"))
}
