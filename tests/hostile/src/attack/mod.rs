//! Abusive client workloads. They connect from 127.0.0.2 and up, and well-behaved clients from 127.0.0.1.

mod connections;
mod counts;
mod reading;
mod records;
mod sizes;
mod state;
mod telemetry;
mod unauthenticated;

pub use counts::Ones;

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crate::raw::RawClient;

#[derive(Debug, Clone, Copy)]
pub struct Attack {
    pub name: &'static str,
    pub threads: u8,
    /// Each thread calls this in a loop. An error means that its connection was closed.
    step: fn(&Target<'_>) -> io::Result<()>,
    /// The attack must trigger at least one of these broker limits.
    pub expected_limits: &'static [&'static str],
}

/// The attacks on a plaintext listener without authentication.
pub const ATTACKS: &[Attack] = &[
    attack("array counts", 3, counts::huge_counts, &[]),
    attack(
        "declared sizes",
        4,
        sizes::declared,
        &["socket.request.max.bytes", "weir.max.request.bytes"],
    ),
    attack("half frames", 4, sizes::partial_frames, &[]),
    attack("slow frames", 4, sizes::slow, &[]),
    attack("malformed frames", 4, sizes::malformed, &[]),
    attack("slow readers", 4, reading::slow_fetches, &[]),
    attack(
        "no reading",
        4,
        reading::never_read,
        &[
            "weir.max.pipelined.requests",
            "weir.max.connection.response.bytes",
            "weir.max.response.bytes",
        ],
    ),
    attack("bombs", 4, records::bombs, &["weir.max.decompressed.batch.bytes"]),
    attack(
        "producer ids",
        4,
        records::producer_ids,
        &["weir.max.producer.ids.per.partition"],
    ),
    attack(
        "fetch sessions",
        4,
        state::fetch_sessions,
        &[
            "max.incremental.fetch.session.cache.slots",
            "weir.max.fetch.session.partitions",
        ],
    ),
    attack("groups", 4, state::groups, &[]),
    attack(
        "members",
        4,
        state::members,
        &["weir.max.group.memory.bytes", "weir.max.member.metadata.bytes"],
    ),
    attack("commits", 4, state::commits, &[]),
    attack("names", 4, state::many_names, &[]),
    attack("empty names", 4, state::empty_names, &["fixed.request.fields"]),
    attack("group names", 4, state::group_names, &[]),
    attack("long topic names", 4, state::long_name_many_partitions, &[]),
    attack(
        "subscriptions",
        2,
        telemetry::subscriptions,
        &["weir.max.client.metrics.subscriptions"],
    ),
    attack("pushes", 4, telemetry::pushes, &[]),
    attack("configurations", 2, state::configurations, &["weir.max.config.bytes"]),
    attack("topics", 2, state::topics, &["weir.max.partitions"]),
    attack("connections", 4, connections::open_and_close, &[]),
    attack("idle connections", 4, connections::idle, &[]),
];

/// Attacks on a SASL listener before authentication. The flag says whether the listener uses TLS.
pub const UNAUTHENTICATED_ATTACKS: &[(Attack, bool)] = &[
    (
        attack("silence", 4, unauthenticated::silent, &["weir.max.handshakes"]),
        true,
    ),
    (attack("TLS hellos", 4, unauthenticated::hellos, &[]), true),
    (
        attack(
            "endless hellos",
            4,
            unauthenticated::incomplete_hellos,
            &["weir.max.handshakes"],
        ),
        true,
    ),
    (attack("noise", 4, unauthenticated::corrupt_hellos, &[]), true),
    (attack("array counts", 3, counts::huge_counts, &[]), false),
    (
        attack("declared sizes", 4, sizes::declared, &["sasl.server.max.receive.size"]),
        false,
    ),
    (
        attack(
            "half logins",
            4,
            unauthenticated::incomplete_logins,
            &["weir.max.handshakes"],
        ),
        false,
    ),
    (attack("guessing", 4, unauthenticated::wrong_sasl_passwords, &[]), false),
    (
        attack("guessing at gateways", 4, unauthenticated::wrong_gateway_passwords, &[]),
        false,
    ),
];

const fn attack(
    name: &'static str,
    threads: u8,
    step: fn(&Target<'_>) -> io::Result<()>,
    expected_limits: &'static [&'static str],
) -> Attack {
    Attack {
        name,
        threads,
        step,
        expected_limits,
    }
}

/// The broker under test, and the state of one attacking thread.
pub struct Target<'a> {
    address: SocketAddr,
    /// The last octet of the thread's source address.
    from: u8,
    stop: &'a AtomicBool,
    count: &'a AtomicU64,
}

impl Target<'_> {
    fn open(&self) -> io::Result<RawClient> {
        RawClient::open(self.address, self.from)
    }

    fn is_running(&self) -> bool {
        !self.stop.load(Ordering::Relaxed)
    }

    /// Returns a number that is unique across all threads.
    fn next_id(&self) -> u64 {
        self.count.fetch_add(1, Ordering::Relaxed)
    }
}

/// Precomputes expensive payloads, so that this does not use up an attack's time.
pub fn prepare() {
    records::prepare();
}

/// Runs an attack for `duration` and returns the number of iterations.
pub fn run(attack: &Attack, address: SocketAddr, duration: Duration) -> u64 {
    static NEXT_ID: AtomicU64 = AtomicU64::new(0);
    let stop = AtomicBool::new(false);
    let iterations = AtomicU64::new(0);
    std::thread::scope(|scope| {
        for thread in 0..attack.threads {
            let target = Target {
                address,
                from: 2 + thread,
                stop: &stop,
                count: &NEXT_ID,
            };
            let iterations = &iterations;
            scope.spawn(move || {
                while target.is_running() {
                    // The broker is expected to close these connections.
                    let _ = (attack.step)(&target);
                    iterations.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
        let began = Instant::now();
        while began.elapsed() < duration {
            std::thread::sleep(Duration::from_millis(10));
        }
        stop.store(true, Ordering::Relaxed);
    });
    iterations.into_inner()
}
