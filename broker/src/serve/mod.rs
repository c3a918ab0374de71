//! `weir serve`: from a configuration to a broker that serves, and back to an orderly stop.
//!
//! Order at start: addresses are bound (so that a port in use is told before anything is opened), the data directory is
//! locked, the node opened, this broker registered; then connections are accepted and the ready line is printed. Order
//! at stop: no new connections, what is in flight is answered, everything is synced and checkpointed, the journal notes
//! the stop.

mod advertised_check;
mod cleaner;
mod cluster_metrics;
mod connection_quotas;
mod controller;
mod data_dir;
mod ephemeral;
mod error;
mod file_permissions;
mod gateways;
mod listen;
mod listener_security;
mod log_dir_metrics;
mod log_escaping;
mod logging;
mod maintenance;
mod node_metrics;
mod process;
mod readiness;
mod ready_line;
mod remote_metrics;
mod ring_metrics;
mod signals;
mod sockets;
mod systemd;
mod tiering;
mod watchdog;

use std::sync::Arc;
use std::time::{Duration, Instant};

use tables::Tables;
use weir_cli::{ServeArgs, host_name};
use weir_config::vendor::fallback;
use weir_config::{AuditTarget, BrokerConfig};
use weir_gateways::TableAuthorizer;
use weir_kafka::api::{Api, Context};
use weir_kafka::loggers::Loggers;
use weir_kafka::settings::{LiveConfig, Observers};
use weir_kafka::users;
use weir_metrics::{Limit, Metrics};
use weir_network::peers::{ByCluster, Cluster};
use weir_network::server::{Server, Workers};
use weir_network::traces::Traces;

use self::ephemeral::Folder;
use self::gateways::Doors;
use self::maintenance::Maintenance;
use crate::views::Views;
use crate::{links, remote_state};
use advertised_check::Environment;
pub use error::ServeError;
use node::{Node, NodeThreads, TopicObserver};
use ready_line::ReadyLine;
use sockets::{SocketOptions, bind};

/// How long a stop may take: it is ended then as by a kill, which loses nothing.
const STOP_LIMIT: Duration = Duration::from_millis(9_500);
/// So long a stop waits until others lead.
const HANDED_OVER_WITHIN: Duration = Duration::from_secs(2);
/// The same limit, if groups of two voters must also demote this node's replicas.
const DEMOTED_WITHIN: Duration = Duration::from_secs(4);
/// Requests in flight may run until this long after the signal. The rest is for the logs.
const REQUESTS_LIMIT: Duration = Duration::from_secs(6);
/// The same for checkpoints, which only speed up the next start.
const CHECKPOINTS_LIMIT: Duration = Duration::from_secs(7);

/// Runs the broker until it is told to stop.
pub fn run(args: &ServeArgs) -> Result<(), ServeError> {
    let started = Instant::now();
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
    storage::memory::set_total(storage::memory::process_limit());
    let wanted = args.ephemeral.as_ref();
    let mut folder = wanted.map(|dir| Folder::make(dir.as_deref())).transpose()?;
    let config = match &folder {
        Some(folder) => args.in_dir(folder.data_dir()).load(&host_name())?,
        None => args.load(&host_name())?,
    };
    let stays_alone = folder.is_some() || controller::has_standalone_data(&config);
    let config = Arc::new(config.as_standalone().filter(|_| stays_alone).unwrap_or(config));
    if folder.is_none() {
        data_dir::check_not_alone_by_mistake(&config)?;
    }
    if cfg!(debug_assertions) {
        tracing::info!("this is the quick build; for benchmarks and production, build with `--release`");
    }
    for warning in config.warnings() {
        tracing::warn!("{warning}");
    }
    if !storage::host::IS_LINUX {
        tracing::info!("on this system the broker is for development only: use Linux in production");
    }
    process::divide_memory(config.settings());
    process::raise_descriptor_limit();
    process::refuse_huge_pages();
    let workers = process::start_workers(config.cluster.is_some() || !config.further_dirs.is_empty())?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(process::background_threads())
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
    let quotas = connection_quotas::of(&config.network).await?;
    let keys = listener_security::Keys::read(&config)?;
    let tiering = tiering::Tiering::open(&config)?;
    let listeners = listen::bind_all(&config).await?;
    let admin = bind(&config.admin_listen, "--admin-listen", &SocketOptions::default()).await?;
    let told = listeners
        .iter()
        .map(|listener| (listener.advertised.clone(), listener.address, listener.protocol));
    let told = told.collect();
    // It is given back by the system when the last thread has ended: until then one may touch a file.
    std::mem::forget(data_dir::lock(&config)?);
    // Before `weir.meta` is written, so that an interrupted first start does not look like an earlier release's.
    if config.has_vendor_settings()
        && let Err(error) = fallback::mark(&config.data_dir)
    {
        tracing::warn!(%error, "cannot create the file {} in the data directory", fallback::MARKER);
    }
    if let Some(AuditTarget::File(path)) = &config.access.audit_to {
        weir_network::audit::file::open(path).map_err(|source| ServeError::Audit(path.clone(), source))?;
    }
    file_permissions::at_start(&config);
    let notify = systemd::Notify::from_env();
    let (opening, syncs) = (config.clone(), ephemeral.is_none());
    let cluster = match &config.cluster {
        Some(cluster) => Some(Cluster::new(cluster, config.node_id, &config.data_dir)?),
        None => None,
    };
    let of_controller = cluster
        .as_ref()
        .and_then(|it| listen::Bound::of_controller(&config, it));
    let shown = of_controller.as_ref().map_or(&listeners[..], std::slice::from_ref);
    let peer = cluster.as_ref().and_then(|it| it.local_address().ok());
    listener_security::warn_of_open(&config, &listeners, peer, admin.address);
    let ready = ReadyLine::new(shown, admin.address, &config.data_dir);
    let address = shown[0].address.to_string();
    let joining = cluster.clone();
    let open = move || data_dir::open_node(&opening, syncs, joining.as_deref());
    let node = notify
        .opening(stop.or_exit(open))
        .await
        .map_err(ServeError::Threads)??;
    let threads = NodeThreads::start(&node).map_err(ServeError::Threads)?;
    match &cluster {
        None => listen::register(&node, &config, &listeners).await?,
        Some(cluster) => {
            cluster.recall_tls(&LiveConfig::of(&config, &node.image()));
            controller::write_kafka_meta(&config, &node);
            cluster.connect(&node)?;
            tokio::spawn(maintenance::housekeep_node(node.clone()));
            let (cluster, registration) = (cluster.clone(), listen::registration(&config, &listeners));
            let registering = notify.opening(stop.or_exit(move || cluster.register(registration)));
            registering.await.map_err(ServeError::Threads)??;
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
        tokio::spawn(context.clone().reserve_producer_ids());
    }
    let server = Server::new(api, workers, listen::limits(&config), quotas, metrics.clone());
    let tables = Arc::new(Tables::new(node.clone(), &config.node));
    let reached = context.limits.clone();
    tables
        .memory()
        .on_full(move || reached.reached(Limit::TablesMemoryBytes));
    let live_config = Arc::new(LiveConfig::new(context.config.clone()));
    let watch = Arc::new(connection_quotas::Watch::default());
    let mut observers: Vec<Arc<dyn TopicObserver>> = vec![
        live_config,
        watch.clone(),
        coordinators.clone(),
        context.telemetry.clone(),
    ];
    observers.push(tables.clone());
    observers.extend(tiering.map(|tiering| tiering.start(&node, &config)));
    if let Some(cluster) = &cluster {
        tables.set_controller(Arc::new(ByCluster(cluster.clone())));
        cluster.join_tables(&tables).map_err(ServeError::Threads)?;
    }
    node.set_observer(Arc::new(Observers::new(observers)));
    tokio::spawn(file_permissions::with_first_user(node.clone(), config.data_dir.clone()));
    users::first::make(&context).await?;
    let entrances = keys.into_entrances(&config, &context, &metrics).await?;
    let rights = Arc::new(TableAuthorizer::new(&context));
    tokio::spawn(connection_quotas::follow(watch, context.config.clone(), server.clone()));
    let readiness = readiness::NodeReadiness::new(node.clone(), coordinators.clone());
    let readiness = Arc::new(readiness.with_tables(tables.clone()));
    metrics.register(Arc::new(node_metrics::NodeCollector::new(
        node.clone(),
        coordinators.clone(),
    )));
    metrics.register(Arc::new(node_metrics::TablesCollector(tables.clone())));
    metrics.register(context.rejected_records.clone());
    if let Some(cluster) = &cluster {
        metrics.register(Arc::new(cluster_metrics::ClusterCollector(node.clone())));
        metrics.register(Arc::new(cluster_metrics::CommitThreadCollector(cluster.clone())));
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
    let doors = Doors {
        config: &config,
        context: &context,
        server: &server,
        tables: &tables,
        rights: &rights,
        listeners: &listeners,
        admin: admin.address,
    };
    let admin_paths = doors.open();
    let links = links::Running::start(&context, doors.inside(), &metrics);
    let remote_state = remote_state::Running::start(&context, doors.inside());
    let views = Views::start(&context, &tables, &metrics);
    watchdog::start(&context, &tables, &metrics);
    for listener in listeners {
        listener.serve(&server, &entrances);
    }
    if let Some(cluster) = &cluster {
        controller::serve(&config, cluster, &server, &entrances);
    }
    let of_admin = config.admin_security.as_ref().and_then(|name| entrances.of(name));
    for socket in admin.listeners {
        let secured = of_admin.map(|entrance| (entrance.clone(), rights.clone()));
        tokio::spawn(weir_gateways::admin_http::serve(
            socket,
            readiness.clone(),
            metrics.clone(),
            admin_paths.clone(),
            secured,
        ));
    }
    let chores = Maintenance::start(&config, &context, &tables);
    let cleaner = cleaner::CleanerThreads::start(node.clone(), context.config.clone()).map_err(ServeError::Threads)?;
    // Who is told that the broker is ready may kill it at once.
    if let Some(folder) = ephemeral {
        folder.start_guard();
    }
    ready.say(started.elapsed());
    notify.ready(&address);
    let image = node.image();
    tokio::spawn(async move { advertised_check::warn(Environment::here(), told, image.cluster_id()).await });

    let signal = stop.wait().await;
    tracing::info!(signal, "stopping");
    notify.stopping();
    process::end_within(STOP_LIMIT);
    node.flusher().limit_checkpoints(CHECKPOINTS_LIMIT);
    let signalled = Instant::now();
    tokio::spawn(async move {
        stop.wait_for_haste(signal).await;
        tracing::warn!("stopping immediately");
        std::process::exit(1);
    });
    if let Some(remote_state) = remote_state {
        remote_state.end().await;
    }
    links.end().await;
    views.end().await;
    if cluster.is_some() {
        hand_over(&node).await;
    }
    // At the same time: a member that waits for its group would hold its connection until the deadline; and one that is told
    // to look for another coordinator finds its connection closed, and comes back when the broker does.
    let stopping = coordinators.clone();
    let groups = tokio::task::spawn_blocking(move || stopping.stop());
    let left = REQUESTS_LIMIT.saturating_sub(signalled.elapsed().min(DEMOTED_WITHIN));
    let (cut, _) = tokio::join!(server.stop(left), groups);
    if cut > 0 {
        tracing::warn!(connections = cut, "shutdown timed out with requests still in flight");
    }
    context.end_audit().await;
    context.stop().await;
    // So that the next start finds nothing to look after.
    let kept = tables.clone();
    let _ = tokio::task::spawn_blocking(move || kept.housekeep()).await;
    if let Some(cluster) = &cluster {
        cluster.drain_tables().await;
        let cluster = cluster.clone();
        let _ = tokio::task::spawn_blocking(move || cluster.leave()).await;
    }
    chores.end().await;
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

/// Has other nodes lead what this one leads, while clients are still served: they find the new leaders without missing one.
async fn hand_over(node: &Arc<Node>) {
    let begun = Instant::now();
    let mut demotions = node.begin_demotions();
    let mut left = node.begin_hand_over();
    while node.hand_over(&mut left) && begun.elapsed() < HANDED_OVER_WITHIN {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    while node.awaits_demotions(&mut demotions) {
        if begun.elapsed() >= DEMOTED_WITHIN {
            tracing::warn!(
                "some partitions with two replicas still need this node, and may be unavailable until it returns"
            );
            break;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
