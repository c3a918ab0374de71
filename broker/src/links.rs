//! Starts and stops cluster links and exports their metrics. Replication itself is in the `link` crate.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use client::{ClientError, Cluster};
use futures_util::future::LocalBoxFuture;
use link::{Home, Links};
use weir_config::BrokerConfig;
use weir_kafka::api::Context;
use weir_metrics::{Collector, Kind, Metrics, TextWriter};
use weir_network::internal_client::InternalClient;
use weir_settings::Settings;

use crate::task::BackgroundTask;

/// Timeout for a link's requests to the local cluster.
const TIMEOUT: Duration = Duration::from_secs(15);

struct LocalBroker {
    internal_client: Arc<InternalClient>,
    config: Arc<ArcSwap<BrokerConfig>>,
}

impl Home for LocalBroker {
    fn client(&self) -> LocalBoxFuture<'_, Result<Arc<Cluster>, ClientError>> {
        Box::pin(self.internal_client.kafka("weir-link", TIMEOUT))
    }

    fn settings(&self) -> Settings {
        self.config.load().settings().clone()
    }
}

/// Starts the task that keeps a broker's links running. No link appends after it has stopped.
pub(crate) fn start(context: &Context, internal_client: Arc<InternalClient>, metrics: &Metrics) -> BackgroundTask {
    let config = context.config.clone();
    let links = Arc::new(Links::new(
        context.node.clone(),
        Arc::new(LocalBroker {
            internal_client,
            config,
        }),
    ));
    let _ = context.links.set(links.clone());
    metrics.register(Arc::new(LinkMetrics(links.clone())));
    BackgroundTask::start(|stop_rx| tokio::spawn(async move { links.run(async { drop(stop_rx.await) }).await }))
}

struct LinkMetrics(Arc<Links>);

impl Collector for LinkMetrics {
    fn collect(&self, out: &mut TextWriter) {
        let all = self.0.all();
        if all.is_empty() {
            return;
        }
        let per_topic = |out: &mut TextWriter, value: fn(i64, usize) -> i64| {
            for (link, report, _) in &all {
                for (topic, lag, failing) in report.by_topic() {
                    out.sample(&[("link", link), ("topic", topic)], value(lag, failing));
                }
            }
        };
        let help =
            "Offsets last reported by the source that are not yet committed here, for partitions led by this node.";
        out.family("weir_link_lag_offsets", Kind::Gauge, help);
        per_topic(out, |lag, _| lag);
        let help = "Linked partitions led by this node that cannot be replicated now.";
        out.family("weir_link_failing_partitions", Kind::Gauge, help);
        per_topic(out, |_, failing| failing as i64);
        let help = "Bytes of batches that a link has appended on this node.";
        out.family("weir_link_copied_bytes_total", Kind::Counter, help);
        for (link, _, bytes) in &all {
            out.sample(&[("link", link)], bytes);
        }
        let help = "On the controller: topics that a link cannot replicate, or 1 if it cannot query the source.";
        out.family("weir_link_problems", Kind::Gauge, help);
        for (link, report, _) in &all {
            report.problems().inspect(|count| out.sample(&[("link", link)], count));
        }
    }
}
