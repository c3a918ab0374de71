//! After the faults: uploads, retention and compaction catch up, the disks shrink, garbage goes, and every replica serves its whole log.

use std::sync::Arc;

use node::metadata::image::ResourceType;
use node::{Node, Partition};
use remote::{ObjectId, Pointer, Runtime, partition_prefix, topic_prefix};

use super::Tiering;
use super::objects::UNKNOWN_TOPIC;
use super::plan::ENABLE;
use crate::cluster::world::World;
use crate::simulation::Broken;

const LIVENESS: &str = "liveness: without faults tiered storage catches up";
const RELEASED: &str = "an idle cache frees all its memory";
/// Longer than the longest pause between retries.
const CALM_MS: u64 = 45_000;
const STEP_MS: u64 = 100;
/// Longer than the cache keeps anything.
const IDLE_MS: u64 = 100_000;

/// What has not happened yet.
type Waiting = Result<(), String>;

impl World {
    pub(super) fn calm_tiered(&mut self) -> Result<(), Broken> {
        self.say(|| "calm".to_owned());
        self.is_faulty = false;
        self.heal_all();
        for member in &mut self.members {
            member.paused_until = member.paused_until.min(self.now + 1);
            member.clock.set_right();
        }
        let is_enabled = !self.plan().toggles || self.random.percent(70);
        self.settle_until(|world| world.has_setting(is_enabled))?;
        // A round makes garbage of what failed rounds have left.
        let before = self.main_pointer();
        // The setting is checked again, because the controller that had it may have been a deposed one.
        self.settle_until(|world| {
            world.has_setting(is_enabled)?;
            require(!is_enabled || world.main_pointer() != before, "no round ends")
        })?;
        self.tiering().is_producing = false;
        self.settle_until(|world| {
            world
                .has_setting(is_enabled)
                .and_then(|()| world.has_caught_up(is_enabled))
        })?;
        let processes = self.members.iter_mut().flat_map(|it| &mut it.tiering);
        processes.for_each(|it| it.readers.read_all());
        self.settle_until(|world| {
            let has_read = |id: i32| world.member(id).tiering.as_ref().and_then(|it| it.readers.has_read_all);
            let mut replicas = world.replicas_of(world.plan().topic).into_iter();
            let slow = replicas.find(|(node, _)| has_read(node.meta().node_id) == Some(false));
            slow.map_or(Ok(()), |(node, _)| {
                Err(format!("node {} is not read", node.meta().node_id))
            })
        })?;
        self.check_caches()
    }

    fn settle_until(&mut self, mut check: impl FnMut(&mut World) -> Waiting) -> Result<(), Broken> {
        let (mut deadline, mut pointer) = (self.now + CALM_MS, None);
        let last_deadline = self.now + 10 * CALM_MS;
        while let Err(what) = check(self) {
            // With tiny pages and frequent sweeps, uploads and compaction may need minutes.
            if std::mem::replace(&mut pointer, self.main_pointer()) != pointer {
                deadline = last_deadline.min(self.now + CALM_MS);
            }
            if self.now >= deadline {
                let replicas = self.replicas_of(self.plan().topic);
                let statuses = replicas
                    .iter()
                    .map(|(node, it)| format!("{:?}\n", node.remote_status(it)));
                let what = format!("{what}\n{}{}", String::from_iter(statuses), self.state());
                return Err(Broken::new(LIVENESS, what));
            }
            self.attend();
            self.run_until(self.now + STEP_MS)?;
        }
        Ok(())
    }

    fn has_setting(&mut self, is_enabled: bool) -> Waiting {
        let (controller, topic) = (self.controller().ok_or("there is no controller")?, self.plan().topic);
        let metadata = controller.metadata_partition();
        let image = Arc::clone(&controller.image());
        require(
            image.offset() + 1 == metadata.reader().end_offset(),
            "metadata is pending",
        )?;
        let value = image.overrides(ResourceType::Topic, topic).get(ENABLE);
        if value.is_some_and(|it| it.parse() == Ok(is_enabled)) {
            return Ok(());
        }
        self.set_tiered(is_enabled);
        Err("the setting is not committed".to_owned())
    }

    fn main_pointer(&self) -> Option<Pointer> {
        let tiering = self.tiering.as_ref()?;
        tiering.logs.values().next()?.objects.pointer
    }

    fn replicas_of(&self, topic: &str) -> Vec<(Arc<Node>, Arc<Partition>)> {
        let nodes = self.members.iter().filter_map(|it| it.node.clone());
        let replicas = nodes.filter_map(|node| Some((node.clone(), node.topics().partition(topic, 0)?)));
        replicas.collect()
    }

    fn has_caught_up(&self, is_enabled: bool) -> Waiting {
        require(self.are_equal(), "the replicas differ")?;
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
            let is_enabled = is_enabled || &*topic.name != tiering.plan.topic;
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
            if let Some(pointer) = log.objects.pointer.filter(|_| !log.is_doomed) {
                let is_garbage = |name: &String| {
                    let id = ObjectId::parse(*group, name);
                    id.is_none_or(|id| id.round < pointer.manifest.round && !log.objects.committed.contains(&id))
                };
                let names = tiering.store.names(&format!("{}/", partition_prefix(*group)));
                names
                    .into_iter()
                    .find(is_garbage)
                    .map_or(Ok(()), |it| Err(format!("{it} is left")))?;
            }
        }
        tiering.is_reported_by(&controller)
    }

    /// Nothing happens after this.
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
                return Err(Broken::new(RELEASED, what));
            }
        }
        Ok(())
    }
}

impl Tiering {
    fn is_reported_by(&self, controller: &Node) -> Waiting {
        let status = controller.store_status().ok_or("the controller has no store")?;
        status.error.map_or(Ok(()), Err)?;
        let is_reported = status.unknown_topics == [UNKNOWN_TOPIC] || controller.remote_owner().is_err();
        require(is_reported, "the unknown topic is not reported")
    }
}

/// Whether a replica has uploaded, expired, compacted and removed what it should.
fn is_up_to_date(node: &Node, replica: &Partition, pointer: &Pointer) -> Waiting {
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

fn require(is_so: bool, otherwise: &str) -> Waiting {
    is_so.then_some(()).ok_or_else(|| otherwise.to_owned())
}
