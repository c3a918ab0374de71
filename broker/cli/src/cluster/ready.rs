//! `weir cluster health --ready`: `GET /readyz` of a Weir broker, for health checks where there is no curl.

use std::io::{Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use serde::Serialize;

use crate::error::{ToolError, failed};
use crate::output::{Cell, OutputArgs, Page, Report};
use client::in_words;
use weir_config::HostPort;

/// Applies to connecting, and to each read and write.
const IO_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_RESPONSE_BYTES: u64 = 1 << 20;

/// The response of `/readyz`, which has one reason per line.
#[derive(Debug, Serialize)]
struct Readiness {
    ready: bool,
    reasons: Vec<String>,
}

impl Report for Readiness {
    fn draw(&self, page: &mut Page) {
        if self.ready {
            page.line(Cell::plain("ready"));
        }
        self.reasons.iter().for_each(|line| page.line(Cell::plain(line)));
    }
}

/// Prints the broker's readiness. Fails if the broker is not ready.
pub(super) fn run(admin: &HostPort, output: &OutputArgs) -> Result<(), ToolError> {
    let (is_ready, body) = fetch_readiness(admin).map_err(|problem| {
        let problem = in_words(&problem);
        failed!(
            "cannot check readiness at {admin}: {problem}\n  pass the broker's admin address (weir.admin.listen) with --admin"
        )
    })?;
    let reasons = match is_ready {
        true => Vec::new(),
        false => body.lines().map(str::to_owned).collect(),
    };
    output.show(&Readiness {
        ready: is_ready,
        reasons,
    })?;
    ToolError::fail_silently_if(!is_ready)
}

fn fetch_readiness(admin: &HostPort) -> std::io::Result<(bool, String)> {
    let mut last = std::io::Error::other("cannot resolve the host name");
    for address in (admin.host.as_str(), admin.port).to_socket_addrs()? {
        match TcpStream::connect_timeout(&address, IO_TIMEOUT) {
            Ok(stream) => return get_readyz(stream, admin),
            Err(problem) => last = problem,
        }
    }
    Err(last)
}

fn get_readyz(mut stream: TcpStream, admin: &HostPort) -> std::io::Result<(bool, String)> {
    stream.set_read_timeout(Some(IO_TIMEOUT))?;
    stream.set_write_timeout(Some(IO_TIMEOUT))?;
    write!(
        stream,
        "GET /readyz HTTP/1.1\r\nHost: {admin}\r\nConnection: close\r\n\r\n"
    )?;
    let mut response = Vec::new();
    stream.take(MAX_RESPONSE_BYTES).read_to_end(&mut response)?;
    let response = String::from_utf8_lossy(&response);
    let parsed = parse_http_response(&response).map(|(status, body)| (status == 200, body.to_owned()));
    parsed.ok_or_else(|| std::io::Error::other("the response is not from a Weir admin port"))
}

/// Returns the status and body, or `None` for a status that `/readyz` never sends.
fn parse_http_response(response: &str) -> Option<(u16, &str)> {
    let (head, body) = response.split_once("\r\n\r\n")?;
    let status = head.strip_prefix("HTTP/1.")?.split(' ').nth(1)?.parse().ok()?;
    matches!(status, 200 | 503).then_some((status, body))
}

#[cfg(test)]
mod tests {
    use super::parse_http_response;

    #[test]
    fn rejects_responses_not_from_readyz() {
        assert_eq!(
            parse_http_response("HTTP/1.1 200 OK\r\na: b\r\n\r\nready\n"),
            Some((200, "ready\n"))
        );
        assert_eq!(
            parse_http_response("HTTP/1.1 503 Service Unavailable\r\n\r\nnot ready: x\n"),
            Some((503, "not ready: x\n"))
        );
        for other in [
            "",
            "HTTP/1.1 404 Not Found\r\n\r\n",
            "SSH-2.0\r\n\r\n",
            "HTTP/1.1 200 OK\r\n",
        ] {
            assert_eq!(parse_http_response(other), None, "{other}");
        }
    }
}
