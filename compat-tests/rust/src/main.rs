//! Compatibility checks for the Rust client rdkafka: `rdkafka-suite BOOTSTRAP [TEXT]…`.
//! `rdkafka-suite member BOOTSTRAP TOPIC [NAME=VALUE]…` runs one group member as a separate process that a check can
//! kill.

mod admin;
mod checks;
mod cluster;
mod commit;
mod consume;
mod consumer_groups;
mod errors;
mod groups;
mod known;
mod member;
mod persistent;
mod produce;
mod record;
mod restart;
mod scene;
mod transactions;

use std::sync::Arc;

use checks::Checks;
use cluster::Cluster;

/// Number of concurrent checks. They spend most of their time waiting.
const THREADS: usize = 6;

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    if let [command, bootstrap, topic, settings @ ..] = &arguments[..]
        && command == "member"
    {
        member::child(bootstrap, topic, settings);
        return;
    }
    let [bootstrap, texts @ ..] = &arguments[..] else {
        eprintln!("usage: rdkafka-suite BOOTSTRAP [TEXT]…");
        std::process::exit(2);
    };
    let cluster = Arc::new(Cluster::new(bootstrap));
    let mut checks = Checks::default();
    // Start the slowest checks first.
    groups::register(&mut checks, &cluster);
    consumer_groups::register(&mut checks, &cluster);
    transactions::register(&mut checks, &cluster);
    produce::register(&mut checks, &cluster);
    consume::register(&mut checks, &cluster);
    commit::register(&mut checks, &cluster);
    admin::register(&mut checks, &cluster);
    errors::register(&mut checks, &cluster);
    restart::register(&mut checks, &cluster);
    checks.run(THREADS, texts);
}
