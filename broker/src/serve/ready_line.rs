//! The `weir ready` line on stdout, for users and for programs that start a broker.
//!
//! New fields are only appended. Each field is `name=value`, and a value with spaces is quoted.

use std::io::Write;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::listen::BoundListener;

pub(super) struct ReadyLine {
    kafka: String,
    admin: SocketAddr,
    listeners: Vec<ListenerInfo>,
    data_dir: PathBuf,
}

struct ListenerInfo {
    name: String,
    address: String,
    advertised: String,
}

impl ReadyLine {
    pub(super) fn new(listeners: &[BoundListener], admin: SocketAddr, data_dir: &Path) -> Self {
        let info = |listener: &BoundListener| ListenerInfo {
            name: listener.name.to_string(),
            address: listener.address.to_string(),
            advertised: listener.advertised.to_string(),
        };
        ReadyLine {
            kafka: listeners[0].address.to_string(),
            admin,
            listeners: listeners.iter().map(info).collect(),
            data_dir: std::path::absolute(data_dir).unwrap_or_else(|_| data_dir.to_owned()),
        }
    }

    /// A single listener is printed as its address, and several as `NAME://address`, as in the `listeners` setting.
    fn text(&self, start: Duration) -> String {
        let listed = |field: fn(&ListenerInfo) -> &String| match &self.listeners[..] {
            [only] => field(only).clone(),
            all => {
                let all: Vec<String> = all.iter().map(|it| format!("{}://{}", it.name, field(it))).collect();
                all.join(",")
            }
        };
        let ReadyLine { kafka, admin, .. } = self;
        let listeners = match self.listeners.len() {
            1 => String::new(),
            _ => format!("listeners={} ", listed(|it| &it.address)),
        };
        format!(
            "weir ready kafka={kafka} admin={admin} in={} ms {listeners}advertised={} data={} version={}\n",
            start.as_millis(),
            listed(|it| &it.advertised),
            quote_if_needed(&self.data_dir.to_string_lossy()),
            env!("CARGO_PKG_VERSION"),
        )
    }

    /// Prints the line. Write errors are ignored, because stdout may be closed.
    pub(super) fn print(&self, start: Duration) {
        let mut out = std::io::stdout();
        let _ = out.write_all(self.text(start).as_bytes()).and_then(|()| out.flush());
    }
}

/// Quotes a value that contains whitespace, control characters or quotes.
fn quote_if_needed(text: &str) -> String {
    let is_plain = |c: char| !c.is_whitespace() && !c.is_control() && c != '"';
    match text.chars().all(is_plain) {
        true => text.to_owned(),
        false => format!("{text:?}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(listeners: &[(&str, &str, &str)], data_dir: &str) -> String {
        let info = |(name, address, advertised): &(&str, &str, &str)| ListenerInfo {
            name: (*name).to_owned(),
            address: (*address).to_owned(),
            advertised: (*advertised).to_owned(),
        };
        let line = ReadyLine {
            kafka: listeners[0].1.to_owned(),
            admin: "127.0.0.1:9644".parse().unwrap(),
            listeners: listeners.iter().map(info).collect(),
            data_dir: data_dir.into(),
        };
        line.text(Duration::from_millis(5))
    }

    #[test]
    fn includes_advertised_addresses_and_data_dir() {
        let version = env!("CARGO_PKG_VERSION");
        assert_eq!(
            line(&[("PLAINTEXT", "0.0.0.0:9092", "broker:9092")], "/var/lib/weir"),
            format!(
                "weir ready kafka=0.0.0.0:9092 admin=127.0.0.1:9644 in=5 ms advertised=broker:9092 \
                 data=/var/lib/weir version={version}\n"
            )
        );
        let two = [
            ("INSIDE", "0.0.0.0:9092", "broker:9092"),
            ("OUTSIDE", "0.0.0.0:9094", "localhost:9094"),
        ];
        assert_eq!(
            line(&two, "/my \"data\"\n"),
            format!(
                "weir ready kafka=0.0.0.0:9092 admin=127.0.0.1:9644 in=5 ms \
                 listeners=INSIDE://0.0.0.0:9092,OUTSIDE://0.0.0.0:9094 \
                 advertised=INSIDE://broker:9092,OUTSIDE://localhost:9094 data=\"/my \\\"data\\\"\\n\" version={version}\n"
            )
        );
    }
}
