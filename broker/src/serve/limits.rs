//! Reports the limits that are near or reached: in the log, in metrics and as health findings.

use std::sync::Arc;

use client::admin::StallReport;
use node::metadata::decide::assignment::limited_partitions;
use node::metadata::image::ResourceType;
use storage::memory::{self, Budget};
use tables::Tables;
use weir_kafka::api::Context;
use weir_metrics::{Collector, Effect, Kind, Limit, LimitMonitor, LimitReport, TextWriter, Usage};

/// The `kind` of every finding about a limit starts with this.
pub(super) const KIND_PREFIX: &str = "limit_";

/// The limits that are counted by their budgets.
const BUDGET_LIMITS: [(Budget, Limit); 5] = [
    (Budget::Streams, Limit::StreamMemory),
    (Budget::Redis, Limit::RedisMemory),
    (Budget::Sql, Limit::SqlMemoryBytes),
    (Budget::Console, Limit::ConsoleMemory),
    (Budget::Queries, Limit::QueuedQueries),
];

/// Reads the use of this broker's limits, without taking a lock that requests wait for.
pub(super) struct Limits {
    pub(super) context: Arc<Context>,
    pub(super) tables: Arc<Tables>,
    pub(super) connections: Box<dyn Fn() -> usize + Send + Sync>,
}

impl Limits {
    /// Takes a sample, logs what is due, and returns the health findings.
    pub(super) fn observe(&self, monitor: &mut LimitMonitor) -> Vec<StallReport> {
        for (budget, limit) in BUDGET_LIMITS {
            self.context.limits.set(limit, budget.exhaustions());
        }
        let reports = monitor.observe(&self.context.limits, &self.usages());
        reports.iter().map(log_and_describe).collect()
    }

    fn usages(&self) -> Vec<Usage> {
        let (config, image) = (self.context.config.load(), self.context.node.image());
        let (topics, tables) = (&config.topics, self.tables.memory());
        let mut all = vec![
            (
                Limit::MaxConnections,
                (self.connections)(),
                config.network.max_connections,
            ),
            (Limit::MaxPartitions, limited_partitions(&image), topics.max_partitions),
            (Limit::MaxConfigBytes, image.config_bytes(), topics.max_config_bytes),
            (
                Limit::MaxClientMetricsSubscriptions,
                image.resource_count(ResourceType::ClientMetrics),
                topics.max_client_metrics_subscriptions,
            ),
            (Limit::MaxAcls, image.acls().len(), config.access.max_rules),
            (Limit::MaxUsers, image.credentials().len(), config.users.max_users),
            (
                Limit::MaxDelegationTokens,
                image.delegation_tokens().len(),
                config.settings().count("weir.max.delegation.tokens"),
            ),
            (Limit::TablesMemoryBytes, tables.unevictable_bytes(), tables.bound()),
        ];
        let producers = self.context.node.producer_budget();
        all.extend(producers.map(|it| (Limit::MaxProducerIdsOfNode, it.used(), it.max())));
        let process = weir_metrics::anonymous_memory_bytes().zip(memory::total());
        all.extend(process.map(|(used, total)| (Limit::MemoryBytes, used as usize, total)));
        let all = all.into_iter().map(|(limit, used, max)| Usage { limit, used, max });
        all.chain(self.context.coordinators.limit_usages()).collect()
    }
}

impl Collector for Limits {
    fn collect(&self, out: &mut TextWriter) {
        let usages = self.usages();
        out.family(
            "weir_limit_used",
            Kind::Gauge,
            "How much of a limit is in use, in the unit of its setting.",
        );
        for usage in &usages {
            out.sample(&[("limit", usage.limit.property())], usage.used);
        }
        out.family(
            "weir_limit_max",
            Kind::Gauge,
            "The value in effect of each limit in weir_limit_used.",
        );
        for usage in &usages {
            out.sample(&[("limit", usage.limit.property())], usage.max);
        }
        out.counter(
            "weir_limit_evicted_producers_total",
            "Idle producers that a partition forgot before producer.id.expiration.ms, to make room for new ones.",
            self.context.node.producer_budget().map_or(0, |it| it.evicted()),
        );
    }
}

fn log_and_describe(report: &LimitReport) -> StallReport {
    let (name, effect) = (report.limit.property(), report.limit.effect());
    let usage = report.usage.map(|it| format!(" ({} of {} in use)", it.used, it.max));
    let usage = usage.unwrap_or_default();
    let (kind, symptom) = match (report.reached, effect) {
        (0, _) => ("near", format!("the limit {name} is nearly reached{usage}")),
        (_, Effect::Delays) => ("reached", format!("the limit {name} keeps delaying clients")),
        (count, _) => (
            "reached",
            format!("clients are rejected at the limit {name}{usage}; recent rejections: {count}"),
        ),
    };
    let advice = format!(
        "{} (see Limits in docs/operating/configuration.md)",
        remedy(report.limit)
    );
    match effect {
        _ if !report.is_due_for_log => {}
        Effect::Delays => tracing::info!("{symptom}: {advice}"),
        _ => tracing::warn!("{symptom}: {advice}"),
    }
    StallReport {
        is_problem: report.is_problem,
        kind: format!("{KIND_PREFIX}{kind}"),
        topic: None,
        partitions: Vec::new(),
        symptom,
        advice,
    }
}

fn remedy(limit: Limit) -> String {
    let name = limit.property();
    let text = match limit {
        Limit::StreamMemory | Limit::ConsoleMemory => {
            "find the clients that do not read, or give the broker more memory"
        }
        Limit::Answer | Limit::RedisMemory => "request less at a time, or give the broker more memory",
        Limit::RequestFields => "split the client's requests",
        Limit::HeavyBatches => "send smaller batches, in the topic's compression.type",
        Limit::ClientMetrics => "subscribe to fewer client metrics",
        Limit::QueuedQueries => "send fewer queries at a time, or add indexes",
        Limit::MemoryBytes => "give the broker more memory, or lower weir.tables.memory.bytes",
        Limit::MaxProducerIds | Limit::MaxProducerIdsOfNode => {
            return format!("raise {name}, or make clients reuse their producers");
        }
        Limit::TablesMemoryBytes => return format!("raise {name}, or delete rows, indexes or tables"),
        _ if limit.effect() == Effect::Exhausts => return format!("raise {name}, or remove what is no longer used"),
        _ => return format!("raise {name}, or fix the client"),
    };
    text.to_owned()
}
