//! The controller's task that saves the cluster's state in the remote store, for `weir restore --from-remote`.
//!
//! It has its own thread, and only a broker with tiered storage starts it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use backup::{SealUsers, StateSaver};
use node::metadata::image::Image;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::sleep;
use weir_config::encryption::users;
use weir_kafka::api::Context;
use weir_network::internal_client::InternalClient;

/// The state is collected at twice `remote.log.manager.task.interval.ms`, within these bounds.
const MIN_INTERVAL: Duration = Duration::from_millis(500);
const MAX_INTERVAL: Duration = Duration::from_secs(60);
/// It is collected this soon after a failure or a change of settings. Creating or deleting a tiered topic is such a change.
const SOON: Duration = Duration::from_secs(5);
/// The limit for each request to the cluster.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The running task.
pub(crate) struct Running {
    ending: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl Running {
    /// `None` without tiered storage.
    pub(crate) fn start(context: &Arc<Context>, inside: Arc<InternalClient>) -> Option<Self> {
        let interval_ms = context.config.load().remote.as_ref()?.settings.interval_ms;
        let interval = Duration::from_millis(interval_ms.saturating_mul(2)).clamp(MIN_INTERVAL, MAX_INTERVAL);
        let (context, (ending, ended)) = (context.clone(), oneshot::channel());
        // The client's futures cannot move between threads.
        let task = tokio::task::spawn_blocking(move || {
            Handle::current().block_on(async {
                tokio::select! {
                    _ = ended => {}
                    () = run(&context, &inside, interval) => {}
                    () = backup::answer_probes(&context.node, interval) => {}
                }
            });
        });
        Some(Running { ending, task })
    }

    /// Does not wait for the store.
    pub(crate) async fn end(self) {
        drop(self.ending);
        let _ = self.task.await;
    }
}

async fn run(context: &Context, inside: &Arc<InternalClient>, interval: Duration) {
    loop {
        if let Some(epoch) = context.node.state_saving_epoch() {
            save_during(epoch, context, inside, interval).await;
        }
        sleep(interval.min(SOON)).await;
    }
}

async fn save_during(epoch: i32, context: &Context, inside: &Arc<InternalClient>, interval: Duration) {
    let node = &context.node;
    let (mut saver, mut has_failed) = (StateSaver::new(node.clone(), epoch), false);
    saver.set_probe_interval(interval);
    let mut saved: Option<(Instant, Arc<Image>)> = None;
    while node.state_saving_epoch() == Some(epoch) {
        let (began, image) = (Instant::now(), Arc::clone(&node.image()));
        if (saved.as_ref()).is_none_or(|(at, then)| at.elapsed() >= interval || !image.is_configured_as(then)) {
            let error = save(&mut saver, context, inside).await.err();
            saved = error.is_none().then_some((began, image));
            // One failure is normal while leaders change.
            let is_repeated = std::mem::replace(&mut has_failed, error.is_some());
            let error = error.filter(|_| is_repeated && node.state_saving_epoch() == Some(epoch));
            if let Some(error) = &error
                && let Some(repeated) = node.may_say("saving the cluster's state", &"it failed")
            {
                tracing::warn!(
                    error,
                    repeated,
                    "cannot save the cluster's state in the remote store; will retry"
                );
            }
            node.note_state_saving(error.map(|error| format!("cannot save the cluster's state: {error}")));
        }
        sleep(interval.min(SOON)).await;
    }
    node.note_state_saving(None);
}

async fn save(saver: &mut StateSaver, context: &Context, inside: &Arc<InternalClient>) -> Result<(), String> {
    // A controller-only node would answer with its own defaults, which no topic has.
    let (image, own) = (context.node.image(), context.node.meta().node_id);
    let brokers = image.brokers().filter(|it| !it.fenced && image.hosts_replicas(it.id));
    let broker = brokers
        .map(|it| it.id)
        .min_by_key(|id| *id != own)
        .ok_or("no broker is running")?;
    let cluster = inside.kafka_at(broker, "weir-remote-state", TIMEOUT).await;
    let cluster = cluster.map_err(|error| error.to_string())?;
    let key_file = context.config.load().settings().text(users::KEY_FILE);
    let seal = key_file.map(|file| move |image: &Image| users::seal(image, file.as_ref()).map_err(|it| it.to_string()));
    let saved = saver.save(&cluster, seal.as_ref().map(|seal| seal as SealUsers<'_>));
    saved.await.map_err(|error| error.to_string())
}
