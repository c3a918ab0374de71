//! Checks each replica's remote log pointer and log start offset after every action of its node.

use node::Partition;
use tiered_storage::Pointer;

use super::Tiering;
use super::objects::VALID_MANIFESTS;
use crate::cluster::world::World;
use crate::simulation::Broken;

const COMMITTED: &str = "only appended batches are committed";
const UPLOAD_DURABLE: &str = "a power cut loses no uploaded record";
const LOG_START_JUSTIFIED: &str =
    "the log start offset moves only by retention, DeleteRecords, or disabling up to the first record on any disk";
const MONOTONIC: &str = "the log start offset never goes back";
const POINTER_IS_DURABLE: &str = "a new leader has every pointer that a replica has exposed";
const SAME_EPOCH: &str = "a pointer is committed before a later leader is established, or never";
const ONE_ROUND: &str = "a leader begins no round while its last pointer may still be committed";

impl World {
    pub(in crate::cluster) fn observe_tiers(&mut self, id: i32) -> Result<(), Broken> {
        let Some(node) = &self.member(id).node else {
            return Ok(());
        };
        let (topics, image) = (node.topics().load_full(), std::sync::Arc::clone(&node.image()));
        let wall_ms = self.members.iter().map(|it| it.clock.true_wall_ms()).max();
        self.tiering().follow_settings(&image, wall_ms.unwrap_or(0));
        for partition in topics.partitions().filter(|it| it.out_of_service().is_none()) {
            let observed = self.tiering().observe_replica(partition, wall_ms.unwrap_or(0));
            let in_context = |it: Broken| Broken::new(it.invariant, format!("{partition} of node {id}: {}", it.detail));
            if let Some(pointer) = observed.map_err(in_context)? {
                let (round, start, end) = (pointer.manifest.round, pointer.log_start, pointer.end());
                self.trace(|| format!("{partition} of node {id} commits {round:?}: {start}..{end}"));
                self.report.outcome(match pointer.is_enabled {
                    true if pointer.all.dirty_bytes < pointer.all.bytes => "pointers to compacted logs",
                    true => "pointers",
                    false => "pointers that disable tiering",
                });
            }
        }
        Ok(())
    }
}

impl Tiering {
    /// Checks a replica. Returns its pointer if that is newer than any observed so far.
    fn observe_replica(&mut self, partition: &Partition, wall_ms: i64) -> Result<Option<Pointer>, Broken> {
        self.log_of(partition.id, &partition.topic);
        let log = self.logs.get_mut(&partition.id).expect("it was just added");
        let reader = partition.reader();
        if let Some(epoch) = partition.leader_epoch()
            && log.model.truncate_to_leader(epoch, reader)
            && log.model.end() < log.objects.uploaded_end
        {
            let (end, uploaded) = (log.model.end(), log.objects.uploaded_end);
            return Err(Broken::new(
                UPLOAD_DURABLE,
                format!("the log ends at {end} < {uploaded}"),
            ));
        }
        log.model
            .commit_up_to(reader)
            .map_err(|what| Broken::new(COMMITTED, what))?;

        let (pointer, known) = (partition.last_pointer(), log.objects.pointer);
        let new = pointer.filter(|it| known.is_none_or(|known| it.manifest > known.manifest));
        if let Some(new) = new {
            let (id, newest) = (new.manifest, log.objects.newest.as_ref().map(|(id, _)| id.round));
            if id.round.epoch < log.established {
                return Err(Broken::new(SAME_EPOCH, format!("{id:?} in {}", log.established)));
            }
            if newest.is_some_and(|it| it.epoch == id.round.epoch && it > id.round) {
                return Err(Broken::new(ONE_ROUND, format!("{id:?} after {newest:?} was written")));
            }
            if !log.is_deleting {
                let checked = (log.objects).check((&self.store, &self.bucket), (partition.id, id), &log.model);
                log.objects.committed = checked.map_err(|what| Broken::new(VALID_MANIFESTS, what))?.referenced;
            }
            (log.objects.pointer, log.min_start) = (Some(new), log.min_start.max(new.log_start));
        }

        let start = partition.log_start_offset();
        if start > log.max_start {
            log.max_start = log.model.expired_below(log.max_start, wall_ms);
        }
        if start > log.max_start && log.model.has_history_of(reader) {
            return Err(Broken::new(LOG_START_JUSTIFIED, format!("{start} > {}", log.max_start)));
        }
        // A log start offset below the local log can only be a value that Raft has committed.
        let committed_start = if start < partition.start_offset() { start } else { 0 };
        log.min_start = log.min_start.max(committed_start);
        if let Some(epoch) = partition.established_epoch().filter(|it| *it >= log.established) {
            // Within its epoch, a leader with a slow disk applies an entry later than its followers.
            if std::mem::replace(&mut log.established, epoch) < epoch {
                log.leader_start = log.min_start;
                if pointer != log.objects.pointer {
                    let [own, known] = [pointer, known].map(|it| it.map(|it| it.manifest.round));
                    return Err(Broken::new(POINTER_IS_DURABLE, format!("{own:?}, not {known:?}")));
                }
            }
            if start < log.leader_start {
                return Err(Broken::new(MONOTONIC, format!("{start} < {}", log.leader_start)));
            }
            log.leader_start = log.leader_start.max(committed_start);
        }
        Ok(new)
    }
}
