//! Each attack for some seconds, one after the other, on one broker: the process stays up, no good client sees an error or
//! waits five seconds, its memory stays below 300 MB, and comes back.
//!
//! `WEIR_ATTACK_SECONDS` says how long each lasts (2), `WEIR_ATTACKS` names those that are tried, separated by commas (all).

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use crash_tests::broker_process::Broker;
use crash_tests::ledger::Ledger;
use crash_tests::scene::Scene;
use crash_tests::summary::{from_env, say};
use hostile_tests::attack::{ATTACKS, Attack, OF_STRANGERS, prepare, run};
use hostile_tests::good::{GoodClients, Seen};
use hostile_tests::metrics::{limits, rss_anon};
use hostile_tests::watch::MemoryWatch;

/// What its own memory may be under attack.
const MAX_MEMORY: u64 = 300_000_000;
/// How often each limit was reached.
type Limits = BTreeMap<String, u64>;

/// Good clients must get something done.
const LEAST_ANSWERS: usize = 2;
/// How long an attack goes on beyond its time when it has not reached its limit.
const MAX_MORE: Duration = Duration::from_secs(240);

#[test]
fn good_clients_do_not_notice_attacks() {
    let settings = [
        // So that they are reached within seconds.
        ("weir.max.partitions", "1000"),
        ("weir.max.producer.ids.per.partition", "20000"),
        ("weir.max.config.bytes", "4000000"),
    ];
    prepare();
    let attacks = |broker: &Broker| ATTACKS.iter().map(|attack| (*attack, broker.address)).collect();
    stand(&settings, attacks, |_| Ok(()));
}

#[test]
fn users_log_in_while_strangers_attack() {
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
        // So that it is reached with the descriptors that everybody has.
        ("weir.max.handshakes", "512"),
    ];
    let attacks = |broker: &Broker| {
        let at = |has_tls| {
            broker
                .listener(if has_tls { "SASL_SSL" } else { "SASL_PLAINTEXT" })
                .unwrap()
        };
        OF_STRANGERS
            .iter()
            .map(|(attack, has_tls)| (*attack, at(*has_tls)))
            .collect()
    };
    stand(&settings, attacks, |broker| log_in(broker, Path::new(&of_user)));
}

/// Has a tool log in, and ask something.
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

/// Has a broker stand attacks, each at its address. `meanwhile` has to succeed in the middle of each.
fn stand(
    settings: &[(&str, &str)],
    attacks: impl FnOnce(&Broker) -> Vec<(Attack, SocketAddr)>,
    meanwhile: impl Fn(&Broker) -> Result<(), String>,
) {
    let seconds = from_env("WEIR_ATTACK_SECONDS", 2);
    let only = std::env::var("WEIR_ATTACKS").unwrap_or_default();
    let is_asked = |attack: &Attack| only.is_empty() || only.split(',').any(|name| name == attack.name);
    let mut scene = Scene::new(None, settings, Ledger::default()).unwrap();
    let mut broker = scene.start().unwrap();
    let watch = MemoryWatch::of(broker.pid());
    let clients = GoodClients::start(broker.address).unwrap();
    let lasting = Duration::from_secs(seconds);
    say(
        "attack                times | small produce p50/p99/max ms | large produce              | group                      | connect                    | RssAnon MB | limits reached",
    );
    std::thread::sleep(Duration::from_secs(1));
    while clients.has_no_member() {
        // It joins a new group, which waits for others at first.
        std::thread::sleep(Duration::from_millis(10));
    }
    clients.take();
    std::thread::sleep(lasting);
    let mut problems = Vec::new();
    let mut before = limits(broker.admin).unwrap();
    report("none", 0, &clients.take(), watch.take_most(), "", &mut problems);
    for (attack, address) in attacks(&broker).iter().filter(|(attack, _)| is_asked(attack)) {
        let mut times = std::thread::scope(|scope| {
            let attacking = scope.spawn(|| run(attack, *address, lasting));
            std::thread::sleep(lasting / 3);
            problems.extend(
                meanwhile(&broker)
                    .err()
                    .map(|problem| format!("{}: {problem}", attack.name)),
            );
            attacking.join().unwrap()
        });
        let since = Instant::now();
        // A slow machine may need more of it to get to the limit, and more at a stretch: some of it goes with its connections.
        let mut stretch = lasting;
        while !is_reached(attack, &before, &broker) && since.elapsed() < MAX_MORE {
            stretch *= 2;
            times += run(attack, *address, stretch);
        }
        let seen = clients.take();
        if let Some(problem) = broker.ended() {
            let kept = scene.keep();
            panic!("{}: {problem}\n{}", attack.name, scene.tell(&kept));
        }
        let now = limits(broker.admin).unwrap();
        let reached = risen(&before, &now);
        if !attack.reaches.is_empty() && !attack.reaches.iter().any(|name| reached.contains(name)) {
            problems.push(format!("{}: none of {:?} is reached", attack.name, attack.reaches));
        }
        report(
            attack.name,
            times,
            &seen,
            watch.take_most(),
            &reached.join(", "),
            &mut problems,
        );
        before = now;
    }
    // What they left is answered to the end, while nobody attacks.
    std::thread::sleep(Duration::from_secs(1));
    let after = clients.take();
    let left = memory_left(&broker);
    report("after them", 0, &after, watch.take_most(), "", &mut problems);
    say(&format!("RssAnon left: {} MB", left / 1_000_000));
    drop(clients);
    broker.stop(&scene.options).unwrap();
    if !problems.is_empty() {
        let kept = scene.keep();
        panic!("{}\n{}", problems.join("\n"), scene.tell(&kept));
    }
}

/// The limits that were reached since `before`.
fn risen<'a>(before: &Limits, now: &'a Limits) -> Vec<&'a str> {
    let risen = now.iter().filter(|(name, count)| before.get(*name) < Some(count));
    risen.map(|(name, _)| name.as_str()).collect()
}

/// Whether the attack has reached what it is to reach. Of a broker that does not answer this is not known: its end is told
/// elsewhere.
fn is_reached(attack: &Attack, before: &Limits, broker: &Broker) -> bool {
    let Ok(now) = limits(broker.admin) else { return true };
    attack.reaches.is_empty() || attack.reaches.iter().any(|name| risen(before, &now).contains(name))
}

/// The least of some seconds.
fn memory_left(broker: &Broker) -> u64 {
    let began = Instant::now();
    let mut least = u64::MAX;
    while began.elapsed() < Duration::from_secs(3) {
        least = least.min(rss_anon(broker.pid()).unwrap_or(0));
        std::thread::sleep(Duration::from_millis(100));
    }
    least
}

fn report(name: &str, times: u64, seen: &Seen, memory: u64, reached: &str, problems: &mut Vec<String>) {
    let Seen {
        produces,
        large,
        group,
        connects,
        ..
    } = seen;
    say(&format!(
        "{name:20} {times:6} | {produces} | {large} | {group} | {connects} | {:10.1} | {reached}",
        memory as f64 / 1e6
    ));
    for problem in seen.problems.iter().take(5) {
        say(&format!("    {problem}"));
        problems.push(format!("{name}: {problem}"));
    }
    if memory > MAX_MEMORY {
        problems.push(format!("{name}: {} MB of memory", memory / 1_000_000));
    }
    for (what, latencies) in [("produce", produces), ("group", group), ("connect", connects)] {
        if latencies.len() < LEAST_ANSWERS {
            problems.push(format!("{name}: only {} answers to {what}", latencies.len()));
        }
    }
}
