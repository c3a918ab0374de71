//! The sticky assignor: who is to hold which task.
//!
//! Members get the same number of active tasks, give or take one, and no more of them move than that needs. One that moves goes where
//! its state is, if there is room: to a member that has it as a standby, or to another thread of a process that has it. The others are
//! dealt out subtopology by subtopology, so that each is spread over the processes.
//!
//! A task with state gets its standbys in other processes, one in each, as far as there are any. They stay where they are unless that
//! member has more than its share of all tasks. Racks and tags are not looked at, as in Kafka 4.4.

use std::collections::{BTreeMap, BTreeSet};

use super::member::{Role, Task, Tasks};

/// Its name in settings and descriptions.
pub(super) const NAME: &str = "sticky";

/// The assignor's view of a member.
#[derive(Debug, Clone, Copy)]
pub(super) struct AssignorMember<'a> {
    pub(super) process_id: &'a str,
    /// Its last target, and as standbys the other tasks for which it has local state.
    pub(super) before: &'a Tasks,
}

/// The tasks of one subtopology.
#[derive(Debug, Clone, Copy)]
pub(super) struct Work {
    pub(super) tasks: i32,
    pub(super) has_state: bool,
}

/// The targets of these members, in their order.
pub(super) fn assign(seats: &[AssignorMember<'_>], work: &[Work], standby_replicas: usize) -> Vec<Tasks> {
    if seats.is_empty() {
        return Vec::new();
    }
    let of_subtopology =
        |(subtopology, work): (usize, &Work)| (0..work.tasks).map(move |partition| Task { subtopology, partition });
    let mut tasks: Vec<Task> = work.iter().enumerate().flat_map(of_subtopology).collect();
    // Who has to give some up keeps a mix of the subtopologies.
    tasks.sort_unstable_by_key(|task| (task.partition, task.subtopology));
    let mut table = Table::new(seats);
    table.deal_active(&tasks);
    let active = tasks.len();
    tasks.retain(|task| work[task.subtopology].has_state);
    let replicas = standby_replicas.min(table.processes.len() - 1);
    if replicas > 0 {
        let share = (active + tasks.len() * replicas).div_ceil(seats.len());
        table.deal_standbys(&tasks, replicas, share);
    }
    table.targets
}

/// Members and processes are numbers here.
struct Table {
    targets: Vec<Tasks>,
    process_of: Vec<usize>,
    processes: Vec<Process>,
    /// The processes, the next to get a task first.
    queue: BTreeSet<(Rank, usize)>,
    /// The members that had a task, the active one first.
    before: BTreeMap<Task, Vec<(Role, usize)>>,
    /// A task, and a process that has it.
    placed: BTreeSet<(Task, usize)>,
}

#[derive(Default)]
struct Process {
    /// Each with the number of its tasks, before it.
    members: BTreeSet<(usize, usize)>,
    tasks: usize,
}

/// The tasks of a process's idlest member, and those of a thousand average ones.
type Rank = (usize, usize);

impl Process {
    fn idlest(&self) -> usize {
        self.members.first().expect("a process is known by its members").1
    }

    fn rank(&self) -> Rank {
        let least = self.members.first().map_or(0, |(tasks, _)| *tasks);
        (least, self.tasks * 1000 / self.members.len())
    }
}

impl Table {
    fn new(seats: &[AssignorMember<'_>]) -> Self {
        let mut numbers = BTreeMap::new();
        let (mut processes, mut process_of) = (Vec::new(), Vec::new());
        let mut before: BTreeMap<Task, Vec<_>> = BTreeMap::new();
        for (member, seat) in seats.iter().enumerate() {
            let process = *numbers.entry(seat.process_id).or_insert_with(|| {
                processes.push(Process::default());
                processes.len() - 1
            });
            processes[process].members.insert((0, member));
            process_of.push(process);
            for &(role, task) in seat.before {
                before.entry(task).or_default().push((role, member));
            }
        }
        before.values_mut().for_each(|members| members.sort_unstable());
        Self {
            targets: vec![Tasks::new(); seats.len()],
            queue: processes.iter().map(Process::rank).zip(0..).collect(),
            process_of,
            processes,
            before,
            placed: BTreeSet::new(),
        }
    }

    fn deal_active(&mut self, tasks: &[Task]) {
        let (share, mut spare) = (tasks.len() / self.targets.len(), tasks.len() % self.targets.len());
        let mut left = tasks.to_vec();
        let choices: [fn(&Self, Task) -> Option<usize>; 3] = [
            |table, task| table.had(task, Role::Active).next(),
            |table, task| table.idlest_of(table.had(task, Role::Standby)),
            |table, task| table.idlest_of(table.had_in_any_role(task).map(|it| table.idlest_beside(it))),
        ];
        for choose in choices {
            left.retain(|&task| {
                let has_room = |member: &usize| self.load(*member) < share + usize::from(spare > 0);
                let Some(member) = choose(self, task).filter(has_room) else {
                    return true;
                };
                spare -= usize::from(self.load(member) == share);
                self.give(member, Role::Active, task);
                false
            });
        }
        left.sort_unstable();
        for task in left {
            let member = self.idlest_without(task).expect("nobody has the task yet");
            self.give(member, Role::Active, task);
        }
    }

    fn deal_standbys(&mut self, tasks: &[Task], replicas: usize, share: usize) {
        let mut left = Vec::new();
        for &task in tasks {
            for _ in 0..replicas {
                match self.keeper(task).filter(|member| self.load(*member) < share) {
                    Some(member) => self.give(member, Role::Standby, task),
                    None => left.push(task),
                }
            }
        }
        left.sort_unstable();
        for task in left {
            let idlest = self
                .idlest_without(task)
                .expect("there are more processes than replicas");
            let keeper = self
                .keeper(task)
                .filter(|member| self.load(*member) <= self.load(idlest));
            self.give(keeper.unwrap_or(idlest), Role::Standby, task);
        }
    }

    fn give(&mut self, member: usize, role: Role, task: Task) {
        let (number, load) = (self.process_of[member], self.load(member));
        let process = &mut self.processes[number];
        self.queue.remove(&(process.rank(), number));
        process.members.remove(&(load, member));
        process.members.insert((load + 1, member));
        process.tasks += 1;
        self.queue.insert((process.rank(), number));
        self.targets[member].insert((role, task));
        let is_new = self.placed.insert((task, number));
        assert!(is_new, "a process gets a task once");
    }

    fn load(&self, member: usize) -> usize {
        self.targets[member].len()
    }

    fn had(&self, task: Task, role: Role) -> impl Iterator<Item = usize> {
        let before = self.before.get(&task).into_iter().flatten();
        before.filter(move |it| it.0 == role).map(|it| it.1)
    }

    fn had_in_any_role(&self, task: Task) -> impl Iterator<Item = usize> {
        self.before.get(&task).into_iter().flatten().map(|it| it.1)
    }

    /// A member that had a task, in a process that has not got it now.
    fn keeper(&self, task: Task) -> Option<usize> {
        let had = self.had_in_any_role(task);
        self.idlest_of(had.filter(|&member| !self.placed.contains(&(task, self.process_of[member]))))
    }

    fn idlest_of(&self, members: impl Iterator<Item = usize>) -> Option<usize> {
        members.min_by_key(|&member| self.load(member))
    }

    fn idlest_beside(&self, member: usize) -> usize {
        self.processes[self.process_of[member]].idlest()
    }

    /// Of the members whose processes have not got this task.
    fn idlest_without(&self, task: Task) -> Option<usize> {
        let mut processes = self.queue.iter().map(|(_, process)| *process);
        let process = processes.find(|&process| !self.placed.contains(&(task, process)))?;
        Some(self.processes[process].idlest())
    }
}
