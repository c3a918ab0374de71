//! The properties `weir.rebalance.*`.

use weir_metadata::rebalance;

use crate::Settings;

pub fn rebalance_settings(settings: &Settings) -> rebalance::Settings {
    let number = |name| settings.long(name).max(0) as u64;
    rebalance::Settings {
        is_continuous: settings.bool("weir.rebalance.enable"),
        bytes_per_second: number("weir.rebalance.bytes.per.second"),
        moves_per_broker: settings.count("weir.rebalance.moves.per.broker"),
        interval_ms: number("weir.rebalance.interval.ms"),
        dead_broker_ms: number("weir.rebalance.dead.broker.ms"),
        reserve_percent: number("weir.rebalance.disk.reserve.percent"),
        byte_tolerance: 16 << 20,
        stall_ms: 60_000,
    }
}
