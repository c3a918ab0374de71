//! The signals that ask for a stop.
//!
//! Invariant: from the moment that they are taken over, somebody acts on them: while the node opens, the process ends at
//! once, for there is nothing to put in order that the next start would not, as after a kill.
//!
//! SIGHUP comes when a terminal is closed, often twice, or beside a SIGTERM: it begins a stop, and never hastens one. Who
//! started the broker to outlive its terminal (`nohup`) has it ignored, and it stays so. The end of standard input, where it
//! counts (`--stop-with-stdin`), often comes beside a SIGTERM, too, and is taken the same way.

use std::io::Read as _;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::Notify;
use weir_cli::hang_up;

/// A program that passes a signal on which its group has got as well sends it twice, as nobody does who is impatient.
const SAME_MOMENT: Duration = Duration::from_millis(500);

const TERMINATED: &str = "SIGTERM";
const INTERRUPTED: &str = "SIGINT";

/// SIGTERM, SIGINT, SIGHUP, and the end of standard input.
pub(super) struct Stop {
    terminate: Signal,
    interrupt: Signal,
    hang_up: Option<Signal>,
    end_of_input: Option<Arc<Notify>>,
}

impl Stop {
    /// Takes the signals over; the end of standard input counts where it is asked for.
    pub(super) fn install(with_stdin: bool) -> std::io::Result<Self> {
        let hang_up = match hang_up::is_ignored() {
            true => None,
            false => Some(signal(SignalKind::hangup())?),
        };
        Ok(Stop {
            hang_up,
            end_of_input: with_stdin.then(end_of_input).transpose()?,
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
        })
    }

    /// Runs `opening` on a thread of its own; a signal meanwhile ends the process.
    pub(super) async fn or_exit<T: Send + 'static>(
        &mut self,
        opening: impl FnOnce() -> T + Send + 'static,
    ) -> std::io::Result<T> {
        let opening = tokio::task::spawn_blocking(opening);
        tokio::select! {
            opened = opening => opened.map_err(std::io::Error::other),
            signal = self.wait() => {
                tracing::warn!(signal, "stopped while opening the logs; the next start runs crash recovery");
                std::process::exit(0);
            }
        }
    }

    /// The next of them.
    pub(super) async fn wait(&mut self) -> &'static str {
        let hang_up = async {
            match &mut self.hang_up {
                Some(hang_up) => _ = hang_up.recv().await,
                None => std::future::pending().await,
            }
        };
        let end_of_input = async {
            match &self.end_of_input {
                Some(ended) => ended.notified().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            _ = self.terminate.recv() => TERMINATED,
            _ = self.interrupt.recv() => INTERRUPTED,
            () = hang_up => "SIGHUP",
            () = end_of_input => "end of standard input",
        }
    }

    /// The next that means a stop at once, when `reason` has begun one. Where that was no SIGTERM or SIGINT, the first of them
    /// may be of the same moment.
    pub(super) async fn wait_for_haste(&mut self, reason: &str) {
        let expected = if reason == TERMINATED || reason == INTERRUPTED {
            1
        } else {
            2
        };
        let begin = Instant::now();
        let mut seen = 0;
        while seen < expected {
            tokio::select! {
                _ = self.terminate.recv() => {}
                _ = self.interrupt.recv() => {}
            }
            seen = match begin.elapsed() < SAME_MOMENT {
                true => (seen + 1).min(expected - 1),
                false => seen + 1,
            };
        }
    }
}

/// A write beyond the limit of file sizes (`ulimit -f`) answers an error from now on, as on a full disk: without this its signal
/// ends the process.
pub(super) fn outlive_file_size_limit() -> std::io::Result<()> {
    // What tokio has taken over once stays so.
    signal(SignalKind::from_raw(rustix::process::Signal::XFSZ.as_raw())).map(drop)
}

/// Is told when nobody can write to standard input any more: a program that starts a broker holds the other end, and the system
/// closes it however that program ends.
fn end_of_input() -> std::io::Result<Arc<Notify>> {
    let ended = Arc::new(Notify::new());
    let tell = ended.clone();
    let wait = move || {
        let mut input = std::io::stdin().lock();
        while !matches!(input.read(&mut [0; 512]), Ok(0)) {}
        tell.notify_one();
    };
    std::thread::Builder::new().name("weir-stdin".to_owned()).spawn(wait)?;
    Ok(ended)
}
