//! Periodic background tasks that run from startup to shutdown.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use node::Node;
use node::metadata::topic_name::{
    CONSUMER_OFFSETS_TOPIC, INTERNAL_TOPICS, SHARE_GROUP_STATE_TOPIC, TABLE_COMMITS_TOPIC, TRANSACTION_STATE_TOPIC,
};
use tables::Tables;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use weir_config::BrokerConfig;
use weir_coordinator::coordinator::Coordinators;
use weir_kafka::api::Context;
use weir_kafka::live_config::controller_settings;
use weir_kafka::users;

const TASK_FAILED: &str = "a periodic maintenance task failed";
const TABLE_TASK_FAILED: &str = "cannot delete expired rows or complete pending transactions";

const HOUSEKEEPING_INTERVAL: Duration = Duration::from_millis(20);
/// How often expired rows are deleted.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);
/// How often failed disk operations are retried.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// How often to check whether there are enough brokers to add replicas to internal topics.
const ADD_REPLICAS_INTERVAL: Duration = Duration::from_secs(1);
/// The scrubber's bytes per second are split into this many steps.
const SCRUB_STEPS_PER_SECOND: u64 = 10;
/// Minimum pause after each scrub step.
const SCRUB_PAUSE: Duration = Duration::from_millis(1);

/// The background maintenance tasks.
pub(super) struct Maintenance {
    node: Arc<Node>,
    shutdown: watch::Sender<bool>,
    /// The tasks that shutdown waits for.
    awaited: [JoinHandle<()>; 4],
}

impl Maintenance {
    pub(super) fn start(config: &Arc<BrokerConfig>, context: &Context, tables: &Arc<Tables>) -> Self {
        let node = context.node.clone();
        let shutdown = watch::Sender::new(false);
        let housekeeping = tokio::spawn(housekeep(
            node.clone(),
            context.coordinators.clone(),
            shutdown.subscribe(),
        ));
        let retries = spawn_periodic(&node, RETRY_INTERVAL, &shutdown, TASK_FAILED, Node::retry_refused);
        if config.users.tokens.is_some() {
            let period = Duration::from_millis(config.users.token_check_interval_ms);
            spawn_periodic(&node, period, &shutdown, TASK_FAILED, users::remove_expired_tokens);
        }
        let tables = Arc::new(tables.clone());
        let table_task = spawn_periodic(
            &tables,
            EXPIRY_INTERVAL,
            &shutdown,
            TABLE_TASK_FAILED,
            Tables::housekeep,
        );
        if let Some(period) = config.cluster.as_ref().and_then(|cluster| cluster.leads_return_each) {
            spawn_periodic(&node, period, &shutdown, TASK_FAILED, Node::return_leads);
        }
        if context.cluster.is_some() {
            let wants_tie_breakers = config.settings().bool("weir.tie.breakers.enable");
            let config = context.config.clone();
            let grow = move |node: &Node| {
                node.add_seeded_replicas(wants_tie_breakers);
                let settings = controller_settings(&config.load(), &node.image());
                let [replicas, txn_replicas, share_replicas] =
                    [settings.offsets_topic, settings.transaction_topic, settings.share_topic]
                        .map(|it| it.replication_factor);
                node.grow_internal_topics(&[CONSUMER_OFFSETS_TOPIC, TABLE_COMMITS_TOPIC], replicas);
                node.grow_internal_topics(&[TRANSACTION_STATE_TOPIC], txn_replicas);
                node.grow_internal_topics(&[SHARE_GROUP_STATE_TOPIC], share_replicas);
                weir_registry::grow(node, replicas);
                if wants_tie_breakers {
                    let schemas = weir_registry::is_ours(&node.image()).then_some(weir_registry::TOPIC);
                    node.maintain_tie_breakers(&Vec::from_iter(INTERNAL_TOPICS.into_iter().chain(schemas)));
                }
            };
            spawn_periodic(&node, ADD_REPLICAS_INTERVAL, &shutdown, TASK_FAILED, grow);
        }
        let scrub = tokio::spawn(scrub(node.clone(), config.clone(), shutdown.subscribe()));
        Maintenance {
            node,
            shutdown,
            awaited: [housekeeping, retries, table_task, scrub],
        }
    }

    /// Waits for running maintenance passes and starts no new ones. The node can be stopped afterwards.
    pub(super) async fn stop(self) {
        self.shutdown.send_replace(true);
        self.node.begin_end();
        for task in self.awaited {
            let _ = task.await;
        }
    }
}

/// Runs the node's housekeeping until it is registered, because its Raft groups need ticks to elect leaders.
pub(super) async fn housekeep_node(node: Arc<Node>) {
    let mut interval = tokio::time::interval(HOUSEKEEPING_INTERVAL);
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    while !node.has_observer() {
        interval.tick().await;
        let node = node.clone();
        let _ = tokio::task::spawn_blocking(move || node.housekeep()).await;
    }
}

/// Loops on one blocking thread. A timer that spawns a blocking task wakes several threads, which would dominate an
/// idle broker's CPU time.
async fn housekeep(node: Arc<Node>, coordinators: Arc<Coordinators>, mut shutdown: watch::Receiver<bool>) {
    // The loop ends when `running` is dropped, which also happens if the runtime shuts down and drops this task.
    let (running, stopped) = mpsc::channel::<()>();
    let work = tokio::task::spawn_blocking(move || {
        loop {
            let next = Instant::now() + HOUSEKEEPING_INTERVAL;
            let pass = AssertUnwindSafe(|| {
                node.housekeep();
                coordinators.housekeep();
            });
            if catch_unwind(pass).is_err() {
                tracing::error!("housekeeping panicked");
            }
            if stopped.recv_timeout(next.saturating_duration_since(Instant::now())) != Err(RecvTimeoutError::Timeout) {
                return;
            }
        }
    });
    _ = shutdown.wait_for(|shutdown| *shutdown).await;
    drop(running);
    _ = work.await;
}

/// Runs `task` periodically, separately from housekeeping, which must not block on a failing disk.
fn spawn_periodic<T: Send + Sync + 'static>(
    target: &Arc<T>,
    period: Duration,
    shutdown: &watch::Sender<bool>,
    panic_message: &'static str,
    task: impl Fn(&T) + Clone + Send + 'static,
) -> JoinHandle<()> {
    let (target, mut shutdown) = (target.clone(), shutdown.subscribe());
    tokio::spawn(async move {
        while timeout(period, shutdown.wait_for(|shutdown| *shutdown)).await.is_err() {
            let (target, task) = (target.clone(), task.clone());
            if let Err(error) = tokio::task::spawn_blocking(move || task(&target)).await {
                tracing::error!(%error, "{panic_message}");
            }
        }
    })
}

/// Verifies the logs in the background, at the configured rate.
async fn scrub(node: Arc<Node>, config: Arc<BrokerConfig>, mut shutdown: watch::Receiver<bool>) {
    let (rate, interval_ms) = (
        config.node.log.scrub_bytes_per_second,
        config.node.log.scrub_interval_ms,
    );
    if rate == 0 {
        return;
    }
    let budget = (rate / SCRUB_STEPS_PER_SECOND).max(1);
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
            _ = shutdown.wait_for(|shutdown| *shutdown) => return,
        }
    }
}
