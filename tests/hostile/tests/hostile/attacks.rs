//! Runs each attack for a few seconds against one broker. The process must stay up and below 300 MB, and no good client
//! may see an error or wait five seconds.
//!
//! `WEIR_ATTACK_SECONDS` sets the duration of each attack (default 2). `WEIR_ATTACKS` selects attacks by name,
//! comma-separated (default all).

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use crash_tests::broker_process::Broker;
use crash_tests::fixture::Fixture;
use crash_tests::ledger::Ledger;
use crash_tests::summary::{from_env, print_status};
use hostile_tests::attack::{ATTACKS, Attack, UNAUTHENTICATED_ATTACKS, prepare, run};
use hostile_tests::metrics::{limits, rss_anon};
use hostile_tests::watch::MemoryWatch;
use hostile_tests::well_behaved::{ClientStats, GoodClients};

/// Maximum RssAnon under attack, in bytes.
const MAX_MEMORY: u64 = 300_000_000;
/// How often each limit was reached.
type Limits = BTreeMap<String, u64>;

/// Minimum number of responses of each kind that the good clients must get during an attack.
const MIN_RESPONSES: usize = 2;
/// How long an attack is extended if it has not triggered its limit yet.
const MAX_EXTENSION: Duration = Duration::from_secs(240);

#[test]
fn good_clients_do_not_notice_attacks() {
    let settings = [
        // Lower the limits so that the attacks reach them within seconds.
        ("weir.max.partitions", "1000"),
        ("weir.max.producer.ids.per.partition", "20000"),
        ("weir.max.config.bytes", "4000000"),
        // These defaults follow the machine's memory.
        ("weir.memory.bytes", "2147483648"),
        ("weir.max.offsets.bytes", "33554432"),
        ("weir.max.groups", "100000"),
        ("weir.max.fetch.session.partitions", "50000"),
    ];
    prepare();
    let attacks = |broker: &Broker| ATTACKS.iter().map(|attack| (*attack, broker.address)).collect();
    run_attacks(&settings, attacks, |_| Ok(()));
}

#[test]
fn users_can_log_in_during_unauthenticated_attacks() {
    let files = tempfile::tempdir().unwrap();
    let file = |name: &str, text: &str| {
        let path = files.path().join(name);
        fs::write(&path, text).unwrap();
        path.display().to_string()
    };
    let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let keys = file("broker.pem", &(made.signing_key.serialize_pem() + &made.cert.pem()));
    let of_user = format!(
        "security.protocol=SASL_SSL
         ssl.truststore.location={}
         sasl.mechanism=SCRAM-SHA-512
         sasl.username=admin
         sasl.password=right",
        file("trusted.pem", &made.cert.pem())
    );
    let (of_user, password) = (file("user.properties", &of_user), file("password", "right"));
    let settings = [
        (
            "listeners",
            "PLAINTEXT://127.0.0.1:0,SASL_SSL://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0",
        ),
        ("ssl.keystore.location", &keys),
        ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-512"),
        ("weir.admin.user", "admin"),
        ("weir.admin.password.file", &password),
        // Low enough to be reached under the default open file limit.
        ("weir.max.handshakes", "512"),
    ];
    let attacks = |broker: &Broker| {
        let at = |has_tls| {
            broker
                .listener(if has_tls { "SASL_SSL" } else { "SASL_PLAINTEXT" })
                .unwrap()
        };
        UNAUTHENTICATED_ATTACKS
            .iter()
            .map(|(attack, has_tls)| (*attack, at(*has_tls)))
            .collect()
    };
    run_attacks(&settings, attacks, |broker| log_in(broker, Path::new(&of_user)));
}

/// Runs a CLI command that authenticates over SASL_SSL.
fn log_in(broker: &Broker, properties: &Path) -> Result<(), String> {
    let address = broker.listener("SASL_SSL").ok_or("no listener")?.to_string();
    let mut tool = Command::new(crash_tests::binary::weir()?);
    tool.args(["topic", "list", "--timeout", "60", "-b", &address, "--command-config"]);
    let done = tool.arg(properties).output().map_err(|error| error.to_string())?;
    match done.status.success() {
        true => Ok(()),
        false => Err(String::from_utf8_lossy(&done.stderr).into_owned()),
    }
}

/// Starts a broker and runs each attack against its listener. `probe` must succeed during each attack.
fn run_attacks(
    settings: &[(&str, &str)],
    attacks: impl FnOnce(&Broker) -> Vec<(Attack, SocketAddr)>,
    probe: impl Fn(&Broker) -> Result<(), String>,
) {
    let seconds = from_env("WEIR_ATTACK_SECONDS", 2);
    let only = std::env::var("WEIR_ATTACKS").unwrap_or_default();
    let is_asked = |attack: &Attack| only.is_empty() || only.split(',').any(|name| name == attack.name);
    let mut fixture = Fixture::new(None, settings, Ledger::default()).unwrap();
    let mut broker = fixture.start().unwrap();
    let watch = MemoryWatch::start(broker.pid());
    let clients = GoodClients::start(broker.address).unwrap();
    let lasting = Duration::from_secs(seconds);
    print_status(
        "attack                times | small produce p50/p99/max ms | large produce              | group                      | connect                    | RssAnon MB | limits reached",
    );
    std::thread::sleep(Duration::from_secs(1));
    while clients.has_no_member() {
        // The first rebalance of a new group is delayed to wait for more members.
        std::thread::sleep(Duration::from_millis(10));
    }
    clients.take();
    std::thread::sleep(lasting);
    let mut problems = Vec::new();
    let mut before = limits(broker.admin).unwrap();
    report("none", 0, &clients.take(), watch.take_peak(), "", &mut problems);
    for (attack, address) in attacks(&broker).iter().filter(|(attack, _)| is_asked(attack)) {
        let mut times = std::thread::scope(|scope| {
            let attacking = scope.spawn(|| run(attack, *address, lasting));
            std::thread::sleep(lasting / 3);
            problems.extend(
                probe(&broker)
                    .err()
                    .map(|problem| format!("{}: {problem}", attack.name)),
            );
            attacking.join().unwrap()
        });
        let since = Instant::now();
        // A slow machine may need longer to reach the limit. Double each run, because some state is freed when its
        // connections close.
        let mut stretch = lasting;
        while !is_reached(attack, &before, &broker) && since.elapsed() < MAX_EXTENSION {
            stretch *= 2;
            times += run(attack, *address, stretch);
        }
        let seen = clients.take();
        if let Some(problem) = broker.unexpected_exit() {
            let kept = fixture.keep_files();
            panic!("{}: {problem}\n{}", attack.name, fixture.with_log(&kept));
        }
        let now = limits(broker.admin).unwrap();
        let reached = newly_reached(&before, &now);
        if !attack.expected_limits.is_empty() && !attack.expected_limits.iter().any(|name| reached.contains(name)) {
            problems.push(format!(
                "{}: none of {:?} is reached",
                attack.name, attack.expected_limits
            ));
        }
        report(
            attack.name,
            times,
            &seen,
            watch.take_peak(),
            &reached.join(", "),
            &mut problems,
        );
        before = now;
    }
    // Let the broker finish the remaining requests.
    std::thread::sleep(Duration::from_secs(1));
    let after = clients.take();
    let left = idle_memory(&broker);
    report("after them", 0, &after, watch.take_peak(), "", &mut problems);
    print_status(&format!("RssAnon left: {} MB", left / 1_000_000));
    drop(clients);
    broker.stop(&fixture.options).unwrap();
    if !problems.is_empty() {
        let kept = fixture.keep_files();
        panic!("{}\n{}", problems.join("\n"), fixture.with_log(&kept));
    }
}

/// The limits that were reached since `before`.
fn newly_reached<'a>(before: &Limits, now: &'a Limits) -> Vec<&'a str> {
    let risen = now.iter().filter(|(name, count)| before.get(*name) < Some(count));
    risen.map(|(name, _)| name.as_str()).collect()
}

/// Whether the attack has triggered an expected limit. Also true if the broker does not respond, which the caller
/// reports.
fn is_reached(attack: &Attack, before: &Limits, broker: &Broker) -> bool {
    let Ok(now) = limits(broker.admin) else { return true };
    attack.expected_limits.is_empty()
        || attack
            .expected_limits
            .iter()
            .any(|name| newly_reached(before, &now).contains(name))
}

/// The minimum RssAnon over three seconds.
fn idle_memory(broker: &Broker) -> u64 {
    let began = Instant::now();
    let mut least = u64::MAX;
    while began.elapsed() < Duration::from_secs(3) {
        least = least.min(rss_anon(broker.pid()).unwrap_or(0));
        std::thread::sleep(Duration::from_millis(100));
    }
    least
}

fn report(name: &str, times: u64, seen: &ClientStats, memory: u64, reached: &str, problems: &mut Vec<String>) {
    let ClientStats {
        produces,
        large_produces,
        group,
        connects,
        ..
    } = seen;
    print_status(&format!(
        "{name:20} {times:6} | {produces} | {large_produces} | {group} | {connects} | {:10.1} | {reached}",
        memory as f64 / 1e6
    ));
    for problem in seen.problems.iter().take(5) {
        print_status(&format!("    {problem}"));
        problems.push(format!("{name}: {problem}"));
    }
    if memory > MAX_MEMORY {
        problems.push(format!("{name}: {} MB of memory", memory / 1_000_000));
    }
    for (what, latencies) in [("produce", produces), ("group", group), ("connect", connects)] {
        if latencies.len() < MIN_RESPONSES {
            problems.push(format!("{name}: only {} responses to {what}", latencies.len()));
        }
    }
}
