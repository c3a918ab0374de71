//! Starts the node and checks its recovered state.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use node::{OpenNode, StartError};
use storage::disk::Disk;
use uuid::Uuid;
use weir_coordinator::coordinator::{CoordinatorSettings, Coordinators};
use weir_coordinator::group::GroupConfig;

use super::faults::StopKind;
use super::report::{Broken, broken};
use super::settings::{SimulatedSettings, metadata_settings, ring_settings};
use super::world::{Running, World};

/// After this many consecutive failed starts, the disk faults are cleared.
const STARTS_UNDER_FAULTS: usize = 3;
pub(crate) const RESTART: &str = "10 a restart needs no operator";

impl World {
    /// Starts the node, retrying after injected faults and crashes during recovery.
    pub(crate) fn start(&mut self) -> Result<(), Broken> {
        for attempt in 0.. {
            if attempt == STARTS_UNDER_FAULTS {
                self.heal_disk();
            }
            if attempt < STARTS_UNDER_FAULTS && self.random.percent(20) {
                self.plan_stop(120);
            }
            self.on_process_start();
            self.trace("starts");
            let opened = self.open_disk().and_then(|disk| self.open_node(disk).run());
            if self.is_stopped() {
                self.report.outcome("recoveries interrupted");
                drop(opened);
                self.stop_if_planned();
                continue;
            }
            match opened {
                Ok(node) => {
                    if self.has_ring {
                        node.use_rings(ring_settings(self.random.next()));
                    }
                    let coordinators = Arc::new(self.coordinators(&node));
                    node.set_observer(coordinators.clone());
                    self.running = Some(Running {
                        node,
                        coordinators,
                        passes: VecDeque::new(),
                        cleaning: None,
                    });
                    self.report.outcome("starts");
                    if self.is_stopped() {
                        self.stop_if_planned();
                        continue;
                    }
                    if self.has_unopened_partitions() {
                        // The disk rejected even the startup writes. Like an operator, free some space and restart.
                        self.report.outcome("starts without some partition");
                        self.faults.disk = true;
                        self.crash(StopKind::Kill);
                        self.heal_disk();
                        continue;
                    }
                    return self.check_after_start();
                }
                Err(error) if self.may_not_start() => {
                    self.trace(format!("startup failed: {error}"));
                    self.report.outcome("starts refused for a flipped bit");
                    self.crash(StopKind::Kill);
                    self.undo_flip();
                }
                Err(error) if self.had_disk_fault() => {
                    self.trace(format!("startup failed: {error}"));
                    self.report.outcome("starts failed by disk faults");
                    self.faults.disk = true;
                    // Reboot the machine if the error asks for that.
                    let needs_reboot = matches!(error, StartError::Sync(_));
                    self.crash(if needs_reboot {
                        StopKind::PowerCut
                    } else {
                        StopKind::Kill
                    });
                    if attempt > 2 * STARTS_UNDER_FAULTS {
                        return broken(RESTART, format!("startup failed on a healthy disk: {error}"));
                    }
                }
                Err(error) => return broken(RESTART, format!("startup failed: {error}")),
            }
        }
        unreachable!("the loop always returns")
    }

    /// Whether a disk fault prevented some partition from being opened.
    fn has_unopened_partitions(&self) -> bool {
        let Some(node) = self.node().filter(|_| self.had_disk_fault()) else {
            return false;
        };
        let image = node.image();
        let local = node.topics().load();
        let is_whole = |topic: &node::metadata::image::Topic| {
            local
                .by_id(topic.id)
                .is_some_and(|local| local.partitions.len() == topic.partitions.len())
        };
        !image.topics().all(|topic| is_whole(topic))
    }

    fn open_node(&self, disk: Arc<dyn Disk>) -> OpenNode {
        OpenNode {
            disk,
            data_dir: Self::data_dir(),
            clock: self.clock.clone(),
            node_id: 1,
            new_cluster_id: format!("cluster-{}", self.seed),
            settings: Arc::new(SimulatedSettings),
            metadata_settings: metadata_settings(),
            reserve_bytes: self.reserve_bytes,
            retention_interval_ms: 2_000,
            max_cached_bytes: 10_000,
        }
    }

    fn coordinators(&mut self, node: &Arc<node::Node>) -> Coordinators {
        let groups = GroupConfig {
            // Some commits set their own retention time.
            offsets_retention_ms: i64::MAX / 4,
            offsets_retention_check_interval_ms: 2_000,
            initial_rebalance_delay_ms: 100,
            ..GroupConfig::default()
        };
        let settings = CoordinatorSettings {
            groups,
            max_groups: 1_000,
            max_share_state_bytes: 1 << 20,
            transactions: Default::default(),
            limits: Arc::default(),
        };
        let life = u128::from(self.random.next()) << 64;
        let count = AtomicU64::new(0);
        let uuid = move || Uuid::from_u128(life | u128::from(count.fetch_add(1, Ordering::Relaxed)));
        Coordinators::new(node, settings, Arc::new(uuid))
    }

    /// Checks all invariants that must hold right after a start.
    fn check_after_start(&mut self) -> Result<(), Broken> {
        let is_fault_free = !self.had_disk_fault();
        self.trace(format!("is up, fault-free: {is_fault_free}"));
        self.check_image()?;
        if let Some(node) = self.node() {
            self.metadata.start_from(&node.image());
        }
        self.drop_deleted_topics();
        self.check_availability(is_fault_free)?;
        self.check_logs_after_start(is_fault_free)?;
        self.check_compacted_after_start()?;
        self.check_directories()?;
        self.check_members_after_start()?;
        if is_fault_free && !self.is_stopped() {
            self.on_clean_start();
        }
        Ok(())
    }
}
