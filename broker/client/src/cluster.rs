//! The client's view of a cluster: broker metadata, connections and retries.
//!
//! Invariant: every operation ends within [`Options::timeout`], and is retried only if the failed attempt had no effect
//! or the operation is idempotent ([`Effect`]).

pub(crate) mod hung;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::pin::{Pin, pin};
use std::sync::{Arc, Weak};
use std::time::Duration;

use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{FindCoordinatorRequest, MetadataRequest, MetadataResponse};
use kafka_protocol::protocol::StrBytes;
use parking_lot::Mutex;
use security::client::{Settings, Stream};
use tokio::time::{Instant, sleep, timeout};
use weir_settings::HostPort;

use super::address::{Unreachable, dial, in_words};
use super::connection::Connection;
use super::error::{ClientError, ErrorCode, check_error_code, missing_entry};
use super::{str_bytes, topic_name};
use crate::millis;

/// Applies to each address separately.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Prefix of the error subject for a group coordinator lookup.
pub(crate) const COORDINATOR_SUBJECT: &str = "the coordinator of group ";
/// How long KAFKA_STORAGE_ERROR is retried, in case another replica takes over.
const STORAGE_RETRY_TIMEOUT: Duration = Duration::from_secs(3);
/// Longer delays are reported to [`Options::on_delay`].
const DELAY_REPORT_THRESHOLD: Duration = Duration::from_secs(1);
/// Minimum interval between reports of the same delay.
const DELAY_REPORT_INTERVAL: Duration = Duration::from_secs(60);
/// After this many disconnects before the first Metadata response, assume that the listener requires SASL.
const MAX_INITIAL_DISCONNECTS: u32 = 4;
/// Doubles after each retry.
const INITIAL_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(1);

/// Connection settings for a cluster.
#[derive(Debug, Clone)]
pub struct Options {
    /// The bootstrap servers.
    pub bootstrap: Vec<HostPort>,
    /// The time limit of an operation, including retries.
    pub timeout: Duration,
    pub client_id: String,
    /// TLS and SASL settings.
    pub security: Settings,
    /// Called with the cause if an operation takes unusually long.
    pub on_delay: Option<fn(&Delay)>,
}

/// Why an operation is delayed or its result is incomplete.
#[derive(Debug, Clone)]
pub enum Delay {
    /// A connection attempt is slow.
    Connecting {
        /// The broker's id, if known, and its address.
        broker: String,
    },
    /// Records were deleted before the consumer read them. It resumes at the log start offset.
    Overtaken {
        partition: String,
        /// The first skipped offset.
        from: i64,
        /// The last skipped offset.
        to: i64,
    },
    /// An operation has failed and is being retried.
    Failing {
        /// The error of the last attempt.
        problem: ClientError,
        /// The remaining time for retries.
        left: Duration,
    },
}

/// Whether an operation is safe to retry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// Idempotent: retried even if the response was lost.
    None,
    /// Not idempotent: retried only if the attempt definitely had no effect.
    Change,
}

/// A broker's address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    pub id: i32,
    pub address: HostPort,
    pub rack: Option<String>,
}

/// A custom transport that needs neither addresses nor authentication. A broker uses it to reach itself and its peers.
pub trait Way: std::fmt::Debug + Send + Sync {
    /// Connects to the broker with this id, or to any broker if `None`.
    fn reach(&self, id: Option<i32>) -> Pin<Box<dyn Future<Output = io::Result<Stream>> + Send + '_>>;

    /// Whether a connection to this broker that was opened at that time must be replaced.
    fn has_stalled_since(&self, _id: i32, _opened: std::time::Instant) -> bool {
        false
    }
}

/// A client for one cluster.
#[derive(Debug)]
pub struct Cluster {
    weak_self: Weak<Cluster>,
    options: Options,
    transport: Option<Arc<dyn Way>>,
    state: tokio::sync::Mutex<State>,
    /// The last reported delay and its time, for rate limiting.
    last_report: Mutex<Option<(String, Instant)>>,
}

#[derive(Debug, Default)]
struct State {
    /// The connection to the first bootstrap address that responded.
    bootstrap: Option<Arc<Connection>>,
    connections: BTreeMap<i32, Arc<Connection>>,
    /// Per-broker locks held while connecting, so that each broker gets one connection without delaying the others.
    connect_locks: BTreeMap<i32, Arc<tokio::sync::Mutex<()>>>,
    nodes: BTreeMap<i32, Node>,
    /// The address of the broker that supplied `nodes`; empty before the first Metadata response.
    metadata_source: String,
    cluster_id: Option<StrBytes>,
    /// Brokers that have been reached at their advertised address.
    reached: BTreeSet<i32>,
    controller: Option<i32>,
}

impl Cluster {
    /// Connects to the first reachable bootstrap address.
    pub async fn connect(options: Options) -> Result<Arc<Self>, ClientError> {
        Self::connect_by(options, None).await
    }

    /// Like [`Cluster::connect`], with an optional custom transport. If one is given, addresses only appear in
    /// messages.
    pub async fn connect_by(options: Options, transport: Option<Arc<dyn Way>>) -> Result<Arc<Self>, ClientError> {
        let cluster = Arc::new_cyclic(|this| Cluster {
            weak_self: this.clone(),
            options,
            transport,
            state: tokio::sync::Mutex::default(),
            last_report: Mutex::default(),
        });
        cluster.any().await?;
        Ok(cluster)
    }

    /// The time limit of an operation, including retries.
    pub fn timeout(&self) -> Duration {
        self.options.timeout
    }

    /// The timeout as a request field.
    pub(super) fn timeout_ms(&self) -> i32 {
        millis(self.options.timeout)
    }

    /// Returns a connection to any broker, preferring an open one.
    pub async fn any(&self) -> Result<Arc<Connection>, ClientError> {
        let mut state = self.state.lock().await;
        if let Some(connection) = state.bootstrap.as_ref().filter(|it| !it.is_closed()) {
            return Ok(connection.clone());
        }
        let open = state.connections.values().find(|it| !it.is_closed()).cloned();
        if let Some(connection) = open {
            return Ok(connection);
        }
        let known = state.nodes.values().map(|node| &node.address);
        let known = known.filter(|address| !self.options.bootstrap.contains(address));
        let addresses: Vec<HostPort> = self.options.bootstrap.iter().chain(known).cloned().collect();
        let reasons: Vec<_> = match self.connect_first_reachable(&addresses).await? {
            Ok(connection) => return Ok(state.bootstrap.insert(Arc::new(connection)).clone()),
            Err(reasons) => addresses.iter().zip(reasons).collect(),
        };
        let list = self.options.bootstrap.iter().map(HostPort::to_string);
        Err(ClientError::NoBroker {
            addresses: list.collect::<Vec<_>>().join(", "),
            reason: match &reasons[..] {
                [] => "no address was given".to_owned(),
                [(_, only)] => only.clone(),
                all => {
                    let each = all.iter().map(|(address, reason)| format!("{address}: {reason}"));
                    each.collect::<Vec<_>>().join("; ")
                }
            },
        })
    }

    /// Returns the connection to a broker, connecting if necessary.
    pub async fn broker(&self, id: i32) -> Result<Arc<Connection>, ClientError> {
        let dialling = self.state.lock().await.connect_locks.entry(id).or_default().clone();
        let _dialling = dialling.lock().await;
        let state = self.state.lock().await;
        let has_stalled = |opened| {
            self.transport
                .as_ref()
                .is_some_and(|it| it.has_stalled_since(id, opened))
        };
        if let Some(connection) = state
            .connections
            .get(&id)
            .filter(|it| !it.is_closed() && !has_stalled(it.opened))
        {
            return Ok(connection.clone());
        }
        let Some(node) = state.nodes.get(&id).cloned() else {
            return Err(ClientError::NoLeader {
                subject: format!("a partition of unknown broker {id}"),
            });
        };
        let name = format!("{id} at {}", node.address);
        let (told_by, cluster_id) = (state.metadata_source.clone(), state.cluster_id.clone());
        drop(state);
        let unreachable = |reason, is_wrong| ClientError::Connect {
            broker: name.clone(),
            reason,
            told_by: told_by.clone(),
            is_wrong: is_wrong && !self.options.bootstrap.contains(&node.address),
        };
        let opened = tokio::select! {
            opened = self.open_connection(Some(id), &node.address, name.clone()) => opened?,
            () = self.wait_until_unlisted(Some(id), &node.address) => return Err(unreachable(hung::HUNG_REASON.to_owned(), false)),
        };
        let connection = match opened {
            Ok(connection) => connection.with_watchdog(self.watchdog(Some(id), &node.address)),
            Err(found) => {
                let is_wrong = self.state.lock().await.has_wrong_address(&node, found.is_unknown_name);
                return Err(unreachable(found.reason, is_wrong));
            }
        };
        if is_other_cluster(&connection, cluster_id).await? {
            return Err(unreachable(
                "the broker at that address belongs to another cluster".to_owned(),
                true,
            ));
        }
        let connection = Arc::new(connection);
        let mut state = self.state.lock().await;
        state.reached.insert(id);
        state.connections.insert(id, connection.clone());
        Ok(connection)
    }

    /// Returns a connection to the controller, or to any broker if the controller is unknown.
    pub async fn controller(&self) -> Result<Arc<Connection>, ClientError> {
        let mut id = self.state.lock().await.controller;
        if id.is_none() {
            self.metadata(Some(&[]), false).await?;
            id = self.state.lock().await.controller;
        }
        match id {
            Some(id) => self.broker(id).await,
            None => self.any().await,
        }
    }

    /// The brokers in the cached metadata.
    pub async fn nodes(&self) -> Vec<Node> {
        self.state.lock().await.nodes.values().cloned().collect()
    }

    /// Fetches metadata for these topics, or for all if `None`, and caches the brokers and the controller. Does not
    /// check per-topic errors.
    pub async fn metadata(&self, topics: Option<&[&str]>, create: bool) -> Result<MetadataResponse, ClientError> {
        let connection = self.any().await?;
        let version = connection.version::<MetadataRequest>()?;
        let one = |name: &&str| MetadataRequestTopic::default().with_name(Some(topic_name(name)));
        let topics = topics.map(|topics| topics.iter().map(one).collect());
        let request = MetadataRequest::default()
            .with_topics(topics)
            .with_allow_auto_topic_creation(create || version < 4);
        let response = connection.call(&request).await?;
        let mut state = self.state.lock().await;
        let mut nodes = BTreeMap::new();
        for broker in &response.brokers {
            let port = u16::try_from(broker.port).map_err(|_| ClientError::Protocol {
                broker: connection.peer().to_owned(),
                reason: format!(
                    "the metadata lists broker {} with the invalid port {}",
                    broker.node_id.0, broker.port
                ),
            })?;
            let node = Node {
                id: broker.node_id.0,
                address: HostPort {
                    host: broker.host.to_string(),
                    port,
                },
                rack: broker.rack.as_ref().map(|rack| rack.to_string()),
            };
            nodes.insert(node.id, node);
        }
        // Drop the connections to brokers whose address has changed.
        let before = std::mem::take(&mut state.nodes);
        state.connections.retain(|id, _| nodes.get(id) == before.get(id));
        state.nodes = nodes;
        // The peer name may be "<id> at <address>".
        let told_by = connection.peer().rsplit(' ').next();
        state.metadata_source = told_by.unwrap_or_default().to_owned();
        state.cluster_id = response.cluster_id.clone();
        state.controller = Some(response.controller_id.0).filter(|id| *id >= 0);
        Ok(response)
    }

    /// A connection to the broker that coordinates a group.
    pub async fn coordinator(&self, group: &str) -> Result<Arc<Connection>, ClientError> {
        self.find_coordinator((0, group), COORDINATOR_SUBJECT).await
    }

    /// A connection to the coordinator of a transactional id.
    pub async fn transaction_coordinator(&self, id: &str) -> Result<Arc<Connection>, ClientError> {
        self.find_coordinator((1, id), "the coordinator of transactional id ")
            .await
    }

    async fn find_coordinator(
        &self,
        (key_type, key): (i8, &str),
        prefix: &str,
    ) -> Result<Arc<Connection>, ClientError> {
        // Learn the cluster id first, so that a broker of another cluster can be rejected.
        if self.state.lock().await.metadata_source.is_empty() {
            self.metadata(Some(&[]), false).await?;
        }
        let connection = self.any().await?;
        let request = match connection.version::<FindCoordinatorRequest>()? {
            4.. => FindCoordinatorRequest::default().with_coordinator_keys(vec![str_bytes(key)]),
            _ => FindCoordinatorRequest::default().with_key(str_bytes(key)),
        };
        let response = connection.call(&request.with_key_type(key_type)).await?;
        let subject = &format!("{prefix}{key}");

        check_error_code(response.error_code, &response.error_message, subject)?;
        let (id, host, port) = match response.coordinators.first() {
            Some(found) => {
                check_error_code(found.error_code, &found.error_message, subject)?;
                (found.node_id.0, &found.host, found.port)
            }
            None if !response.host.is_empty() => (response.node_id.0, &response.host, response.port),
            None => return Err(missing_entry(connection.peer(), key)),
        };
        let port = u16::try_from(port).map_err(|_| missing_entry(connection.peer(), "a valid coordinator port"))?;
        let address = HostPort {
            host: host.to_string(),
            port,
        };
        let rack = None;
        let mut state = self.state.lock().await;
        state.nodes.entry(id).or_insert(Node { id, address, rack });
        drop(state);
        self.broker(id).await
    }

    /// Retries `attempt` until it succeeds, fails permanently or times out. Refreshes the broker list between attempts.
    pub async fn retry<T>(
        &self,
        effect: Effect,
        attempt: impl AsyncFnMut() -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        // Detect an unresponsive broker with a safe request before sending a non-idempotent one.
        if effect == Effect::Change && self.state.lock().await.metadata_source.is_empty() {
            let refresh = async || self.metadata(Some(&[]), false).await;
            self.retry_loop(Effect::None, refresh).await?;
        }
        self.retry_loop(effect, attempt).await
    }

    async fn retry_loop<T>(
        &self,
        effect: Effect,
        mut attempt: impl AsyncFnMut() -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        let start = Instant::now();
        let mut backoff = INITIAL_BACKOFF;
        let mut disconnects = 0;
        loop {
            let error = match attempt().await {
                Ok(response) => return Ok(response),
                Err(error) => self.explain_offline_error(error).await,
            };
            if let ClientError::Lost { broker, .. } = &error {
                disconnects += 1;
                if disconnects == MAX_INITIAL_DISCONNECTS
                    && self.options.security.sasl().is_none()
                    && self.state.lock().await.metadata_source.is_empty()
                {
                    let broker = broker.clone();
                    return Err(ClientError::AuthenticationRequired { broker });
                }
            }
            let limit = match error.code() {
                Some(ErrorCode::KAFKA_STORAGE_ERROR) => self.options.timeout.min(STORAGE_RETRY_TIMEOUT),
                _ => self.options.timeout,
            };
            if !may_retry(&error, effect) || start.elapsed() + backoff >= limit {
                return Err(error);
            }
            self.report_retry(start, limit, &error);
            sleep(backoff).await;
            backoff = (backoff * 2).min(MAX_BACKOFF);
            // If the refresh fails, the next attempt reports the error.
            let _ = self.metadata(Some(&[]), false).await;
        }
    }

    /// Reports an operation that has been failing since `since` and is retried for at most `limit`.
    pub(super) fn report_retry(&self, since: Instant, limit: Duration, error: &ClientError) {
        if since.elapsed() >= DELAY_REPORT_THRESHOLD {
            self.report_delay(&Delay::Failing {
                problem: error.clone(),
                left: limit.saturating_sub(since.elapsed()),
            });
        }
    }

    pub(crate) fn report_delay(&self, delay: &Delay) {
        let Some(on_delay) = self.options.on_delay else { return };
        let text = match delay {
            Delay::Connecting { broker } => broker.clone(),
            Delay::Overtaken { partition, from, .. } => format!("{partition} {from}"),
            Delay::Failing { problem: error, .. } => error.to_string(),
        };
        let mut last_report = self.last_report.lock();
        if last_report
            .as_ref()
            .is_none_or(|(last, at)| *last != text || at.elapsed() >= DELAY_REPORT_INTERVAL)
        {
            *last_report = Some((text, Instant::now()));
            on_delay(delay);
        }
    }

    /// Connects to an address, and reports a slow attempt. The inner error means that the address is unreachable. The
    /// outer error is an authentication failure, which would recur at other addresses.
    async fn open_connection(
        &self,
        id: Option<i32>,
        address: &HostPort,
        name: String,
    ) -> Result<Result<Connection, Unreachable>, ClientError> {
        let (security, client_id, limit) = (&self.options.security, &self.options.client_id, &self.options.timeout);
        let no_response = |seconds| format!("connected, but no response within {seconds} s");
        let mut opening = pin!(async {
            let secured = match &self.transport {
                Some(way) => {
                    let reached = timeout(CONNECT_TIMEOUT.min(*limit), way.reach(id)).await;
                    reached.map(|stream| stream.map_err(|error| in_words(&error)))
                }
                None => match dial(address, CONNECT_TIMEOUT.min(*limit)).await {
                    Ok(socket) => {
                        let secured = timeout(*limit, security.secure(socket, &address.host)).await;
                        secured.map(|stream| stream.map_err(|error| error.to_string()))
                    }
                    Err(found) => return Ok(Err(found)),
                },
            };
            let reason = match secured {
                Ok(Ok(stream)) => {
                    let sasl = security.sasl().map(|sasl| sasl.for_host(&address.host));
                    match Connection::open(stream, sasl, name.clone(), client_id, *limit).await {
                        Ok(connection) => return Ok(Ok(connection)),
                        Err(error @ ClientError::Login { .. }) => return Err(error),
                        Err(ClientError::Lost { reason, .. }) if security.has_tls() || reason.contains("TLS") => reason,
                        Err(ClientError::Lost { reason, .. }) => {
                            format!("connected, but the peer does not speak the Kafka protocol: {reason}")
                        }
                        Err(ClientError::TimedOut { seconds, .. }) => no_response(seconds),
                        Err(other) => other.to_string(),
                    }
                }
                Ok(Err(error)) => error,
                Err(_) => no_response(limit.as_secs()),
            };
            Ok(Err(Unreachable {
                reason,
                is_unknown_name: false,
            }))
        });
        tokio::select! {
            opened = &mut opening => return opened,
            () = sleep(DELAY_REPORT_THRESHOLD) => self.report_delay(&Delay::Connecting { broker: name.clone() }),
        }
        opening.await
    }
}

impl State {
    /// Guesses whether an unreachable broker advertises a wrong address: the name does not resolve, or the cluster's
    /// only broker responds at another address. A broker that was reached before may just be down.
    fn has_wrong_address(&self, node: &Node, is_unknown_name: bool) -> bool {
        let answers_elsewhere = || self.nodes.len() == 1 && self.bootstrap.as_ref().is_some_and(|it| !it.is_closed());
        !self.reached.contains(&node.id) && (is_unknown_name || answers_elsewhere())
    }
}

/// Compares cluster ids, because an advertised address may lead to a broker of another cluster.
async fn is_other_cluster(connection: &Connection, cluster_id: Option<StrBytes>) -> Result<bool, ClientError> {
    let Some(ours) = cluster_id else { return Ok(false) };
    let theirs = connection.call(&broker_list_request()).await?.cluster_id;
    Ok(theirs.is_some_and(|theirs| theirs != ours))
}

fn broker_list_request() -> MetadataRequest {
    MetadataRequest::default()
        .with_topics(Some(Vec::new()))
        .with_allow_auto_topic_creation(false)
}

fn may_retry(error: &ClientError, effect: Effect) -> bool {
    match (error, effect) {
        (ClientError::Refused { code, .. }, Effect::Change) => code.is_refused_for_now(),
        (ClientError::Lost { .. }, Effect::Change) => false,
        // The timeout has expired, or every address has been tried.
        (ClientError::NoBroker { .. } | ClientError::TimedOut { .. }, _) => false,
        _ => error.may_pass(),
    }
}
