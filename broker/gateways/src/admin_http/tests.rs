use std::sync::Arc;

use axum::Router;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use weir_metrics::Metrics;

use super::{FaultyPartition, Guard, Readiness, ReadinessReport, serve};

#[derive(Default)]
struct FakeReadiness(Mutex<ReadinessReport>);

impl Readiness for FakeReadiness {
    fn report(&self) -> ReadinessReport {
        self.0.lock().clone()
    }
}

#[tokio::test]
async fn serves_probes_and_metrics() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let switch = Arc::new(FakeReadiness::default());
    let server = tokio::spawn(serve(
        listener,
        switch.clone(),
        Arc::new(Metrics::default()),
        Guard::default(),
        Router::new(),
        None,
    ));
    let get = async |path: &str| {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream
            .write_all(format!("GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").as_bytes())
            .await
            .unwrap();
        let mut text = String::new();
        stream.read_to_string(&mut text).await.unwrap();
        text
    };

    assert!(get("/livez").await.starts_with("HTTP/1.1 200"));
    let ready = get("/readyz").await;
    assert!(
        ready.starts_with("HTTP/1.1 200") && ready.ends_with("\r\n\r\nready\n"),
        "{ready}"
    );

    let partition = FaultyPartition {
        word: "quarantined",
        topic: "t".into(),
        partition: 3,
        reason: "bad CRC at offset 5".into(),
    };
    *switch.0.lock() = ReadinessReport {
        waiting_for: Some("recovery".into()),
        faulty: vec![partition],
    };
    let ready = get("/readyz").await;
    assert!(ready.starts_with("HTTP/1.1 503"), "{ready}");
    assert!(
        ready.ends_with("not ready: recovery\nquarantined t-3: bad CRC at offset 5\n"),
        "{ready}"
    );

    let metrics = get("/metrics").await;
    assert!(
        metrics.starts_with("HTTP/1.1 200") && metrics.contains("weir_connections 0\n"),
        "{metrics}"
    );
    server.abort();
}

#[tokio::test]
async fn closes_non_http_connections_without_response() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let server = tokio::spawn(serve(
        listener,
        Arc::new(FakeReadiness::default()),
        Arc::new(Metrics::default()),
        Guard::default(),
        Router::new(),
        None,
    ));
    let tls = [0x16, 3, 1, 0, 200, 1, 0, 0];
    let kafka = [0, 0, 0, 20, 0, 18, 0, 3];
    for bytes in [
        &tls[..],
        &kafka,
        b"PROXY TCP4 10.0.0.1 10.0.0.2 1 2\r\nGET /livez HTTP/1.1\r\n\r\n",
    ] {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(bytes).await.unwrap();
        let mut answer = Vec::new();
        // A connection reset also counts as closed.
        let _ = stream.read_to_end(&mut answer).await;
        assert_eq!(answer, b"", "{bytes:?}");
    }
    server.abort();
}
