//! Opens one partition: its directory, its log, its replica.

use std::collections::BTreeSet;
use std::sync::Arc;

use consensus::{OpenReplica, Replica, ReplicaError};
use parking_lot::Mutex;
use storage::disk::{is_lost, remove_if_exists, write_all_at};
use storage::journal::{GroupId, GroupState, Journal};
use storage::log::{LogError, LogFiles, PARTITION_METADATA, Recovered, Recovery, StopKind};
use storage::planted::Bug;
use uuid::Uuid;
use weir_settings::{PartitionSettings, RemoteRules};

use super::remote_recovery::RemoteRecoveries;
use super::traffic::Traffic;
use super::{Partition, finish_install};
use crate::base::{METADATA_TOPIC_ID, topic_id};
use crate::data_dir::partition_dir;
use crate::metadata::image::UncleanRecovery;
use crate::metadata::record::SnapshotPart;
use crate::store::deferred_removal::Removals;
use crate::store::dirs::LogDir;
use crate::store::flush::{FlushCounters, FlushQueue};
use crate::transport::Peers;

/// The parameters for opening a partition.
pub(crate) struct OpenPartition<'a> {
    pub(crate) topic: Arc<str>,
    pub(crate) id: GroupId,
    pub(crate) files: LogFiles,
    /// The log directory that contains `files`.
    pub(crate) dir: Arc<LogDir>,
    pub(crate) dirs: &'a [Arc<LogDir>],
    /// Removes the old directory after a move; `None` if the partition cannot move.
    pub(crate) removals: Option<&'a Removals>,
    /// Whether other nodes have replicas.
    pub(crate) is_replicated: bool,
    pub(crate) settings: Arc<PartitionSettings>,
    /// The Raft member id of the local replica.
    pub(crate) member: u64,
    /// The group's initial voters.
    pub(crate) initial_voters: Vec<u64>,
    /// In a cluster, a new Raft member may supersede this replica.
    pub(crate) is_in_cluster: bool,
    /// The group's last unclean recovery, if any.
    pub(crate) unclean_recovery: Option<UncleanRecovery>,
    /// Needed for the unclean recovery of a tiered partition.
    pub(crate) remote: Option<(&'a RemoteRecoveries, RemoteRules)>,
    pub(crate) journal: &'a Arc<Journal>,
    pub(crate) flush_queue: &'a Arc<FlushQueue>,
    pub(crate) counters: &'a Arc<FlushCounters>,
    pub(crate) traffic: Arc<Traffic>,
    pub(crate) peers: &'a Arc<Peers>,
    pub(crate) state: GroupState,
    pub(crate) stop: StopKind,
    pub(crate) now_ms: i64,
    /// Topics that were deleted.
    pub(crate) deleted: &'a Mutex<BTreeSet<Uuid>>,
    /// The filesystem was synced after [`OpenPartition::prepare_for_syncfs`].
    pub(crate) is_filesystem_synced: bool,
}

impl OpenPartition<'_> {
    /// See [`Recovery::settle_lengths`].
    pub(crate) fn prepare_for_syncfs(&self) -> Result<(), LogError> {
        self.recovery().settle_lengths()
    }

    fn recovery(&self) -> Recovery<'_> {
        Recovery {
            files: self.files.clone(),
            config: self.settings.log.clone(),
            group: &self.state,
            stop: self.stop,
            now_ms: self.now_ms,
            is_filesystem_synced: self.is_filesystem_synced,
        }
    }

    /// Opens the partition. Corruption or an I/O error takes only this partition out of service. Also returns whether
    /// its log was read, and so checked for torn writes.
    pub(crate) fn run(mut self) -> (Partition, bool) {
        let (replica, was_read) = match self
            .finish_move()
            .and_then(|()| self.change_member())
            .and_then(|()| self.open())
        {
            Ok(replica) => (replica, true),
            Err(error) => {
                let reader = self.recovery().unavailable(reason_of(&error));
                (Replica::unopened(self.id, reader, error), false)
            }
        };
        let (queue, counters) = (self.flush_queue.clone(), self.counters.clone());
        let partition = Partition::new(
            self.topic,
            (self.member, replica),
            self.settings,
            queue,
            (counters, self.traffic),
            self.peers.clone(),
            self.dir,
        );
        (partition, was_read)
    }

    /// Recovers the log and opens the replica. An error does not imply corruption.
    pub(super) fn open(&self) -> Result<Replica, ReplicaError> {
        if self.state.is_installing {
            let placed = finish_install::swap_in_log(&self.files.disk, self.journal, self.id, &self.files.dir);
            placed.map_err(|error| ReplicaError::Unavailable(error.to_string()))?;
        }
        if self.state.replacing.is_some() {
            // Recovery acts on the journal's state, which may be unsynced if the partition is reopened at runtime.
            self.journal.sync()?;
        }
        let unreadable = |reason| self.recovery().unreadable(reason);
        let recovered = match self.was_on_replaced_disk() {
            true => Ok(unreadable("its disk was lost and has been replaced".to_owned())),
            false => self.claim_directory().and_then(|()| self.recover()),
        };
        let mut recovered = match recovered {
            Err(LogError::Damaged(damage)) => unreadable(damage.to_string()),
            Err(error) if Bug::RefusalTakenForDamage.is_planted() => unreadable(error.to_string()),
            recovered => recovered.map_err(|error| ReplicaError::Unavailable(error.to_string()))?,
        };
        if let Some(damage) = &recovered.damage {
            tracing::error!(partition = %self.files.dir.display(), %damage, "quarantined");
        } else {
            self.write_partition_metadata(&mut recovered.log).map_err(|error| {
                let path = self.files.dir.join(PARTITION_METADATA);
                ReplicaError::Unavailable(format!("write {}: {error}", path.display()))
            })?;
        }
        if self.id.topic_id == METADATA_TOPIC_ID {
            recovered.log.roll_before(SnapshotPart::is_header_batch);
        }
        let open = |recovered| {
            Replica::open(OpenReplica {
                group: self.id,
                member: self.member,
                voters: &self.initial_voters,
                journal: self.journal.clone(),
                state: &self.state,
                recovered,
                stop: self.stop,
                durability: self.settings.durability,
                max_uncommitted_bytes: self.settings.max_uncommitted_bytes,
                files_from_bytes: self.settings.catch_up.files_from_bytes,
            })
        };
        match open(recovered) {
            Err(ReplicaError::Damaged(reason)) => {
                tracing::error!(partition = %self.files.dir.display(), reason, "quarantined");
                open(unreadable(reason))
            }
            opened => opened,
        }
    }

    fn recover(&self) -> Result<Recovered, LogError> {
        let ring = self
            .dir
            .ring_batches(self.id)
            .map_err(|source| LogError::plain_io("read the write-ahead ring of", self.dir.path.clone(), source))?;
        let recovered = self.recovery().run_with(&ring)?;
        if recovered.damage.is_none() {
            self.dir.ring.release_partition(self.id);
        }
        Ok(recovered)
    }

    /// Whether the directory has records unknown to the journal, although this replica is not an initial voter.
    fn is_from_earlier_replica(&self) -> std::io::Result<bool> {
        let is_known = self.state.synced_mark.is_some() || self.state.hard_state.term > 0;
        Ok(!is_known
            && !self.initial_voters.contains(&self.member)
            && !partition_dir::has_no_records(&*self.files.disk, &self.files.dir)?)
    }

    /// Clears an existing directory that belongs to another topic, or whose creation never became durable.
    fn claim_directory(&self) -> Result<(), LogError> {
        let disk = &self.files.disk;
        let io = |operation: &'static str| {
            let path = self.files.dir.clone();
            move |source| LogError::plain_io(operation, path, source)
        };
        let entries = match disk.list(&self.files.dir) {
            Ok(entries) => entries,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
            Err(error) => return Err(io("list")(error)),
        };
        match self.topic_id_on_disk().map_err(io("read the topic id of"))? {
            // Left by an earlier replica on this node, whose removal was not durable.
            Some(id) if id == self.id.topic_id && self.is_from_earlier_replica().map_err(io("read"))? => {
                partition_dir::remove_or_mark_stray(&**disk, &self.files.dir, Some(id), true).map_err(io("rename"))
            }
            Some(id) if id == self.id.topic_id => Ok(()),
            Some(other) if self.state.synced_mark.is_some() => {
                let (own, other) = (topic_id::encode(self.id.topic_id), topic_id::encode(other));
                Err(io("use")(std::io::Error::other(format!(
                    "{PARTITION_METADATA} has topic id {other}, but this log was written for topic id {own}: restore that file"
                ))))
            }
            Some(other) => {
                let is_deleted = self.deleted.lock().contains(&other);
                partition_dir::remove_or_mark_stray(&**disk, &self.files.dir, Some(other), is_deleted)
                    .map_err(io("rename"))
            }
            None if self.state.synced_mark.is_some() || entries.is_empty() => Ok(()),
            None if partition_dir::has_no_records(&**disk, &self.files.dir).map_err(io("inspect"))? => {
                disk.remove_dir_all(&self.files.dir).map_err(io("remove"))
            }
            None => partition_dir::remove_or_mark_stray(&**disk, &self.files.dir, None, false).map_err(io("rename")),
        }
    }

    /// Reads the directory's topic id, if any. If the file's data is lost but the journal identifies the log, returns
    /// `None` so that the file is recreated.
    fn topic_id_on_disk(&self) -> std::io::Result<Option<Uuid>> {
        match partition_dir::topic_id_of(&*self.files.disk, &self.files.dir) {
            Err(error) if is_lost(&error) && self.state.synced_mark.is_some() => {
                tracing::warn!(dir = %self.files.dir.display(), %error, "cannot read {PARTITION_METADATA}; recreating it");
                Ok(None)
            }
            result => result,
        }
    }

    /// Kafka's `partition.metadata`, durable with the first flush.
    fn write_partition_metadata(&self, log: &mut storage::log::Log) -> Result<(), std::io::Error> {
        let path = self.files.dir.join(PARTITION_METADATA);
        if self.topic_id_on_disk()?.is_some() {
            if self.state.synced_mark.is_none() {
                // The run that wrote the file may have crashed before its first flush.
                log.add_dirty(self.files.disk.open(&path)?);
            }
            return Ok(());
        }
        remove_if_exists(&*self.files.disk, &path)?;
        let file = self.files.disk.create(&path)?;
        let content = format!("version: 0\ntopic_id: {}\n", topic_id::encode(self.id.topic_id));
        write_all_at(&*file, &[content.as_bytes()], 0)?;
        log.add_dirty(file);
        Ok(())
    }
}

/// The underlying error message, without the text about its consequences.
fn reason_of(error: &ReplicaError) -> String {
    match error {
        ReplicaError::Unavailable(reason) | ReplicaError::Panicked(reason) => reason.clone(),
        other => other.to_string(),
    }
}
