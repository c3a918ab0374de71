//! Which requests count as those of an old client.

use super::*;

#[tokio::test]
async fn counts_removed_and_typical_versions_by_client_id() {
    let fixture = start_default().await;
    // API key, version, encoded client id, and whether the request is served.
    let requests: [(i16, i16, &[u8], bool); 10] = [
        (0, 2, b"\0\x03old", false),
        (0, 2, b"\0\x03old", false),
        (1, 3, b"\xff\xff", false),
        (1, 3, b"\0\x40truncated", false),
        (1, 99, b"\0\x06future", false),
        (1, -1, b"\0\x07invalid", false),
        (3, 2, b"\0\x04java", true),
        (18, 1, b"\0\x04java", true),
        (3, 1, b"\0\x07current", true),
        (18, 0, b"\0\x07current", true),
    ];
    for (key, version, client_id, is_served) in requests {
        let size = (8 + client_id.len() as i32).to_be_bytes();
        let mut client = fixture.connect().await;
        client
            .send(
                &[
                    &size[..],
                    &key.to_be_bytes(),
                    &version.to_be_bytes(),
                    &[0; 4],
                    client_id,
                ]
                .concat(),
            )
            .await;
        match is_served {
            true => assert_eq!(client.receive().await, (0, Vec::new())),
            false => client.assert_closed().await,
        }
    }
    let text = fixture.metrics.render();
    let samples = text
        .lines()
        .filter_map(|line| line.strip_prefix("weir_old_client_requests_total"));
    assert_eq!(
        samples.collect::<Vec<_>>(),
        [
            r#"{client_id="",api="Fetch",version="3",outcome="rejected"} 2"#,
            r#"{client_id="old",api="Produce",version="2",outcome="rejected"} 2"#,
            r#"{client_id="java",api="ApiVersions",version="1",outcome="served"} 1"#,
            r#"{client_id="java",api="Metadata",version="2",outcome="served"} 1"#,
        ]
    );
}
