//! Chooses a partition's log directory: the one in the journal or, for a new partition, the one with the most space for it.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use storage::journal::{GroupId, GroupState};

use crate::maintenance::DiskSpaces;
use crate::metadata::image::Image;
use crate::store::dirs::{Dirs, LogDir};
use crate::store::partition::Topics;

/// Where replicas are wanted that this node is about to get: places among its directories.
pub(crate) type Preferred = Mutex<BTreeMap<GroupId, usize>>;

/// What is known of a directory that may get a partition.
#[derive(Debug, Clone, Copy)]
struct Site {
    is_answering: bool,
    is_cordoned: bool,
    /// Bytes beside the reserve.
    free: u64,
    partitions: u64,
}

/// The place of the directory in which each partition has most room, the new one counted. Equal ones take turns, and one with twice the
/// room gets twice as many. Internal topics stay with the journal: no other disk takes groups and transactions along when it fails.
fn choose(sites: &[Site], is_internal: bool) -> usize {
    let rank = |(place, site): &(usize, &Site)| {
        let share = site.free / (site.partitions + 1);
        (site.is_answering, !site.is_cordoned, is_internal && *place == 0, share)
    };
    // Of equals the first.
    let best = sites.iter().enumerate().rev().max_by_key(rank);
    best.map_or(0, |(place, _)| place)
}

/// Places the partitions that are opened together.
pub(crate) struct Placer<'a> {
    pub(crate) dirs: &'a Dirs,
    pub(crate) space: &'a DiskSpaces,
    pub(crate) preferred: &'a Preferred,
    pub(crate) open: &'a Topics,
    pub(crate) image: &'a Image,
    pub(crate) node_id: i32,
    /// Found out when the first new one comes.
    pub(crate) sites: Sites,
}

/// By the places of their directories.
#[derive(Default)]
pub(crate) struct Sites {
    all: Vec<Site>,
    /// Partitions that were not open before, and have a directory already.
    returned: BTreeMap<usize, u64>,
}

impl Placer<'_> {
    /// The directory of a partition of which the journal knows this.
    pub(crate) fn dir_of(&mut self, topic: &str, group: GroupId, state: &GroupState) -> Arc<LogDir> {
        let (home, first) = (self.dirs.by_id(state.home.dir), self.dirs.first());
        if !self.dirs.are_several() {
            return home.clone();
        }
        let is_internal = topic.starts_with("__");
        let stays = match home.is_first() {
            // Records that somebody has put back, or what a start before has begun.
            true => !state.is_blank() || first.disk.list(&first.of_partition(topic, group)).is_ok(),
            false => !state.is_blank() || !home.is_offline(),
        };
        if stays {
            *self.sites.returned.entry(home.place).or_default() += u64::from(!is_internal);
            return home.clone();
        }
        self.count();
        let sites = &mut self.sites.all;
        let wanted = self.preferred.lock().remove(&group);
        let wanted = wanted.filter(|&place| sites[place].is_answering && !sites[place].is_cordoned);
        let place = wanted.unwrap_or_else(|| choose(sites, is_internal));
        sites[place].partitions += u64::from(!is_internal);
        self.dirs.all()[place].clone()
    }

    fn count(&mut self) {
        let Sites { all, returned } = &mut self.sites;
        if all.is_empty() {
            let (_, reserve) = self.space.first().left_and_reserve();
            all.extend(self.dirs.all().iter().map(|dir| Site {
                is_answering: !dir.is_offline() && !dir.is_stalled(),
                is_cordoned: self.dirs.is_cordoned(dir, self.image, self.node_id),
                free: dir.free_and_total().map_or(0, |(free, _)| free.saturating_sub(reserve)),
                partitions: 0,
            }));
            // The many small partitions of internal topics would keep all others from the first directory.
            for partition in self.open.partitions().filter(|it| !it.topic.starts_with("__")) {
                all[partition.dir().place].partitions += 1;
            }
        }
        for (place, count) in std::mem::take(returned) {
            all[place].partitions += count;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sites(free: &[u64]) -> Vec<Site> {
        let site = |&free| Site {
            is_answering: true,
            is_cordoned: false,
            free,
            partitions: 0,
        };
        free.iter().map(site).collect()
    }

    fn spread(mut sites: Vec<Site>, count: usize, is_internal: bool) -> Vec<u64> {
        for _ in 0..count {
            let place = choose(&sites, is_internal);
            sites[place].partitions += 1;
        }
        sites.iter().map(|site| site.partitions).collect()
    }

    #[test]
    fn directories_get_partitions_by_their_room() {
        assert_eq!(spread(sites(&[900, 899, 901]), 6, false), [2, 2, 2]);
        assert_eq!(spread(sites(&[1_000, 2_000, 10]), 30, false), [10, 20, 0]);
        assert_eq!(spread(sites(&[1_000, 2_000]), 5, true), [5, 0]);
    }

    #[test]
    fn one_that_is_cordoned_gets_only_what_no_other_can_take() {
        let mut two = sites(&[9_000, 10]);
        two[0].is_cordoned = true;
        assert_eq!(spread(two.clone(), 3, true), [0, 3]);
        two[1].is_answering = false;
        assert_eq!(spread(two, 3, false), [3, 0]);
    }
}
