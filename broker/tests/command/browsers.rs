//! Web pages of other sites can neither read nor change anything.

use std::io::Write;
use std::net::TcpStream;

use crate::harness::Weir;
use crate::tables::{http, start};

/// The status of a GET. Reads no body, which a watch never ends.
fn status(address: &str, path: &str, headers: &str) -> u16 {
    let mut stream = TcpStream::connect(address).unwrap();
    write!(stream, "GET {path} HTTP/1.1\r\n{headers}\r\n\r\n").unwrap();
    let mut head = [0; 12];
    std::io::Read::read_exact(&mut stream, &mut head).unwrap();
    str::from_utf8(&head[9..]).unwrap().parse().unwrap()
}

#[test]
fn cross_site_get_commits_no_offsets() {
    let allowed = ["--set", "weir.http.allowed.origins=https://app.example"];
    let weir = start(&allowed);
    assert!(http(&weir, "PUT /kv/t/a", &[], "{}").status < 300);
    let watch = |header: &str| {
        status(
            &weir.kafka,
            "/kv/t?watch&group=billing",
            &format!("Host: localhost\r\n{header}"),
        )
    };
    for header in [
        "Sec-Fetch-Site: cross-site",
        "Sec-Fetch-Site: same-site",
        "Referer: http://other.example/",
        "User-Agent: Mozilla/5.0",
        "Origin: https://other.example",
    ] {
        assert_eq!(watch(header), 403, "{header}");
    }
    assert!(!weir.ok(&["group", "list"], "").contains("billing"));
    for header in [
        "Origin: https://app.example\r\nSec-Fetch-Site: cross-site",
        "Sec-Fetch-Site: same-origin",
        "User-Agent: curl/8",
    ] {
        assert_eq!(watch(header), 200, "{header}");
    }
}

#[test]
fn every_route_rejects_a_rebound_host_name() {
    let weir = Weir::start();
    let admin = [
        "/metrics",
        "/readyz",
        "/livez",
        "/subjects",
        "/console/",
        "/console/api/topics",
    ];
    for (address, path) in admin
        .map(|path| (&weir.admin, path))
        .into_iter()
        .chain([(&weir.kafka, "/cluster")])
    {
        assert_eq!(status(address, path, "Host: rebound.example"), 403, "{path}");
        assert_eq!(status(address, path, "Host: localhost"), 200, "{path}");
    }
}
