//! How often each limit was reached.
//!
//! Invariant: every limit that rejects, closes, truncates or delays something has a counter from startup, labelled with
//! its setting. Hard-coded limits are named `fixed.*`.

use metrics::Counter;

use super::instruments::Instruments;

const FAMILY: &str = "weir_limit_reached_total";
const LABEL: &str = "limit";

/// What clients see at a limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// A shared resource is used up, so requests for more of it fail until some is freed.
    Exhausts,
    /// The request or connection that exceeds the limit fails. Other clients are unaffected.
    Rejects,
    /// Requests wait or take a slower path, as is normal in a burst.
    Delays,
    /// None: the limit only frees unused resources.
    Reclaims,
}

/// How much of a limit is in use, in the unit of its setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Usage {
    pub limit: Limit,
    pub used: usize,
    pub max: usize,
}

/// Declares the limits with the properties that set them, and their effects.
macro_rules! limits {
    ($($variant:ident $property:literal $effect:ident)*) => {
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

            /// What clients see at the limit.
            pub fn effect(self) -> Effect {
                match self {
                    $(Limit::$variant => Effect::$effect,)*
                }
            }
        }
    };
}

limits! {
    SocketRequestMaxBytes "socket.request.max.bytes" Rejects
    MaxRequestBytes "weir.max.request.bytes" Rejects
    QueuedMaxRequestBytes "queued.max.request.bytes" Delays
    MaxPipelinedRequests "weir.max.pipelined.requests" Delays
    MaxConnectionResponseBytes "weir.max.connection.response.bytes" Delays
    MaxResponseBytes "weir.max.response.bytes" Delays
    FrameTimeoutMs "weir.frame.timeout.ms" Rejects
    ConnectionsMaxIdleMs "connections.max.idle.ms" Reclaims
    MaxConnections "max.connections" Exhausts
    MaxConnectionsPerIp "max.connections.per.ip" Rejects
    MaxHandshakes "weir.max.handshakes" Rejects
    HandshakeTimeoutMs "weir.handshake.timeout.ms" Rejects
    SaslServerMaxReceiveSize "sasl.server.max.receive.size" Rejects
    MaxConnectionCreationRate "max.connection.creation.rate" Delays
    MaxColdReads "weir.max.cold.reads" Delays
    MaxFetchSessions "max.incremental.fetch.session.cache.slots" Delays
    MaxFetchSessionPartitions "weir.max.fetch.session.partitions" Delays
    MaxPartitions "weir.max.partitions" Exhausts
    MaxConfigBytes "weir.max.config.bytes" Exhausts
    MaxClientMetricsSubscriptions "weir.max.client.metrics.subscriptions" Exhausts
    MaxAcls "weir.max.acls" Exhausts
    MaxProducerIds "weir.max.producer.ids.per.partition" Exhausts
    MaxProducerIdsOfNode "weir.max.producer.ids" Exhausts
    MaxDecompressedBatchBytes "weir.max.decompressed.batch.bytes" Rejects
    MaxGroups "weir.max.groups" Exhausts
    MaxMemberMetadataBytes "weir.max.member.metadata.bytes" Rejects
    MaxGroupMemoryBytes "weir.max.group.memory.bytes" Exhausts
    MaxOffsetsBytes "weir.max.offsets.bytes" Exhausts
    MaxTransactionMemoryBytes "weir.max.transaction.memory.bytes" Exhausts
    MaxShareStateBytes "weir.max.share.state.bytes" Exhausts
    MaxShareSessions "group.share.max.share.sessions" Exhausts
    Answer "fixed.answer" Rejects
    RequestFields "fixed.request.fields" Rejects
    HeavyBatches "fixed.heavy.batches" Delays
    ClientMetrics "fixed.client.metrics" Rejects
    TelemetryMaxBytes "telemetry.max.bytes" Rejects
    MaxUncommittedBytes "weir.max.uncommitted.bytes" Delays
    GroupMaxSize "group.max.size" Rejects
    OffsetMetadataMaxBytes "offset.metadata.max.bytes" Rejects
    TablesMemoryBytes "weir.tables.memory.bytes" Exhausts
    MaxUsers "weir.max.users" Exhausts
    MaxDelegationTokens "weir.max.delegation.tokens" Exhausts
    MemoryBytes "weir.memory.bytes" Exhausts
    SqlMemoryBytes "weir.sql.memory.bytes" Rejects
    StreamMemory "fixed.stream.memory" Delays
    RedisMemory "fixed.redis.memory" Rejects
    ConsoleMemory "fixed.console.memory" Rejects
    QueuedQueries "fixed.queued.queries" Rejects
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

    /// Sets the count of a limit that is counted elsewhere.
    pub fn set(&self, limit: Limit, count: u64) {
        self.counters[limit as usize].absolute(count);
    }

    /// Counts the limit whose setting is named in a controller's error message, if any.
    pub fn named_in(&self, message: Option<&str>) {
        let named = |limit: &Limit| message.is_some_and(|message| message.contains(limit.property()));
        let controller_limits = [
            Limit::MaxPartitions,
            Limit::MaxConfigBytes,
            Limit::MaxClientMetricsSubscriptions,
            Limit::MaxAcls,
            Limit::MaxUsers,
        ];
        if let Some(limit) = controller_limits.into_iter().find(named) {
            self.reached(limit);
        }
    }

    /// How often the limit was reached.
    pub fn get(&self, limit: Limit) -> u64 {
        self.instruments.counter_value(FAMILY, Some((LABEL, limit.property())))
    }
}
