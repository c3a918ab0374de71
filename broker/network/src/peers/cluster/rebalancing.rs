//! The thread that drives rebalancing, and the calls by which the controller collects the brokers' disk usage.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::{Builder, scope};
use std::time::Duration;

use bytes::Bytes;
use node::Node;
use node::metadata::rebalance::{DiskUsage, Preview, Settings, decode, encode};
use parking_lot::Mutex;

use super::Cluster;
use crate::peers::call::{PeerRequest, PeerResponse};

/// The interval between passes while a rebalance runs.
const ACTIVE_POLL_INTERVAL: Duration = Duration::from_millis(200);
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long a broker may take to report its disk usage.
const DISK_USAGE_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum concurrent disk usage requests.
const MAX_CONCURRENT_USAGE_REQUESTS: usize = 8;

impl Cluster {
    /// Runs until this node stops.
    pub(super) fn run_rebalancer(&self, node: &Node) {
        while !self.is_stopping() {
            if self.config.leads_return_each.is_some() {
                node.return_first_leads();
            }
            // Dynamic settings take effect only once the node serves requests.
            let is_busy = self.api.get().is_some()
                && node.rebalance(&self.rebalance_settings(), &|ids| self.disk_usage_of(node, ids));
            self.sleep_unless_stopping(if is_busy {
                ACTIVE_POLL_INTERVAL
            } else {
                IDLE_POLL_INTERVAL
            });
        }
    }

    /// The current `weir.rebalance.*` settings.
    pub fn rebalance_settings(&self) -> Settings {
        match self.live_config() {
            Some(config) => weir_settings::rebalance_settings(config.settings()),
            None => weir_settings::rebalance_settings(&weir_settings::Settings::default()),
        }
    }

    /// Plans a rebalance without starting it. This blocks.
    pub fn preview_rebalance(&self, node: &Node, lists_moves: bool) -> Preview {
        let source = |ids: &[i32]| self.disk_usage_of(node, ids);
        node.preview_rebalance(&self.rebalance_settings(), &source, lists_moves)
    }

    fn disk_usage_of(&self, node: &Node, ids: &[i32]) -> BTreeMap<i32, DiskUsage> {
        let (next, reports) = (AtomicUsize::new(0), Mutex::new(BTreeMap::new()));
        let collect = || {
            while let Some(&id) = ids.get(next.fetch_add(1, Ordering::Relaxed)) {
                let usage = match id == self.node_id {
                    true => Some(node.disk_usage()),
                    false => self.fetch_disk_usage(id),
                };
                reports.lock().extend(usage.map(|usage| (id, usage)));
            }
        };
        scope(|scope| {
            for _ in 1..ids.len().min(MAX_CONCURRENT_USAGE_REQUESTS) {
                // If a thread cannot be started, the others do its work.
                _ = Builder::new()
                    .name("weir-usage".to_owned())
                    .spawn_scoped(scope, collect);
            }
            collect();
        });
        reports.into_inner()
    }

    fn fetch_disk_usage(&self, id: i32) -> Option<DiskUsage> {
        match self.call(id, &PeerRequest::DiskUsage, DISK_USAGE_TIMEOUT)? {
            (PeerResponse::Done { .. }, body) => decode(&body),
            _ => None,
        }
    }

    /// The response to [`PeerRequest::DiskUsage`].
    pub(super) fn report_disk_usage(&self) -> (PeerResponse, Bytes) {
        let Some(node) = self.node() else {
            return (
                PeerResponse::Later("the node is still starting".to_owned()),
                Bytes::new(),
            );
        };
        let applied = *node.applied().borrow();
        (PeerResponse::Done { applied }, encode(&node.disk_usage()).into())
    }
}
