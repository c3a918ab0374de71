//! Reports the broker's state to the service manager: systemd's `Type=notify`.
//!
//! Messages are datagrams sent to `NOTIFY_SOCKET`, which is a path or, with `@`, an abstract name. Nothing is sent if
//! the variable is unset. Send errors are not fatal.

#[cfg(all(target_os = "linux", not(weir_portable)))]
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Arc;
use std::time::Duration;

/// How often the startup timeout is extended while the logs are opening.
const EXTEND_INTERVAL: Duration = Duration::from_secs(10);
const TIMEOUT_EXTENSION: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct Notifier {
    socket: Option<(UnixDatagram, SocketAddr)>,
    /// systemd's watchdog timeout, if enabled.
    watchdog: Option<Duration>,
}

impl Notifier {
    pub(super) fn from_env() -> Arc<Self> {
        let variable = |name: &str| std::env::var(name).ok();
        let Some(name) = variable("NOTIFY_SOCKET") else {
            return Arc::default();
        };
        let watchdog = watchdog_timeout(variable("WATCHDOG_USEC"), variable("WATCHDOG_PID"), std::process::id());
        match Self::open_socket(&name) {
            Ok(to) => Arc::new(Notifier {
                socket: Some(to),
                watchdog,
            }),
            Err(error) => {
                tracing::warn!(%error, socket = name, "cannot notify the service manager that the broker is ready");
                Arc::default()
            }
        }
    }

    fn open_socket(name: &str) -> std::io::Result<(UnixDatagram, SocketAddr)> {
        let address = match name.strip_prefix('@') {
            #[cfg(all(target_os = "linux", not(weir_portable)))]
            Some(name) => SocketAddr::from_abstract_name(name)?,
            #[cfg(not(all(target_os = "linux", not(weir_portable))))]
            Some(_) => return Err(std::io::ErrorKind::Unsupported.into()),
            None => SocketAddr::from_pathname(name)?,
        };
        Ok((UnixDatagram::unbound()?, address))
    }

    fn send(&self, message: &str) {
        if let Some((socket, address)) = &self.socket
            && let Err(error) = socket.send_to_addr(message.as_bytes(), address)
        {
            tracing::debug!(%error, message, "cannot notify the service manager");
        }
    }

    /// Keeps extending the startup timeout while `opening` runs, because recovery time depends on the last shutdown.
    pub(super) async fn extend_timeout<T>(&self, opening: impl Future<Output = T>) -> T {
        let extend = async {
            while self.socket.is_some() {
                let more = TIMEOUT_EXTENSION.as_micros();
                self.send(&format!("STATUS=Opening the logs\nEXTEND_TIMEOUT_USEC={more}"));
                tokio::time::sleep(EXTEND_INTERVAL).await;
            }
            std::future::pending().await
        };
        tokio::select! {
            opened = opening => opened,
            () = extend => unreachable!("it asks for ever"),
        }
    }

    /// Reports readiness and starts the watchdog pings.
    pub(super) fn ready(self: &Arc<Self>, kafka: &str) {
        self.send(&format!("READY=1\nSTATUS=Serving clients at {kafka}"));
        if let Some(interval) = self.watchdog.filter(|_| self.socket.is_some()) {
            let notify = self.clone();
            // Ping from the runtime that accepts connections, so the watchdog fires if that runtime stalls.
            tokio::spawn(async move {
                loop {
                    notify.send("WATCHDOG=1");
                    tokio::time::sleep(interval / 2).await;
                }
            });
        }
    }

    /// Reports that shutdown has begun.
    pub(super) fn stopping(&self) {
        self.send("STOPPING=1\nSTATUS=Stopping");
    }
}

/// Returns the watchdog timeout from `WATCHDOG_USEC`, unless `WATCHDOG_PID` names another process.
fn watchdog_timeout(micros: Option<String>, pid: Option<String>, own_pid: u32) -> Option<Duration> {
    let is_for_us = pid.is_none_or(|pid| pid.trim().parse() == Ok(own_pid));
    let micros = micros?.trim().parse().ok().filter(|micros| *micros > 0 && is_for_us)?;
    Some(Duration::from_micros(micros))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    #[cfg(all(target_os = "linux", not(weir_portable)))]
    async fn sends_startup_ready_watchdog_and_stopping_messages() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("notify");
        let name = format!("weir-test-{}", uuid::Uuid::new_v4());
        let by_path = (path.to_str().unwrap().to_owned(), UnixDatagram::bind(&path).unwrap());
        let abstract_name = SocketAddr::from_abstract_name(&name).unwrap();
        let by_name = (format!("@{name}"), UnixDatagram::bind_addr(&abstract_name).unwrap());
        for (name, manager) in [by_path, by_name] {
            manager.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
            let hear = || {
                let mut message = [0; 200];
                let length = manager.recv(&mut message).unwrap();
                String::from_utf8(message[..length].to_vec()).unwrap()
            };
            let notify = Arc::new(Notifier {
                socket: Some(Notifier::open_socket(&name).unwrap()),
                watchdog: Some(Duration::from_millis(20)),
            });
            assert_eq!(notify.extend_timeout(tokio::task::yield_now()).await, ());
            assert_eq!(hear(), "STATUS=Opening the logs\nEXTEND_TIMEOUT_USEC=60000000");
            notify.ready("127.0.0.1:9092");
            assert_eq!(hear(), "READY=1\nSTATUS=Serving clients at 127.0.0.1:9092");
            assert_eq!([hear(), hear()], ["WATCHDOG=1", "WATCHDOG=1"]);
            notify.stopping();
            while hear() != "STOPPING=1\nSTATUS=Stopping" {}
        }
    }

    #[test]
    fn watchdog_applies_only_to_named_pid() {
        let ask =
            |micros: &str, pid: Option<&str>| watchdog_timeout(Some(micros.to_owned()), pid.map(str::to_owned), 7);
        assert_eq!(ask("3000000", None), Some(Duration::from_secs(3)));
        assert_eq!(ask("3000000", Some("7")), Some(Duration::from_secs(3)));
        assert_eq!(ask("3000000", Some("8")), None);
        assert_eq!([ask("0", None), ask("often", None)], [None, None]);
    }
}
