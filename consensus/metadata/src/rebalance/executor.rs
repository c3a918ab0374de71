//! Runs a rebalance on the controller: plans, starts moves a few at a time, and finally elects the preferred leaders.

use storage::journal::GroupId;
use weir_balance::{BrokerState, Goal};

use super::brokers::Brokers;
use super::disks::Disks;
use super::moves::{self, Progress};
use super::planning::plan;
use super::queue::{MAX_PER_PASS, Pass, Queue};
use super::state::cancel;
use super::{Facts, Job, JobState, Settings, UsageSource};
use crate::Decision;
use crate::features::has_level_2;
use crate::image::Image;

/// While a job has moves left, disk usage is at most this old.
const REFRESH_MS: u64 = 5_000;
/// A job ends after this many plans that other changes have outdated.
const MAX_PLANS: u32 = 10;
/// The controller starts no job to change a broker by fewer replicas or leaders.
const MIN_COUNT: u64 = 2;

/// The controller's memory of a rebalance. It is valid for one controller epoch, and only if all its decisions were appended:
/// otherwise start with a new one.
#[derive(Debug, Default)]
pub struct Executor {
    brokers: Brokers,
    /// Since when `brokers` is unchanged.
    stable_since_ms: u64,
    /// When the need for a job was last checked, or a job was last seen running.
    checked_ms: Option<u64>,
    wants_job: bool,
    disks: Disks,
    disks_ms: u64,
    queue: Queue,
    run: Option<Run>,
}

/// What belongs to the current plan.
#[derive(Debug)]
struct Run {
    job_id: i64,
    /// The job's plans since the brokers last changed.
    plans: u32,
    /// Whether earlier moves or reverts were in progress, whose partitions the plan had to leave out.
    is_partial: bool,
    stuck: u64,
    awaited: Vec<i32>,
    progress_ms: u64,
    /// The fewest partitions so far that were not led by their preferred leader.
    misled: usize,
    /// Where in their list the next transfers begin.
    cursor: usize,
}

impl Run {
    /// The controller's own job ends instead of waiting for a broker. It starts another when there is something to do.
    fn is_waiting(&self, job: &Job) -> bool {
        !self.awaited.is_empty() && !job.automatic
    }
}

impl Executor {
    /// Does the slow work that is due, on the committed image: collects disk usage, and plans. Returns whether to call
    /// [`Executor::advance`].
    pub fn prepare(&mut self, image: &Image, facts: &Facts<'_>, source: UsageSource<'_>) -> bool {
        let job = Job::running(image);
        if !has_level_2(image) || (job.is_none() && !facts.settings.is_continuous && !moves::any(image)) {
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
            Some(job) => self.keep_planned(image, facts, source, job),
            None => self.check(image, facts, source),
        }
        job.is_some() || self.wants_job || moves::any(image)
    }

    /// Finds out, once per interval, whether continuous rebalancing needs a job.
    fn check(&mut self, image: &Image, facts: &Facts<'_>, source: UsageSource<'_>) {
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
        self.wants_job = plan.evacuates() || plan.is_significant(MIN_COUNT, 4 * settings.byte_tolerance);
    }

    fn keep_planned(&mut self, image: &Image, facts: &Facts<'_>, source: UsageSource<'_>, job: &Job) {
        let now_ms = facts.now_ms;
        self.checked_ms = Some(now_ms);
        let is_due = now_ms >= self.disks_ms + refresh_ms(facts.settings);
        let needs_plan = self.run.as_ref().is_none_or(|run| {
            let is_over = self.is_outdated(run) && !moves::any(image);
            self.queue.is_empty() && is_due && (is_over || run.is_waiting(job))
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
        self.run = Some(Run {
            job_id: job.id,
            plans: self.run.as_ref().map_or(0, |run| run.plans) + u32::from(planned.awaited.is_empty()),
            is_partial: moves::any(image) || planned.stuck.iter().any(is_changing),
            stuck: planned.stuck.len() as u64,
            awaited: planned.awaited,
            progress_ms: now_ms,
            misled: usize::MAX,
            cursor: 0,
        });
    }

    /// Whether another plan is to follow this one.
    fn is_outdated(&self, run: &Run) -> bool {
        (run.is_partial || self.queue.dropped > 0) && run.plans < MAX_PLANS
    }

    /// Decides the next records, on the image with everything that was appended. The response lists the partitions whose leader
    /// is to hand over, each with the new leader.
    pub fn advance(&mut self, image: &Image, facts: &Facts<'_>) -> Decision<Vec<(GroupId, i32)>> {
        let wants_job = std::mem::take(&mut self.wants_job);
        let running = Job::running(image);
        if running.as_ref().is_some_and(|job| job.automatic) && !facts.settings.is_continuous {
            return Decision::new(cancel(image), Vec::new());
        }
        // A move to a dead broker cannot end. One that cannot be reverted gets a new target from the next plan.
        let reverts = moves::revert(image, |change| change.added().any(|id| self.brokers.is_dead(id)));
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
        let mut pass = Pass {
            image,
            facts,
            brokers: &brokers,
            records: Vec::new(),
            transfers: Vec::new(),
            moving: moves::all(image),
        };
        self.retire(&mut pass, &mut job);
        if job.is_running()
            && let Some(mut run) = self.run.take_if(|run| run.job_id == job.id)
        {
            self.drive(&mut pass, &mut job, &mut run);
            self.run = Some(run);
        }
        pass.records.extend(job.record(image));
        Decision::new(pass.records, pass.transfers)
    }

    /// Removes the moves that have ended from the controller state.
    fn retire(&mut self, pass: &mut Pass<'_>, job: &mut Job) {
        let ended = pass
            .moving
            .extract_if(.., |(.., progress)| *progress != Progress::Copying);
        for (group, change, progress) in ended {
            pass.records.push(moves::removal(group));
            if progress == Progress::Done {
                job.moved = job.moved.plus(change.amount());
                pass.transfers.push((group, change.to.nodes[0]));
            } else {
                self.queue.dropped += 1;
            }
        }
    }

    fn drive(&mut self, pass: &mut Pass<'_>, job: &mut Job, run: &mut Run) {
        let now_ms = pass.facts.now_ms;
        let has_started = self.queue.start(pass, job, &mut self.disks);
        let moving = pass.moving.iter().map(|(_, change, _)| change.amount());
        job.planned = moving.fold(job.moved.plus(self.queue.amount()), |sum, it| sum.plus(it));
        job.waiting_for.clone_from(&run.awaited);
        let is_busy = has_started || !pass.moving.is_empty() || run.is_waiting(job);
        if is_busy || self.queue.is_throttled(now_ms) {
            run.progress_ms = now_ms;
        }
        if is_busy || (self.queue.is_empty() && self.is_outdated(run)) {
            return;
        }
        let left = match self.queue.is_empty() {
            true => elect(pass, run),
            false => self.queue.partitions(),
        };
        if left == 0 || now_ms >= run.progress_ms + pass.facts.settings.stall_ms {
            job.waiting_for.clear();
            job.unfinished = left + run.stuck + self.queue.dropped;
            job.state = match job.unfinished {
                0 => JobState::Done,
                _ => JobState::Incomplete,
            };
        }
    }
}

fn refresh_ms(settings: &Settings) -> u64 {
    REFRESH_MS.min(settings.interval_ms)
}

/// While an operator reassigns partitions, the controller only empties leaving brokers.
fn automatic_goal(image: &Image) -> Goal {
    let is_reassigned = image.topics().any(|topic| {
        let mut partitions = topic.partitions.iter().zip(0..);
        partitions.any(|(it, index)| it.is_changing() && !moves::is_moving(image, GroupId::new(topic.id, index)))
    });
    if is_reassigned { Goal::Evacuate } else { Goal::Balance }
}

/// Asks some leaders to hand over to the preferred replica. Returns how many partitions are still waiting for that.
fn elect(pass: &mut Pass<'_>, run: &mut Run) -> u64 {
    let mut misled = Vec::new();
    for topic in pass.image.topics() {
        for (partition, index) in topic.partitions.iter().zip(0..) {
            let group = GroupId::new(topic.id, index);
            let can_lead = |id: &i32| !partition.is_changing() && pass.brokers.is(*id, BrokerState::Active);
            let Some(preferred) = partition.replicas.first().copied().filter(can_lead) else {
                continue;
            };
            let is_misled = match (pass.facts.leader_of)(group) {
                Some((leader, _)) => leader != preferred,
                None => !pass.brokers.any_down(&partition.replicas),
            };
            misled.extend(is_misled.then_some((group, preferred)));
        }
    }
    if misled.len() < run.misled {
        (run.misled, run.progress_ms) = (misled.len(), pass.facts.now_ms);
    }
    // In rotation, so that transfers that keep failing do not hold up the others.
    run.cursor = (run.cursor + MAX_PER_PASS) % misled.len().max(1);
    misled.rotate_left(run.cursor);
    pass.transfers.extend(misled.iter().take(MAX_PER_PASS));
    misled.len() as u64
}
