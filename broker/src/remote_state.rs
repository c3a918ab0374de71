//! The controller's task that saves the cluster's state in the remote store, for `weir restore --from-remote`.
//!
//! It has its own thread, and only a broker with tiered storage starts it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use backup::{SealUsers, StateSaver};
use node::metadata::image::Image;
use tokio::runtime::Handle;
use tokio::time::sleep;
use weir_config::encryption::users;
use weir_kafka::api::Context;
use weir_network::internal_client::InternalClient;

use crate::task::BackgroundTask;

/// The state is collected at twice `remote.log.manager.task.interval.ms`, within these bounds.
const MIN_INTERVAL: Duration = Duration::from_millis(500);
const MAX_INTERVAL: Duration = Duration::from_secs(60);
/// Delay until the next save after a failure or a config change, which includes creating or deleting a tiered topic.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// Timeout for each request to the cluster.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Returns `None` if tiered storage is disabled. Stopping does not wait for requests to the remote store.
pub(crate) fn start(context: &Arc<Context>, client: Arc<InternalClient>) -> Option<BackgroundTask> {
    let interval_ms = context.config.load().remote.as_ref()?.settings.interval_ms;
    let interval = Duration::from_millis(interval_ms.saturating_mul(2)).clamp(MIN_INTERVAL, MAX_INTERVAL);
    let context = context.clone();
    // The client's futures cannot move between threads.
    Some(BackgroundTask::start(|stop_rx| {
        tokio::task::spawn_blocking(move || {
            Handle::current().block_on(async {
                tokio::select! {
                    _ = stop_rx => {}
                    () = run(&context, &client, interval) => {}
                    () = backup::answer_probes(&context.node, interval) => {}
                }
            });
        })
    }))
}

async fn run(context: &Context, client: &Arc<InternalClient>, interval: Duration) {
    loop {
        if let Some(epoch) = context.node.state_saving_epoch() {
            save_during_epoch(epoch, context, client, interval).await;
        }
        sleep(interval.min(RETRY_INTERVAL)).await;
    }
}

async fn save_during_epoch(epoch: i32, context: &Context, client: &Arc<InternalClient>, interval: Duration) {
    let node = &context.node;
    let (mut saver, mut has_failed) = (StateSaver::new(node.clone(), epoch), false);
    saver.set_probe_interval(interval);
    let mut saved: Option<(Instant, Arc<Image>)> = None;
    while node.state_saving_epoch() == Some(epoch) {
        let (began, image) = (Instant::now(), Arc::clone(&node.image()));
        if (saved.as_ref()).is_none_or(|(at, then)| at.elapsed() >= interval || !image.is_configured_as(then)) {
            let error = save(&mut saver, context, client).await.err();
            saved = error.is_none().then_some((began, image));
            // One failure is normal while leaders change.
            let is_repeated = std::mem::replace(&mut has_failed, error.is_some());
            let error = error.filter(|_| is_repeated && node.state_saving_epoch() == Some(epoch));
            if let Some(error) = &error
                && let Some(repeated) = node.allow_log("saving the cluster's state", &"it failed")
            {
                tracing::warn!(
                    error,
                    repeated,
                    "cannot save the cluster's state in the remote store; will retry"
                );
            }
            node.note_state_saving(error.map(|error| format!("cannot save the cluster's state: {error}")));
        }
        sleep(interval.min(RETRY_INTERVAL)).await;
    }
    node.note_state_saving(None);
}

async fn save(saver: &mut StateSaver, context: &Context, client: &Arc<InternalClient>) -> Result<(), String> {
    // Query a broker: a controller-only node would return its own defaults, which apply to no topic.
    let (image, own_id) = (context.node.image(), context.node.meta().node_id);
    let brokers = image.brokers().filter(|it| !it.fenced && image.hosts_replicas(it.id));
    let broker = brokers
        .map(|it| it.id)
        .min_by_key(|id| *id != own_id)
        .ok_or("no broker is running")?;
    let cluster = client.kafka_at(broker, "weir-remote-state", TIMEOUT).await;
    let cluster = cluster.map_err(|error| error.to_string())?;
    let key_file = context.config.load().settings().text(users::KEY_FILE);
    let seal = key_file.map(|file| move |image: &Image| users::seal(image, file.as_ref()).map_err(|it| it.to_string()));
    let saved = saver.save(&cluster, seal.as_ref().map(|seal| seal as SealUsers<'_>));
    saved.await.map_err(|error| error.to_string())
}
