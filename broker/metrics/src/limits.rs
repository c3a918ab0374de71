//! How often each limit was reached.
//!
//! Invariant: every limit that rejects, closes, truncates or delays something has a counter from startup, labelled with
//! its setting. Hard-coded limits are named `fixed.*`.

use metrics::Counter;

use super::instruments::Instruments;

const FAMILY: &str = "weir_limit_reached_total";
const LABEL: &str = "limit";

/// Declares the limits with the properties that set them.
macro_rules! limits {
    ($($variant:ident $property:literal)*) => {
        /// A limit, identified by its setting.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Limit {
            $(#[doc = concat!("`", $property, "`.")] $variant,)*
        }

        impl Limit {
            /// All limits, in declaration order.
            pub const ALL: &[Limit] = &[$(Limit::$variant),*];

            /// The name of the limit's setting.
            pub fn property(self) -> &'static str {
                match self {
                    $(Limit::$variant => $property,)*
                }
            }
        }
    };
}

limits! {
    SocketRequestMaxBytes "socket.request.max.bytes"
    MaxRequestBytes "weir.max.request.bytes"
    QueuedMaxRequestBytes "queued.max.request.bytes"
    MaxPipelinedRequests "weir.max.pipelined.requests"
    MaxConnectionResponseBytes "weir.max.connection.response.bytes"
    MaxResponseBytes "weir.max.response.bytes"
    FrameTimeoutMs "weir.frame.timeout.ms"
    ConnectionsMaxIdleMs "connections.max.idle.ms"
    MaxConnections "max.connections"
    MaxConnectionsPerIp "max.connections.per.ip"
    MaxHandshakes "weir.max.handshakes"
    HandshakeTimeoutMs "weir.handshake.timeout.ms"
    SaslServerMaxReceiveSize "sasl.server.max.receive.size"
    MaxConnectionCreationRate "max.connection.creation.rate"
    MaxColdReads "weir.max.cold.reads"
    MaxFetchSessions "max.incremental.fetch.session.cache.slots"
    MaxFetchSessionPartitions "weir.max.fetch.session.partitions"
    MaxPartitions "weir.max.partitions"
    MaxConfigBytes "weir.max.config.bytes"
    MaxClientMetricsSubscriptions "weir.max.client.metrics.subscriptions"
    MaxAcls "weir.max.acls"
    MaxProducerIds "weir.max.producer.ids.per.partition"
    MaxProducerIdsOfNode "weir.max.producer.ids"
    MaxDecompressedBatchBytes "weir.max.decompressed.batch.bytes"
    MaxGroups "weir.max.groups"
    MaxMemberMetadataBytes "weir.max.member.metadata.bytes"
    MaxGroupMemoryBytes "weir.max.group.memory.bytes"
    MaxOffsetsBytes "weir.max.offsets.bytes"
    MaxTransactionMemoryBytes "weir.max.transaction.memory.bytes"
    MaxShareStateBytes "weir.max.share.state.bytes"
    MaxShareSessions "group.share.max.share.sessions"
    Answer "fixed.answer"
    RequestFields "fixed.request.fields"
    HeavyBatches "fixed.heavy.batches"
    ClientMetrics "fixed.client.metrics"
    TelemetryMaxBytes "telemetry.max.bytes"
    MaxUncommittedBytes "weir.max.uncommitted.bytes"
    GroupMaxSize "group.max.size"
    OffsetMetadataMaxBytes "offset.metadata.max.bytes"
    TablesMemoryBytes "weir.tables.memory.bytes"
}

/// A counter for each [`Limit`].
#[derive(Debug)]
pub struct LimitCounters {
    /// By position in [`Limit::ALL`].
    counters: [Counter; Limit::ALL.len()],
    pub(super) instruments: Instruments,
}

impl Default for LimitCounters {
    fn default() -> Self {
        let mut instruments = Instruments::default();
        let mut counter = |limit: Limit| {
            let help = "Times a limit rejected, closed, truncated or delayed something, by the setting that defines the limit.";
            instruments.counter(FAMILY, help, Some((LABEL, limit.property())))
        };
        LimitCounters {
            counters: std::array::from_fn(|i| counter(Limit::ALL[i])),
            instruments,
        }
    }
}

impl LimitCounters {
    /// Records that a limit rejected, closed, truncated or delayed something.
    pub fn reached(&self, limit: Limit) {
        self.counters[limit as usize].increment(1);
    }

    /// Counts the limit whose setting is named in a controller's error message, if any.
    pub fn named_in(&self, message: Option<&str>) {
        let named = |limit: &Limit| message.is_some_and(|message| message.contains(limit.property()));
        let controller_limits = [
            Limit::MaxPartitions,
            Limit::MaxConfigBytes,
            Limit::MaxClientMetricsSubscriptions,
            Limit::MaxAcls,
        ];
        if let Some(limit) = controller_limits.into_iter().find(named) {
            self.reached(limit);
        }
    }

    /// How often the limit was reached.
    #[doc(hidden)]
    pub fn get(&self, limit: Limit) -> u64 {
        self.instruments.counter_value(FAMILY, Some((LABEL, limit.property())))
    }
}
