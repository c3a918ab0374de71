//! Replica assignment: automatic placement, and validation of manual assignments.

use std::collections::BTreeMap;

use super::{Refusal, RefusalKind};
use crate::image::{Image, Partition};
use crate::topic_name::INTERNAL_TOPICS;

/// Places `count` partitions from index `first` on, round-robin: preferred leaders rotate over the running brokers, and
/// the other replicas go to the brokers that follow. As in Kafka, no rack gets a second replica before each has one.
/// Fenced or cordoned brokers are used only if there are too few others. `start` offsets the rotation, to spread
/// topics.
pub fn place(
    image: &Image,
    start: usize,
    first: usize,
    count: usize,
    replication_factor: i16,
) -> Result<Vec<Partition>, Refusal> {
    let reject = |reason: String| {
        let message = format!("A replication factor of {replication_factor} cannot be reached: {reason}");
        Err(Refusal::new(RefusalKind::ReplicationFactor, message))
    };
    let Some(replicas) = usize::try_from(replication_factor)
        .ok()
        .filter(|replicas| *replicas > 0)
    else {
        return reject("a partition needs at least one replica.".into());
    };
    let hosts = hosts_by_rack(image);
    let running: Vec<usize> = (0..hosts.len())
        .filter(|position| hosts[*position].is_running)
        .collect();
    if replicas > hosts.len() {
        return reject(format!("only {} broker(s) are registered.", hosts.len()));
    }
    // Bootstrapping the Raft group needs a majority of its replicas.
    if 2 * running.len() <= replicas {
        return reject(format!("only {} broker(s) are registered and running.", running.len()));
    }
    let mut leaders: Vec<usize> = running.iter().copied().filter(|it| !hosts[*it].is_cordoned).collect();
    if leaders.is_empty() {
        leaders = running;
    }
    let partitions = (first..first + count).map(|index| {
        let leader = leaders[(start % leaders.len() + index) % leaders.len()];
        let nodes = choose_replicas(&hosts, leader, replicas);
        let is_running = |id: &i32| hosts.iter().any(|host| host.id == *id && host.is_running);
        let isr: Vec<i32> = nodes.iter().copied().filter(is_running).collect();
        Partition::created(&nodes, &isr)
    });
    Ok(partitions.collect())
}

/// A broker that can get replicas.
pub(super) struct Host<'i> {
    pub(super) id: i32,
    pub(super) rack: Option<&'i str>,
    pub(super) is_running: bool,
    pub(super) is_cordoned: bool,
}

/// The registered brokers, interleaved by rack.
pub(super) fn hosts_by_rack(image: &Image) -> Vec<Host<'_>> {
    let mut racks: BTreeMap<Option<&str>, Vec<Host<'_>>> = BTreeMap::new();
    for broker in image.replica_hosts().filter(|broker| broker.has_registered()) {
        let rack = broker.rack.as_deref();
        racks.entry(rack).or_default().push(Host {
            id: broker.id,
            rack,
            is_running: !broker.fenced,
            is_cordoned: image.is_cordoned(broker.id),
        });
    }
    let mut racks: Vec<_> = racks.into_values().map(Vec::into_iter).collect();
    let mut hosts = Vec::new();
    loop {
        let before = hosts.len();
        hosts.extend(racks.iter_mut().filter_map(Iterator::next));
        if hosts.len() == before {
            return hosts;
        }
    }
}

/// The preferred leader and the brokers after it. Prefers running brokers, then uncordoned brokers, then racks with
/// fewer replicas.
fn choose_replicas(hosts: &[Host<'_>], leader: usize, count: usize) -> Vec<i32> {
    let mut chosen = vec![leader];
    while chosen.len() < count {
        let in_rack = |rack| chosen.iter().filter(|index| hosts[**index].rack == rack).count();
        let following = (1..hosts.len()).map(|distance| (leader + distance) % hosts.len());
        let free = following.filter(|index| !chosen.contains(index));
        let next = free.min_by_key(|index| {
            let host = &hosts[*index];
            (!host.is_running, host.is_cordoned, in_rack(host.rack))
        });
        chosen.push(next.expect("there are as many brokers as replicas"));
    }
    chosen.iter().map(|index| hosts[*index].id).collect()
}

/// Validates a manual assignment of one partition. `replication_factor` is that of the topic's other partitions, if
/// any.
pub fn manual(
    image: &Image,
    index: i32,
    brokers: &[i32],
    replication_factor: Option<usize>,
) -> Result<Partition, Refusal> {
    let reject = |reason: String| {
        let message = format!("The manual partition assignment of partition {index} {reason}");
        Err(Refusal::new(RefusalKind::ReplicaAssignment, message))
    };
    if brokers.is_empty() {
        return reject("has an empty replica list.".into());
    }
    let mut sorted = brokers.to_vec();
    sorted.sort_unstable();
    let is_broker = |id: i32| image.broker(id).is_some() && image.hosts_replicas(id);
    if let Some(unknown) = sorted.iter().find(|id| !is_broker(**id)) {
        return reject(format!("names broker {unknown}, but no such broker is registered."));
    }
    if let Some(pair) = sorted.windows(2).find(|pair| pair[0] == pair[1]) {
        return reject(format!("names broker {} more than once.", pair[0]));
    }
    if let Some(expected) = replication_factor.filter(|expected| *expected != brokers.len()) {
        return reject(format!(
            "has {} replica(s), while other partitions have {expected}.",
            brokers.len()
        ));
    }
    let is_active = |id: &i32| image.broker(*id).is_some_and(|broker| !broker.fenced);
    let isr: Vec<i32> = brokers.iter().copied().filter(is_active).collect();
    if isr.is_empty() {
        return reject("names only fenced brokers.".into());
    }
    Ok(Partition::created(brokers, &isr))
}

/// The number of partitions that count towards `weir.max.partitions`. Internal topics are exempt, so that groups work
/// under any limit.
pub fn limited_partitions(image: &Image) -> usize {
    let internal = INTERNAL_TOPICS
        .iter()
        .filter_map(|name| image.topic(name))
        .map(|topic| topic.partitions.len());
    image.partition_count() - internal.sum::<usize>()
}

/// Rejects new partitions that would exceed `weir.max.partitions`.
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

    /// One broker per entry of `racks`, with ids from 1.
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
            image = apply(&image, &decision.records);
        }
        image
    }

    fn apply(image: &Image, records: &[crate::record::Record]) -> Image {
        let end = image.offset() + records.len() as i64;
        image.after(records, end, 1).expect("the records apply")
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
        // All brokers have the same number of replicas.
        for id in 1..=6 {
            let held = partitions.iter().filter(|replicas| replicas.contains(&id)).count();
            assert_eq!(held, 3, "{partitions:?}");
        }
        // With more replicas than racks, no rack gets a third replica before each has two.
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
    fn fenced_broker_is_used_only_if_necessary() {
        let image = cluster(&[None; 4]);
        let image = apply(&image, &set_fenced(&image, 2, true).records);
        assert!(placed(&image, 4, 3).iter().all(|replicas| !replicas.contains(&2)));
        let image = apply(&image, &set_fenced(&image, 3, true).records);
        for partition in place(&image, 0, 0, 4, 3).expect("two are a majority") {
            assert!([1, 4].contains(&partition.replicas[0]), "{partition:?}");
            assert_eq!((partition.replicas.len(), partition.isr.len()), (3, 2));
        }
        assert!(place(&image, 0, 0, 1, 4).is_err(), "two of four are not a majority");
        assert!(place(&image, 0, 0, 1, 5).is_err());
    }
}
