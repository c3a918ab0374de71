//! Draws the features of a combined run from its seed, each independently of the others.
//!
//! Three runs in four have the clients and the model of [`tiering`](super::tiering), which also draws the topic's settings, the
//! operator's actions and further faults. The fourth has the real coordinators, with plain, transactional or group clients.

use super::{Clients, FIRST_COMBINED, Options, Workload, tiering};
use crate::simulation::Random;

pub(super) fn options(seed: u64) -> Options {
    let mut random = Random::new(seed.rotate_left(32));
    let mut options = Options {
        has_rings: random.percent(60),
        ..Options::default()
    };
    options.tiered = tiering::scripted_workload(seed);
    if options.tiered.is_some() {
        return options;
    }
    if (seed - FIRST_COMBINED) % 4 == 3 {
        options.clients = [Clients::Plain, Clients::Transactions, Clients::Groups][random.weighted(&[5, 1, 1])];
    } else {
        use Workload::{Cached, Compacted, Plain};
        options.tiered = Some([Plain, Compacted, Cached][random.weighted(&[4, 5, 1])]);
    }
    options.has_snapshots = random.percent(40);
    options.has_second_dir = random.percent(25);
    options.has_tie_breakers = random.percent(35);
    let is_modelled = u64::from(options.tiered.is_some());
    match random.weighted(&[6, 6, 1, 3, 3 * is_modelled, 3 * (1 - is_modelled)]) {
        0 => {}
        1 => (options.nodes, options.moves) = (4, true),
        2 => (options.nodes, options.replicas) = (5, 5),
        3 => (options.nodes, options.rebalances, options.faulty_ms) = (5, true, 12_000),
        4 => (options.nodes, options.replicas, options.has_tie_breakers) = (1, 1, false),
        _ => (options.nodes, options.has_quorum) = (random.between(5, 6) as i32, true),
    }
    options.moves |= (options.rebalances || options.has_quorum) && random.percent(50);
    options
}
