//! Fetches metrics and readiness from a local broker's admin port.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::cluster_args::ClusterArgs;
use crate::doctor::facts::Host;
use crate::http_client::HttpClient;
use weir_config::HostPort;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_RESPONSE_BYTES: u64 = 64 << 20;

/// Stores the responses to `/metrics` and `/readyz` in `host`. If `address` denies access to the metrics, retries with
/// credentials at `advertised`: the same port under the host name that a TLS certificate would carry.
pub(super) async fn fetch(
    address: &HostPort,
    advertised: HostPort,
    args: &ClusterArgs,
    host: &mut Host,
    skipped: &mut Vec<String>,
) {
    let metrics = match get(address, "/metrics").await {
        Err(problem) if problem.kind() == io::ErrorKind::PermissionDenied => {
            get_with_credentials(args, advertised, "/metrics").await.ok_or(problem)
        }
        metrics => metrics,
    };
    match metrics {
        Ok(metrics) => {
            host.metrics = Some(metrics);
            host.readiness = get(address, "/readyz").await.ok();
        }
        Err(problem) => skipped.push(format!("the metrics at {address}: {problem}")),
    }
}

/// Extracts each listener's certificate expiry from the metrics, in ms since the epoch.
pub(super) fn certificate_expiries(metrics: &str) -> impl Iterator<Item = (&str, i64)> {
    metrics.lines().filter_map(|line| {
        let rest = line.strip_prefix("weir_tls_certificate_expiry_timestamp_seconds{listener=\"")?;
        let (name, seconds) = rest.split_once("\"} ")?;
        Some((name, seconds.parse::<i64>().ok()?.saturating_mul(1000)))
    })
}

/// Sends a GET with the cluster's TLS settings and credentials.
async fn get_with_credentials(args: &ClusterArgs, address: HostPort, path: &str) -> Option<String> {
    let response = HttpClient::new(args).ok()?.for_broker(address).get(path).await.ok()?;
    Some(String::from_utf8_lossy(&response.body).into_owned())
}

/// Returns the response body. Uses HTTP/1.0, so the body is not chunked and ends with the connection.
async fn get(address: &HostPort, path: &str) -> io::Result<String> {
    let exchange = async {
        let mut stream = TcpStream::connect((address.host.as_str(), address.port)).await?;
        let request = format!("GET {path} HTTP/1.0\r\nHost: {address}\r\n\r\n");
        stream.write_all(request.as_bytes()).await?;
        let mut response = String::new();
        stream.take(MAX_RESPONSE_BYTES).read_to_string(&mut response).await?;
        io::Result::Ok(response)
    };
    let response = tokio::time::timeout(REQUEST_TIMEOUT, exchange).await??;
    let (head, body) = response.split_once("\r\n\r\n").unwrap_or_default();
    match head.strip_prefix("HTTP/1.").and_then(|rest| rest.split(' ').nth(1)) {
        // If the broker is not ready, `/readyz` returns 503 with the reasons.
        Some("200" | "503") => Ok(body.to_owned()),
        Some("400" | "401") => Err(io::Error::new(
            io::ErrorKind::PermissionDenied,
            "requires TLS or the credentials of a user who may describe the cluster (--command-config)",
        )),
        Some(status) => Err(io::Error::other(format!("HTTP status {status}"))),
        None => Err(io::Error::other("the response is not from a Weir admin port")),
    }
}
