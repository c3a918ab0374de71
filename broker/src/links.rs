//! Links in a broker: what they need of it, their start and stop, and their metrics. The crate `link` has the rest.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use client::{ClientError, Cluster};
use futures_util::future::LocalBoxFuture;
use link::{Home, Links};
use node::config::Settings;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use weir_config::BrokerConfig;
use weir_kafka::api::Context;
use weir_metrics::{Collector, Kind, Metrics, TextWriter};
use weir_network::internal_client::InternalClient;

/// How long a link's question to its own cluster may take.
const TIMEOUT: Duration = Duration::from_secs(15);

struct Broker {
    inside: Arc<InternalClient>,
    config: Arc<ArcSwap<BrokerConfig>>,
}

impl Home for Broker {
    fn client(&self) -> LocalBoxFuture<'_, Result<Arc<Cluster>, ClientError>> {
        Box::pin(self.inside.kafka("weir-link", TIMEOUT))
    }

    fn settings(&self) -> Settings {
        self.config.load().settings().clone()
    }
}

/// The task that keeps a broker's links running.
pub(crate) struct Running {
    ending: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl Running {
    pub(crate) fn start(context: &Context, inside: Arc<InternalClient>, metrics: &Metrics) -> Self {
        let config = context.config.clone();
        let links = Arc::new(Links::new(context.node.clone(), Arc::new(Broker { inside, config })));
        let _ = context.links.set(links.clone());
        metrics.register(Arc::new(LinkMetrics(links.clone())));
        let (ending, ended) = oneshot::channel();
        let task = tokio::spawn(async move { links.run(async { drop(ended.await) }).await });
        Running { ending, task }
    }

    /// After this no link appends anything.
    pub(crate) async fn end(self) {
        drop(self.ending);
        let _ = self.task.await;
    }
}

struct LinkMetrics(Arc<Links>);

impl Collector for LinkMetrics {
    fn collect(&self, out: &mut TextWriter) {
        let all = self.0.all();
        if all.is_empty() {
            return;
        }
        let of_topics = |out: &mut TextWriter, value: fn(i64, usize) -> i64| {
            for (link, report, _) in &all {
                for (topic, lag, failing) in report.by_topic() {
                    out.sample(&[("link", link), ("topic", topic)], value(lag, failing));
                }
            }
        };
        let help =
            "Offsets last reported by the source that are not yet committed here, for partitions led by this node.";
        out.family("weir_link_lag_offsets", Kind::Gauge, help);
        of_topics(out, |lag, _| lag);
        let help = "Linked partitions led by this node that cannot be replicated now.";
        out.family("weir_link_failing_partitions", Kind::Gauge, help);
        of_topics(out, |_, failing| failing as i64);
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
