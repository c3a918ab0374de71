//! `weir serve`: from a configuration to a broker that serves, and back to an orderly stop.
//!
//! Order at start: addresses are bound (so that a port in use is told before anything is opened), the data directory is
//! locked, the node opened, this broker registered; then connections are accepted and the ready line is printed. Order
//! at stop: no new connections, what is in flight is answered, everything is synced and checkpointed, the journal notes
//! the stop.

mod cleaner;
mod collect;
mod collect_cluster;
mod ephemeral;
mod escape;
mod listen;
mod logging;
mod notify;
mod private;
mod quotas;
mod reachable;
mod readiness;
mod ready_line;
mod secure;
mod signals;
mod sockets;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use storage::disk::{DirLock, LockError, RealDisk};
use tables::Tables;
use tokio::sync::watch;
use uuid::Uuid;

use self::ephemeral::Folder;
use crate::api::{Api, Context};
use crate::cli::{LoadError, ServeArgs, host_name};
use crate::config::{AuditTarget, BrokerConfig};
use crate::connection::Limits;
use crate::console::Console;
use crate::coordinator::Coordinators;
use crate::doors::Rights;
use crate::doors::http::Http;
use crate::doors::postgres::Postgres;
use crate::doors::redis::Redis;
use crate::doors::sql::Sql;
use crate::encryption::{self, KeyError};
use crate::entrance::EntranceError;
use crate::front_end::{Server, Workers};
use crate::inside::Inside;
use crate::loggers::Loggers;
use crate::metrics::{Limit, Metrics};
use crate::peers::{ByCluster, Cluster, ClusterError};
use crate::registry::Registry;
use crate::settings::{LiveConfig, Observers};
use crate::traces::{TraceError, Traces};
use crate::users;
use node::config::{ConfiguredTopics, metadata_partition};
use node::metadata::topic_name::{
    CONSUMER_OFFSETS_TOPIC, SHARE_GROUP_STATE_TOPIC, TABLE_COMMITS_TOPIC, TRANSACTION_STATE_TOPIC,
};
use node::{Clock, Node, NodeThreads, OpenNode, StartError, SystemClock, TopicObserver, host_limits, topic_id};
use reachable::Place;
use ready_line::ReadyLine;
use sockets::{SocketOptions, bind};

/// How long a stop may take: it is ended then as by a kill, which loses nothing.
const STOP_LIMIT: Duration = Duration::from_millis(9_500);
/// So long a stop waits until others lead.
const HANDED_OVER_WITHIN: Duration = Duration::from_secs(2);
/// How much of that requests in flight may take. The rest is for the logs.
const REQUESTS_LIMIT: Duration = Duration::from_secs(6);
/// At least this many threads for connections, so that one append that the kernel throttles stalls few.
const MIN_WORKERS: usize = 4;
/// Threads for all that is not a connection: accepting, timers, housekeeping, the admin listener.
const BACKGROUND_THREADS: usize = 2;
/// How often the node looks for what is due.
const HOUSEKEEPING_INTERVAL: Duration = Duration::from_millis(20);
/// How often rows are deleted that have ended.
const ENDING_INTERVAL: Duration = Duration::from_secs(1);
/// How often is tried again what the disk has refused.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// Between two looks whether there are enough brokers for the replicas of internal topics.
const GROWTH_INTERVAL: Duration = Duration::from_secs(1);
/// Into how many portions the scrub's rate is cut.
const SCRUBS_PER_SECOND: u64 = 10;
/// At least so long it leaves the disk alone after each.
const SCRUB_PAUSE: Duration = Duration::from_millis(1);
/// Bytes kept free on the disk for the journal, offsets and deletions.
const RESERVE_BYTES: u64 = 64 << 20;

/// Why the broker does not start.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// The system is another one than Linux.
    #[error(
        "serving needs Linux: run `weir serve` there, or in a container. The other commands work here, and so do programs \
         with tables of their own"
    )]
    OtherSystem,
    /// The configuration.
    #[error(transparent)]
    Config(#[from] LoadError),
    /// The log settings.
    #[error("{from}: {problem}")]
    Log {
        /// The flag or variable that sets it.
        from: &'static str,
        /// What is wrong.
        problem: String,
    },
    /// A socket.
    #[error("cannot listen on {address}: {source}: {}choose another with {flag}", in_use_hint(.source))]
    Listen {
        /// The address.
        address: String,
        /// The flag that sets it.
        flag: &'static str,
        /// The system's answer.
        source: std::io::Error,
    },
    /// The data directory cannot be written.
    #[error(
        "cannot use {path} as data directory: {source}: check that this user (uid {}) may write there, or choose another with \
         --data-dir",
        rustix::process::geteuid().as_raw()
    )]
    DataDir {
        /// The directory.
        path: PathBuf,
        /// The system's answer.
        source: std::io::Error,
    },
    /// The file of the audit log.
    #[error("cannot write the audit log to {0}: {1}: choose another file with weir.audit.to")]
    Audit(PathBuf, std::io::Error),
    /// The folder of `--ephemeral`.
    #[error(transparent)]
    Ephemeral(#[from] ephemeral::NoFolder),
    /// Another process has the data directory.
    #[error(transparent)]
    Lock(#[from] LockError),
    /// The key of the data directory.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// A host in the limits of connections.
    #[error(transparent)]
    Host(#[from] quotas::UnknownHost),
    /// A listener's TLS or login.
    #[error(transparent)]
    Entrance(#[from] EntranceError),
    /// Where traces are to go.
    #[error(transparent)]
    Traces(#[from] TraceError),
    /// The node.
    #[error(transparent)]
    Node(#[from] StartError),
    /// The cluster.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// The user of `--admin-user`.
    #[error(transparent)]
    FirstUser(#[from] users::first::FirstUserError),
    /// The broker could not be registered in the metadata.
    #[error("cannot register this broker in the cluster's metadata: {0}")]
    Register(String),
    /// Threads or the runtime.
    #[error("cannot start threads: {0}")]
    Threads(std::io::Error),
}

fn in_use_hint(source: &std::io::Error) -> &'static str {
    match source.kind() {
        std::io::ErrorKind::AddrInUse => "stop what uses it, or ",
        _ => "",
    }
}

/// Runs the broker until it is told to stop.
pub fn run(args: &ServeArgs) -> Result<(), ServeError> {
    let started = Instant::now();
    if !cfg!(target_os = "linux") {
        return Err(ServeError::OtherSystem);
    }
    if let Some(folder) = &args.remove_with_stdin {
        ephemeral::guard(folder);
        return Ok(());
    }
    let loggers = logging::start(&args.log, args.log_format).map_err(|problem| ServeError::Log {
        from: match std::env::var("WEIR_LOG") {
            Ok(log) if log == args.log => "WEIR_LOG",
            _ => "--log",
        },
        problem,
    })?;
    let wanted = args.ephemeral.as_ref();
    let mut folder = wanted.map(|dir| Folder::make(dir.as_deref())).transpose()?;
    let config = Arc::new(match &folder {
        Some(folder) => args.in_dir(folder.data_dir()).load(&host_name())?,
        None => args.load(&host_name())?,
    });
    for warning in config.warnings() {
        tracing::warn!("{warning}");
    }
    raise_descriptor_limit();
    refuse_huge_pages();
    let workers = start_workers()?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(BACKGROUND_THREADS)
        .enable_all()
        .thread_name("weir")
        .build()
        .map_err(ServeError::Threads)?;
    let serving = serve(config, folder.as_mut(), args.stop_with_stdin, loggers, workers, started);
    let result = runtime.block_on(serving);
    // What is left on it, such as a read from a disk that hangs, ends with the process.
    runtime.shutdown_background();
    result
}

async fn serve(
    config: Arc<BrokerConfig>,
    ephemeral: Option<&mut Folder>,
    stop_with_stdin: bool,
    loggers: Loggers,
    workers: Workers,
    started: Instant,
) -> Result<(), ServeError> {
    let mut stop = signals::Stop::install(stop_with_stdin).map_err(ServeError::Threads)?;
    signals::outlive_file_size_limit().map_err(ServeError::Threads)?;
    let traces = Traces::start(&config, &host_name())?;
    let quotas = quotas::of(&config.network).await?;
    let keys = secure::Keys::read(&config)?;
    let listeners = listen::bind_all(&config).await?;
    let admin = bind(&config.admin_listen, "--admin-listen", &SocketOptions::default()).await?;
    secure::warn_of_open(&config, &listeners, admin.address);
    let ready = ReadyLine::new(&listeners, admin.address, &config.data_dir);
    let told = listeners
        .iter()
        .map(|listener| (listener.advertised.clone(), listener.address, listener.protocol));
    let told = told.collect();
    let address = listeners[0].address.to_string();
    // It is given back by the system when the last thread has ended: until then one may touch a file.
    std::mem::forget(lock_data_dir(&config)?);
    if let Some(AuditTarget::File(path)) = &config.access.audit_to {
        crate::audit::file::open(path).map_err(|source| ServeError::Audit(path.clone(), source))?;
    }
    private::at_start(&config);
    let notify = notify::Notify::from_env();
    let (opening, syncs) = (config.clone(), ephemeral.is_none());
    let cluster = match &config.cluster {
        Some(cluster) => Some(Cluster::new(cluster, config.node_id, &config.data_dir)?),
        None => None,
    };
    let joining = cluster.clone();
    let open = move || open_node(&opening, syncs, joining.as_deref());
    let node = notify
        .opening(stop.or_exit(open))
        .await
        .map_err(ServeError::Threads)??;
    let threads = NodeThreads::start(&node).map_err(ServeError::Threads)?;
    match &cluster {
        None => listen::register(&node, &config, &listeners).await?,
        Some(cluster) => {
            cluster.recall_tls(&LiveConfig::of(&config, &node.image()));
            cluster.connect(&node)?;
            tokio::spawn(housekeep_node(node.clone()));
            let (cluster, registration) = (cluster.clone(), listen::registration(&config, &listeners));
            let registering = notify.opening(stop.or_exit(move || cluster.register(registration)));
            registering.await.map_err(ServeError::Threads)?;
        }
    }
    let in_force = Arc::new(LiveConfig::of(&config, &node.image()));
    let context = Context::new(node.clone(), in_force).with_loggers(loggers);
    let context = Arc::new(context.with_cluster(cluster.clone()));
    let metrics = Arc::new(Metrics::with_limits(context.limits.clone()));
    let coordinators = context.coordinators.clone();
    let api = Arc::new(Api::new(context.clone()));
    if let Some(cluster) = &cluster {
        cluster.serve(&api);
    }
    let server = Server::new(api, workers, limits(&config), quotas, metrics.clone());
    let tables = Arc::new(Tables::new(node.clone(), &config.node));
    let reached = context.limits.clone();
    tables
        .memory()
        .on_full(move || reached.reached(Limit::TablesMemoryBytes));
    let live_config = Arc::new(LiveConfig::new(context.config.clone()));
    let watch = Arc::new(quotas::Watch::default());
    let mut observers: Vec<Arc<dyn TopicObserver>> = vec![
        live_config,
        watch.clone(),
        coordinators.clone(),
        context.telemetry.clone(),
    ];
    observers.push(tables.clone());
    if let Some(cluster) = &cluster {
        tables.set_controller(Arc::new(ByCluster(cluster.clone())));
        cluster.join_tables(&tables).map_err(ServeError::Threads)?;
    }
    node.set_observer(Arc::new(Observers::new(observers)));
    tokio::spawn(private::with_first_user(node.clone(), config.data_dir.clone()));
    users::first::make(&context).await?;
    let entrances = keys.into_entrances(&config, &context, &metrics).await?;
    let rights = Arc::new(Rights::new(&context));
    tokio::spawn(quotas::follow(watch, context.config.clone(), server.clone()));
    let readiness = Arc::new(readiness::NodeReadiness::new(node.clone(), coordinators.clone()));
    metrics.register(Arc::new(collect::NodeCollector::new(
        node.clone(),
        coordinators.clone(),
    )));
    metrics.register(Arc::new(collect::TablesCollector(tables.clone())));
    if cluster.is_some() {
        metrics.register(Arc::new(collect_cluster::ClusterCollector(node.clone())));
    }
    if let Some(traces) = traces {
        metrics.register(traces.clone());
        server.set_traces(traces);
    }
    metrics.register(coordinators.clone());
    metrics.register(context.telemetry.clone());
    metrics.register(context.audit.clone());
    tokio::spawn(context.clone().write_audit());
    metrics.register(context.quotas.clone());
    server.set_client_quotas(context.quotas.clone());
    tokio::spawn(coordinators.clone().run_timers());
    tokio::spawn(context.carry_out_orders());
    tokio::spawn(context.carry_out_share_orders());
    // Before anybody else writes to them.
    let recovering = tables.clone();
    let _ = tokio::task::spawn_blocking(move || tables::block_on(recovering.recover())).await;
    server.set_admin(admin.address);
    let door = server.clone();
    let inside = Inside::new(config.node_id, cluster.clone(), move |stream| door.take(stream, None));
    let registry = Registry::new(&context, inside.clone());
    let _ = context.registry.set(registry.clone());
    tables.set_value_check(registry.clone());
    let is_open =
        !context.access.is_on() && listen::is_registry_open(&listeners, admin.address, config.doors.is_registry_open);
    let of_registry = crate::registry::router(registry.clone(), listen::guard(&config, &listeners), is_open);
    let names = listen::guard(&config, &listeners);
    let console = Console::new(&config, context.clone(), inside.clone(), names, admin.address);
    let sql = Arc::new(Sql::new(
        &config.doors,
        tables.clone(),
        rights.clone(),
        inside.clone(),
        registry.clone(),
    ));
    if config.doors.postgres {
        server.open_postgres(Arc::new(Postgres(sql.clone())));
    }
    if config.doors.http {
        let guard = listen::guard(&config, &listeners);
        let creates = config.topics.auto_create_topics_enable;
        let http = Http::new(
            node.clone(),
            tables.clone(),
            guard,
            rights.clone(),
            creates,
            admin.address,
            cluster.clone(),
            sql,
        );
        server.open_http(Arc::new(http.remembering(inside.clone())));
    }
    if config.doors.redis {
        let creates = config.topics.auto_create_topics_enable;
        server.open_redis(Arc::new(Redis::new(
            node.clone(),
            tables.clone(),
            rights.clone(),
            creates,
            cluster.clone(),
        )));
    }
    if let Some(cluster) = &cluster {
        let door = server.clone();
        cluster.serve_tables(&tables, move |stream, session| door.take(stream, session));
    }
    for listener in listeners {
        listener.serve(&server, &entrances);
    }
    let of_admin = config.admin_security.as_ref().and_then(|name| entrances.of(name));
    for socket in admin.listeners {
        let secured = of_admin.map(|entrance| (entrance.clone(), rights.clone()));
        tokio::spawn(crate::admin_http::serve(
            socket,
            readiness.clone(),
            metrics.clone(),
            of_registry.clone().merge(console.router()),
            secured,
        ));
    }
    let ending = watch::Sender::new(false);
    let housekeeping = tokio::spawn(housekeep(node.clone(), coordinators.clone(), ending.subscribe()));
    let retries = tokio::spawn(now_and_then(
        node.clone(),
        RETRY_INTERVAL,
        ending.subscribe(),
        Node::retry_refused,
    ));
    if config.users.tokens.is_some() {
        let each = Duration::from_millis(config.users.token_check_interval_ms);
        tokio::spawn(now_and_then(
            node.clone(),
            each,
            ending.subscribe(),
            users::remove_expired_tokens,
        ));
    }
    let tables_kept = tokio::spawn(housekeep_tables(tables.clone(), ending.subscribe()));
    if let Some(each) = config.cluster.as_ref().and_then(|cluster| cluster.leads_return_each) {
        tokio::spawn(now_and_then(node.clone(), each, ending.subscribe(), Node::return_leads));
    }
    if cluster.is_some() {
        let replicas = config.offsets.topic_replication_factor;
        let of_transactions = config.transactions.topic_replication_factor;
        let of_shares = config.shares.topic_replication_factor;
        let grow = move |node: &Node| {
            node.grow_internal_topics(&[CONSUMER_OFFSETS_TOPIC, TABLE_COMMITS_TOPIC], replicas);
            node.grow_internal_topics(&[TRANSACTION_STATE_TOPIC], of_transactions);
            node.grow_internal_topics(&[SHARE_GROUP_STATE_TOPIC], of_shares);
            crate::registry::grow(node, replicas);
        };
        tokio::spawn(now_and_then(node.clone(), GROWTH_INTERVAL, ending.subscribe(), grow));
    }
    let scrub = tokio::spawn(scrub(node.clone(), config.clone(), ending.subscribe()));
    let cleaner = cleaner::CleanerThreads::start(node.clone(), context.config.clone()).map_err(ServeError::Threads)?;
    // Who is told that the broker is ready may kill it at once.
    if let Some(folder) = ephemeral {
        folder.start_guard();
    }
    ready.say(started.elapsed());
    notify.ready(&address);
    let image = node.image();
    tokio::spawn(async move { reachable::warn(Place::here(), told, image.cluster_id()).await });

    let signal = stop.wait().await;
    tracing::info!(signal, "stopping");
    notify.stopping();
    end_within(STOP_LIMIT);
    tokio::spawn(async move {
        stop.wait_for_haste(signal).await;
        tracing::warn!("stopping at once");
        std::process::exit(1);
    });
    if cluster.is_some() {
        hand_over(&node).await;
    }
    // At the same time: a member that waits for its group would hold its connection until the deadline; and one that is told
    // to look for another coordinator finds its connection closed, and comes back when the broker does.
    let stopping = coordinators.clone();
    let groups = tokio::task::spawn_blocking(move || stopping.stop());
    let (cut, _) = tokio::join!(server.stop(REQUESTS_LIMIT), groups);
    if cut > 0 {
        tracing::warn!(
            connections = cut,
            "connections had requests in flight when the time was over"
        );
    }
    context.end_audit().await;
    context.stop().await;
    // So that the next start finds nothing to look after.
    let kept = tables.clone();
    let _ = tokio::task::spawn_blocking(move || kept.housekeep()).await;
    if let Some(cluster) = &cluster {
        cluster.drain_tables().await;
        cluster.end();
    }
    // The pass that runs ends, and no other begins, before the node is stopped.
    ending.send_replace(true);
    node.begin_end();
    for background in [housekeeping, retries, tables_kept, scrub] {
        let _ = background.await;
    }
    let stopped = tokio::task::spawn_blocking(move || {
        server.end_workers();
        cleaner.stop();
        threads.stop();
        tables.stop();
        node.stop();
    });
    let _ = stopped.await;
    tracing::info!("stopped");
    Ok(())
}

/// Ends the process after this time, whatever it is doing then.
fn end_within(limit: Duration) {
    let end = move || {
        std::thread::sleep(limit);
        tracing::warn!(
            seconds = limit.as_secs_f64(),
            "the stop takes too long and is broken off: the next start recovers as after a kill"
        );
        std::process::exit(1);
    };
    let thread = std::thread::Builder::new().name("weir-stop".to_owned());
    if let Err(error) = thread.spawn(end) {
        tracing::warn!(%error, "nothing limits how long the stop takes");
    }
}

fn lock_data_dir(config: &BrokerConfig) -> Result<DirLock, ServeError> {
    let path = config.data_dir.clone();
    make_dir(&path).map_err(|source| ServeError::DataDir {
        path: path.clone(),
        source,
    })?;
    match DirLock::acquire(&path) {
        Ok(lock) => Ok(lock),
        Err(LockError::Io { source, .. }) => Err(ServeError::DataDir { path, source }),
        Err(held) => Err(held.into()),
    }
}

/// Makes a directory, its parents as well, and makes the names of all durable.
fn make_dir(path: &Path) -> std::io::Result<()> {
    let missing: Vec<&Path> = path
        .ancestors()
        .take_while(|it| !it.as_os_str().is_empty() && !it.exists())
        .collect();
    std::fs::create_dir_all(path)?;
    for parent in missing.iter().filter_map(|made| made.parent()) {
        let parent = if parent.as_os_str().is_empty() {
            Path::new(".")
        } else {
            parent
        };
        std::fs::File::open(parent)?.sync_all()?;
    }
    Ok(())
}

fn open_node(config: &Arc<BrokerConfig>, syncs: bool, cluster: Option<&Cluster>) -> Result<Arc<Node>, ServeError> {
    let boot_id = std::env::var_os("WEIR_BOOT_ID_FILE").map(PathBuf::from);
    let allowed = descriptor_limit();
    let descriptors = host_limits::open_files(allowed);
    if let Some(advice) = host_limits::too_few_descriptors(config.topics.max_partitions, allowed) {
        tracing::warn!("{advice}");
    }
    let disk = match boot_id {
        _ if !syncs => RealDisk::without_syncs(descriptors),
        Some(path) => RealDisk::with_boot_id_path(descriptors, path),
        None => RealDisk::new(descriptors),
    };
    let clock: Arc<dyn Clock> = Arc::new(SystemClock::default());
    let disk = encryption::for_node(Arc::new(disk), &config.data_dir, config.encryption.as_ref())?;
    if let Some(cluster) = cluster {
        cluster.join(&*disk, &config.data_dir)?;
    }
    let open = OpenNode {
        disk,
        data_dir: config.data_dir.clone(),
        clock,
        node_id: config.node_id,
        new_cluster_id: topic_id::encode(Uuid::new_v4()),
        settings: Arc::new(ConfiguredTopics::new(config.node.clone())),
        metadata_settings: metadata_partition(),
        reserve_bytes: RESERVE_BYTES,
        retention_interval_ms: config.node.log.retention_check_interval_ms as i64,
        max_cached_bytes: config.node.log.write_caching_flush_bytes,
    };
    let node = open.run()?;
    if cluster.is_none() {
        node.check_alone()?;
    }
    Ok(node)
}

fn start_workers() -> Result<Workers, ServeError> {
    let count = std::thread::available_parallelism().map_or(MIN_WORKERS, usize::from);
    Workers::start(count.max(MIN_WORKERS)).map_err(ServeError::Threads)
}

/// The same for the node alone, until it is registered: its groups need their clock to find their leaders.
async fn housekeep_node(node: Arc<Node>) {
    let mut interval = tokio::time::interval(HOUSEKEEPING_INTERVAL);
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    while !node.has_observer() {
        interval.tick().await;
        let node = node.clone();
        let _ = tokio::task::spawn_blocking(move || node.housekeep()).await;
    }
}

async fn housekeep(node: Arc<Node>, coordinators: Arc<Coordinators>, mut ending: watch::Receiver<bool>) {
    let mut interval = tokio::time::interval(HOUSEKEEPING_INTERVAL);
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = interval.tick() => {}
            _ = ending.wait_for(|ending| *ending) => return,
        }
        let (node, coordinators) = (node.clone(), coordinators.clone());
        let work = tokio::task::spawn_blocking(move || {
            node.housekeep();
            coordinators.housekeep();
        });
        if let Err(error) = work.await {
            tracing::error!(%error, "housekeeping failed");
        }
    }
}

/// Does something again and again. Apart from the housekeeping, which must not wait for a disk that fails.
async fn now_and_then(
    node: Arc<Node>,
    each: Duration,
    mut ending: watch::Receiver<bool>,
    act: impl Fn(&Node) + Copy + Send + 'static,
) {
    loop {
        tokio::select! {
            () = tokio::time::sleep(each) => {}
            _ = ending.wait_for(|ending| *ending) => return,
        }
        let node = node.clone();
        if let Err(error) = tokio::task::spawn_blocking(move || act(&node)).await {
            tracing::error!(%error, "something that is done now and then has failed");
        }
    }
}

/// Has other nodes lead what this one leads, while clients are still served: they find the new leaders without missing one.
async fn hand_over(node: &Arc<Node>) {
    let begun = Instant::now();
    let mut left = node.begin_hand_over();
    while node.hand_over(&mut left) && begun.elapsed() < HANDED_OVER_WITHIN {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Does for tables what is due.
async fn housekeep_tables(tables: Arc<Tables>, mut ending: watch::Receiver<bool>) {
    loop {
        tokio::select! {
            () = tokio::time::sleep(ENDING_INTERVAL) => {}
            _ = ending.wait_for(|ending| *ending) => return,
        }
        let tables = tables.clone();
        if let Err(error) = tokio::task::spawn_blocking(move || tables.housekeep()).await {
            tracing::error!(%error, "rows that have ended cannot be deleted, and transactions not be finished");
        }
    }
}

/// Verifies the logs in the background, at the configured rate.
async fn scrub(node: Arc<Node>, config: Arc<BrokerConfig>, mut ending: watch::Receiver<bool>) {
    let (rate, interval_ms) = (
        config.node.log.scrub_bytes_per_second,
        config.node.log.scrub_interval_ms,
    );
    if rate == 0 {
        return;
    }
    let budget = (rate / SCRUBS_PER_SECOND).max(1);
    loop {
        let node = node.clone();
        let work = tokio::task::spawn_blocking(move || node.scrubber().run(budget, interval_ms));
        let bytes = work.await.unwrap_or_else(|error| {
            tracing::error!(%error, "the scrub failed");
            budget
        });
        let pause = match bytes {
            0 => Duration::from_secs(1),
            bytes => Duration::from_secs_f64(bytes as f64 / rate as f64),
        };
        tokio::select! {
            () = tokio::time::sleep(pause.max(SCRUB_PAUSE)) => {}
            _ = ending.wait_for(|ending| *ending) => return,
        }
    }
}

fn limits(config: &BrokerConfig) -> Limits {
    let network = &config.network;
    Limits {
        max_frame_bytes: network.socket_request_max_bytes,
        max_request_bytes: network.max_request_bytes,
        in_flight_bytes: network.queued_max_request_bytes.unwrap_or(usize::MAX >> 4),
        max_pipelined: network.max_pipelined_requests,
        max_connection_response_bytes: network.max_connection_response_bytes as u64,
        max_response_bytes: network.max_response_bytes as u64,
        idle_timeout: network.connections_max_idle_ms.map(Duration::from_millis),
        frame_timeout: Duration::from_millis(network.frame_timeout_ms),
        cold_reads: network.max_cold_reads,
    }
}

/// The allocator asks for huge pages, of which the first byte takes 2 MiB: a buffer for each connection, reserved for a
/// frame that does not arrive, would take a hundred times its use.
fn refuse_huge_pages() {
    #[cfg(target_os = "linux")]
    if let Err(error) = rustix::thread::disable_transparent_huge_pages(true) {
        tracing::debug!(%error, "transparent huge pages stay as they are");
    }
}

/// The soft limit of open files, raised to the hard one: many users have 1,024.
fn raise_descriptor_limit() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    if let Err(error) = setrlimit(
        Resource::Nofile,
        Rlimit {
            current: maximum,
            maximum,
        },
    ) {
        tracing::debug!(%error, "the limit of open files stays as it is");
    }
}

fn descriptor_limit() -> usize {
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile);
    limit.current.map_or(1 << 20, |limit| limit as usize)
}
