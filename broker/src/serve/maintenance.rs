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
use weir_config::BrokerConfig;
use weir_coordinator::coordinator::Coordinators;
use weir_kafka::api::Context;
use weir_kafka::settings::controller_settings;
use weir_kafka::users;

const LOG_TARGET: &str = "broker::serve::chores";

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

/// The background maintenance tasks.
pub(super) struct Maintenance {
    node: Arc<Node>,
    ending: watch::Sender<bool>,
    /// Those that a stop waits for.
    awaited: [JoinHandle<()>; 4],
}

impl Maintenance {
    pub(super) fn start(config: &Arc<BrokerConfig>, context: &Context, tables: &Arc<Tables>) -> Self {
        let node = context.node.clone();
        let ending = watch::Sender::new(false);
        let housekeeping = tokio::spawn(housekeep(
            node.clone(),
            context.coordinators.clone(),
            ending.subscribe(),
        ));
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
        if context.cluster.is_some() {
            let wants_tie_breakers = config.settings().bool("weir.tie.breakers.enable");
            let config = context.config.clone();
            let grow = move |node: &Node| {
                node.add_seeded_replicas(wants_tie_breakers);
                let settings = controller_settings(&config.load(), &node.image());
                let [replicas, of_transactions, of_shares] =
                    [settings.offsets_topic, settings.transaction_topic, settings.share_topic]
                        .map(|it| it.replication_factor);
                node.grow_internal_topics(&[CONSUMER_OFFSETS_TOPIC, TABLE_COMMITS_TOPIC], replicas);
                node.grow_internal_topics(&[TRANSACTION_STATE_TOPIC], of_transactions);
                node.grow_internal_topics(&[SHARE_GROUP_STATE_TOPIC], of_shares);
                weir_registry::grow(node, replicas);
                if wants_tie_breakers {
                    let schemas = weir_registry::is_ours(&node.image()).then_some(weir_registry::TOPIC);
                    node.maintain_tie_breakers(&Vec::from_iter(INTERNAL_TOPICS.into_iter().chain(schemas)));
                }
            };
            tokio::spawn(now_and_then(node.clone(), GROWTH_INTERVAL, ending.subscribe(), grow));
        }
        let scrub = tokio::spawn(scrub(node.clone(), config.clone(), ending.subscribe()));
        Maintenance {
            node,
            ending,
            awaited: [housekeeping, retries, tables_kept, scrub],
        }
    }

    /// The pass that runs ends, and no other begins: then the node can be stopped.
    pub(super) async fn end(self) {
        self.ending.send_replace(true);
        self.node.begin_end();
        for task in self.awaited {
            let _ = task.await;
        }
    }
}

/// Does what is due for the node alone, until it is registered: its groups need their clock to find their leaders.
pub(super) async fn housekeep_node(node: Arc<Node>) {
    let mut interval = tokio::time::interval(HOUSEKEEPING_INTERVAL);
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    while !node.has_observer() {
        interval.tick().await;
        let node = node.clone();
        let _ = tokio::task::spawn_blocking(move || node.housekeep()).await;
    }
}

/// One blocking thread keeps the time itself: a timer that starts a blocking task wakes several threads, which was most of an idle
/// broker's CPU time.
async fn housekeep(node: Arc<Node>, coordinators: Arc<Coordinators>, mut ending: watch::Receiver<bool>) {
    // The loop ends when the sender is dropped, also with this task at the runtime's shutdown.
    let (running, stopped) = mpsc::channel::<()>();
    let work = tokio::task::spawn_blocking(move || {
        loop {
            let next = Instant::now() + HOUSEKEEPING_INTERVAL;
            let pass = AssertUnwindSafe(|| {
                node.housekeep();
                coordinators.housekeep();
            });
            if catch_unwind(pass).is_err() {
                tracing::error!(target: LOG_TARGET, "housekeeping panicked");
            }
            if stopped.recv_timeout(next.saturating_duration_since(Instant::now())) != Err(RecvTimeoutError::Timeout) {
                return;
            }
        }
    });
    _ = ending.wait_for(|ending| *ending).await;
    drop(running);
    _ = work.await;
}

/// Does something again and again. Apart from the housekeeping, which must not wait for a disk that fails.
async fn now_and_then(
    node: Arc<Node>,
    each: Duration,
    mut ending: watch::Receiver<bool>,
    act: impl Fn(&Node) + Clone + Send + 'static,
) {
    loop {
        tokio::select! {
            () = tokio::time::sleep(each) => {}
            _ = ending.wait_for(|ending| *ending) => return,
        }
        let (node, act) = (node.clone(), act.clone());
        if let Err(error) = tokio::task::spawn_blocking(move || act(&node)).await {
            tracing::error!(target: LOG_TARGET, %error, "a periodic maintenance task failed");
        }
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
            tracing::error!(target: LOG_TARGET, %error, "cannot delete expired rows or complete pending transactions");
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
            tracing::error!(target: LOG_TARGET, %error, "the scrub failed");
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
