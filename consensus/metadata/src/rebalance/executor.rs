//! Runs a rebalance on the controller: plans, starts moves a few at a time, and finally elects the preferred leaders.

use storage::journal::GroupId;
use weir_balance::{BrokerState, Goal};

use super::brokers::Brokers;
use super::disks::Disks;
use super::moves::{self, Progress};
use super::planning::plan;
use super::queue::{ExecutorPass, MAX_MOVES_PER_PASS, Queue};
use super::state::cancel;
use super::{Facts, Job, JobState, UsageSource};
use crate::Decision;
use crate::image::Image;

/// While a job has moves left, disk usage is at most this old.
const DISK_USAGE_REFRESH_MS: u64 = 5_000;
/// A job gives up after this many plans were invalidated by concurrent changes.
const MAX_PLANS_PER_JOB: u32 = 10;
/// Smaller changes in a broker's replica or leader count do not justify an automatic job.
const MIN_IMBALANCE_COUNT: u64 = 2;

/// The controller's in-memory rebalancing state. Discard it if the controller epoch changes or one of its decisions was
/// not appended.
#[derive(Debug, Default)]
pub struct Executor {
    brokers: Brokers,
    /// When `brokers` last changed.
    stable_since_ms: u64,
    /// When the need for a job was last checked, or a job was last seen running.
    checked_ms: Option<u64>,
    wants_job: bool,
    disks: Disks,
    disks_ms: u64,
    queue: Queue,
    run: Option<PlanExecution>,
}

/// The execution state of the current plan.
#[derive(Debug)]
struct PlanExecution {
    job_id: i64,
    /// The number of plans for this job since the brokers last changed.
    plans: u32,
    /// Whether the plan had to leave out partitions because their earlier moves or reverts were still in progress.
    is_partial: bool,
    stuck: u64,
    awaited: Vec<i32>,
    last_progress_ms: u64,
    /// The lowest count so far of partitions not led by their preferred leader.
    min_imbalanced: usize,
    /// The index, among the partitions not led by their preferred leader, at which the next leadership transfers start.
    cursor: usize,
}

impl PlanExecution {
    /// An automatic job ends instead of waiting for a broker; the controller starts another when needed.
    fn is_waiting_for_brokers(&self, job: &Job) -> bool {
        !self.awaited.is_empty() && !job.automatic
    }
}

impl Executor {
    /// Does the slow work that is due, on the committed image: collects disk usage, and plans. Returns whether to call
    /// [`Executor::advance`].
    pub fn prepare(&mut self, image: &Image, facts: &Facts<'_>, source: UsageSource<'_>) -> bool {
        let job = Job::running(image);
        if job.is_none() && !facts.settings.is_continuous && !moves::has_moves(image) {
            *self = Executor::default();
            return false;
        }
        let brokers = Brokers::of(image, facts);
        if brokers != self.brokers {
            (self.brokers, self.stable_since_ms, self.run) = (brokers, facts.now_ms, None);
        }
        self.run
            .take_if(|run| job.as_ref().is_none_or(|job| job.id != run.job_id));
        match &job {
            Some(job) => self.refresh_plan(image, facts, source, job),
            None => self.check_imbalance(image, facts, source),
        }
        job.is_some() || self.wants_job || moves::has_moves(image)
    }

    /// Finds out, once per interval, whether continuous rebalancing needs a job.
    fn check_imbalance(&mut self, image: &Image, facts: &Facts<'_>, source: UsageSource<'_>) {
        let (settings, now_ms) = (facts.settings, facts.now_ms);
        let has_waited = |since_ms: u64| now_ms >= since_ms.saturating_add(settings.interval_ms);
        self.queue = Queue::default();
        if !settings.is_continuous || !has_waited(*self.checked_ms.get_or_insert(now_ms)) {
            return;
        }
        self.checked_ms = Some(now_ms);
        let goal = match has_waited(self.stable_since_ms) {
            true => automatic_goal(image),
            false => Goal::Evacuate,
        };
        let disks = Disks::collect(image, settings, source);
        let plan = plan(image, facts, &self.brokers, &disks, goal).plan;
        self.wants_job = plan.evacuates() || plan.is_significant(MIN_IMBALANCE_COUNT, 4 * settings.byte_tolerance);
    }

    fn refresh_plan(&mut self, image: &Image, facts: &Facts<'_>, source: UsageSource<'_>, job: &Job) {
        let now_ms = facts.now_ms;
        self.checked_ms = Some(now_ms);
        let is_due = now_ms >= self.disks_ms + DISK_USAGE_REFRESH_MS.min(facts.settings.interval_ms);
        let needs_plan = self.run.as_ref().is_none_or(|run| {
            let is_over = self.needs_another_plan(run) && !moves::has_moves(image);
            self.queue.is_empty() && is_due && (is_over || run.is_waiting_for_brokers(job))
        });
        if needs_plan || (is_due && !self.queue.is_empty()) {
            (self.disks, self.disks_ms) = (Disks::collect(image, facts.settings, source), now_ms);
        }
        if !needs_plan {
            return;
        }
        let goal = if job.automatic {
            automatic_goal(image)
        } else {
            Goal::Balance
        };
        let planned = plan(image, facts, &self.brokers, &self.disks, goal);
        let is_changing = |group: &GroupId| image.partition(*group).is_some_and(|it| it.is_changing());
        self.queue.replace(planned.steps);
        self.run = Some(PlanExecution {
            job_id: job.id,
            plans: self.run.as_ref().map_or(0, |run| run.plans) + u32::from(planned.awaited.is_empty()),
            is_partial: moves::has_moves(image) || planned.stuck.iter().any(is_changing),
            stuck: planned.stuck.len() as u64,
            awaited: planned.awaited,
            last_progress_ms: now_ms,
            min_imbalanced: usize::MAX,
            cursor: 0,
        });
    }

    /// Whether the job needs another plan after this one.
    fn needs_another_plan(&self, run: &PlanExecution) -> bool {
        (run.is_partial || self.queue.dropped > 0) && run.plans < MAX_PLANS_PER_JOB
    }

    /// Returns the next records, given an image of all appended records. The response lists leadership transfers as
    /// (partition, new leader).
    pub fn advance(&mut self, image: &Image, facts: &Facts<'_>) -> Decision<Vec<(GroupId, i32)>> {
        let wants_job = std::mem::take(&mut self.wants_job);
        let running = Job::running(image);
        if running.as_ref().is_some_and(|job| job.automatic) && !facts.settings.is_continuous {
            return Decision::new(cancel(image), Vec::new());
        }
        // A move to a dead broker cannot complete. If it cannot be reverted, the next plan gives it a new target.
        let reverts = moves::revert(image, |change| {
            change.added_replicas().any(|id| self.brokers.is_dead(id))
        });
        if !reverts.is_empty() {
            self.run = None;
            return Decision::new(reverts, Vec::new());
        }
        let mut job = match Job::of(image) {
            _ if wants_job && running.is_none() => Job::new(image, true),
            Some(job) => job,
            None => return Decision::without_records(Vec::new()),
        };
        let brokers = self.brokers.clone();
        let mut pass = ExecutorPass {
            image,
            facts,
            brokers: &brokers,
            records: Vec::new(),
            transfers: Vec::new(),
            moving: moves::load_all(image),
        };
        self.remove_finished_moves(&mut pass, &mut job);
        if job.is_running()
            && let Some(mut run) = self.run.take_if(|run| run.job_id == job.id)
        {
            self.advance_job(&mut pass, &mut job, &mut run);
            self.run = Some(run);
        }
        pass.records.extend(job.record(image));
        Decision::new(pass.records, pass.transfers)
    }

    /// Removes the moves that have ended from the controller state.
    fn remove_finished_moves(&mut self, pass: &mut ExecutorPass<'_>, job: &mut Job) {
        let ended = pass
            .moving
            .extract_if(.., |(.., progress)| *progress != Progress::Copying);
        for (group, change, progress) in ended {
            pass.records.push(moves::removal_record(group));
            if progress == Progress::Done {
                job.moved = job.moved.plus(change.amount_to_copy());
                pass.transfers.push((group, change.to.nodes[0]));
            } else {
                self.queue.dropped += 1;
            }
        }
    }

    fn advance_job(&mut self, pass: &mut ExecutorPass<'_>, job: &mut Job, run: &mut PlanExecution) {
        let now_ms = pass.facts.now_ms;
        let has_started = self.queue.start_ready_moves(pass, job, &mut self.disks);
        let moving = pass.moving.iter().map(|(_, change, _)| change.amount_to_copy());
        job.planned = moving.fold(job.moved.plus(self.queue.amount_to_copy()), |sum, it| sum.plus(it));
        job.waiting_for.clone_from(&run.awaited);
        let is_busy = has_started || !pass.moving.is_empty() || run.is_waiting_for_brokers(job);
        if is_busy || self.queue.is_throttled(now_ms) {
            run.last_progress_ms = now_ms;
        }
        if is_busy || (self.queue.is_empty() && self.needs_another_plan(run)) {
            return;
        }
        let left = match self.queue.is_empty() {
            true => elect_preferred_leaders(pass, run),
            false => self.queue.partitions(),
        };
        if left == 0 || now_ms >= run.last_progress_ms + pass.facts.settings.stall_ms {
            job.waiting_for.clear();
            job.unfinished = left + run.stuck + self.queue.dropped;
            job.state = match job.unfinished {
                0 => JobState::Done,
                _ => JobState::Incomplete,
            };
        }
    }
}

/// While an operator reassigns partitions, the controller only empties leaving brokers.
fn automatic_goal(image: &Image) -> Goal {
    let mut changing = image.groups().filter(|(_, partition)| partition.is_changing());
    let is_reassigned = changing.any(|(group, _)| !moves::is_moving(image, group));
    if is_reassigned { Goal::Evacuate } else { Goal::Balance }
}

/// Requests a batch of leadership transfers to preferred replicas. Returns how many partitions still need one.
fn elect_preferred_leaders(pass: &mut ExecutorPass<'_>, run: &mut PlanExecution) -> u64 {
    let mut imbalanced = Vec::new();
    for (group, partition) in pass.image.groups() {
        let can_lead = |id: &i32| !partition.is_changing() && pass.brokers.has_state(*id, BrokerState::Active);
        let Some(preferred) = partition.replicas.first().copied().filter(can_lead) else {
            continue;
        };
        let needs_transfer = match (pass.facts.leader_of)(group) {
            Some((leader, _)) => leader != preferred,
            None => !pass.brokers.any_down(&partition.replicas),
        };
        imbalanced.extend(needs_transfer.then_some((group, preferred)));
    }
    if imbalanced.len() < run.min_imbalanced {
        (run.min_imbalanced, run.last_progress_ms) = (imbalanced.len(), pass.facts.now_ms);
    }
    // Rotate, so that transfers that keep failing do not block the others.
    run.cursor = (run.cursor + MAX_MOVES_PER_PASS) % imbalanced.len().max(1);
    imbalanced.rotate_left(run.cursor);
    pass.transfers.extend(imbalanced.iter().take(MAX_MOVES_PER_PASS));
    imbalanced.len() as u64
}
