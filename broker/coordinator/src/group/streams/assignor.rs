//! The sticky task assignor.
//!
//! Active task counts differ by at most one, with as few moves as possible. If quotas allow, a task moves to where its
//! state is: a member with a standby, or another thread of a process that has the task. The remaining tasks are
//! assigned one subtopology at a time, so that each is spread over the processes.
//!
//! A stateful task's standbys go to other processes, at most one per process. A standby stays on its member unless that
//! member exceeds its quota of all tasks. Racks and tags are ignored, as in Kafka 4.4.

use std::collections::{BTreeMap, BTreeSet};

use super::member::{Role, Task, Tasks};

/// The assignor's name in settings and describe responses.
pub(super) const NAME: &str = "sticky";

/// The assignor's view of a member.
#[derive(Debug, Clone, Copy)]
pub(super) struct AssignorMember<'a> {
    pub(super) process_id: &'a str,
    /// The member's previous target, plus as standbys the other tasks for which it has local state.
    pub(super) previous: &'a Tasks,
}

/// The tasks of one subtopology.
#[derive(Debug, Clone, Copy)]
pub(super) struct SubtopologySpec {
    pub(super) tasks: i32,
    pub(super) has_state: bool,
}

/// Returns the target assignment of each member, in input order.
pub(super) fn assign(specs: &[AssignorMember<'_>], work: &[SubtopologySpec], standby_replicas: usize) -> Vec<Tasks> {
    if specs.is_empty() {
        return Vec::new();
    }
    let of_subtopology = |(subtopology, work): (usize, &SubtopologySpec)| {
        (0..work.tasks).map(move |partition| Task { subtopology, partition })
    };
    let mut tasks: Vec<Task> = work.iter().enumerate().flat_map(of_subtopology).collect();
    // Interleave the subtopologies, so that a member that loses tasks keeps a mix of them.
    tasks.sort_unstable_by_key(|task| (task.partition, task.subtopology));
    let mut state = Assigner::new(specs);
    state.assign_active(&tasks);
    let active = tasks.len();
    tasks.retain(|task| work[task.subtopology].has_state);
    let replicas = standby_replicas.min(state.processes.len() - 1);
    if replicas > 0 {
        let quota = (active + tasks.len() * replicas).div_ceil(specs.len());
        state.assign_standbys(&tasks, replicas, quota);
    }
    state.targets
}

/// The assignment being built. Members and processes are identified by index.
struct Assigner {
    targets: Vec<Tasks>,
    process_of: Vec<usize>,
    processes: Vec<Process>,
    /// The processes, least loaded first.
    queue: BTreeSet<(ProcessLoad, usize)>,
    /// The previous owners of each task, the active one first.
    previous: BTreeMap<Task, Vec<(Role, usize)>>,
    /// The (task, process) pairs assigned so far.
    placed: BTreeSet<(Task, usize)>,
}

#[derive(Default)]
struct Process {
    /// (task count, member index) pairs, least loaded first.
    members: BTreeSet<(usize, usize)>,
    tasks: usize,
}

/// Orders processes by load: (task count of the least loaded member, 1000 × average task count per member).
type ProcessLoad = (usize, usize);

impl Process {
    fn least_loaded_member(&self) -> usize {
        self.members.first().expect("a process has a member").1
    }

    fn load_rank(&self) -> ProcessLoad {
        let min = self.members.first().map_or(0, |(tasks, _)| *tasks);
        (min, self.tasks * 1000 / self.members.len())
    }
}

impl Assigner {
    fn new(specs: &[AssignorMember<'_>]) -> Self {
        let mut numbers = BTreeMap::new();
        let (mut processes, mut process_of) = (Vec::new(), Vec::new());
        let mut previous: BTreeMap<Task, Vec<_>> = BTreeMap::new();
        for (member, spec) in specs.iter().enumerate() {
            let process = *numbers.entry(spec.process_id).or_insert_with(|| {
                processes.push(Process::default());
                processes.len() - 1
            });
            processes[process].members.insert((0, member));
            process_of.push(process);
            for &(role, task) in spec.previous {
                previous.entry(task).or_default().push((role, member));
            }
        }
        previous.values_mut().for_each(|members| members.sort_unstable());
        Self {
            targets: vec![Tasks::new(); specs.len()],
            queue: processes.iter().map(Process::load_rank).zip(0..).collect(),
            process_of,
            processes,
            previous,
            placed: BTreeSet::new(),
        }
    }

    fn assign_active(&mut self, tasks: &[Task]) {
        let (quota, mut extras) = (tasks.len() / self.targets.len(), tasks.len() % self.targets.len());
        let mut unassigned = tasks.to_vec();
        let choices: [fn(&Self, Task) -> Option<usize>; 3] = [
            |state, task| state.previous_owners(task, Role::Active).next(),
            |state, task| state.least_loaded_of(state.previous_owners(task, Role::Standby)),
            |state, task| {
                state.least_loaded_of(
                    state
                        .all_previous_owners(task)
                        .map(|it| state.least_loaded_in_same_process(it)),
                )
            },
        ];
        for choose in choices {
            unassigned.retain(|&task| {
                let below_quota = |member: &usize| self.task_count(*member) < quota + usize::from(extras > 0);
                let Some(member) = choose(self, task).filter(below_quota) else {
                    return true;
                };
                extras -= usize::from(self.task_count(member) == quota);
                self.assign_task(member, Role::Active, task);
                false
            });
        }
        unassigned.sort_unstable();
        for task in unassigned {
            let member = self.least_loaded_without_task(task).expect("the task is unassigned");
            self.assign_task(member, Role::Active, task);
        }
    }

    fn assign_standbys(&mut self, tasks: &[Task], replicas: usize, quota: usize) {
        let mut unassigned = Vec::new();
        for &task in tasks {
            for _ in 0..replicas {
                match self
                    .sticky_candidate(task)
                    .filter(|member| self.task_count(*member) < quota)
                {
                    Some(member) => self.assign_task(member, Role::Standby, task),
                    None => unassigned.push(task),
                }
            }
        }
        unassigned.sort_unstable();
        for task in unassigned {
            let least_loaded = self
                .least_loaded_without_task(task)
                .expect("there are more processes than replicas");
            let sticky = self
                .sticky_candidate(task)
                .filter(|member| self.task_count(*member) <= self.task_count(least_loaded));
            self.assign_task(sticky.unwrap_or(least_loaded), Role::Standby, task);
        }
    }

    fn assign_task(&mut self, member: usize, role: Role, task: Task) {
        let (number, load) = (self.process_of[member], self.task_count(member));
        let process = &mut self.processes[number];
        self.queue.remove(&(process.load_rank(), number));
        process.members.remove(&(load, member));
        process.members.insert((load + 1, member));
        process.tasks += 1;
        self.queue.insert((process.load_rank(), number));
        self.targets[member].insert((role, task));
        let is_new = self.placed.insert((task, number));
        assert!(is_new, "a process gets a task once");
    }

    fn task_count(&self, member: usize) -> usize {
        self.targets[member].len()
    }

    fn previous_owners(&self, task: Task, role: Role) -> impl Iterator<Item = usize> {
        let previous = self.previous.get(&task).into_iter().flatten();
        previous.filter(move |it| it.0 == role).map(|it| it.1)
    }

    fn all_previous_owners(&self, task: Task) -> impl Iterator<Item = usize> {
        self.previous.get(&task).into_iter().flatten().map(|it| it.1)
    }

    /// Returns the least loaded previous owner of a task whose process is not assigned the task yet.
    fn sticky_candidate(&self, task: Task) -> Option<usize> {
        let owners = self.all_previous_owners(task);
        self.least_loaded_of(owners.filter(|&member| !self.placed.contains(&(task, self.process_of[member]))))
    }

    fn least_loaded_of(&self, members: impl Iterator<Item = usize>) -> Option<usize> {
        members.min_by_key(|&member| self.task_count(member))
    }

    fn least_loaded_in_same_process(&self, member: usize) -> usize {
        self.processes[self.process_of[member]].least_loaded_member()
    }

    /// Returns the least loaded member among the processes that do not have the task.
    fn least_loaded_without_task(&self, task: Task) -> Option<usize> {
        let mut processes = self.queue.iter().map(|(_, process)| *process);
        let process = processes.find(|&process| !self.placed.contains(&(task, process)))?;
        Some(self.processes[process].least_loaded_member())
    }
}
