//! Consumer group members that run on a thread, or in a child process that can be killed.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer, ConsumerContext, Rebalance};
use rdkafka::error::KafkaError;
use rdkafka::types::RDKafkaErrorCode;
use rdkafka::{ClientContext, TopicPartitionList};

use crate::checks::{Problem, control, with_kills};
use crate::cluster::config;
use crate::persistent::{again, next};
use crate::record::Record;

/// Selects the KIP-848 group protocol.
pub const CONSUMER_PROTOCOL: (&str, &str) = ("group.protocol", "consumer");

/// A member's assignment, consumed records, revocations and failure.
#[derive(Default)]
struct State {
    assigned: BTreeSet<i32>,
    records: Vec<Record>,
    revoked: Vec<BTreeSet<i32>>,
    failure: Option<String>,
}

type Shared = Arc<Mutex<State>>;

/// A group member that consumes and commits in the background until it leaves or is killed.
pub enum Member {
    Local(LocalMember),
    Child(ChildMember),
}

impl Member {
    fn state(&self) -> &Shared {
        match self {
            Self::Local(member) => &member.state,
            Self::Child(member) => &member.state,
        }
    }

    fn with<T>(&self, look: impl FnOnce(&mut State) -> T) -> T {
        look(&mut self.state().lock().expect("the lock is not poisoned"))
    }

    /// The currently assigned partitions.
    pub fn assigned(&self) -> BTreeSet<i32> {
        self.with(|state| state.assigned.clone())
    }

    /// The records consumed since the last call.
    pub fn drain(&self) -> Vec<Record> {
        self.with(|state| std::mem::take(&mut state.records))
    }

    /// The partition sets revoked since the last call. Always empty for a child process.
    pub fn drain_revoked(&self) -> Vec<BTreeSet<i32>> {
        self.with(|state| std::mem::take(&mut state.revoked))
    }

    /// The error that stopped the member, if any.
    pub fn failure(&self) -> Option<String> {
        self.with(|state| state.failure.clone())
    }
}

/// A consumer on a thread; leaves its group when dropped (a static member only stops).
pub struct LocalMember {
    state: Shared,
    running: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

/// Records partition revocations.
struct Watch(Shared);

impl ClientContext for Watch {}

impl ConsumerContext for Watch {
    fn pre_rebalance(&self, _: &BaseConsumer<Self>, rebalance: &Rebalance<'_>) {
        if let (Rebalance::Revoke(parts), Ok(mut state)) = (rebalance, self.0.lock())
            && parts.count() > 0
        {
            state.revoked.push(numbers(parts));
        }
    }
}

fn numbers(parts: &TopicPartitionList) -> BTreeSet<i32> {
    parts.elements().iter().map(|part| part.partition()).collect()
}

impl LocalMember {
    pub fn start(bootstrap: &str, topic: &str, settings: &[(String, String)]) -> Result<Self, Problem> {
        let mut defaults = vec![("enable.auto.commit", "false"), ("auto.offset.reset", "earliest")];
        let timers = [
            // The session must outlast the election and discovery of a new coordinator.
            ("session.timeout.ms", if with_kills() { "12000" } else { "6000" }),
            ("heartbeat.interval.ms", "500"),
        ];
        let own: Vec<_> = settings
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()))
            .collect();
        // Under KIP-848 the broker sets these timers.
        if !own.contains(&CONSUMER_PROTOCOL) {
            defaults.extend(timers);
        }
        let state = Shared::default();
        let consumer: BaseConsumer<Watch> =
            config(bootstrap, &[&defaults[..], &own].concat()).create_with_context(Watch(Arc::clone(&state)))?;
        consumer.subscribe(&[topic])?;
        let running = Arc::new(AtomicBool::new(true));
        let thread = {
            let (state, running) = (Arc::clone(&state), Arc::clone(&running));
            std::thread::spawn(move || {
                let mut committed = true;
                while running.load(Ordering::Relaxed) {
                    if let Err(error) = step(&consumer, &state, &mut committed) {
                        if let Ok(mut state) = state.lock() {
                            let reason = consumer.client().fatal_error().map(|(_, reason)| reason);
                            state.failure = Some(format!("{error} {}", reason.unwrap_or_default()));
                        }
                        return;
                    }
                }
            })
        };
        Ok(Self {
            state,
            running,
            thread: Some(thread),
        })
    }
}

/// Polls the available records, commits and stores them. `committed` tracks whether the last commit succeeded.
fn step(consumer: &BaseConsumer<Watch>, state: &Shared, committed: &mut bool) -> Result<(), KafkaError> {
    let mut records = Vec::new();
    let mut wait = Duration::from_millis(100);
    while let Some(found) = next(consumer, wait) {
        match found {
            Ok(record) => records.push(record),
            // The broker is restarting. librdkafka reconnects automatically.
            Err(error) if control().is_some() && !is_fatal(&error) => {}
            Err(error) => return Err(error),
        }
        if records.len() == 500 {
            break;
        }
        wait = Duration::ZERO;
    }
    if !records.is_empty() || !*committed {
        *committed = match again(|| consumer.commit_consumer_state(CommitMode::Sync)) {
            Ok(()) => true,
            // A commit may fail during a broker restart. It is retried after the next poll.
            Err(error) if control().is_some() && error.rdkafka_error_code() != Some(RDKafkaErrorCode::NoOffset) => {
                false
            }
            // Nothing is left to commit, because the partitions were reassigned.
            Err(_) if control().is_some() => true,
            Err(error) => return Err(error),
        };
    }
    let assigned = numbers(&consumer.assignment()?);
    if let Ok(mut state) = state.lock() {
        state.records.extend(records);
        state.assigned = assigned;
    }
    Ok(())
}

fn is_fatal(error: &KafkaError) -> bool {
    error.rdkafka_error_code() == Some(RDKafkaErrorCode::Fatal)
}

impl Drop for LocalMember {
    fn drop(&mut self) {
        self.running.store(false, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            // Ignore a panic here: the check already fails on the member's missing records.
            let _ = thread.join();
        }
    }
}

/// A consumer in a child process. It is killed on drop, and exits if this process dies.
pub struct ChildMember {
    state: Shared,
    process: Child,
}

impl ChildMember {
    pub fn start(bootstrap: &str, topic: &str, settings: &[(String, String)]) -> Result<Self, Problem> {
        let mut process = Command::new(std::env::current_exe()?)
            .args(["member", bootstrap, topic])
            .args(settings.iter().map(|(name, value)| format!("{name}={value}")))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let state = Shared::default();
        let output = process.stdout.take().ok_or("no output")?;
        let shared = Arc::clone(&state);
        std::thread::spawn(move || {
            for line in BufReader::new(output).lines().map_while(Result::ok) {
                note(&line, &shared);
            }
            if let Ok(mut state) = shared.lock() {
                state.failure = Some("the process ended".into());
            }
        });
        Ok(Self { state, process })
    }
}

impl Drop for ChildMember {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// The child's main function: prints its assignment and consumed records until stdin closes.
pub fn child(bootstrap: &str, topic: &str, settings: &[String]) {
    std::thread::spawn(|| {
        let _ = std::io::stdin().read_to_end(&mut Vec::new());
        std::process::exit(1);
    });
    let settings: Vec<_> = settings
        .iter()
        .filter_map(|setting| setting.split_once('='))
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect();
    let Ok(local) = LocalMember::start(bootstrap, topic, &settings) else {
        std::process::exit(1)
    };
    let member = Member::Local(local);
    while member.failure().is_none() {
        let assigned: Vec<String> = member.assigned().iter().map(i32::to_string).collect();
        println!("A {}", assigned.join(" "));
        for record in member.drain() {
            let text = |bytes: Option<Vec<u8>>| String::from_utf8(bytes.unwrap_or_default()).unwrap_or_default();
            let (key, value) = (text(record.key), text(record.value));
            println!(
                "R\t{}\t{}\t{}\t{key}\t{value}",
                record.partition, record.offset, record.timestamp
            );
        }
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Parses one line of a child's output. The group checks use text keys and values, and no headers.
fn note(line: &str, state: &Shared) {
    let Ok(mut state) = state.lock() else { return };
    if let Some(numbers) = line.strip_prefix("A ") {
        state.assigned = numbers
            .split_whitespace()
            .filter_map(|number| number.parse().ok())
            .collect();
    }
    let fields: Vec<&str> = line.split('\t').collect();
    if let ["R", partition, offset, timestamp, key, value] = fields[..]
        && let (Ok(partition), Ok(offset), Ok(timestamp)) = (partition.parse(), offset.parse(), timestamp.parse())
    {
        state
            .records
            .push(Record::new(partition, timestamp, Some(key.as_bytes()), Some(value.as_bytes())).at(offset));
    }
}
