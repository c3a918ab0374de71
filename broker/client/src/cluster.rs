//! A cluster as a client sees it: its brokers, connections to them, and who leads what.
//!
//! Invariant: whatever is asked ends by the deadline of [`Options::timeout`], and is asked again only where nothing can have
//! been done by the first time, or where doing it twice is doing it once ([`Effect`]).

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

use super::address::{Unreachable, dial, in_words};
use super::connection::Connection;
use super::error::{ClientError, ErrorCode, check, lacks};
use super::{text, topic_name};
use node::config::HostPort;

/// How long connecting to one address may take.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// How errors name the coordinator of a group.
pub(crate) const COORDINATOR_OF: &str = "the coordinator of group ";
/// For how long a partition is asked for again that its broker cannot read: another replica may take over.
const STORAGE_PATIENCE: Duration = Duration::from_secs(3);
/// What takes longer than this is told ([`Options::on_delay`]).
const SILENCE: Duration = Duration::from_secs(1);
/// Before the same is told again.
const TOLD_AGAIN: Duration = Duration::from_secs(60);
/// So many first questions in a row without an answer say that there will be none.
const LOGIN_WANTED: u32 = 4;
/// Before something is asked again for the first time; twice that the next time.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
/// The longest pause.
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// Where the cluster is and how patient to be with it.
#[derive(Debug, Clone)]
pub struct Options {
    /// Brokers to begin with; one is enough.
    pub bootstrap: Vec<HostPort>,
    /// How long anything may take in all.
    pub timeout: Duration,
    /// The name under which brokers see this client.
    pub client_id: String,
    /// TLS and the login.
    pub security: Settings,
    /// Is told what keeps a question waiting, once that takes longer than people expect.
    pub on_delay: Option<fn(&Delay)>,
}

/// What keeps a question waiting, or an answer from being all that was asked for.
#[derive(Debug, Clone)]
pub enum Delay {
    /// An address that does not answer yet.
    Connecting {
        /// The broker's id, if it has one, and the address.
        broker: String,
    },
    /// Records that were to be read and are gone: the reading goes on behind them.
    Overtaken {
        /// The partition.
        partition: String,
        /// The first offset that is gone.
        from: i64,
        /// The last one.
        to: i64,
    },
    /// Something that is tried again.
    Failing {
        /// What the last try ended in.
        problem: ClientError,
        /// How long it goes on.
        left: Duration,
    },
}

/// What asking twice would do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// The same as asking once: a lost answer is asked for again.
    None,
    /// Something: asked again only where it surely was not done.
    Change,
}

/// A broker's address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    /// Its id.
    pub id: i32,
    /// Where it listens.
    pub address: HostPort,
    /// Where it stands, if it says so.
    pub rack: Option<String>,
}

/// A way to brokers that needs neither their addresses nor a login, as a broker has it to itself and the others.
pub trait Way: std::fmt::Debug + Send + Sync {
    /// A connection to the broker with this id; without one, to any.
    fn reach(&self, id: Option<i32>) -> Pin<Box<dyn Future<Output = io::Result<Stream>> + Send + '_>>;
}

/// A cluster.
#[derive(Debug)]
pub struct Cluster {
    this: Weak<Cluster>,
    options: Options,
    way: Option<Arc<dyn Way>>,
    state: tokio::sync::Mutex<State>,
    /// The delay that was told last, and when.
    told: Mutex<Option<(String, Instant)>>,
}

#[derive(Debug, Default)]
struct State {
    /// The connection to whichever address answered first.
    bootstrap: Option<Arc<Connection>>,
    connections: BTreeMap<i32, Arc<Connection>>,
    /// Held while a broker is dialled, so that it gets one connection and delays no other broker.
    dialling: BTreeMap<i32, Arc<tokio::sync::Mutex<()>>>,
    nodes: BTreeMap<i32, Node>,
    /// Who told the nodes.
    told_by: String,
    /// The cluster's own name, which its brokers share.
    cluster_id: Option<StrBytes>,
    /// The brokers that answered at the address that they advertise.
    reached: BTreeSet<i32>,
    controller: Option<i32>,
}

impl Cluster {
    /// Connects to the first address that answers.
    pub async fn connect(options: Options) -> Result<Arc<Self>, ClientError> {
        Self::connect_by(options, None).await
    }

    /// The same by another way than addresses, if there is one: then these only name brokers in messages.
    pub async fn connect_by(options: Options, way: Option<Arc<dyn Way>>) -> Result<Arc<Self>, ClientError> {
        let cluster = Arc::new_cyclic(|this| Cluster {
            this: this.clone(),
            options,
            way,
            state: tokio::sync::Mutex::default(),
            told: Mutex::default(),
        });
        cluster.any().await?;
        Ok(cluster)
    }

    /// How long anything may take.
    pub fn timeout(&self) -> Duration {
        self.options.timeout
    }

    /// The same in milliseconds, as requests carry it.
    pub(super) fn timeout_ms(&self) -> i32 {
        i32::try_from(self.options.timeout.as_millis()).unwrap_or(i32::MAX)
    }

    /// A connection to some broker.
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
        let reasons: Vec<_> = match self.open_first(&addresses).await? {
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

    /// A connection to the broker with an id.
    pub async fn broker(&self, id: i32) -> Result<Arc<Connection>, ClientError> {
        let dialling = self.state.lock().await.dialling.entry(id).or_default().clone();
        let _dialling = dialling.lock().await;
        let state = self.state.lock().await;
        if let Some(connection) = state.connections.get(&id).filter(|it| !it.is_closed()) {
            return Ok(connection.clone());
        }
        let Some(node) = state.nodes.get(&id).cloned() else {
            return Err(ClientError::NoLeader {
                subject: format!("a partition of unknown broker {id}"),
            });
        };
        let name = format!("{id} at {}", node.address);
        let (told_by, cluster_id) = (state.told_by.clone(), state.cluster_id.clone());
        drop(state);
        let unreachable = |reason, is_wrong| ClientError::Connect {
            broker: name.clone(),
            reason,
            told_by: told_by.clone(),
            is_wrong: is_wrong && !self.options.bootstrap.contains(&node.address),
        };
        let opened = tokio::select! {
            opened = self.open(Some(id), &node.address, name.clone()) => opened?,
            () = self.unlisted(Some(id), &node.address) => return Err(unreachable(hung::HUNG.to_owned(), false)),
        };
        let connection = match opened {
            Ok(connection) => connection.watched_by(self.watchdog(Some(id), &node.address)),
            Err(found) => {
                let is_wrong = self.state.lock().await.is_wrong(&node, found.is_unknown_name);
                return Err(unreachable(found.reason, is_wrong));
            }
        };
        if is_foreign(&connection, cluster_id).await? {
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

    /// A connection to the controller, or whoever stands for it.
    pub async fn controller(&self) -> Result<Arc<Connection>, ClientError> {
        let known = self.state.lock().await.controller;
        let id = match known {
            Some(id) => Some(id),
            None => {
                self.metadata(Some(&[]), false).await?;
                self.state.lock().await.controller
            }
        };
        match id {
            Some(id) => self.broker(id).await,
            None => self.any().await,
        }
    }

    /// The brokers that are known.
    pub async fn nodes(&self) -> Vec<Node> {
        self.state.lock().await.nodes.values().cloned().collect()
    }

    /// What a broker knows of these topics, or of all; brokers and controller are noted. Errors of single topics are left
    /// in the answer.
    pub async fn metadata(&self, topics: Option<&[&str]>, create: bool) -> Result<MetadataResponse, ClientError> {
        let connection = self.any().await?;
        let version = connection.version::<MetadataRequest>()?;
        let one = |name: &&str| MetadataRequestTopic::default().with_name(Some(topic_name(name)));
        let topics = topics.map(|topics| topics.iter().map(one).collect());
        let request = MetadataRequest::default()
            .with_topics(topics)
            .with_allow_auto_topic_creation(create || version < 4);
        let answer = connection.call(&request).await?;
        let mut state = self.state.lock().await;
        let mut nodes = BTreeMap::new();
        for broker in &answer.brokers {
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
        // A broker that moved is dialled anew.
        let before = std::mem::take(&mut state.nodes);
        state.connections.retain(|id, _| nodes.get(id) == before.get(id));
        state.nodes = nodes;
        // What it is called may have its id before the address.
        let told_by = connection.peer().rsplit(' ').next();
        state.told_by = told_by.unwrap_or_default().to_owned();
        state.cluster_id = answer.cluster_id.clone();
        state.controller = Some(answer.controller_id.0).filter(|id| *id >= 0);
        Ok(answer)
    }

    /// A connection to the broker that coordinates a group.
    pub async fn coordinator(&self, group: &str) -> Result<Arc<Connection>, ClientError> {
        self.coordinator_of((0, group), COORDINATOR_OF).await
    }

    /// The same for a transactional id.
    pub async fn transaction_coordinator(&self, id: &str) -> Result<Arc<Connection>, ClientError> {
        self.coordinator_of((1, id), "the coordinator of transactional id ")
            .await
    }

    async fn coordinator_of(&self, (key_type, key): (i8, &str), called: &str) -> Result<Arc<Connection>, ClientError> {
        // Which cluster this is has to be known before any broker is taken for one of its own.
        if self.state.lock().await.told_by.is_empty() {
            self.metadata(Some(&[]), false).await?;
        }
        let connection = self.any().await?;
        let request = match connection.version::<FindCoordinatorRequest>()? {
            4.. => FindCoordinatorRequest::default().with_coordinator_keys(vec![text(key)]),
            _ => FindCoordinatorRequest::default().with_key(text(key)),
        };
        let answer = connection.call(&request.with_key_type(key_type)).await?;
        let subject = || format!("{called}{key}");

        check(answer.error_code, &answer.error_message, subject)?;
        let (id, host, port) = match answer.coordinators.first() {
            Some(found) => {
                check(found.error_code, &found.error_message, subject)?;
                (found.node_id.0, &found.host, found.port)
            }
            None if !answer.host.is_empty() => (answer.node_id.0, &answer.host, answer.port),
            None => return Err(lacks(connection.peer(), key)),
        };
        let port = u16::try_from(port).map_err(|_| lacks(connection.peer(), "a valid coordinator port"))?;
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

    /// Asks until there is an answer that time will not change, or the time is over; brokers are looked up anew between.
    pub async fn retry<T>(
        &self,
        effect: Effect,
        attempt: impl AsyncFnMut() -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        // Who answers nothing at all is found out before anything is to be changed.
        if effect == Effect::Change && self.state.lock().await.told_by.is_empty() {
            let ask = async || self.metadata(Some(&[]), false).await;
            self.repeat(Effect::None, ask).await?;
        }
        self.repeat(effect, attempt).await
    }

    async fn repeat<T>(
        &self,
        effect: Effect,
        mut attempt: impl AsyncFnMut() -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        let began = Instant::now();
        let mut pause = FIRST_PAUSE;
        let mut lost = 0;
        loop {
            let problem = match attempt().await {
                Ok(answer) => return Ok(answer),
                Err(problem) => self.diagnosed(problem).await,
            };
            if let ClientError::Lost { broker, .. } = &problem {
                lost += 1;
                if lost == LOGIN_WANTED
                    && self.options.security.sasl().is_none()
                    && self.state.lock().await.told_by.is_empty()
                {
                    let broker = broker.clone();
                    return Err(ClientError::WantsLogin { broker });
                }
            }
            let limit = match problem.code() {
                Some(ErrorCode::KAFKA_STORAGE_ERROR) => self.options.timeout.min(STORAGE_PATIENCE),
                _ => self.options.timeout,
            };
            if !may_repeat(&problem, effect) || began.elapsed() + pause >= limit {
                return Err(problem);
            }
            self.still_failing(began, limit, &problem);
            sleep(pause).await;
            pause = (pause * 2).min(LONGEST_PAUSE);
            // Its own trouble is told by the next attempt.
            let _ = self.metadata(Some(&[]), false).await;
        }
    }

    /// Something goes wrong since `since` and is tried again until `limit` is over: whoever waits for it is told why.
    pub(super) fn still_failing(&self, since: Instant, limit: Duration, problem: &ClientError) {
        if since.elapsed() >= SILENCE {
            self.tell(&Delay::Failing {
                problem: problem.clone(),
                left: limit.saturating_sub(since.elapsed()),
            });
        }
    }

    pub(crate) fn tell(&self, delay: &Delay) {
        let Some(on_delay) = self.options.on_delay else { return };
        let text = match delay {
            Delay::Connecting { broker } => broker.clone(),
            Delay::Overtaken { partition, from, .. } => format!("{partition} {from}"),
            Delay::Failing { problem, .. } => problem.to_string(),
        };
        let mut told = self.told.lock();
        if told
            .as_ref()
            .is_none_or(|(last, at)| *last != text || at.elapsed() >= TOLD_AGAIN)
        {
            *told = Some((text, Instant::now()));
            on_delay(delay);
        }
    }

    /// A connection to an address, or why there is none; an error where the login fails, which it would at other addresses, too. What
    /// takes long is told.
    async fn open(
        &self,
        id: Option<i32>,
        address: &HostPort,
        name: String,
    ) -> Result<Result<Connection, Unreachable>, ClientError> {
        let (security, client_id, patience) = (&self.options.security, &self.options.client_id, &self.options.timeout);
        let silent = |seconds| format!("connected, but no response within {seconds} s");
        let mut opening = pin!(async {
            let secured = match &self.way {
                Some(way) => {
                    let reached = timeout(CONNECT_TIMEOUT.min(*patience), way.reach(id)).await;
                    reached.map(|stream| stream.map_err(|problem| in_words(&problem)))
                }
                None => match dial(address, CONNECT_TIMEOUT.min(*patience)).await {
                    Ok(socket) => {
                        let secured = timeout(*patience, security.secure(socket, &address.host)).await;
                        secured.map(|stream| stream.map_err(|problem| problem.to_string()))
                    }
                    Err(found) => return Ok(Err(found)),
                },
            };
            let reason = match secured {
                Ok(Ok(stream)) => {
                    let sasl = security.sasl().cloned();
                    match Connection::open(stream, sasl, name.clone(), client_id, *patience).await {
                        Ok(connection) => return Ok(Ok(connection)),
                        Err(problem @ ClientError::Login { .. }) => return Err(problem),
                        Err(ClientError::Lost { reason, .. }) if security.has_tls() || reason.contains("TLS") => reason,
                        Err(ClientError::Lost { reason, .. }) => {
                            format!("connected, but the peer does not speak the Kafka protocol: {reason}")
                        }
                        Err(ClientError::TimedOut { seconds, .. }) => silent(seconds),
                        Err(other) => other.to_string(),
                    }
                }
                Ok(Err(problem)) => problem,
                Err(_) => silent(patience.as_secs()),
            };
            Ok(Err(Unreachable {
                reason,
                is_unknown_name: false,
            }))
        });
        tokio::select! {
            opened = &mut opening => return opened,
            () = sleep(SILENCE) => self.tell(&Delay::Connecting { broker: name.clone() }),
        }
        opening.await
    }
}

impl State {
    /// Whether the address of a broker that cannot be reached is wrong, as far as can be told: nobody here knows the name, or
    /// the cluster's only broker answers at another address. One that was reached before may come back.
    fn is_wrong(&self, node: &Node, is_unknown_name: bool) -> bool {
        let answers_elsewhere = || self.nodes.len() == 1 && self.bootstrap.as_ref().is_some_and(|it| !it.is_closed());
        !self.reached.contains(&node.id) && (is_unknown_name || answers_elsewhere())
    }
}

/// Whether a broker is one of another cluster: an advertised address may lead to what had it before.
async fn is_foreign(connection: &Connection, cluster_id: Option<StrBytes>) -> Result<bool, ClientError> {
    let Some(ours) = cluster_id else { return Ok(false) };
    let theirs = connection.call(&brokers_only()).await?.cluster_id;
    Ok(theirs.is_some_and(|theirs| theirs != ours))
}

fn brokers_only() -> MetadataRequest {
    MetadataRequest::default()
        .with_topics(Some(Vec::new()))
        .with_allow_auto_topic_creation(false)
}

fn may_repeat(problem: &ClientError, effect: Effect) -> bool {
    match (problem, effect) {
        (ClientError::Refused { code, .. }, Effect::Change) => code.is_refused_for_now(),
        (ClientError::Lost { .. }, Effect::Change) => false,
        // Time is over, or was spent on each address.
        (ClientError::NoBroker { .. } | ClientError::TimedOut { .. }, _) => false,
        _ => problem.may_pass(),
    }
}
