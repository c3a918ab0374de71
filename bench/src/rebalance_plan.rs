//! Times the rebalancing planner on synthetic clusters.

use std::time::Instant;

use serde::Serialize;
use weir_balance::{Broker, BrokerState, Cluster, Goal, Load, Partition, Topic, plan};

const REPLICATION_FACTOR: usize = 3;
/// Partition counts that the topics cycle through.
const TOPIC_SIZES: [usize; 8] = [1, 1, 3, 6, 12, 50, 128, 300];

/// The size of the cluster.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u16).range(8..))]
    brokers: u16,
    #[arg(long, default_value_t = 200_000)]
    replicas: usize,
}

/// The planner's run time and quality in one scenario.
#[derive(Debug, Serialize)]
pub(crate) struct Report {
    case: &'static str,
    racks: usize,
    seconds: f64,
    moved_replicas: usize,
    /// A lower bound on moves: the total number of replicas by which active brokers are below the mean.
    fewest_possible: u64,
    /// The largest deviation from the mean after the plan, for replicas, leaders and bytes.
    deviation_percent: [f64; 3],
}

pub(crate) fn run(options: &Options) -> Vec<Report> {
    let all = usize::from(options.brokers);
    // Each case has a name, the number of brokers with replicas, and how many of them are leaving.
    let cases = [
        ("half of the brokers are new", all / 2, 0),
        ("one broker is new", all - 1, 0),
        ("one broker is dead", all, 1),
        ("half of the brokers leave", all, all / 2),
    ];
    let measure = |racks, (case, old, leaving)| {
        let cluster = generate_cluster(options, racks, old, leaving);
        let began = Instant::now();
        let plan = plan(&cluster, Goal::Balance);
        let seconds = began.elapsed().as_secs_f64();
        let active = |loads: &[Load], of: fn(&Load) -> u64| -> Vec<u64> {
            loads
                .iter()
                .filter(|it| it.state == BrokerState::Active)
                .map(of)
                .collect()
        };
        let mean = active(&plan.after, |it| it.replicas).iter().sum::<u64>() / (all - leaving) as u64;
        let columns: [fn(&Load) -> u64; 3] = [|it| it.replicas, |it| it.leaders, |it| it.bytes];
        let before = active(&plan.before, |it| it.replicas);
        Report {
            case,
            racks,
            seconds,
            moved_replicas: plan.moves.iter().map(|it| it.copies).sum(),
            fewest_possible: before.iter().map(|count| mean.saturating_sub(*count)).sum(),
            deviation_percent: columns.map(|of| deviation_percent(&active(&plan.after, of))),
        }
    };
    let of_racks = |racks| cases.map(|case| measure(racks, case));
    [1, 3, 5].into_iter().flat_map(of_racks).collect()
}

fn deviation_percent(values: &[u64]) -> f64 {
    let mean = values.iter().sum::<u64>() as f64 / values.len() as f64;
    let deviations = values.iter().map(|value| (*value as f64 / mean - 1.0).abs());
    (1_000.0 * deviations.fold(0.0, f64::max)).round() / 10.0
}

/// Places replicas round-robin, as for new topics. Partition sizes vary by a factor of 4,000 between topics and 2
/// within one.
fn generate_cluster(options: &Options, racks: usize, old: usize, leaving: usize) -> Cluster {
    let mut state = 1u64;
    let mut random = move |below: usize| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33) as usize % below
    };
    let (mut topics, mut left) = (Vec::new(), options.replicas / REPLICATION_FACTOR);
    while left > 0 {
        let count = TOPIC_SIZES[topics.len() % TOPIC_SIZES.len()].min(left);
        let (start, bytes) = (random(old), 1usize << (20 + random(13)));
        let partition = |index| Partition {
            replicas: (0..REPLICATION_FACTOR)
                .map(|it| ((start + index + it) % old) as i32)
                .collect(),
            bytes: (bytes + random(bytes / 2) * 2) as u64,
            ..Partition::default()
        };
        topics.push(Topic {
            partitions: (0..count).map(partition).collect(),
        });
        left -= count;
    }
    let broker = |id: usize| Broker {
        id: id as i32,
        rack: Some(format!("rack-{}", id % racks)),
        state: if id < leaving {
            BrokerState::Leaving
        } else {
            BrokerState::Active
        },
        room: 1 << 50,
    };
    Cluster {
        brokers: (0..usize::from(options.brokers)).map(broker).collect(),
        topics,
        byte_tolerance: 16 << 20,
    }
}
