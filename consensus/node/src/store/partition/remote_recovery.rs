//! Unclean recovery of a tiered partition. The survivor's pointer may be old, absent, or ahead of its log, so the store decides.
//!
//! Order: the survivor's log is read, and stays out of service; a task queries the store, and prepares a new log if the
//! survivor's lacks the remote end; one journal write then restarts the group with the new pointer. A crash before that
//! write starts the recovery over.

use std::collections::BTreeMap;
use std::sync::Arc;

use consensus::{RemoteState, ReplicaError, sole_voter};
use parking_lot::Mutex;
use storage::journal::{CleanedSegment, EpochStart, GroupId, GroupState};
use storage::log::{LogReader, StopKind};
use storage::planted::Bug;
use storage::record_batch::Marker;
use weir_settings::RemoteRules;

use super::finish_install;
use super::open::OpenPartition;
use crate::data_dir::partition_dir::keep_as_stray;
use crate::store::dirs::LogDir;
use crate::transport::Manifest;

/// The recoveries on this node that wait for the store.
pub(crate) type RemoteRecoveries = Mutex<BTreeMap<GroupId, RemoteRecovery>>;

/// The state of one partition's recovery.
pub(crate) struct RemoteRecovery {
    pub(crate) survivor: Arc<SurvivingReplica>,
    /// When the next task may start; `None` while one runs, and after one has succeeded.
    pub(crate) due_ms: Option<u64>,
    pub(crate) failures: u32,
    /// The result of the last task.
    pub(crate) outcome: Option<Result<RestartPlan, String>>,
}

/// The replica from which a group restarts. Nothing writes its log meanwhile.
pub(crate) struct SurvivingReplica {
    pub(crate) member: u64,
    pub(crate) reader: Arc<LogReader>,
    pub(crate) dir: Arc<LogDir>,
    pub(crate) state: Option<RemoteState>,
    /// The lowest term in which the group may restart.
    pub(crate) term: u64,
    pub(crate) is_table: bool,
}

/// How a group restarts.
pub(crate) struct RestartPlan {
    pub(crate) term: u64,
    pub(crate) state: Option<RemoteState>,
    pub(crate) log: RestartLog,
}

/// The log with which the group restarts.
pub(crate) enum RestartLog {
    /// The survivor's log, followed by these transaction markers.
    Own(Vec<Marker>),
    /// A new log, already durable in the install directory.
    Prepared(PreparedLog),
}

/// What the journal must know of a new log.
pub(crate) struct PreparedLog {
    pub(crate) start: i64,
    pub(crate) end: i64,
    pub(crate) epochs: Vec<EpochStart>,
    pub(crate) segments: Vec<CleanedSegment>,
}

impl OpenPartition<'_> {
    /// Like [`OpenPartition::recover_unclean`], but a tiered partition is unavailable until the store has responded.
    pub(super) fn recover_unclean_tiered(
        &mut self,
        term: u64,
        (recoveries, rules): (&RemoteRecoveries, RemoteRules),
    ) -> Result<(), ReplicaError> {
        let mut all = recoveries.lock();
        let is_own =
            |it: &&mut RemoteRecovery| it.survivor.member == self.member && Arc::ptr_eq(&it.survivor.dir, &self.dir);
        if let Some(recovery) = all.get_mut(&self.id).filter(is_own) {
            let Some(Ok(resolution)) = recovery.outcome.take_if(|it| it.is_ok()) else {
                return Err(waiting_error(
                    recovery.outcome.as_ref().and_then(|it| it.as_ref().err()),
                ));
            };
            all.remove(&self.id);
            drop(all);
            return self.restart(resolution);
        }
        drop(all);
        let replica = self.open()?;
        let state = replica.leadership().remote().get();
        let is_tiered = (rules.is_enabled || state.is_some()) && !Bug::RemoteRecoveryKeepsPointer.is_planted();
        // A corrupt survivor comes here again after its repair.
        let Some(progress) = replica.reach().filter(|_| is_tiered) else {
            let replica = self.abort_open_transactions(replica)?;
            return self.recover_unclean_from(replica, term);
        };
        let survivor = SurvivingReplica {
            member: self.member,
            reader: replica.reader().clone(),
            dir: self.dir.clone(),
            state,
            term: term.max(progress.term + 1),
            is_table: rules.is_table,
        };
        // A task of an earlier recovery may still write to the install directory.
        let mut all = recoveries.lock();
        if all.get(&self.id).is_none_or(|it| !it.is_running()) {
            let recovery = RemoteRecovery {
                survivor: Arc::new(survivor),
                due_ms: Some(0),
                failures: 0,
                outcome: None,
            };
            all.insert(self.id, recovery);
        }
        Err(waiting_error(None))
    }

    fn restart(&mut self, RestartPlan { term, state, log }: RestartPlan) -> Result<(), ReplicaError> {
        // The log was already recovered in this run.
        self.stop = StopKind::Killed;
        match log {
            RestartLog::Own(markers) => {
                self.append_markers(&markers)?;
                let mut replica = self.abort_open_transactions(self.open()?)?;
                if let Some(state) = state.filter(|_| replica.damage().is_none()) {
                    replica.learn_remote_state(state)?;
                }
                self.recover_unclean_from(replica, term)
            }
            RestartLog::Prepared(log) => self.replace_log(term, state, log),
        }
    }

    fn replace_log(&mut self, term: u64, state: Option<RemoteState>, log: PreparedLog) -> Result<(), ReplicaError> {
        let alone = sole_voter(self.member);
        let members = state.map(|it| it.with_membership(&alone)).unwrap_or(alone);
        let manifest = Manifest::of_new_log(log.start..log.end, term, members, log.epochs);
        let known = GroupState {
            member: Some(self.member),
            ..self.state.clone()
        };
        self.write_journal(finish_install::journal_records(&known, &manifest, log.segments).collect())?;
        let dir = &self.files.dir;
        tracing::warn!(dir = %dir.display(), end = log.end, "unclean recovery: the partition restarts from the end of its remote log");
        // Keep the replaced log as a stray. If that fails, reopening the partition deletes it, which loses no committed
        // record that the store lacks.
        if let Err(error) = keep_as_stray(&*self.files.disk, dir, dir, self.id.topic_id) {
            tracing::warn!(dir = %dir.display(), %error, "cannot keep the replaced log");
        }
        Ok(())
    }
}

impl RemoteRecovery {
    pub(crate) fn is_running(&self) -> bool {
        self.due_ms.is_none() && !matches!(self.outcome, Some(Ok(_)))
    }
}

fn waiting_error(error: Option<&String>) -> ReplicaError {
    let cause = error.map_or(String::new(), |error| format!(": {error}"));
    ReplicaError::Unavailable(format!("its recovery waits for the remote store{cause}"))
}
