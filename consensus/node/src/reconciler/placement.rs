//! Chooses a partition's log directory: the one in the journal or, for a new partition, the one with the most space for it.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use storage::journal::{GroupId, GroupState};

use crate::maintenance::DiskSpaces;
use crate::metadata::image::Image;
use crate::store::dirs::{Dirs, LogDir};
use crate::store::partition::Topics;

/// The requested log directory index for replicas that this node does not host yet.
pub(crate) type PreferredDirs = Mutex<BTreeMap<GroupId, usize>>;

/// A candidate directory for a new partition.
#[derive(Debug, Clone, Copy)]
struct DirLoad {
    is_responsive: bool,
    is_cordoned: bool,
    /// Free bytes above the reserve.
    free: u64,
    partitions: u64,
}

/// Returns the index of the directory with the most free space per partition, counting the new one. So partitions are
/// spread in proportion to free space. Internal topics stay with the journal, so that a secondary disk's failure does
/// not affect groups and transactions.
fn choose_log_dir(loads: &[DirLoad], is_internal: bool) -> usize {
    let rank = |(index, load): &(usize, &DirLoad)| {
        let share = load.free / (load.partitions + 1);
        (load.is_responsive, !load.is_cordoned, is_internal && *index == 0, share)
    };
    // On a tie, choose the first.
    let best = loads.iter().enumerate().rev().max_by_key(rank);
    best.map_or(0, |(index, _)| index)
}

/// Places the partitions that are opened together.
pub(crate) struct PartitionPlacer<'a> {
    pub(crate) dirs: &'a Dirs,
    pub(crate) space: &'a DiskSpaces,
    pub(crate) preferred: &'a PreferredDirs,
    pub(crate) open: &'a Topics,
    pub(crate) image: &'a Image,
    pub(crate) node_id: i32,
    /// Computed lazily, for the first new partition.
    pub(crate) loads: DirLoads,
}

/// Indexed like the log directories.
#[derive(Default)]
pub(crate) struct DirLoads {
    all: Vec<DirLoad>,
    /// Per directory, the partitions being opened that were already assigned to it.
    existing: BTreeMap<usize, u64>,
}

impl PartitionPlacer<'_> {
    /// Returns a partition's log directory, given its state in the journal.
    pub(crate) fn dir_of(&mut self, topic: &str, group: GroupId, state: &GroupState) -> Arc<LogDir> {
        let (home, first) = (self.dirs.by_id(state.home.dir), self.dirs.first());
        if !self.dirs.has_multiple() {
            return home.clone();
        }
        let is_internal = topic.starts_with("__");
        let stays = match home.is_first() {
            // An existing directory was restored manually, or created by an earlier startup.
            true => !state.is_blank() || first.disk.list(&first.partition_path(topic, group)).is_ok(),
            false => !state.is_blank() || !home.is_offline(),
        };
        if stays {
            *self.loads.existing.entry(home.index).or_default() += u64::from(!is_internal);
            return home.clone();
        }
        self.update_loads();
        let loads = &mut self.loads.all;
        let wanted = self.preferred.lock().remove(&group);
        let wanted = wanted.filter(|&index| loads[index].is_responsive && !loads[index].is_cordoned);
        let index = wanted.unwrap_or_else(|| choose_log_dir(loads, is_internal));
        loads[index].partitions += u64::from(!is_internal);
        self.dirs.all()[index].clone()
    }

    fn update_loads(&mut self) {
        let DirLoads { all, existing } = &mut self.loads;
        if all.is_empty() {
            let (_, reserve) = self.space.first().free_and_reserve();
            all.extend(self.dirs.all().iter().map(|dir| DirLoad {
                is_responsive: !dir.is_offline() && !dir.is_stalled(),
                is_cordoned: self.dirs.is_cordoned(dir, self.image, self.node_id),
                free: dir.free_and_total().map_or(0, |(free, _)| free.saturating_sub(reserve)),
                partitions: 0,
            }));
            // Do not count internal topics: their many small partitions would keep all others out of the first
            // directory.
            for partition in self.open.partitions().filter(|it| !it.topic.starts_with("__")) {
                all[partition.dir().index].partitions += 1;
            }
        }
        for (index, count) in std::mem::take(existing) {
            all[index].partitions += count;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn loads(free: &[u64]) -> Vec<DirLoad> {
        let load = |&free| DirLoad {
            is_responsive: true,
            is_cordoned: false,
            free,
            partitions: 0,
        };
        free.iter().map(load).collect()
    }

    fn spread(mut loads: Vec<DirLoad>, count: usize, is_internal: bool) -> Vec<u64> {
        for _ in 0..count {
            let index = choose_log_dir(&loads, is_internal);
            loads[index].partitions += 1;
        }
        loads.iter().map(|load| load.partitions).collect()
    }

    #[test]
    fn spreads_partitions_in_proportion_to_free_space() {
        assert_eq!(spread(loads(&[900, 899, 901]), 6, false), [2, 2, 2]);
        assert_eq!(spread(loads(&[1_000, 2_000, 10]), 30, false), [10, 20, 0]);
        assert_eq!(spread(loads(&[1_000, 2_000]), 5, true), [5, 0]);
    }

    #[test]
    fn cordoned_directory_is_used_only_as_last_resort() {
        let mut two = loads(&[9_000, 10]);
        two[0].is_cordoned = true;
        assert_eq!(spread(two.clone(), 3, true), [0, 3]);
        two[1].is_responsive = false;
        assert_eq!(spread(two, 3, false), [3, 0]);
    }
}
