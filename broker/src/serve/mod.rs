//! `weir serve`: broker startup and graceful shutdown.
//!
//! Startup order: bind the addresses (so a port conflict is reported before anything is opened), lock the data
//! directory, open the node, register the broker, accept connections, print the ready line. Shutdown order: stop
//! accepting, finish requests in flight, sync and checkpoint, record the clean shutdown in the journal.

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
mod kafka_metrics;
mod limits;
mod listen;
mod listener_security;
mod log_dir_metrics;
mod log_escaping;
mod logging;
mod maintenance;
mod node_metrics;
mod process;
mod protection;
mod readiness;
mod ready_line;
mod remote_metrics;
mod ring_metrics;
mod signals;
mod sockets;
mod systemd;
mod tiering;
mod topic_metrics;
mod watchdog;

use std::sync::Arc;
use std::time::{Duration, Instant};

use tables::Tables;
use weir_cli::{ServeArgs, host_name};
use weir_config::{AuditTarget, BrokerConfig};
use weir_gateways::TableAuthorizer;
use weir_kafka::api::{Api, Context};
use weir_kafka::live_config::{LiveConfig, Observers};
use weir_kafka::loggers::Loggers;
use weir_kafka::users;
use weir_metrics::{Limit, Metrics};
use weir_network::peers::{ByCluster, Cluster};
use weir_network::server::{Server, Workers};
use weir_network::traces::Traces;

use self::ephemeral::EphemeralDir;
use self::gateways::Gateways;
use self::maintenance::Maintenance;
use crate::task::BackgroundTask;
use crate::{links, remote_state};
use advertised_check::Environment;
pub use error::ServeError;
use node::{Node, NodeThreads, TopicObserver};
use ready_line::ReadyLine;
use sockets::{SocketOptions, bind};

/// Maximum wait at startup for the first metadata lease. There may be no controller.
const FIRST_LEASE_TIMEOUT: Duration = Duration::from_secs(2);
/// After this long, a shutdown exits as if the process were killed, which loses no data.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(9_500);
/// Maximum wait for leadership transfers at shutdown.
const LEADER_TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);
/// Time for the other nodes to learn the new leaders too, and for the writes that they have already forwarded to arrive. A write
/// that arrives while its connection closes has an unknown outcome.
const REROUTE_TIME: Duration = Duration::from_millis(250);
/// Maximum wait at shutdown if Raft groups with two voters must also demote this node's replicas.
const DEMOTION_TIMEOUT: Duration = Duration::from_secs(4);
/// Requests in flight may run until this long after the signal. The remaining time is for syncing the logs.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(6);
/// Checkpoints may run until this long after the signal; they only speed up the next start.
const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(7);

/// Runs the broker until it receives a shutdown signal.
pub fn run(args: &ServeArgs) -> Result<(), ServeError> {
    let started = Instant::now();
    if let Some(folder) = &args.remove_with_stdin {
        ephemeral::run_cleanup_process(folder);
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
    let ephemeral = args.ephemeral.as_ref();
    let mut folder = ephemeral.map(|dir| EphemeralDir::create(dir.as_deref())).transpose()?;
    let config = match &folder {
        Some(folder) => args.in_dir(folder.data_dir()).load(&host_name())?,
        None => args.load(&host_name())?,
    };
    let is_standalone = folder.is_some() || controller::has_standalone_data(&config);
    let config = Arc::new(config.as_standalone().filter(|_| is_standalone).unwrap_or(config));
    if folder.is_none() {
        data_dir::reject_accidental_standalone(&config)?;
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
    process::init_memory_budgets(config.settings());
    process::raise_descriptor_limit();
    process::disable_huge_pages();
    let workers = process::start_workers(config.cluster.is_some() || !config.secondary_dirs.is_empty())?;
    process::release_memory_periodically(&workers);
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(process::background_threads())
        .enable_all()
        .thread_keep_alive(storage::host::THREAD_KEEP_ALIVE)
        .thread_name("weir")
        .build()
        .map_err(ServeError::Threads)?;
    let serving = serve(config, folder.as_mut(), args.stop_with_stdin, loggers, workers, started);
    let result = runtime.block_on(serving);
    // Do not wait for remaining tasks, such as a read from a hung disk.
    runtime.shutdown_background();
    result
}

async fn serve(
    config: Arc<BrokerConfig>,
    ephemeral: Option<&mut EphemeralDir>,
    stop_with_stdin: bool,
    loggers: Loggers,
    workers: Workers,
    started: Instant,
) -> Result<(), ServeError> {
    let mut stop = signals::ShutdownSignals::install(stop_with_stdin).map_err(ServeError::Threads)?;
    signals::ignore_sigxfsz().map_err(ServeError::Threads)?;
    let traces = Traces::start(&config, &host_name())?;
    let quotas = connection_quotas::from_config(&config.network).await?;
    let keys = listener_security::TlsKeys::read(&config)?;
    let tiering = tiering::Tiering::open(&config)?;
    let listeners = listen::bind_all(&config).await?;
    let admin = bind(&config.admin_listen, "--admin-listen", &SocketOptions::default()).await?;
    let advertised = listeners
        .iter()
        .map(|listener| (listener.advertised.clone(), listener.address, listener.protocol));
    let advertised = advertised.collect();
    // Leak the lock so that the OS releases it at process exit. Until then, a thread may still access files.
    std::mem::forget(data_dir::lock(&config)?);
    if let Some(AuditTarget::File(path)) = &config.access.audit_to {
        weir_network::audit::file::open(path).map_err(|source| ServeError::Audit(path.clone(), source))?;
    }
    file_permissions::restrict_log_dirs(&config);
    let notify = systemd::Notifier::from_env();
    let (opening, syncs) = (config.clone(), ephemeral.is_none());
    let cluster = match &config.cluster {
        Some(cluster) => Some(Cluster::new(cluster, config.node_id, &config.data_dir)?),
        None => None,
    };
    let controller_listener = cluster
        .as_ref()
        .and_then(|it| listen::BoundListener::for_controller(&config, it));
    let shown = controller_listener
        .as_ref()
        .map_or(&listeners[..], std::slice::from_ref);
    let peer = cluster.as_ref().and_then(|it| it.local_address().ok());
    listener_security::warn_of_open_ports(&config, &listeners, peer, admin.address);
    let ready = ReadyLine::new(shown, admin.address, &config.data_dir);
    let address = shown[0].address.to_string();
    let http_guard = listen::http_guard(&config, &listeners);
    let probes = readiness::report_upgrade_wait(cluster.as_deref(), &admin.listeners, &http_guard);
    let mut probes = probes.map_err(ServeError::Threads)?;
    let joining = cluster.clone();
    let open = move || data_dir::open_node(&opening, syncs, joining.as_deref());
    let node = notify
        .extend_timeout(stop.run_or_exit_on_signal(open))
        .await
        .map_err(ServeError::Threads)??;
    // Before the first thread that could delete records.
    protection::check(&config, &node).inspect_err(|_| node.stop())?;
    let threads = NodeThreads::start(&node).map_err(ServeError::Threads)?;
    match &cluster {
        None => listen::register(&node, &config, &listeners).await?,
        Some(cluster) => {
            cluster.recall_tls(&LiveConfig::of(&config, &node.image()));
            controller::write_kafka_meta(&config, &node);
            cluster.connect(&node)?;
            tokio::spawn(maintenance::housekeep_node(node.clone()));
            let (cluster, registration) = (cluster.clone(), listen::registration(&config, &listeners));
            let registering = notify.extend_timeout(stop.run_or_exit_on_signal(move || cluster.register(registration)));
            registering.await.map_err(ServeError::Threads)??;
        }
    }
    protection::store(&config, &node)?;
    let current_config = Arc::new(LiveConfig::of(&config, &node.image()));
    let context = Context::new(node.clone(), current_config).with_loggers(loggers);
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
    let limits = context.limits.clone();
    tables
        .memory()
        .on_full(move || limits.reached(Limit::TablesMemoryBytes));
    let live_config = Arc::new(LiveConfig::new(context.config.clone()));
    let watch = Arc::new(connection_quotas::ConfigWatch::default());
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
    users::first::make(&context).await?;
    let authenticators = keys.into_authenticators(&config, &context, &metrics).await?;
    let authorizer = Arc::new(TableAuthorizer::new(&context));
    tokio::spawn(connection_quotas::apply_changes(
        watch,
        context.config.clone(),
        server.clone(),
    ));
    let readiness = readiness::NodeReadiness::new(node.clone(), coordinators.clone());
    let readiness = Arc::new(readiness.with_tables(tables.clone()));
    metrics.register(Arc::new(node_metrics::NodeCollector::new(
        node.clone(),
        coordinators.clone(),
    )));
    metrics.register(Arc::new(node_metrics::TablesCollector(tables.clone())));
    kafka_metrics::start(&context, &server, &metrics);
    metrics.register(Arc::new(node_metrics::RejectedRecordsCollector(context.clone())));
    if let Some(cluster) = &cluster {
        metrics.register(Arc::new(cluster_metrics::ClusterCollector(node.clone())));
        metrics.register(Arc::new(cluster_metrics::CommitThreadCollector(cluster.clone())));
        tokio::spawn(weir_coordinator::service::measure_lag(context.clone()));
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
    // Recover the tables before anything else writes to them.
    let recovering = tables.clone();
    let _ = tokio::task::spawn_blocking(move || tables::block_on(recovering.recover())).await;
    let gateways = Gateways {
        config: &config,
        context: &context,
        server: &server,
        tables: &tables,
        authorizer: &authorizer,
        listeners: &listeners,
        admin: admin.address,
    };
    let admin_paths = gateways.open();
    let links = links::start(&context, gateways.internal_client(), &metrics);
    let remote_state = remote_state::start(&context, gateways.internal_client());
    let views = BackgroundTask::start(|stop_rx| weir_view_runtime::Views::start(&context, &tables, &metrics, stop_rx));
    let counted = Arc::downgrade(&server);
    let connections = move || counted.upgrade().map_or(0, |server| server.connections());
    watchdog::start(&context, &tables, connections, &metrics);
    if context.access.is_on() || !node.image().credentials().is_empty() {
        await_metadata_lease(&node).await;
    }
    for listener in listeners {
        listener.serve(&server, &authenticators);
    }
    if let Some(cluster) = &cluster {
        controller::serve(&config, cluster, &server, &authenticators);
    }
    probes.shutdown().await;
    let admin_auth = config.admin_security.as_ref().and_then(|name| authenticators.of(name));
    for socket in admin.listeners {
        let secured = admin_auth.map(|authenticator| (authenticator.clone(), authorizer.clone()));
        tokio::spawn(weir_gateways::admin_http::serve(
            socket,
            readiness.clone(),
            metrics.clone(),
            http_guard.clone(),
            admin_paths.clone(),
            secured,
        ));
    }
    let maintenance = Maintenance::start(&config, &context, &tables);
    let cleaner = cleaner::CleanerThreads::start(node.clone(), context.config.clone()).map_err(ServeError::Threads)?;
    // Start the cleanup process first: the broker may be killed as soon as it reports ready.
    if let Some(folder) = ephemeral {
        folder.spawn_cleanup_process();
    }
    ready.print(started.elapsed());
    notify.ready(&address);
    let image = node.image();
    tokio::spawn(async move {
        advertised_check::warn_if_misconfigured(Environment::detect(), advertised, image.cluster_id()).await
    });

    let signal = stop.wait().await;
    tracing::info!(signal, "stopping");
    notify.stopping();
    process::force_exit_after(SHUTDOWN_TIMEOUT);
    node.flusher().limit_checkpoints(CHECKPOINT_TIMEOUT);
    let signalled = Instant::now();
    tokio::spawn(async move {
        stop.wait_for_forced_exit(signal).await;
        tracing::warn!("stopping immediately");
        std::process::exit(1);
    });
    if let Some(remote_state) = remote_state {
        remote_state.stop().await;
    }
    links.stop().await;
    views.stop().await;
    if cluster.is_some() {
        transfer_leadership(&node).await;
    }
    // Stop the coordinators and the server concurrently. A member waiting for a rebalance would otherwise hold its
    // connection until the deadline; a member sent to find another coordinator is disconnected, and reconnects after
    // the restart.
    let stopping = coordinators.clone();
    let groups = tokio::task::spawn_blocking(move || stopping.stop());
    let remaining = DRAIN_TIMEOUT.saturating_sub(signalled.elapsed().min(DEMOTION_TIMEOUT));
    let (aborted, _) = tokio::join!(server.stop(remaining), groups);
    if aborted > 0 {
        tracing::warn!(
            connections = aborted,
            "shutdown timed out with requests still in flight"
        );
    }
    context.end_audit().await;
    context.stop().await;
    // Finish pending table maintenance, so the next start has nothing to recover.
    let open_tables = tables.clone();
    let _ = tokio::task::spawn_blocking(move || open_tables.housekeep()).await;
    if let Some(cluster) = &cluster {
        cluster.drain_tables().await;
        let cluster = cluster.clone();
        let _ = tokio::task::spawn_blocking(move || cluster.leave()).await;
    }
    maintenance.stop().await;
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

/// Transfers this node's leaderships while it still serves clients, so they switch leaders without an outage.
async fn transfer_leadership(node: &Arc<Node>) {
    let started = Instant::now();
    let mut demotions = node.begin_demotions();
    let mut remaining = node.begin_leader_transfers();
    let mut has_transferred = false;
    while (node.hand_over(&mut remaining) || awaits_new_leaders(node)) && started.elapsed() < LEADER_TRANSFER_TIMEOUT {
        has_transferred = true;
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    if has_transferred {
        tokio::time::sleep(REROUTE_TIME).await;
    }
    while node.awaits_demotions(&mut demotions) {
        if started.elapsed() >= DEMOTION_TIMEOUT {
            tracing::warn!(
                "some partitions with two replicas still need this node, and may be unavailable until it returns"
            );
            break;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Whether other nodes may still forward writes to this node, for a partition whose new leader has not announced itself.
fn awaits_new_leaders(node: &Node) -> bool {
    let (topics, leaders) = (node.topics().load_full(), node.peers().leaders());
    let mut followed = topics.partitions().filter(|it| it.leader_epoch().is_none());
    followed.any(|it| {
        leaders
            .of(it.id)
            .is_some_and(|known| known.node_id == node.meta().node_id)
    })
}

/// Until its first lease, a node is stale whenever a peer is ahead of it. With ACLs or stored users it would then disconnect the
/// clients that have waited for it to start, and franz-go does not retry if its first request gets no response.
async fn await_metadata_lease(node: &Node) {
    let started = Instant::now();
    while (!node.is_metadata_confirmed() || node.is_metadata_stale()) && started.elapsed() < FIRST_LEASE_TIMEOUT {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
