//! Which brokers hold a partition: placed here, or given by the user and checked.

use std::collections::BTreeMap;

use storage::journal::GroupId;
use uuid::Uuid;

use super::{Refusal, RefusalKind};
use crate::image::{Image, Partition};
use crate::topic_name::INTERNAL_TOPICS;

/// Places `count` partitions after the first `first` ones, in turns: each partition's preferred leader is the running broker after
/// the one before it, its other replicas are brokers that follow. As in Kafka no rack gets a second replica before each has one,
/// and a broker that is away, or cordoned, gets one only where there are too few others. `start` spreads topics: it is where the first partition
/// begins.
pub fn place(
    image: &Image,
    start: usize,
    first: usize,
    count: usize,
    replication_factor: i16,
) -> Result<Vec<Partition>, Refusal> {
    let refused = |why: String| {
        let message = format!("A replication factor of {replication_factor} cannot be reached: {why}");
        Err(Refusal::new(RefusalKind::ReplicationFactor, message))
    };
    let Some(replicas) = usize::try_from(replication_factor)
        .ok()
        .filter(|replicas| *replicas > 0)
    else {
        return refused("a partition needs at least one replica.".into());
    };
    let sites = sites(image);
    let running: Vec<usize> = (0..sites.len()).filter(|place| sites[*place].is_running).collect();
    if replicas > sites.len() {
        return refused(format!("only {} broker(s) are registered.", sites.len()));
    }
    // A majority of them has to found it.
    if 2 * running.len() <= replicas {
        return refused(format!("only {} broker(s) are registered and running.", running.len()));
    }
    let mut leaders: Vec<usize> = running.iter().copied().filter(|it| !sites[*it].is_cordoned).collect();
    if leaders.is_empty() {
        leaders = running;
    }
    let partitions = (first..first + count).map(|index| {
        let leader = leaders[(start % leaders.len() + index) % leaders.len()];
        let nodes = replicas_from(&sites, leader, replicas);
        let is_running = |id: &i32| sites.iter().any(|site| site.id == *id && site.is_running);
        let isr: Vec<i32> = nodes.iter().copied().filter(is_running).collect();
        Partition::created(&nodes, &isr)
    });
    Ok(partitions.collect())
}

/// A broker that can get replicas.
pub(super) struct Site<'i> {
    pub(super) id: i32,
    pub(super) rack: Option<&'i str>,
    pub(super) is_running: bool,
    pub(super) is_cordoned: bool,
}

/// The registered brokers, such that neighbours are in different racks as far as possible.
pub(super) fn sites(image: &Image) -> Vec<Site<'_>> {
    let mut racks: BTreeMap<Option<&str>, Vec<Site<'_>>> = BTreeMap::new();
    for broker in image.replica_hosts().filter(|broker| broker.has_registered()) {
        let rack = broker.rack.as_deref();
        racks.entry(rack).or_default().push(Site {
            id: broker.id,
            rack,
            is_running: !broker.fenced,
            is_cordoned: image.is_cordoned(broker.id),
        });
    }
    let mut racks: Vec<_> = racks.into_values().map(Vec::into_iter).collect();
    let mut sites = Vec::new();
    loop {
        let before = sites.len();
        sites.extend(racks.iter_mut().filter_map(Iterator::next));
        if sites.len() == before {
            return sites;
        }
    }
}

/// The preferred leader, and the brokers that follow it: first those that run, of these first those that are not cordoned, then those
/// of racks that have fewer.
fn replicas_from(sites: &[Site<'_>], leader: usize, count: usize) -> Vec<i32> {
    let mut chosen = vec![leader];
    while chosen.len() < count {
        let in_rack = |rack| chosen.iter().filter(|place| sites[**place].rack == rack).count();
        let behind = (1..sites.len()).map(|distance| (leader + distance) % sites.len());
        let free = behind.filter(|place| !chosen.contains(place));
        let next = free.min_by_key(|place| {
            let site = &sites[*place];
            (!site.is_running, site.is_cordoned, in_rack(site.rack))
        });
        chosen.push(next.expect("there are as many brokers as replicas"));
    }
    chosen.iter().map(|place| sites[*place].id).collect()
}

/// The same partitions on the nodes of the first one, which take turns in leading: the node that has one partition of a table has all,
/// and can answer who asks for any rows.
pub fn together(partitions: Vec<Partition>) -> Vec<Partition> {
    let nodes = partitions.first().map_or(Vec::new(), |first| first.replicas.to_vec());
    let turned = (0..partitions.len()).map(|turn| {
        let mut nodes = nodes.clone();
        let places = turn % nodes.len().max(1);
        nodes.rotate_left(places);
        Partition::created(&nodes, &nodes)
    });
    turned.collect()
}

/// Refuses a table of which no node has all partitions.
pub fn check_together(partitions: &[Partition]) -> Result<(), Refusal> {
    let has_all = |node: &i32| partitions.iter().all(|it| it.target().any(|has| has == *node));
    match partitions
        .first()
        .is_none_or(|first| first.replicas.iter().any(has_all))
    {
        true => Ok(()),
        false => Err(Refusal::new(
            RefusalKind::Config,
            "Until the cluster is upgraded, a table (kv.enable=true) needs one node with a replica of every partition. Run `weir \
             cluster upgrade`, or reassign the partitions.",
        )),
    }
}

/// [`check_together`] for an existing topic. Tie-breakers do not count, since they move and go independently.
pub fn check_listed_together(image: &Image, topic_id: Uuid) -> Result<(), Refusal> {
    let placements = (0..).map_while(|index| image.placement(GroupId::new(topic_id, index)));
    let partitions: Vec<_> = placements.map(|it| Partition::created(&it.listed, &[])).collect();
    check_together(&partitions)
}

/// A partition on the brokers that the user gave, if they can hold it. `replication_factor` is that of the topic's
/// other partitions, where there are some.
pub fn manual(
    image: &Image,
    index: i32,
    brokers: &[i32],
    replication_factor: Option<usize>,
) -> Result<Partition, Refusal> {
    let refused = |why: String| {
        let message = format!("The manual partition assignment of partition {index} {why}");
        Err(Refusal::new(RefusalKind::ReplicaAssignment, message))
    };
    if brokers.is_empty() {
        return refused("has an empty replica list.".into());
    }
    let mut sorted = brokers.to_vec();
    sorted.sort_unstable();
    let is_broker = |id: i32| image.broker(id).is_some() && image.hosts_replicas(id);
    if let Some(unknown) = sorted.iter().find(|id| !is_broker(**id)) {
        return refused(format!("names broker {unknown}, but no such broker is registered."));
    }
    if let Some(pair) = sorted.windows(2).find(|pair| pair[0] == pair[1]) {
        return refused(format!("names broker {} more than once.", pair[0]));
    }
    if let Some(expected) = replication_factor.filter(|expected| *expected != brokers.len()) {
        return refused(format!(
            "has {} replica(s), while other partitions have {expected}.",
            brokers.len()
        ));
    }
    let is_active = |id: &i32| image.broker(*id).is_some_and(|broker| !broker.fenced);
    let isr: Vec<i32> = brokers.iter().copied().filter(is_active).collect();
    if isr.is_empty() {
        return refused("names only fenced brokers.".into());
    }
    Ok(Partition::created(brokers, &isr))
}

/// The partitions that count against how many may exist: those of internal topics do not, so that groups work at any
/// limit.
pub fn limited_partitions(image: &Image) -> usize {
    let internal = INTERNAL_TOPICS
        .iter()
        .filter_map(|name| image.topic(name))
        .map(|topic| topic.partitions.len());
    image.partition_count() - internal.sum::<usize>()
}

/// Refuses partitions that would be more than may exist at once.
pub fn check_room(existing: usize, additional: usize, limit: usize) -> Result<(), Refusal> {
    if additional == 0 || existing.saturating_add(additional) <= limit {
        return Ok(());
    }
    let message = format!(
        "Adding {additional} partition(s) to the existing {existing} would exceed weir.max.partitions={limit}."
    );
    Err(Refusal::new(RefusalKind::Partitions, message))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::decide::{Registration, register_broker, set_fenced};
    use crate::record::BrokerEndpoint;

    /// Brokers from 1 on, each in its rack.
    fn cluster(racks: &[Option<&str>]) -> Image {
        let mut image = Image::empty("cluster");
        for (rack, node_id) in racks.iter().zip(1..) {
            let endpoint = BrokerEndpoint {
                name: "PLAINTEXT".into(),
                host: "test".into(),
                port: 9092,
                security_protocol: 0,
            };
            let registration = Registration {
                node_id,
                incarnation_id: uuid::Uuid::from_u128(7),
                endpoints: vec![endpoint],
                rack: rack.map(str::to_owned),
            };
            let decision = register_broker(&image, &registration);
            image = after(&image, &decision.records);
        }
        image
    }

    fn after(image: &Image, records: &[crate::record::Record]) -> Image {
        let end = image.offset() + records.len() as i64;
        image.after(records, end, 1).expect("they fit")
    }

    fn placed(image: &Image, count: usize, replicas: i16) -> Vec<Vec<i32>> {
        let placed = place(image, 0, 0, count, replicas).expect("there is room");
        placed.iter().map(|partition| partition.replicas.to_vec()).collect()
    }

    #[test]
    fn replicas_are_spread_over_racks() {
        let racks = ["a", "a", "b", "b", "c", "c"];
        let image = cluster(&racks.map(Some));
        let partitions = placed(&image, 6, 3);
        let leaders: BTreeSet<i32> = partitions.iter().map(|replicas| replicas[0]).collect();
        assert_eq!(leaders.len(), 6, "{partitions:?}");
        for replicas in &partitions {
            let used: BTreeSet<_> = replicas.iter().map(|id| racks[*id as usize - 1]).collect();
            assert_eq!(used.len(), 3, "{partitions:?}");
        }
        // Each broker has as many as any other.
        for id in 1..=6 {
            let held = partitions.iter().filter(|replicas| replicas.contains(&id)).count();
            assert_eq!(held, 3, "{partitions:?}");
        }
        // With more replicas than racks none has three before another has two.
        for replicas in placed(&image, 6, 5) {
            let most =
                ["a", "b", "c"].map(|rack| replicas.iter().filter(|id| racks[**id as usize - 1] == rack).count());
            assert!(most.iter().all(|count| (1..=2).contains(count)), "{replicas:?}");
        }
    }

    #[test]
    fn racks_of_different_sizes_are_all_used() {
        let image = cluster(&[Some("a"), Some("a"), Some("a"), Some("b")]);
        for replicas in placed(&image, 8, 2) {
            assert!(replicas.contains(&4), "{replicas:?}");
        }
    }

    #[test]
    fn a_broker_that_is_away_is_only_taken_where_it_is_needed() {
        let image = cluster(&[None; 4]);
        let image = after(&image, &set_fenced(&image, 2, true).records);
        assert!(placed(&image, 4, 3).iter().all(|replicas| !replicas.contains(&2)));
        let image = after(&image, &set_fenced(&image, 3, true).records);
        for partition in place(&image, 0, 0, 4, 3).expect("two are a majority") {
            assert!([1, 4].contains(&partition.replicas[0]), "{partition:?}");
            assert_eq!((partition.replicas.len(), partition.isr.len()), (3, 2));
        }
        assert!(place(&image, 0, 0, 1, 4).is_err(), "two of four found nothing");
        assert!(place(&image, 0, 0, 1, 5).is_err());
    }

    #[test]
    fn a_table_lies_on_the_same_nodes_which_take_turns() {
        let spread = [&[1, 2][..], &[2, 3], &[3, 1]].map(|nodes| Partition::created(nodes, nodes));
        assert!(check_together(&spread).is_err());
        let together = together(spread.into());
        let nodes: Vec<_> = together.iter().map(|it| it.replicas.to_vec()).collect();
        assert_eq!(nodes, [[1, 2], [2, 1], [1, 2]]);
        assert!(check_together(&together).is_ok() && check_together(&[]).is_ok());
    }
}
