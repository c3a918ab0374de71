//! The schema registry's I/O layer: its [`topic`], this node's [`cache`] of it, the REST API ([`http`],
//! [`authorization`]), and validation and decoding of record [`values`] and table [`rows`]. The state machine is
//! `schemas::registry`.
//!
//! Invariant: the registry has no leader. Every node serves a request from all records committed before it arrived. A
//! change is appended only if the topic still ends at the offset that it was computed from, which the partition leader
//! enforces (`api/produce/conditional`). So no schema id is assigned twice.
//!
//! The topic, connections and tasks are created lazily.

#![forbid(unsafe_code)]

mod authorization;
mod cache;
mod columns;
mod http;
mod rows;
mod topic;
mod values;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use arc_swap::ArcSwap;
use schemas::registry::{ApiError, Change, Code, Decision, Request, SchemaCache, decide};
use tokio::runtime::Handle;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{Instant, sleep, timeout_at};
use weir_network::audit::{Audit, Ending};
use weir_network::authentication::Caller;
use weir_network::authorization::Access;
use weir_network::broker_context::BrokerContext;
use weir_network::internal_client::InternalClient;

use authorization::RequestAuthorizer;
use cache::RegistryCache;
use topic::{Topic, TopicError};

pub use http::router;
pub use schemas::registry::is_path;
pub use topic::{AT_END, TOPIC, grow, is_ours};
pub use values::{Demand, ValueRejection};

/// How long a request is retried while the topic has no leader or writes conflict.
const RETRY_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_BACKOFF: Duration = Duration::from_millis(20);
/// Maximum requests evaluated concurrently, each on a blocking thread.
const REQUEST_THREADS: usize = 4;
/// Maximum threads for slow value validation and conversion, not counting those that serve Kafka producers.
const VALUE_PROCESSING_THREADS: usize = 2;

/// This node's instance of the schema registry.
pub struct Registry {
    topic: Topic,
    access: Arc<Access>,
    audit: Arc<Audit>,
    /// The runtime that owns the registry's connections, regardless of the calling thread.
    runtime: Handle,
    cache: ArcSwap<RegistryCache>,
    parsed_schemas: SchemaCache,
    /// Serializes refreshes, so that one read of the topic serves all waiters.
    refresh_lock: Mutex<()>,
    /// The last refresh failed.
    is_failing: AtomicBool,
    /// A background refresh is running.
    is_refreshing: AtomicBool,
    /// The cache is refreshed periodically.
    is_following: AtomicBool,
    /// The last refresh on behalf of a table row failed or timed out.
    row_refresh_failed: AtomicBool,
    /// Serializes this node's writes, which would otherwise only conflict with each other.
    write_lock: Mutex<()>,
    request_permits: Arc<Semaphore>,
    value_permits: Arc<Semaphore>,
    missing_ids: parking_lot::Mutex<values::MissingSchemaIds>,
    columns: parking_lot::Mutex<columns::ColumnCache>,
}

/// A broker with a schema registry.
pub trait RegistryContext: BrokerContext {
    /// The registry, after it has started.
    fn registry(&self) -> Option<&Arc<Registry>>;
}

impl Registry {
    /// Call this on the runtime that should run the registry's I/O.
    pub fn new(context: &impl BrokerContext, client: Arc<InternalClient>) -> Arc<Self> {
        let replicas = context.config().offsets.topic_replication_factor;
        Arc::new(Registry {
            topic: Topic::new(context.node().clone(), client, replicas),
            access: context.access().clone(),
            audit: context.audit().clone(),
            runtime: Handle::current(),
            cache: ArcSwap::default(),
            parsed_schemas: SchemaCache::default(),
            refresh_lock: Mutex::default(),
            is_failing: AtomicBool::new(false),
            is_refreshing: AtomicBool::new(false),
            is_following: AtomicBool::new(false),
            row_refresh_failed: AtomicBool::new(false),
            write_lock: Mutex::default(),
            request_permits: Arc::new(Semaphore::new(REQUEST_THREADS)),
            value_permits: Arc::new(Semaphore::new(VALUE_PROCESSING_THREADS)),
            columns: parking_lot::Mutex::default(),
            missing_ids: parking_lot::Mutex::default(),
        })
    }

    /// The broker's client of its own cluster.
    pub fn internal_client(&self) -> &Arc<InternalClient> {
        &self.topic.internal_client
    }

    /// The response body of a `GET` of one of the API's paths, under the caller's ACLs.
    pub async fn get(self: &Arc<Self>, path: &str, caller: Caller) -> Result<String, ApiError> {
        self.clone()
            .handle(Request::new("GET", path, Vec::new())?, Some(caller))
            .await
    }

    /// Handles a request and returns the response body. Without a `caller` (an unauthenticated port), no ACLs apply.
    async fn handle(self: Arc<Self>, request: Request, caller: Option<Caller>) -> Result<String, ApiError> {
        let request = Arc::new(request);
        let authorizer = Arc::new(RequestAuthorizer::new(&self.access, self.audit.clone(), caller));
        authorizer.check_acls_current()?;
        let cache = self.refresh().await?;
        let decision = self.evaluate_request(&request, &cache, &authorizer).await?;
        if decision.change.is_none() {
            return Ok(decision.answer);
        }
        // Spawned so that the write completes and is audited even if the client disconnects.
        let runtime = self.runtime.clone();
        let task = runtime.spawn(async move {
            let answer = self.commit_change(&request, &authorizer, cache, decision).await?;
            if self.is_following.load(Relaxed) {
                // The client's next read of a row on this node must see the change.
                let _ = self.refresh().await;
            }
            Ok::<_, ApiError>(answer)
        });
        task.await.map_err(store_error)?
    }

    /// Appends the decision's records. After each conflict, refreshes the cache and evaluates the request again.
    async fn commit_change(
        self: &Arc<Self>,
        request: &Arc<Request>,
        authorizer: &Arc<RequestAuthorizer>,
        mut cache: Arc<RegistryCache>,
        mut decision: Decision,
    ) -> Result<String, ApiError> {
        let deadline = Instant::now() + RETRY_TIMEOUT;
        let timed_out = |reason: &str| Code::TimedOut.because(format!("Timed out updating the registry: {reason}"));
        let _guard = timeout_at(deadline, self.write_lock.lock())
            .await
            .map_err(|_| timed_out("earlier writes are still in progress"))?;
        // Appends that got no response. Any of them may have been committed, or may still be.
        let mut in_doubt: Vec<(String, Change)> = Vec::new();
        let error = loop {
            let Decision {
                answer,
                change: Some(change),
            } = decision
            else {
                return Ok(decision.answer);
            };
            let reason = match self.topic.append(cache.position, &change.records).await {
                Ok(()) => return Ok(self.finish_change(authorizer, &change, answer)),
                Err(TopicError::Fatal(error)) => {
                    authorizer.audit_change(&change, Ending::Failed(&error.message));
                    break error;
                }
                Err(TopicError::Retriable(reason)) => reason,
                Err(TopicError::InDoubt(reason)) => {
                    if !in_doubt.iter().any(|(_, before)| before.records == change.records) {
                        in_doubt.push((answer, change));
                    }
                    reason
                }
                Err(TopicError::Conflict) => "too many concurrent writes".to_owned(),
            };
            if Instant::now() >= deadline {
                break timed_out(&reason);
            }
            let before = cache.position;
            cache = match self.refresh().await {
                Ok(cache) => cache,
                Err(error) => break error,
            };
            if let Some((answer, change)) = in_doubt.extract_if(.., |(_, it)| cache.state.has(&it.records)).next() {
                return Ok(self.finish_change(authorizer, &change, answer));
            }
            if cache.position == before {
                sleep(RETRY_BACKOFF).await;
            }
            decision = match self.evaluate_request(request, &cache, authorizer).await {
                Ok(decision) => decision,
                Err(error) => break error,
            };
        };
        let Some((_, change)) = in_doubt.last() else {
            return Err(error);
        };
        authorizer.audit_change(change, Ending::Unknown);
        Err(error.code.because(format!(
            "{error}. The change may have been applied: check before you retry"
        )))
    }

    fn finish_change(self: &Arc<Self>, authorizer: &RequestAuthorizer, change: &Change, body: String) -> String {
        authorizer.audit_change(change, Ending::Done);
        // Logs the warnings, because serializers that register a schema do not show the response.
        let response: serde_json::Value = serde_json::from_str(&body).unwrap_or_default();
        if let Some(warnings) = response.get("warnings") {
            tracing::warn!(subject = change.subject, %warnings, "registered a schema change that may be unsafe");
        }
        self.invalidate();
        body
    }

    async fn evaluate_request(
        self: &Arc<Self>,
        request: &Arc<Request>,
        cache: &RegistryCache,
        authorizer: &Arc<RequestAuthorizer>,
    ) -> Result<Decision, ApiError> {
        let (this, request, state, authorizer) =
            (self.clone(), request.clone(), cache.state.clone(), authorizer.clone());
        let work = move || {
            let decision = decide(&request, &state, &this.parsed_schemas, &*authorizer)?;
            this.check_unused(&request, &decision).map(|()| decision)
        };
        self.run_blocking(&self.request_permits, work).await?
    }

    /// Rejects the permanent deletion of a table's schemas, without which its rows cannot be read.
    fn check_unused(&self, request: &Request, decision: &Decision) -> Result<(), ApiError> {
        let deletion =
            (decision.change.as_ref()).filter(|it| matches!(it.what, "DeleteSubject" | "DeleteSchemaVersion"));
        let topic = deletion.and_then(|it| it.subject.as_ref()?.strip_suffix("-value"));
        let topic = topic.filter(|_| request.query_flag("permanent") && !request.query_flag("force"));
        match topic.filter(|topic| tables::Layout::of(&self.topic.node.image(), topic).by_schema) {
            Some(topic) => Err(Code::IsReferenced.because(format!(
                "Rows of the table {topic} may have this schema, and would become unreadable: delete the table first, or add \
                 force=true if no row has it"
            ))),
            None => Ok(()),
        }
    }

    /// Acquires a permit, then runs `work` on a blocking thread.
    async fn run_blocking<T: Send + 'static>(
        &self,
        permits: &Arc<Semaphore>,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let permit = permits.clone().acquire_owned().await.map_err(store_error)?;
        let task = self.runtime.spawn_blocking(move || {
            let _permit = permit;
            work()
        });
        task.await.map_err(store_error)
    }
}

impl fmt::Debug for Registry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Registry")
    }
}

fn store_error(reason: impl fmt::Display) -> ApiError {
    Code::StoreFailed.because(format!("The registry is unavailable: {reason}"))
}

fn unavailable_message() -> String {
    format!("the schema registry's topic {TOPIC} is unavailable: try again")
}
