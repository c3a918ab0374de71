//! The recovery phase: writes resume; uploads, retention and compaction catch up; local segments and unreferenced
//! objects are deleted; and every replica, as leader, serves all retained records.

use std::sync::Arc;

use node::metadata::image::ResourceType;
use node::{Node, Partition};
use storage::journal::GroupId;
use tiered_storage::{ObjectId, Pointer, Runtime, partition_prefix, topic_prefix};
use uuid::Uuid;

use super::faults::{HEALTHY, OUTAGE};
use super::objects::UNKNOWN_TOPIC;
use super::plan::{ENABLE, MAX_LAG, TRANSIENT};
use super::settings::CHANGEABLE;
use super::{Log, Tiering};
use crate::cluster::admin::FIRST_TOPIC_ID;
use crate::cluster::world::World;
use crate::simulation::{Broken, Random};

const LIVENESS: &str = "liveness: without faults tiered storage catches up";
const CACHE_RELEASED: &str = "an idle cache frees all its memory";
/// Longer than the longest pause between retries.
const LIVENESS_TIMEOUT_MS: u64 = 45_000;
/// A compaction pass first reads the dirty segments, one page per round, and the pointer does not change meanwhile.
const READ_MS_PER_OBJECT: u64 = 500;
const STEP_MS: u64 = 100;
/// Longer than the cache keeps anything.
const IDLE_MS: u64 = 100_000;

/// `Err` describes the condition that does not hold yet.
type Readiness = Result<(), String>;

impl World {
    pub(super) fn run_tiered_recovery(&mut self) -> Result<(), Broken> {
        self.trace(|| "calm".to_owned());
        self.is_faulty = false;
        self.heal_all();
        for member in &mut self.members {
            member.paused_until = member.paused_until.min(self.now + 1);
            member.clock.clear_skew();
        }
        // With a corrupt replica, no majority would remain to free the full disks.
        if self.plan().fills_disks && self.members.iter().all(|it| !it.is_corrupt) {
            self.fill_disks_during_outage(|_, random| {
                [None, Some(24_000), Some(45_000), Some(105_000)][random.below(4) as usize]
            })?;
        }
        let is_enabled = self.plan().tiers && (!self.plan().toggles_tiering || self.random.percent(50));
        self.poll_until(|world| world.restore_settings(is_enabled))?;
        // Objects left by failed upload rounds become collectable only after a successful round.
        let before = self.main_pointer();
        // Check the settings again, because the first check may have read a deposed controller.
        self.poll_until(|world| {
            world.restore_settings(is_enabled)?;
            require(!is_enabled || world.main_pointer() != before, "no round completes")
        })?;
        self.await_writes("writes do not resume")?;
        self.tiering().is_producing = false;
        if self.options.rebalances {
            self.await_balance()?;
        }
        let give_up_at = self.now + LIVENESS_TIMEOUT_MS / 2;
        // Fetches leave the checksums of recent batches to the client, so the scrubber has to find the flipped bits.
        for member in self.members.iter().filter(|it| it.is_corrupt) {
            member.disk.drop_cache();
            for node in member.node.iter().cycle().take(50) {
                node.scrubber().run(1 << 20, 0);
            }
        }
        self.poll_until(|world| {
            world.restore_settings(is_enabled)?;
            if !is_enabled && world.now > give_up_at {
                world.delete_remote_only_records();
            }
            world.has_caught_up(is_enabled)
        })?;
        (1..=self.options.nodes).try_for_each(|id| self.serves_as_leader(id))?;
        self.check_caches()
    }

    /// Some disks fill up while the store is down. Once it is back, uploads must free them without an operator.
    /// `free_bytes` returns what is left on a replica's disk.
    pub(super) fn fill_disks_during_outage(
        &mut self,
        free_bytes: fn(&Partition, &mut Random) -> Option<u64>,
    ) -> Result<(), Broken> {
        self.tiering().is_producing = false;
        if self.options.rebalances {
            self.await_balance()?;
        }
        self.poll_until(|world| {
            world.restore_settings(true)?;
            let (_, leader) = world.main_leader().ok_or("there is no leader")?;
            let active = leader.reader().segments().last().map(|it| it.base_offset());
            require(
                leader.remote_pointer().map(|it| it.end()) >= active,
                "a closed segment is not uploaded",
            )?;
            require(world.has_converged(), "the replicas differ")
        })?;
        self.tiering().is_producing = true;
        // As in a real log, a segment must be much larger than the journal's records about it.
        self.tiering().value_bytes = 6_000;
        self.tiering().store.set_faults(OUTAGE);
        let goal = self.main_log().model.end() + 100;
        self.poll_until(|world| require(world.main_log().model.end() > goal, "an outage stops writes"))?;
        // Nodes check free space once a second, and must not use up their reserve between checks.
        self.tiering().value_bytes = 0;
        self.await_writes("an outage stops writes")?;
        for (node, replica) in self.replicas_of(self.plan().topic) {
            if let Some(free) = free_bytes(&replica, &mut self.random) {
                let id = node.meta().node_id;
                self.record_fault(&format!("node {id} has {free} bytes free"), "a disk that stays small");
                self.member_mut(id).fill_disk(free);
            }
        }
        self.run_until(self.now + 3_000)?;
        self.tiering().store.set_faults(HEALTHY);
        self.await_writes("full disks are not freed")?;
        self.heal_all();
        Ok(())
    }

    fn await_writes(&mut self, otherwise: &str) -> Result<(), Broken> {
        let goal = self.main_log().model.end() + 40;
        self.poll_until(|world| require(world.main_log().model.end() > goal, otherwise))
    }

    /// Makes a node the leader if it has a replica, and reads the whole log and all rows from it. A tie-breaker is read as a follower.
    fn serves_as_leader(&mut self, id: i32) -> Result<(), Broken> {
        let mut rows = Ok(false);
        self.poll_until(|world| {
            let node = world.member(id).node.clone().ok_or("a node is down")?;
            let Some(replica) = node.topics().partition(world.plan().topic, 0) else {
                return Ok(());
            };
            if replica.established_epoch().is_none() && node.image().tie_breaker(replica.id) != Some(id) {
                world.transfer_leadership(id);
                return Err(format!("node {id} does not lead"));
            }
            rows = world.check_rows();
            require(!matches!(rows, Ok(false)), "the table is not readable")?;
            let readers = &mut world
                .member_mut(id)
                .tiering
                .as_mut()
                .expect("the node is running")
                .readers;
            match readers.has_read_all {
                Some(true) => {
                    let mut present = std::mem::take(&mut readers.present);
                    present.retain(|at| *at >= replica.log_start_offset());
                    readers.has_read_all = None;
                    let model = &world.main_log().model;
                    let checked = model.check_keys(&present, model.end());
                    return checked.and(model.check_compacted(&present, model.end()));
                }
                Some(false) => {}
                None => readers.read_all(),
            }
            Err(format!("node {id} does not serve its whole log, compacted"))
        })?;
        rows.map(drop)
    }

    pub(super) fn poll_until(&mut self, mut check: impl FnMut(&mut World) -> Readiness) -> Result<(), Broken> {
        let (mut deadline, mut pointer) = (self.now + LIVENESS_TIMEOUT_MS, None);
        let last_deadline = self.now + 10 * LIVENESS_TIMEOUT_MS;
        while let Err(what) = check(self) {
            // With tiny pages and frequent sweeps, uploads and compaction may need minutes.
            if std::mem::replace(&mut pointer, self.main_pointer()) != pointer {
                let read_ms = READ_MS_PER_OBJECT * self.main_log().objects.committed.len() as u64;
                deadline = last_deadline.min(self.now + LIVENESS_TIMEOUT_MS + read_ms);
            }
            if self.now >= deadline {
                let replicas = self.replicas_of(self.plan().topic);
                let statuses = replicas
                    .iter()
                    .map(|(node, it)| format!("{:?}\n", node.remote_status(it)));
                let what = format!("{what}\n{}{}", String::from_iter(statuses), self.state());
                return Err(Broken::new(LIVENESS, what));
            }
            self.run_operator_repairs();
            self.run_until(self.now + STEP_MS)?;
        }
        Ok(())
    }

    /// Restores the initial settings and bounds the compaction lag. Returns `Ok` once all changes are committed.
    fn restore_settings(&mut self, is_enabled: bool) -> Readiness {
        let (controller, topic) = (self.controller().ok_or("there is no controller")?, self.plan().topic);
        let metadata = controller.metadata_partition();
        let image = Arc::clone(&controller.image());
        require(
            image.offset() + 1 == metadata.reader().end_offset(),
            "metadata is pending",
        )?;
        let plan = self.plan();
        let wanted = |name| match name {
            ENABLE => Some(is_enabled.to_string()),
            MAX_LAG => Some(500.to_string()),
            _ => plan.value_of(name),
        };
        let overrides = image.overrides(ResourceType::Topic, topic);
        let mut all = CHANGEABLE.into_iter().chain([ENABLE]).map(|name| (name, wanted(name)));
        match all.find(|(name, value)| overrides.get(*name) != value.as_ref()) {
            None => return Ok(()),
            Some((ENABLE, _)) => self.set_tiered(is_enabled),
            Some((name, value)) => self.configure(name, value),
        }
        Err("a setting is not committed".to_owned())
    }

    fn main_log(&self) -> &Log {
        let tiering = self.tiering.as_ref().expect("the run has tiered topics");
        &tiering.logs[&GroupId::new(Uuid::from_u128(FIRST_TOPIC_ID), 0)]
    }

    pub(super) fn main_pointer(&self) -> Option<Pointer> {
        self.main_log().objects.pointer
    }

    pub(super) fn replicas_of(&self, topic: &str) -> Vec<(Arc<Node>, Arc<Partition>)> {
        let nodes = self.members.iter().filter_map(|it| it.node.clone());
        let replicas = nodes.filter_map(|node| Some((node.clone(), node.topics().partition(topic, 0)?)));
        replicas.collect()
    }

    fn has_caught_up(&self, is_enabled: bool) -> Readiness {
        require(self.has_converged(), "the replicas differ")?;
        let controller = self.controller().ok_or("there is no controller")?;
        let (image, tiering) = (
            controller.image(),
            self.tiering.as_ref().expect("the run has tiered topics"),
        );
        for (group, log) in &tiering.logs {
            let Some(topic) = image.topic_by_id(group.topic_id) else {
                let left = tiering.store.names(&topic_prefix(group.topic_id));
                require(left.is_empty(), "a deleted topic has objects")?;
                continue;
            };
            require(log.model.stable() == log.model.end(), "a transaction is open")?;
            let is_enabled = (is_enabled && &*topic.name == tiering.plan.topic) || &*topic.name == TRANSIENT;
            for (node, replica) in self.replicas_of(&topic.name) {
                let pointer = replica.last_pointer();
                require(pointer == log.objects.pointer, "a replica has an old pointer")?;
                require(
                    replica.remote_pointer().is_some() == is_enabled,
                    "tiering is not switched",
                )?;
                if let Some(pointer) = replica.remote_pointer() {
                    is_up_to_date(&node, &replica, &pointer)?;
                }
            }
            if let Some(pointer) = log.objects.pointer.filter(|_| !log.is_deleting) {
                let is_garbage = |name: &String| {
                    let id = ObjectId::parse(*group, name);
                    id.is_none_or(|id| id.round < pointer.manifest.round && !log.objects.committed.contains(&id))
                };
                let names = tiering.store.names(&format!("{}/", partition_prefix(*group)));
                names
                    .into_iter()
                    .find(is_garbage)
                    .map_or(Ok(()), |it| Err(format!("{it} was not deleted")))?;
            }
        }
        tiering.is_reported_by(&controller)
    }

    /// Checks that idle read caches free their memory. Must be the last step of a run.
    fn check_caches(&mut self) -> Result<(), Broken> {
        let now = self.now;
        self.tiering().runtime.advance_to(now + IDLE_MS);
        for member in &mut self.members {
            let (Some(node), Some(process)) = (&member.node, &mut member.tiering) else {
                continue;
            };
            let Ok(reader) = node.remote_reader() else { continue };
            node.begin_end();
            process.readers = Default::default();
            // Downloads may wait for memory or for each other.
            for _ in 0..100 {
                process.runtime.advance_to(process.runtime.monotonic_ms() + IDLE_MS);
                let store = &self.tiering.as_ref().expect("the run has tiered topics").runtime;
                let is_busy = store.advance_to(store.monotonic_ms() + IDLE_MS);
                reader.release_idle();
                if !is_busy && reader.cached_bytes() == 0 {
                    break;
                }
            }
            if reader.cached_bytes() > 0 {
                let what = format!("node {} keeps {} bytes", member.id, reader.cached_bytes());
                return Err(Broken::new(CACHE_RELEASED, what));
            }
        }
        Ok(())
    }
}

impl Tiering {
    fn is_reported_by(&self, controller: &Node) -> Readiness {
        let status = controller.store_status().ok_or("the controller has no store")?;
        status.error.map_or(Ok(()), Err)?;
        let is_reported = status.unknown_topics == [UNKNOWN_TOPIC] || controller.remote_owner().is_err();
        require(is_reported, "the unknown topic is not reported")
    }
}

/// Whether a replica has uploaded, expired, compacted and removed what it should.
fn is_up_to_date(node: &Node, replica: &Partition, pointer: &Pointer) -> Readiness {
    let (reader, rules, config) = (replica.reader(), replica.remote_rules(), replica.settings().log.clone());
    let segments = reader.segments();
    if replica.leader_epoch().is_some() {
        node.remote_status(replica)
            .and_then(|it| it.upload_error)
            .map_or(Ok(()), Err)?;
        let active = segments.last().map_or(0, |it| it.base_offset());
        require(pointer.end() >= active, "a closed segment is not uploaded")?;
    }
    require(pointer.log_start == replica.log_start_offset(), "the log starts differ")?;
    let (all, max_bytes) = (pointer.all, u64::try_from(config.retention_bytes).unwrap_or(u64::MAX));
    require(
        all.bytes - pointer.first.bytes < max_bytes,
        "the remote log is too large",
    )?;
    let is_dirty = all.dirty_bytes as f64 > all.bytes as f64 * config.compaction.min_dirty_ratio;
    require(!(config.compact && is_dirty), "the remote log is not compacted")?;
    let is_uploaded = segments.get(1).is_some_and(|next| next.base_offset() <= pointer.end());
    let bytes_after = (reader.size() - segments[0].size()) as i64;
    let is_too_large = (0..=bytes_after).contains(&rules.local_retention_bytes);
    let expires = is_too_large || (0..=1_000).contains(&rules.local_retention_ms);
    require(!(is_uploaded && expires), "an uploaded segment stays on a disk")
}

pub(super) fn require(condition: bool, otherwise: &str) -> Readiness {
    condition.then_some(()).ok_or_else(|| otherwise.to_owned())
}
