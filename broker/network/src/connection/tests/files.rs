//! Responses that contain file ranges.

use super::*;

async fn fetch_file(prepare: impl FnOnce(&mut TestFile)) -> (Fixture, Arc<TestFile>, bool) {
    let content: Vec<u8> = (0..3_000_001u32).map(|i| (i * 7 % 251) as u8).collect();
    let mut file = TestFile::new(&content);
    prepare(&mut file);
    let file = Arc::new(file);
    let fixture = start_default().await;
    *fixture.service.file.lock() = Some(file.clone());
    let mut client = fixture.connect().await;
    client.send(&[frame(1, b"F-"), frame(2, b"after")].concat()).await;
    if file.broken.load(SeqCst) {
        // The frame size was already sent, so the server can only close the connection.
        let mut rest = Vec::new();
        _ = timeout(TIMEOUT, client.stream.read_to_end(&mut rest)).await.unwrap();
        return (fixture, file, rest.len() < 100);
    }
    let (correlation_id, body) = client.receive().await;
    let expected = [b"F-", &content[1..], b"F-", &content[1..], b"F-"].concat();
    let same = correlation_id == 1 && body == expected;
    assert_eq!(client.receive().await, (2, b"after".to_vec()));
    (fixture, file, same)
}

#[tokio::test]
async fn cached_ranges_use_sendfile() {
    let (fixture, file, same) = fetch_file(|_| {}).await;
    assert!(same);
    assert_eq!(file.reads.load(SeqCst), 0, "the file was copied through memory");
    assert_eq!(fixture.metrics.network.count("weir_fetch_cold_reads_total"), 0);
}

#[tokio::test]
async fn uncached_ranges_are_loaded_before_sendfile() {
    let (fixture, file, same) = fetch_file(|file| *file.cold.get_mut() = true).await;
    assert!(same);
    assert_eq!(file.reads.load(SeqCst) == 0, storage::host::IS_LINUX);
    assert_eq!(fixture.metrics.network.count("weir_fetch_cold_reads_total"), 12);
}

#[tokio::test]
async fn file_without_descriptor_is_copied() {
    let (_, file, same) = fetch_file(|file| file.has_descriptor = false).await;
    assert!(same);
    assert!(file.reads.load(SeqCst) > 0);
}

#[tokio::test]
async fn file_read_error_closes_connection() {
    let (fixture, file, same) = fetch_file(|file| {
        *file.cold.get_mut() = true;
        *file.broken.get_mut() = true;
    })
    .await;
    assert!(same);
    assert_eq!(file.reads.load(SeqCst), 1, "the file must see the error");
    fixture.wait_until(|fixture| fixture.server.connections() == 0).await;
}

#[tokio::test]
async fn small_ranges_are_copied_only_if_cached() {
    for is_cold in [false, true] {
        let (fixture, file) = (start_default().await, Arc::new(TestFile::new(b"0123")));
        file.cold.store(is_cold, SeqCst);
        *fixture.service.file.lock() = Some(file.clone());
        let mut client = fixture.connect().await;
        client.send(&frame(1, b"F-")).await;
        assert_eq!(client.receive().await, (1, b"F-123F-123F-".to_vec()));
        let copies = if is_cold && storage::host::IS_LINUX { 0 } else { 2 };
        assert_eq!(file.reads.load(SeqCst), copies);
        assert_eq!(
            fixture.metrics.network.count("weir_fetch_cold_reads_total") > 0,
            is_cold
        );
    }
}
