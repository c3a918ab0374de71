//! Shutdown signals.
//!
//! Once the handlers are installed, a signal always has an effect. While the node is opening, the process exits
//! immediately, and the next start recovers as after a kill.
//!
//! SIGHUP starts a graceful shutdown but never forces one, because a closing terminal often sends it twice or along
//! with SIGTERM. If SIGHUP was ignored at startup (`nohup`), it stays ignored. With `--stop-with-stdin`, EOF on stdin
//! is treated like SIGHUP, as it also often comes with SIGTERM.

use std::io::{ErrorKind, Read};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::Notify;
use weir_cli::sighup;

/// A repeat within this time is a duplicate, from a parent that forwards a signal sent to the process group.
const DUPLICATE_SIGNAL_WINDOW: Duration = Duration::from_millis(500);
/// Used only if the parent made stdin non-blocking.
const STDIN_POLL_INTERVAL: Duration = Duration::from_millis(100);

const TERMINATED: &str = "SIGTERM";
const INTERRUPTED: &str = "SIGINT";

/// SIGTERM, SIGINT, SIGHUP, and the end of standard input.
pub(super) struct ShutdownSignals {
    terminate: Signal,
    interrupt: Signal,
    hang_up: Option<Signal>,
    end_of_input: Option<Arc<Notify>>,
}

impl ShutdownSignals {
    /// Installs the signal handlers. With `with_stdin`, EOF on stdin also requests a shutdown.
    pub(super) fn install(with_stdin: bool) -> std::io::Result<Self> {
        let hang_up = match sighup::is_ignored() {
            true => None,
            false => Some(signal(SignalKind::hangup())?),
        };
        Ok(ShutdownSignals {
            hang_up,
            end_of_input: with_stdin.then(watch_stdin_eof).transpose()?,
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
        })
    }

    /// Runs `opening` on a blocking thread. A signal during that time exits the process.
    pub(super) async fn run_or_exit_on_signal<T: Send + 'static>(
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

    /// Waits for the next signal and returns its name.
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

    /// Waits for a signal that forces an exit, after `reason` started a graceful shutdown. If `reason` was not SIGTERM
    /// or SIGINT, the first of these is ignored because it may have the same cause.
    pub(super) async fn wait_for_forced_exit(&mut self, reason: &str) {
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
            seen = match begin.elapsed() < DUPLICATE_SIGNAL_WINDOW {
                true => (seen + 1).min(expected - 1),
                false => seen + 1,
            };
        }
    }
}

/// Makes a write beyond `ulimit -f` return an error, as on a full disk, instead of killing the process.
pub(super) fn ignore_sigxfsz() -> std::io::Result<()> {
    // Tokio's handler stays installed after the stream is dropped.
    signal(SignalKind::from_raw(rustix::process::Signal::XFSZ.as_raw())).map(drop)
}

/// Notifies at EOF on stdin. The parent holds the write end, which the OS closes however the parent exits.
fn watch_stdin_eof() -> std::io::Result<Arc<Notify>> {
    let ended = Arc::new(Notify::new());
    let notifier = ended.clone();
    let wait = move || {
        drain(std::io::stdin().lock());
        notifier.notify_one();
    };
    std::thread::Builder::new().name("weir-stdin".to_owned()).spawn(wait)?;
    Ok(ended)
}

/// Discards input until EOF, or until an error after which EOF would never be seen.
fn drain(mut input: impl Read) {
    while std::io::copy(&mut input, &mut std::io::sink()).is_err_and(|error| error.kind() == ErrorKind::WouldBlock) {
        std::thread::sleep(STDIN_POLL_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Failing<I>(I);

    impl<I: Iterator<Item = ErrorKind>> Read for Failing<I> {
        fn read(&mut self, _: &mut [u8]) -> std::io::Result<usize> {
            Err(self.0.next().expect("no read follows a permanent error").into())
        }
    }

    #[test]
    fn only_permanent_read_errors_end_the_input() {
        let mut errors = [ErrorKind::Interrupted, ErrorKind::WouldBlock, ErrorKind::IsADirectory].into_iter();
        drain(Failing(&mut errors));
        assert_eq!(errors.next(), None);
    }
}
