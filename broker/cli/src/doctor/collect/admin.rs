//! What the admin port of a broker on this machine says.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::cluster_args::ClusterArgs;
use crate::doctor::facts::Host;
use crate::http_client::{HttpClient, HttpRequest};
use weir_config::HostPort;

const PATIENCE: Duration = Duration::from_secs(10);
/// The most of an answer that is read.
const MAX_BYTES: u64 = 64 << 20;

/// `named`: the same port by the name that a certificate would have.
pub(super) async fn look(
    address: &HostPort,
    named: HostPort,
    place: &ClusterArgs,
    host: &mut Host,
    unseen: &mut Vec<String>,
) {
    let metrics = match get(address, "/metrics").await {
        Err(problem) if problem.kind() == io::ErrorKind::PermissionDenied => {
            get_secured(place, named, "/metrics").await.ok_or(problem)
        }
        metrics => metrics,
    };
    match metrics {
        Ok(metrics) => {
            host.metrics = Some(metrics);
            host.readiness = get(address, "/readyz").await.ok();
        }
        Err(problem) => unseen.push(format!("the metrics at {address}: {problem}")),
    }
}

/// The listeners that the metrics name, each with the end of its certificate in milliseconds since 1970.
pub(super) fn certificates(metrics: &str) -> impl Iterator<Item = (&str, i64)> {
    metrics.lines().filter_map(|line| {
        let rest = line.strip_prefix("weir_tls_certificate_expiry_timestamp_seconds{listener=\"")?;
        let (name, seconds) = rest.split_once("\"} ")?;
        Some((name, seconds.parse::<i64>().ok()?.saturating_mul(1000)))
    })
}

/// With the TLS and the login that the cluster is asked with.
async fn get_secured(place: &ClusterArgs, address: HostPort, path: &str) -> Option<String> {
    let asked = HttpRequest::get(path.to_owned());
    let answer = HttpClient::new(place).ok()?.at(address).ask(asked).await.ok()?;
    Some(String::from_utf8_lossy(&answer.body).into_owned())
}

/// The body of an answer. In HTTP/1.0 it comes in one piece, and ends with the connection.
async fn get(address: &HostPort, path: &str) -> io::Result<String> {
    let asking = async {
        let mut stream = TcpStream::connect((address.host.as_str(), address.port)).await?;
        let request = format!("GET {path} HTTP/1.0\r\nHost: {address}\r\n\r\n");
        stream.write_all(request.as_bytes()).await?;
        let mut answer = String::new();
        stream.take(MAX_BYTES).read_to_string(&mut answer).await?;
        io::Result::Ok(answer)
    };
    let answer = tokio::time::timeout(PATIENCE, asking).await??;
    let (head, body) = answer.split_once("\r\n\r\n").unwrap_or_default();
    match head.strip_prefix("HTTP/1.").and_then(|rest| rest.split(' ').nth(1)) {
        // `/readyz` says with 503 what it waits for.
        Some("200" | "503") => Ok(body.to_owned()),
        Some("400" | "401") => Err(io::Error::new(
            io::ErrorKind::PermissionDenied,
            "requires TLS or the credentials of a user who may describe the cluster (--command-config)",
        )),
        Some(status) => Err(io::Error::other(format!("HTTP status {status}"))),
        None => Err(io::Error::other("the response is not from a Weir admin port")),
    }
}
