//! Additional faults of tiered runs: object store failures, leader changes and operator actions.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use node::metadata::image::Image;
use node::metadata::record::{Record, RemoveTopicRecord};
use node::peers::Frame;
use node::{DeleteRecordsError, Partition};
use storage::journal::GroupId;
use tiered_storage::simulated::Faults;
use uuid::Uuid;

use super::plan::{ENABLE, LOCAL_BYTES, TRANSIENT, config};
use crate::cluster::member::Member;
use crate::cluster::world::{Event, World};

pub(super) const HEALTHY: Faults = Faults {
    latency_ms: 0,
    jitter_ms: 12,
    failure_percent: 0,
    late_ms: 0,
    corruption_percent: 0,
};
pub(super) const OUTAGE: Faults = Faults {
    failure_percent: 100,
    ..HEALTHY
};

/// A pending DeleteRecords request.
pub(super) struct Deletion {
    node: i32,
    incarnation: u64,
    partition: Arc<Partition>,
    offset: i64,
}

impl World {
    pub(super) fn tiering_fault(&mut self) {
        let (plan, is_cluster) = (self.plan(), u64::from(self.options.nodes > 1));
        let is_enabled = self.main_leader().is_none_or(|(_, it)| it.remote_rules().is_enabled);
        let weights = [
            14,
            16,
            22,
            3,
            10 * is_cluster,
            3 * is_cluster,
            3,
            4,
            8 * u64::from(self.options.moves),
            8 * u64::from(plan.deletes_records),
            if is_enabled {
                6 * u64::from(plan.toggles_tiering)
            } else {
                10 * u64::from(plan.tiers)
            },
            12,
            6 * u64::from(plan.wrong_clock.is_some()),
            5 * u64::from(self.lossy_node.is_some()),
            10 * u64::from(plan.has_transient_topic),
        ];
        let id = self.random.between(1, self.options.nodes as u64) as i32;
        match self.random.weighted(&weights) {
            0 => self.inject_fault(),
            1 => self.inject_store_fault(),
            2 => self.heal_all(),
            3 => self.replace_bucket(id),
            4 => self.transfer_leadership(id),
            5 => self.isolate_leader(),
            6 => {
                let ms = self.random.between(50, 700);
                self.record_fault(&format!("all syncs take {ms} ms"), "slow syncs everywhere");
                self.members.iter_mut().for_each(|it| it.sync_ms = it.sync_ms.max(ms));
            }
            7 => self.nearly_fill_disk(id),
            8 => self.reassign(),
            9 => self.begin_deletion(),
            10 => self.set_tiered(!is_enabled),
            11 => self.change_setting(),
            12 => self.set_clock_ahead(),
            13 => self.corrupt_random_log(),
            _ => self.toggle_tiered_topic(),
        }
    }

    /// Sets a node's clock 30 days ahead, then restarts the node or makes it the leader.
    fn set_clock_ahead(&mut self) {
        let Some(id) = self.plan().wrong_clock else { return };
        self.record_fault(&format!("the clock of node {id} is ahead"), "a clock that is ahead");
        self.member(id).clock.clear_skew();
        self.member(id).clock.set_ahead(30 * 86_400_000);
        match self.random.percent(50) {
            true => self.stop(id, "shut down cleanly", |member, _| member.stop()),
            false => self.transfer_leadership(id),
        }
    }

    pub(super) fn record_fault(&mut self, line: &str, kind: &str) {
        self.trace(|| line.to_owned());
        self.report.fault(kind);
    }

    fn inject_store_fault(&mut self) {
        let (mut faults, late_ms) = (HEALTHY, self.random.below(2) * 1_500);
        let kind = match self.random.below(5) {
            0 => {
                faults = Faults { late_ms, ..OUTAGE };
                "an object store outage"
            }
            1 | 2 => {
                (faults.failure_percent, faults.late_ms) = (self.random.between(3, 30), 1_500);
                "a store with failed requests and delayed writes"
            }
            3 => {
                faults.jitter_ms = self.random.between(50, 1_200);
                "a slow store"
            }
            _ => {
                faults.corruption_percent = self.random.between(3, 30);
                "a store with corrupt reads"
            }
        };
        self.record_fault(&format!("the store has {faults:?}"), kind);
        self.tiering().store.set_faults(faults);
    }

    /// Clears all store, network and disk faults, and starts the nodes that are down.
    pub(super) fn heal_all(&mut self) {
        self.trace(|| "all faults heal".to_owned());
        self.tiering().store.set_faults(HEALTHY);
        self.heal_network();
        self.members.iter_mut().for_each(Member::heal_disk);
        for id in 1..=self.options.nodes {
            match self.member(id).tiering.as_ref().map(|it| &it.mount) {
                Some(mount) if !mount.needs_restart.load(Relaxed) => mount.is_wrong.store(false, Relaxed),
                _ => self.stop(id, "restarted with the right bucket", |member, _| member.stop()),
            }
            self.at(self.now + 1, Event::Start(id));
        }
    }

    fn replace_bucket(&mut self, id: i32) {
        if let Some(process) = self.member(id).tiering.as_ref().filter(|_| self.knows_owner(id)) {
            process.mount.is_wrong.store(true, Relaxed);
            process.mount.needs_restart.store(true, Relaxed);
            self.record_fault(&format!("node {id} has a wrong bucket"), "a bucket that is replaced");
        }
    }

    /// The old leader's store requests stay in flight, and it may soon be leader again.
    pub(super) fn transfer_leadership(&mut self, to: i32) {
        let Some((id, partition)) = self.main_leader().filter(|(id, _)| *id != to) else {
            return;
        };
        let node = self.member(id).node.clone().expect("the broker is the leader");
        node.receive_all(to, [Frame::TransferLeadership(partition.id, to)].into_iter());
        self.record_fault(
            &format!("node {id} transfers leadership to {to}"),
            "a leadership transferred",
        );
        self.send_all();
    }

    /// The isolated leader keeps using the object store while the other nodes elect a successor.
    pub(super) fn isolate_leader(&mut self) {
        let Some((id, _)) = self.main_leader() else { return };
        for other in (1..=self.options.nodes).filter(|other| *other != id) {
            self.link((id, other)).drops_all = true;
            self.link((other, id)).drops_all = true;
        }
        self.record_fault(&format!("node {id} is isolated"), "an isolated leader");
    }

    fn nearly_fill_disk(&mut self, id: i32) {
        if !self.member(id).has_disk_fault {
            let reserve = self.member(id).reserve_bytes();
            let free = self.random.between(reserve / 3, reserve * 3 / 2);
            self.member_mut(id).fill_disk(free);
            self.member_mut(id).has_disk_fault = true;
            self.record_fault(&format!("node {id} has {free} bytes free"), "a nearly full disk");
        }
    }

    pub(super) fn set_tiered(&mut self, is_enabled: bool) {
        self.tiering().may_disable |= !is_enabled;
        self.configure(ENABLE, Some(is_enabled.to_string()));
    }

    pub(super) fn configure(&mut self, name: &str, value: Option<String>) {
        let Some(controller) = self.controller() else { return };
        self.record_fault(&format!("{name} is set to {value:?}"), &format!("{name} changed"));
        let record = config(self.plan().topic, name, value);
        _ = controller.propose(|_| [record].into_iter().collect());
        self.send_all();
    }

    fn toggle_tiered_topic(&mut self) {
        let Some(controller) = self.controller() else { return };
        let configs =
            [(ENABLE, "true"), (LOCAL_BYTES, "0"), ("segment.bytes", "400")].map(|it| (it.0, it.1.to_owned()));
        let mut deleted = None;
        _ = controller.propose(|image: &Image| {
            deleted = image.topic(TRANSIENT).map(|it| it.id);
            let records = match deleted {
                Some(topic_id) => vec![Record::RemoveTopic(RemoveTopicRecord { topic_id })],
                None => self.topic_records(
                    image,
                    TRANSIENT,
                    Uuid::from_u128(10_000 + u128::from(self.now)),
                    &configs,
                ),
            };
            records.into_iter().collect()
        });
        if let Some(topic_id) = deleted {
            self.tiering().log_of(GroupId::new(topic_id, 0), TRANSIENT).is_deleting = true;
            self.record_fault(&format!("topic {topic_id} is deleted"), "a topic deleted");
        }
        self.send_all();
    }

    fn begin_deletion(&mut self) {
        let Some((node, partition)) = self.main_leader() else {
            return;
        };
        let (start, end) = (partition.log_start_offset(), partition.reader().high_watermark().offset);
        let offset = end.min(start + self.random.below((end - start).max(0) as u64 * 5 / 4) as i64);
        self.delete_below(node, partition, offset);
    }

    /// The operator's remedy if disabling tiering stalls because no replica has the oldest records locally.
    pub(super) fn delete_remote_only_records(&mut self) {
        if let Some((node, leader)) = self.main_leader().filter(|_| self.has_converged()) {
            let offset = self.min_local_start().min(leader.start_offset());
            self.delete_below(node, leader, offset);
        }
    }

    pub(super) fn delete_below(&mut self, node: i32, partition: Arc<Partition>, offset: i64) {
        self.trace(|| format!("DeleteRecords below {offset} on node {node}"));
        let log = self.tiering().log_of(partition.id, &partition.topic);
        log.max_start = log.max_start.max(offset);
        self.tiering().deletion = Some(Deletion {
            node,
            incarnation: self.member(node).incarnation,
            partition,
            offset,
        });
    }

    pub(super) fn poll_deletion(&mut self) {
        let Some(deletion) = self.tiering().deletion.take() else {
            return;
        };
        let (member, Deletion { partition, offset, .. }) = (self.member(deletion.node), &deletion);
        let is_there = member.incarnation == deletion.incarnation && member.paused_until <= self.now;
        let Some(node) = member.node.as_ref().filter(|_| is_there) else {
            return;
        };
        match node.delete_records(&[(partition.clone(), *offset)]).pop() {
            Some(Ok(start)) => {
                self.record_fault(&format!("{partition} begins at {start}"), "records deleted");
                let log = self.tiering().log_of(partition.id, &partition.topic);
                log.min_start = log.min_start.max(*offset);
            }
            Some(Err(DeleteRecordsError::NotSynced)) => self.tiering().deletion = Some(deletion),
            _ => {}
        }
        self.send_all();
    }
}
